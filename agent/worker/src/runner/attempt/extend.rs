//! `$GO_EXTEND`: reads how many seconds a job requests in addition to its time limit, and writes
//! how many it was granted to `$GO_EXTEND.granted`.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::limits::TIME_LIMIT_MAX;
use model::unit::Millis;
use runtime::EXTEND_FILE;
use runtime::attempt_meta::AttemptMeta;
use safepath::Root;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::AttemptRunner;

/// Interval at which the request is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Bytes of the request that are read, and of the answer.
const FILE_BYTES_MAX: u64 = 32;

impl AttemptRunner {
    /// Passes on the requests of a job with a time limit, and answers them. Never returns.
    pub(super) fn serve_extension(&self) -> impl Future<Output = ()> + use<> {
        let (shared, assignment) = (self.shared.clone(), self.assignment.clone());
        let (desired, extension) = (self.control.desired.clone(), self.control.extension.clone());
        let work = self.attempt_dir.work();
        async move {
            if !shared.runtime.uses_workdir() {
                return std::future::pending().await;
            }
            let meta = AttemptMeta::of(&assignment, shared.options.default_ids);
            let open = Arc::new(move || Root::open(&work, meta.ids().ok()?).ok());
            let mut answered = None;
            loop {
                sleep(POLL_INTERVAL).await;
                let state = desired.borrow().unwrap_or_default();
                if state.time_limit.or(assignment.spec.time_limit).is_none() {
                    continue;
                }
                let open_dir = open.clone();
                let Ok(Some(requested)) = spawn_blocking(move || read(&open_dir()?)).await else {
                    continue;
                };
                extension
                    .send_if_modified(|current| std::mem::replace(current, requested) != requested);
                let answer = Some((requested, state.extension));
                if requested <= state.extension_requested && answered != answer {
                    let open_dir = open.clone();
                    let written = spawn_blocking(move || write(&open_dir()?, state.extension));
                    answered = written.await.ok().flatten().and(answer);
                }
            }
        }
    }
}

/// `None` if there is no such file, or it does not contain a number.
fn read(dir: &Root) -> Option<Millis> {
    let file = dir.open_file(Path::new(EXTEND_FILE)).ok()?.file;
    let mut text = String::new();
    file.take(FILE_BYTES_MAX).read_to_string(&mut text).ok()?;
    Some(Millis::seconds(text.trim().parse().ok()?).min(TIME_LIMIT_MAX))
}

fn write(dir: &Root, granted: Millis) -> Option<u64> {
    let (name, text) = (
        format!("{EXTEND_FILE}.granted"),
        format!("{}\n", granted.0 / 1000),
    );
    dir.write(Path::new(&name), text.as_bytes(), FILE_BYTES_MAX)
        .ok()
}
