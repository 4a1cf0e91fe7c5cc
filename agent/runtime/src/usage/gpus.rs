//! Runs `nvidia-smi`, and reads the state of the cards from it.

pub mod processes;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use agent_core::runtime_error::first_line;
use futures_util::future::join_all;
use model::Bytes;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// Timeout of `nvidia-smi`, which can hang if a GPU is broken.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// A query that has timed out fails at once until its process has exited, and for this long then.
const TIMEOUT_PAUSE: Duration = Duration::from_secs(60);
const NO_ANSWER: &str = "nvidia-smi does not answer";
const CSV: &str = "--format=csv,noheader,nounits";
const USAGE: &str = "--query-gpu=index,uuid,utilization.gpu,memory.used";
/// What a sound card answers in place of a value that it does not have.
const NO_VALUES: [&str; 4] = [
    "[N/A]",
    "N/A",
    "[Not Supported]",
    "[Insufficient Permissions]",
];

/// The arguments of the queries that have timed out. Their processes may be impossible to kill.
static STUCK: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// One card.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Card {
    /// Its UUID.
    pub uuid: String,
    /// Its utilisation. A partitioned card reports none.
    pub percent: Option<u8>,
    /// Its memory in use. A card that shares the memory of the host reports none.
    pub memory: Bytes,
}

/// Runs `nvidia-smi`, and returns a line with these comma-separated fields for each GPU, or for the
/// one with the index `only`. Without that program, there are no lines.
///
/// # Errors
/// Says how the program failed.
pub async fn query(fields: &str, only: Option<u8>) -> Result<String, String> {
    let query = format!("--query-gpu={fields}");
    match only {
        Some(index) => run(&[&query, CSV, "-i", &index.to_string()]).await,
        None => run(&[&query, CSV]).await,
    }
}

/// Like [`query`], with any arguments.
///
/// # Errors
/// Says how the program failed.
pub async fn run(args: &[&str]) -> Result<String, String> {
    run_accepting(args, |_| false).await
}

/// The output of `nvidia-smi -L`, which fails for a lost card but still lists the others.
///
/// # Errors
/// Says how the program failed, if it has listed no card.
pub async fn list_devices() -> Result<String, String> {
    run_accepting(&["-L"], |text| text.contains("(UUID: ")).await
}

/// `is_usable` judges the output of a run that has failed.
async fn run_accepting(args: &[&str], is_usable: fn(&str) -> bool) -> Result<String, String> {
    let (key, stuck) = (args.join(" "), || {
        STUCK.lock().unwrap_or_else(PoisonError::into_inner)
    });
    if stuck().contains(&key) {
        return Err(NO_ANSWER.into());
    }
    let mut command = Command::new("nvidia-smi");
    command
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let child = match command.process_group(0).kill_on_drop(true).spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(String::new()),
        other => other.map_err(|error| error.to_string())?,
    };
    let group = child.id().map(|pid| Pid::from_raw(pid.cast_signed()));
    let mut exit = Box::pin(child.wait_with_output());
    let Ok(output) = timeout(QUERY_TIMEOUT, &mut exit).await else {
        // It may have exited just now.
        let _ = group.map(|group| killpg(group, Signal::SIGKILL));
        stuck().insert(key.clone());
        tokio::spawn(async move {
            drop(exit.await);
            sleep(TIMEOUT_PAUSE).await;
            stuck().remove(&key);
        });
        return Err(NO_ANSWER.into());
    };
    let output = output.map_err(|error| error.to_string())?;
    let [text, errors] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    match output.status.success() || is_usable(&text) {
        true => Ok(text.into()),
        false => Err(format!(
            "{}: {}",
            output.status,
            format!("{text}{errors}").trim()
        )),
    }
}

/// The output of a query for each card. One lost card can fail the query of all, so each is then
/// asked for alone.
async fn ask_each<'a>(
    cards: &'a [String],
    args: &[&str],
) -> Vec<(&'a String, Result<String, String>)> {
    let all = &run(args).await;
    let each = cards.iter().map(|id| async move {
        match all {
            Err(_) => (id, run(&[args, &["-i", id]].concat()).await),
            Ok(_) => (id, all.clone()),
        }
    });
    join_all(each).await
}

/// The cards with these indices or UUIDs, or what is wrong with each. Without `nvidia-smi`, nothing
/// is known of them.
pub async fn cards(ids: &[String]) -> BTreeMap<String, Result<Card, String>> {
    let each = ask_each(ids, &[USAGE, CSV])
        .await
        .into_iter()
        .filter_map(|(id, text)| {
            let card = match text {
                Ok(text) => parse_card(&text, id)?,
                Err(error) => Err(first_line(&error)),
            };
            Some((id.clone(), card))
        });
    each.collect()
}

/// The faults of cards that still answer: the driver asks for a recovery, or one that is too old
/// for that has counted errors of the memory. Omits a card of which nothing is known.
pub async fn damages(ids: &[String]) -> BTreeMap<String, Option<String>> {
    let actions = values(ids, "gpu_recovery_action").await;
    let others = Vec::from_iter(ids.iter().filter(|id| !actions.contains_key(*id)).cloned());
    let errors = values(&others, "ecc.errors.uncorrected.volatile.total").await;
    let errors = errors.into_iter().map(|(id, count)| {
        (
            id,
            count
                .parse()
                .ok()
                .filter(|count| *count > 0)
                .map(|count: u64| format!("{count} uncorrected errors of its memory")),
        )
    });
    let actions = actions.into_iter().map(|(id, action)| {
        (
            id,
            (action != "None").then(|| format!("its driver asks for: {action}")),
        )
    });
    actions.chain(errors).collect()
}

/// An optional field. It has a query of its own, which a driver that does not know it rejects.
async fn values(ids: &[String], field: &str) -> BTreeMap<String, String> {
    if ids.is_empty() {
        return BTreeMap::new();
    }
    let text = run(&[
        &format!("--query-gpu=index,uuid,{field}"),
        CSV,
        "-i",
        &ids.join(","),
    ])
    .await
    .unwrap_or_default();
    let each = ids.iter().filter_map(|id| {
        let [.., value] = rows::<3>(&text).find(|row| is_card(row, id))?;
        (value != "N/A" && !value.starts_with('[')).then(|| (id.clone(), value.into()))
    });
    each.collect()
}

/// The lines with this many fields.
fn rows<const N: usize>(text: &str) -> impl Iterator<Item = [&str; N]> {
    text.lines().filter_map(|line| {
        Vec::from_iter(line.split(',').map(str::trim))
            .try_into()
            .ok()
    })
}

/// The row begins with an index and a UUID. CUDA also accepts the beginning of a UUID.
fn is_card(row: &[&str], id: &str) -> bool {
    row[0] == id || row[1].starts_with(id)
}

fn parse_card(text: &str, id: &str) -> Option<Result<Card, String>> {
    rows::<4>(text).next()?;
    let Some([_, uuid, percent, memory]) = rows(text).find(|row| is_card(row, id)) else {
        return Some(Err("nvidia-smi no longer lists it".into()));
    };
    let is_error = |value: &&str| value.parse::<u32>().is_err() && !NO_VALUES.contains(value);
    Some(match [percent, memory].into_iter().find(is_error) {
        Some(error) => Err(format!("nvidia-smi reports {error}")),
        None => Ok(Card {
            uuid: uuid.into(),
            percent: percent.parse().ok().map(|percent: u8| percent.min(100)),
            memory: Bytes::mebi(memory.parse::<u32>().unwrap_or(0).into()),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_values_are_no_faults_but_errors_are() {
        let text = "0, GPU-a, 7, 2\n1, GPU-b, [N/A], [N/A]\n2, GPU-c, [GPU is lost], 0\n";
        let usage = |id| parse_card(text, id).map(|card| card.map(|it| (it.percent, it.memory.0)));
        assert_eq!(usage("0"), Some(Ok((Some(7), 2 << 20))));
        assert_eq!(usage("GPU-b"), Some(Ok((None, 0))));
        assert_eq!(
            usage("2"),
            Some(Err("nvidia-smi reports [GPU is lost]".into()))
        );
        assert_eq!(
            usage("3"),
            Some(Err("nvidia-smi no longer lists it".into()))
        );
        assert_eq!(parse_card("", "0"), None);
    }
}
