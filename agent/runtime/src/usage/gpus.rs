//! The GPUs of this node, as `nvidia-smi` reports them.
//!
//! One query serves all attempts. It runs in the background, and only while an attempt with GPUs is
//! sampled, so that a slow or broken GPU delays no sample.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::Bytes;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

/// Timeout of `nvidia-smi`, which can hang if a GPU is broken.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause after a failed query.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// Values are unknown once they are this much older than the interval.
const STALE_AFTER: Duration = Duration::from_secs(10);

/// Runs `nvidia-smi`, and returns a line with these comma-separated fields for each GPU. Without
/// that program, there are no lines.
///
/// # Errors
/// Says how the program failed.
pub async fn query(fields: &str) -> Result<String, String> {
    run(&[
        &format!("--query-gpu={fields}"),
        "--format=csv,noheader,nounits",
    ])
    .await
}

/// Like [`query`], with any arguments.
///
/// # Errors
/// Says how the program failed.
pub async fn run(args: &[&str]) -> Result<String, String> {
    let mut command = Command::new("nvidia-smi");
    command.args(args);
    let output = timeout(QUERY_TIMEOUT, command.kill_on_drop(true).output());
    let output = match output.await.map_err(|error| error.to_string())? {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(String::new()),
        other => other.map_err(|error| error.to_string())?,
    };
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match output.status.success() {
        true => Ok(text),
        false => Err(format!("{}: {}", output.status, text.trim())),
    }
}

/// The usage of one GPU.
#[derive(Debug)]
struct GpuSample {
    /// Its index and its UUID; a node offers it under one of them.
    ids: [String; 2],
    percent: u8,
    memory: Bytes,
}

#[derive(Debug, Default)]
struct State {
    /// The result of the last query, and when it arrived.
    samples: Option<(Vec<GpuSample>, Instant)>,
    /// True from the start of a query until the next may start.
    is_busy: bool,
}

/// Samples the usage of the node's GPUs.
#[derive(Debug, Default)]
pub struct GpuSampler(Arc<Mutex<State>>);

impl GpuSampler {
    /// The latest mean utilisation of these GPUs in percent, and their memory in use; `None` if
    /// that is unknown for one of them. Starts the next query, at most one per interval.
    pub fn read(&self, ids: &[String], interval: Duration) -> Option<(u8, Bytes)> {
        if ids.is_empty() {
            return None;
        }
        let mut state = lock(&self.0);
        if !std::mem::replace(&mut state.is_busy, true) {
            tokio::spawn(refresh(self.0.clone(), interval));
        }
        let (samples, at) = state.samples.as_ref()?;
        sum(samples, ids).filter(|_| at.elapsed() < interval + STALE_AFTER)
    }
}

async fn refresh(state: Arc<Mutex<State>>, interval: Duration) {
    // A little early, so that an attempt that reads at this interval starts a query each time.
    let mut pause = sleep(interval - interval / 10);
    match query("index,uuid,utilization.gpu,memory.used").await {
        Ok(text) => lock(&state).samples = Some((parse(&text), Instant::now())),
        Err(error) => {
            tracing::warn!(error, "nvidia-smi failed, the usage of GPUs is unknown");
            pause = sleep(FAILURE_PAUSE);
        }
    }
    pause.await;
    lock(&state).is_busy = false;
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Omits GPUs that do not report their utilisation, such as partitioned ones.
fn parse(text: &str) -> Vec<GpuSample> {
    let samples = text.lines().filter_map(|line| {
        let mut fields = line.split(',').map(str::trim);
        Some(GpuSample {
            ids: [fields.next()?.into(), fields.next()?.into()],
            percent: fields.next()?.parse::<u8>().ok()?.min(100),
            // GPUs that share the memory of the host report none.
            memory: Bytes::mebi(fields.next()?.parse::<u32>().unwrap_or(0).into()),
        })
    });
    samples.collect()
}

fn sum(samples: &[GpuSample], ids: &[String]) -> Option<(u8, Bytes)> {
    let (mut percent, mut memory) = (0, 0);
    for id in ids {
        let sample = samples.iter().find(|sample| sample.ids.contains(id))?;
        percent += usize::from(sample.percent);
        memory += sample.memory.0;
    }
    Some((percent.div_ceil(ids.len()).try_into().ok()?, Bytes(memory)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gpus_are_found_by_index_or_uuid() {
        let samples = parse("0, GPU-a, 90, 1000\n1, GPU-b, 10, 24\n2, GPU-c, [N/A], 5\nerror\n");
        let usage = |ids: [&str; 2]| sum(&samples, &ids.map(String::from));
        assert_eq!(usage(["0", "GPU-b"]), Some((50, Bytes(1 << 30))));
        assert_eq!(usage(["0", "2"]), None);
    }
}
