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
    /// Passes on the valid requests of a job with a time limit, and answers all. Never returns.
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
            loop {
                sleep(POLL_INTERVAL).await;
                let open_dir = open.clone();
                let Ok(Some(text)) = spawn_blocking(move || read(&open_dir()?, EXTEND_FILE)).await
                else {
                    continue;
                };
                let state = desired.borrow().unwrap_or_default();
                let has_limit = state.time_limit.or(assignment.spec.time_limit).is_some();
                // An invalid request, or one without a time limit, counts as one for 0 seconds.
                let seconds = text.trim().parse().ok().filter(|_| has_limit);
                let requested = Millis::seconds(seconds.unwrap_or(0)).min(TIME_LIMIT_MAX);
                extension
                    .send_if_modified(|current| std::mem::replace(current, requested) != requested);
                if requested <= state.extension_requested {
                    let open_dir = open.clone();
                    // A failed write is retried at the next interval.
                    let _ = spawn_blocking(move || answer(&open_dir()?, state.extension)).await;
                }
            }
        }
    }
}

/// `None` if there is no such file, or it is still empty.
fn read(dir: &Root, name: &str) -> Option<String> {
    let file = dir.open_file(Path::new(name)).ok()?.file;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    (!bytes.is_empty()).then(|| String::from_utf8_lossy(&bytes).into_owned())
}

/// Writes the answer, unless the file contains it already.
fn answer(dir: &Root, granted: Millis) -> Option<()> {
    let name = format!("{EXTEND_FILE}.granted");
    let text = format!("{}\n", granted.0 / 1000);
    if read(dir, &name).as_ref() != Some(&text) {
        dir.write(Path::new(&name), text.as_bytes(), FILE_BYTES_MAX)
            .ok()?;
    }
    Some(())
}
