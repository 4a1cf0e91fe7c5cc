//! Sends a folder to a volume. Each round compares the two, and sends what the volume lacks.

mod comparison;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use api_types::files::record::VolumeFilesQuery;
use futures_util::{StreamExt, stream};
use reqwest::Method;
use tokio::time::{Instant, sleep};

use super::archive::Archive;
use super::blocking;
use super::folder::Folder;
use super::resumption::Resumption;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::{BACKOFF_MAX, BACKOFF_MIN, OUTAGE_TIMEOUT, ROUNDS_MAX};
use crate::output::progress::Progress;
use crate::output::warn_once;

/// After this many rounds in a row without progress, unfinished files are sent from their first
/// byte: another copy may hold their partial files, or these belong to another user.
const STALLED_CONTINUATIONS_MAX: u32 = 4;
/// After this many, the copy fails.
const STALLED_ROUNDS_MAX: u32 = 6;

/// By the names of the files. Other files are sent as plain entries.
type Resumptions = BTreeMap<PathBuf, Resumption>;

/// A copy into a directory of a volume.
pub struct VolumeCopy<'a> {
    /// The cluster.
    pub client: &'a Client,
    /// The route of the content of the volume.
    pub route: String,
    /// The directory and the node.
    pub query: &'a VolumeFilesQuery,
    /// What is copied.
    pub folder: &'a Folder,
    /// False for `--quiet`.
    pub shows_progress: bool,
}

impl VolumeCopy<'_> {
    /// Copies the folder, and returns how many of its bytes the volume had before.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written, or no round makes progress.
    pub async fn run(&self) -> Result<u64, CliError> {
        let mut resumptions = Box::pin(self.compare(&Resumptions::new())).await?;
        let mut reused_bytes = self.reused_bytes(&resumptions);
        let mut stalled_rounds = 0;
        for _ in 0..ROUNDS_MAX {
            let archive = Archive::resuming(self.folder, &resumptions)?;
            let Err(error) = self.send(archive, self.request()?.not_idempotent()).await? else {
                return Ok(reused_bytes);
            };
            let is_interrupted = error.kind == ErrorKind::Unreachable;
            let may_be_outdated =
                error.kind != ErrorKind::TimedOut && resumptions.values().any(needs_version);
            if stalled_rounds == STALLED_ROUNDS_MAX || !is_interrupted && !may_be_outdated {
                return Err(error);
            }
            // The node must notice the end of the request, and release the partial file.
            sleep(BACKOFF_MAX.min(BACKOFF_MIN * (1 << stalled_rounds))).await;
            let before = self.reused_bytes(&resumptions);
            resumptions = Box::pin(self.compare_after_outage(&resumptions)).await?;
            if self.reused_bytes(&resumptions) > before
                && stalled_rounds < STALLED_CONTINUATIONS_MAX
            {
                stalled_rounds = 0;
            } else {
                stalled_rounds += 1;
            }
            if stalled_rounds >= STALLED_CONTINUATIONS_MAX {
                for resumption in resumptions.values_mut() {
                    if needs_version(resumption) {
                        *resumption = Resumption::Begin;
                    }
                }
            }
            reused_bytes = reused_bytes.min(self.reused_bytes(&resumptions));
        }
        let message = "the copy is interrupted again and again";
        Err(CliError::new(ErrorKind::Unreachable, message))
    }

    /// Waits until a head responds, and compares.
    async fn compare_after_outage(&self, earlier: &Resumptions) -> Result<Resumptions, CliError> {
        let deadline = Instant::now() + OUTAGE_TIMEOUT;
        loop {
            match self.compare(earlier).await {
                Err(error) if error.kind == ErrorKind::Unreachable && Instant::now() < deadline => {
                    let minutes = OUTAGE_TIMEOUT.as_secs() / 60;
                    warn_once(&format!(
                        "{}; retrying for {minutes} minutes",
                        error.message
                    ));
                    sleep(BACKOFF_MAX).await;
                }
                compared => return compared,
            }
        }
    }

    fn reused_bytes(&self, resumptions: &Resumptions) -> u64 {
        let files = self.folder.files();
        files
            .filter_map(|(name, file)| Some(resumptions.get(name)?.reused_bytes(file)))
            .sum()
    }

    fn request(&self) -> Result<Request, CliError> {
        Request::new(Method::PUT, &self.route).query(self.query)
    }

    /// The outer error is that of a local file, and the inner one that of the request.
    async fn send(
        &self,
        archive: Archive,
        request: Request,
    ) -> Result<Result<(), CliError>, CliError> {
        let archive = Arc::new(archive);
        let (failed, mut failures) = tokio::sync::mpsc::channel(1);
        let shows_progress = self.shows_progress;
        let request = request.content(move || {
            let mut progress = Progress::new(Some(archive.size())).only_if(shows_progress);
            let archive = archive.clone();
            let failed = failed.clone();
            reqwest::Body::wrap_stream(stream::iter(archive.parts()).then(move |range| {
                progress.show(range.start);
                let archive = archive.clone();
                let failed = failed.clone();
                blocking(move || {
                    archive
                        .read(range)
                        .inspect_err(|error| drop(failed.try_send(error.clone())))
                })
            }))
        });
        // The client would take an unreadable file for a broken connection.
        tokio::select! {
            biased;
            Some(error) = failures.recv() => Err(error),
            sent = self.client.execute(&request) => Ok(sent),
        }
    }
}

/// True if the node refuses it once a file of the volume has changed.
fn needs_version(resumption: &Resumption) -> bool {
    matches!(
        resumption,
        Resumption::Continue { .. } | Resumption::Touch(_)
    )
}
