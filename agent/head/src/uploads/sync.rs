//! Reconciles the blobs of a head with the state: it fetches those of complete uploads, and removes
//! those that no upload has. The leader also marks uploads as lost, and as found again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api::backend::files::{Backlog, Blobs};
use model::store::ReplicatedStore;
use model::{Command, State};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use transport::message::UploadError;

use super::{Uploads, needed_blobs};

/// Interval of the passes while the uploads change.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// The same while a pass leaves work undone.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// Interval of the passes that look for each file on the disk.
const FULL_SYNC_INTERVAL: Duration = Duration::from_secs(30);
/// How long a head that had all blobs may fetch new ones before it reports that it lacks them.
const REPORT_DELAY: Duration = Duration::from_secs(10);

impl Uploads {
    /// Fetches, verifies and removes blobs as the state requires, until dropped.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(
            Box::pin(self.clone().sync()),
            self.scrub(),
            self.watch_bucket()
        );
    }

    async fn sync(self: Arc<Self>) {
        let mut synced: Option<model::state::Uploads> = None;
        let mut retry_at = None;
        let mut full_sync_at = Instant::now();
        loop {
            sleep(SYNC_INTERVAL).await;
            let uploads = self.raft.read().uploads().clone();
            let now = Instant::now();
            let is_full_sync = now >= full_sync_at && uploads.all().next().is_some();
            let is_due = is_full_sync
                || synced
                    .as_ref()
                    .is_none_or(|earlier| !uploads.is_same(earlier))
                || retry_at.is_some_and(|at| now >= at)
                || self.has_dropped_blob.load(Ordering::Relaxed);
            // A head that is behind may have blobs of uploads that it does not know yet.
            if !is_due || self.raft.barrier().await.is_err() {
                continue;
            }
            self.has_dropped_blob.store(false, Ordering::Relaxed);
            let is_swept = self.clone().remove_unused().await;
            let has_all = self.fetch_backlog(is_full_sync).await;
            synced = Some(uploads);
            retry_at = (!is_swept || !has_all).then(|| Instant::now() + RETRY_INTERVAL);
            if is_full_sync {
                full_sync_at = Instant::now() + FULL_SYNC_INTERVAL;
            }
        }
    }

    /// What this head lacks, for health checks and metrics. Every upload reaches one head late, so
    /// its blobs count only after [`REPORT_DELAY`], or once they could not be fetched.
    pub(crate) fn reported_backlog(&self) -> Backlog {
        let reported = *self.backlog.borrow();
        reported.unwrap_or_else(|| self.current_backlog())
    }

    /// What this head lacks now.
    pub(super) fn current_backlog(&self) -> Backlog {
        self.backlog_with(self.unstored(&self.raft.read()).len(), 0)
    }

    fn backlog_with(&self, blobs: usize, unavailable: usize) -> Backlog {
        Backlog {
            blobs,
            has_no_room: blobs > 0 && self.store.is_full(),
            unavailable,
        }
    }

    fn unstored(&self, state: &State) -> Blobs {
        let mut blobs = needed_blobs(state);
        blobs.retain(|(user, blob)| !self.store.has(user, *blob));
        blobs
    }

    /// Returns false if that must wait for a backup.
    async fn remove_unused(self: Arc<Self>) -> bool {
        let Ok(guard) = self.removal.clone().try_write_owned() else {
            return false;
        };
        let sweep = move || {
            self.store
                .retain(|user, blob, _| self.raft.read().uploads().has_blob(user, blob));
            drop(guard);
        };
        spawn_blocking(sweep).await.is_ok()
    }

    /// Returns true if this head then has all blobs.
    async fn fetch_backlog(self: &Arc<Self>, is_full_sync: bool) -> bool {
        let state = self.raft.read();
        let (this, snapshot) = (self.clone(), state.clone());
        let list = move || {
            if is_full_sync {
                for (user, blob) in needed_blobs(&snapshot) {
                    this.store.find(&user, blob);
                }
            }
            this.unstored(&snapshot)
        };
        let Ok(backlog) = spawn_blocking(list).await else {
            return false;
        };
        let unheld = self.find_losses(&state, &backlog).await;
        drop(state);

        let earlier = *self.backlog.borrow();
        let had_all = earlier == Some(Backlog::default());
        let started = Instant::now();
        let mut left = backlog.len();
        let mut last_error = None;
        for (user, blob) in backlog.difference(&unheld) {
            if self.store.is_full() {
                last_error = Some(UploadError::NoSpace);
                break;
            }
            if !had_all || started.elapsed() >= REPORT_DELAY {
                self.backlog
                    .send_replace(Some(self.backlog_with(left, unheld.len())));
            }
            let copy = async {
                let content = self.read_any(user, *blob).await?;
                self.write_local(user, *blob, content).await
            };
            match copy.await {
                Ok(()) => left -= 1,
                Err(error) => last_error = Some(error),
            }
        }
        let result = Some(self.backlog_with(left, unheld.len()));
        self.backlog.send_replace(result);
        if let Some(error) = last_error.filter(|_| result != earlier) {
            tracing::warn!(%error, blobs = left, "cannot fetch all uploads from the other heads");
        }
        left == 0
    }

    /// Returns the blobs of the backlog that no responding head has. As leader, records which
    /// uploads are lost.
    async fn find_losses(&self, state: &State, backlog: &Blobs) -> Blobs {
        let is_leader = self.raft.is_leading();
        let mut wanted = backlog.clone();
        for (user, _, upload) in state.uploads().all() {
            if is_leader && upload.lost_at.is_some() {
                wanted.extend(upload.blobs().map(|blob| (user.clone(), blob)));
            }
        }
        if wanted.is_empty() {
            return wanted;
        }
        let census = self.census_of_all(state, wanted).await;
        if is_leader {
            for change in census.changes(state) {
                tracing::warn!(user = %change.user, upload = %change.id, change = ?change.change,
                    "an upload is lost, or was found again");
                let command = Command::ChangeUpload(Box::new(change));
                if self.raft.propose(command).await.is_err() {
                    break;
                }
            }
        }
        &census.unheld & backlog
    }
}
