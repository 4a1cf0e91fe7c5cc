//! Runner: runs the attempts of this node, with one task for each.
//!
//! Commands are idempotent. Everything is persisted in the state database before it is acted on.
//! The outbox keeps the latest status update of every attempt until the leader has committed it.

mod attempt;
mod exit_groups;
mod full_disk;
mod image;
mod job_sockets;
mod local_copies;
mod prestart;
mod reconcile;
mod shared;

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use agent_core::attempt_dir::{self, AttemptDir};
use agent_core::attempt_table::{AttemptHandle, AttemptTable};
use agent_core::clock;
use agent_core::lease_deadline::LeaseDeadline;
use agent_core::progress::{AttemptProgress, PersistedAttempt};
use agent_core::session_state::SessionState;
use futures_util::FutureExt;
use model::AttemptId;
use model::files::disk_usage::{DiskUsage, RemainingQuota};
use model::jobs::assignment::{Assignment, AttemptRef, StatusUpdate, StopRequest};
use model::jobs::attempt::Usage;
use model::jobs::control::DesiredState;
use model::unit::Millis;
use model::users::UserName;
use runtime::attempt_meta::AttemptMeta;
use runtime::{Runtime, blocking};
use tokio::sync::{mpsc, watch};

use crate::files::arrays::ArrayFiles;
use crate::files::disk_usage::{DiskUsageTable, QuotaReservation, REPORT_INTERVAL};
use crate::files::needed::NeededResults;
use crate::health::Health;
use crate::state_db::{RestoredState, StateDb, StateDbError};
use crate::usage::UsageTable;
use shared::Shared;

pub use shared::RunnerOptions;

/// How long a stopping node waits until the leader has taken its prefetched tasks back.
const GIVE_BACK_TIMEOUT: Duration = Duration::from_secs(2);
const GIVE_BACK_INTERVAL: Duration = Duration::from_millis(10);
/// How long a clean-up waits for the first session with a head.
const FIRST_SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the attempts of one node.
pub struct Runner {
    shared: Arc<Shared>,
}

impl Runner {
    /// Starts with the persisted attempts. An error of the state database is sent to `failed`: the
    /// process must then exit.
    pub fn start(
        runtime: Arc<dyn Runtime>,
        state_db: StateDb,
        options: RunnerOptions,
        restored: RestoredState,
        failed: mpsc::Sender<StateDbError>,
    ) -> Runner {
        // Attempts whose lease has expired must not be started, not even for a moment.
        let lease = LeaseDeadline::resume(restored.lease, clock::boot_id());
        let lease_valid = lease.remaining(clock::boottime()) > Millis(0);
        let (table, handles) = AttemptTable::resume(restored.attempts, lease_valid);
        let mut before_boot = Vec::new();
        if restored.lease.boot_id != clock::boot_id() {
            before_boot = table.attempts();
            table.stop_steps_after_reboot(&handles);
        }
        let to_dir = |attempt_ref: AttemptRef| {
            options
                .storage
                .attempt_dir(attempt_ref.attempt, attempt_ref.fencing_token)
        };
        let attempt_dirs: Vec<AttemptDir> = table.attempts().into_iter().map(to_dir).collect();
        options.volumes.remove_stale(&attempt_dirs);
        options.storage.unmount_stale(&attempt_dirs);
        options.scratch.remove_stale(&attempt_dirs);
        let health = Health::new(&*runtime);
        if options.storage.is_shared() {
            // Probed before a job needs it, so that an unavailable storage is reported at once.
            health.report_failure();
        }
        let disk_usage = DiskUsageTable::new(options.storage.clone());
        let shared = Arc::new(Shared {
            runtime,
            state_db,
            options,
            health,
            before_boot,
            cluster_version: 0.into(),
            has_overlays: Default::default(),
            lacks_overlays: Default::default(),
            local_copies: Default::default(),
            exits: Default::default(),
            head_time: watch::Sender::new(None),
            disk_usage,
            usage: UsageTable::new(),
            runners: Default::default(),
            detached: Default::default(),
            table: Mutex::new(table),
            shim_lease: Mutex::default(),
            job_sockets: Mutex::default(),
            outbox: watch::Sender::new(0),
            failed,
        });
        shared.extend_shim_lease(lease.until());
        if let Some(cores) = &shared.options.cores {
            handles
                .iter()
                .for_each(|handle| cores.restore(&handle.assignment));
        }
        for handle in handles {
            shared.clone().run(handle, None);
        }
        let reader = shared.clone();
        tokio::task::spawn_blocking(move || {
            let running = attempt_dirs.into_iter().map(|dir| dir.attempt);
            reader.disk_usage.read(&running.collect());
        });
        Runner { shared }
    }

    /// Persists and runs assignments. Ignores those that are already present.
    ///
    /// # Errors
    /// [`StateDbError`]: none was started.
    pub async fn assign(
        &self,
        mut assignments: Vec<Assignment>,
        lease_valid: impl Fn() -> bool + Send,
    ) -> Result<(), StateDbError> {
        let given_back = {
            let table = self.shared.table();
            Vec::from_iter(
                assignments
                    .iter()
                    .filter_map(|new| table.make_room(new.attempt_ref())),
            )
        };
        for mut entry in given_back {
            while entry.changed().await.is_ok() {}
        }
        {
            let table = self.shared.table();
            assignments.retain(|new| table.is_new(new.attempt));
        }
        if assignments.is_empty() {
            return Ok(());
        }
        self.shared
            .state_db
            .put_assignments(assignments.clone())
            .await?;
        for assignment in assignments {
            agent_core::activity::assignment("attempt accepted", None, &assignment);
            // Before it is in the table, where a request for its files could find it.
            let options = &self.shared.options;
            let array_files = self
                .shared
                .runtime
                .shims()
                .filter(|_| !options.storage.is_shared())
                .and_then(|_| {
                    options
                        .storage
                        .arrays
                        .join(&assignment, options.default_ids)
                });
            let persisted = PersistedAttempt {
                progress: AttemptProgress::Accepted,
                stop: None,
            };
            // The lease is checked while the table is locked: if it expires later, the attempt is
            // in the table and will be stopped.
            let handle = {
                let mut table = self.shared.table();
                let lease_valid = lease_valid();
                table.insert(Arc::new(assignment), persisted, lease_valid)
            };
            if let Some(handle) = handle {
                self.shared.clone().run(handle, array_files);
            }
        }
        Ok(())
    }

    /// Requests that attempts stop.
    pub fn stop(&self, stops: &[StopRequest]) {
        self.shared.table().stop(stops);
    }

    /// Gives prefetched tasks back, unless they have started.
    pub fn recall(&self, attempts: &[AttemptRef]) {
        self.shared.table().recall(attempts);
    }

    /// Gives all prefetched tasks back before the node stops. They would fail after a reboot.
    pub async fn give_back_prefetched(&self) {
        let deadline = tokio::time::Instant::now() + GIVE_BACK_TIMEOUT;
        while self.shared.table().has_prefetched() && tokio::time::Instant::now() < deadline {
            self.recall(&self.attempts());
            tokio::time::sleep(GIVE_BACK_INTERVAL).await;
        }
    }

    /// Leaves the attempts to the next process. Must be called before tokio shuts down: calls fail
    /// from then on, and an attempt would persist that as its outcome.
    pub async fn detach(&self) {
        self.shared.detached.cancel();
        self.shared.runners.close();
        self.shared.runners.wait().await;
    }

    /// Suspends or resumes attempts, or changes their time limits.
    pub fn set_desired(&self, states: &[(AttemptRef, DesiredState)]) {
        self.shared.table().set_desired(states);
    }

    /// Tells the shims when the lease expires, in milliseconds since boot. Must be called before
    /// the lease itself is renewed, or they would kill attempts that have just been started.
    pub fn extend_shim_lease(&self, until: Millis) {
        self.shared.extend_shim_lease(until);
    }

    /// Stops all attempts that may be requeued, after the lease has expired. Returns how many.
    pub fn stop_on_lease_expiry(&self) -> usize {
        self.shared.table().stop_on_lease_expiry()
    }

    /// Waits until no attempt that may be requeued is running.
    pub async fn wait_requeueable_removed(&self) {
        let requeued = self.shared.table().requeued();
        for mut removed in requeued {
            // An error means that the entry was dropped, which happens only after removal.
            let _ = removed.wait_for(|removed| *removed).await;
        }
    }

    /// Acknowledges starts that a leader has committed.
    pub fn ack_running(&self, attempts: &[AttemptRef]) {
        self.shared.table().ack_running(attempts);
        // Other events may have waited for these.
        self.shared.notify_outbox();
    }

    /// Acknowledges exits that a leader has committed: the attempts may be removed.
    pub fn ack_exited(&self, attempts: &[AttemptRef]) {
        self.shared.table().ack_exited(attempts);
    }

    /// Returns all attempts of this node.
    pub fn attempts(&self) -> Vec<AttemptRef> {
        self.shared.table().attempts()
    }

    /// Returns the status updates that were not sent in this session, and marks them as sent.
    pub fn pending_updates(&self, session: &mut SessionState) -> Vec<StatusUpdate> {
        session.unsent_updates(&self.shared.table())
    }

    /// The number of attempts that are still being started.
    pub(crate) fn starting(&self) -> usize {
        self.shared.table().starting()
    }

    /// Notifies of changes of the outbox.
    pub fn outbox_changes(&self) -> watch::Receiver<u64> {
        self.shared.outbox.subscribe()
    }

    /// See [`Runtime::lasting_fault`].
    pub fn has_lasting_fault(&self) -> bool {
        self.shared.runtime.lasting_fault().is_some()
    }

    /// Subscribes to the reason why the node cannot run attempts; `None` while it is healthy.
    pub fn unhealthy_reason(&self) -> watch::Receiver<Option<String>> {
        self.shared.health.unhealthy_reason()
    }

    /// Records the time of a head on another machine.
    pub(crate) fn set_time_of_head(&self, time: model::Timestamp) {
        let received_at = agent_core::clock::boottime();
        self.shared
            .head_time
            .send_replace(Some((time, received_at)));
    }

    /// What the clock of a head on another machine shows now, if one has responded.
    pub fn time_of_head(&self) -> Option<model::Timestamp> {
        self.shared.time_of_head()
    }

    /// Runs the health checks of the node, until dropped.
    pub async fn run_health_checks(self: Arc<Self>) {
        let Shared {
            health,
            runtime,
            options,
            ..
        } = &*self.shared;
        let hook = async {
            if let Some(hooks) = &options.hooks {
                hooks.check_health(options.calls.as_deref()).await;
            }
        };
        let watcher = async {
            if let Some(watcher) = &options.watcher {
                Box::pin(watcher.run()).await;
            }
        };
        tokio::join!(health.run(&**runtime, &options.storage), hook, watcher);
    }

    /// Starts containers that later attempts will need, until dropped.
    pub async fn prepare_containers(self: Arc<Self>) {
        self.shared.runtime.prepare_containers().await;
    }

    /// Subscribes to the disk usage of finished attempts.
    pub fn disk_usage(&self) -> watch::Receiver<Option<DiskUsage>> {
        self.shared.disk_usage.subscribe()
    }

    /// Publishes the disk usage of finished attempts at intervals, until dropped.
    pub async fn report_disk_usage(self: Arc<Self>) {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            self.shared.disk_usage.report();
        }
    }

    /// Creates an empty reservation of disk quotas for an upload.
    pub(crate) fn quota_reservation(&self, quotas: Vec<RemainingQuota>) -> QuotaReservation {
        self.shared.disk_usage.reservation(quotas)
    }

    /// Measures an attempt's directory again after its files were changed. Blocks.
    pub fn remeasure(&self, attempt_dir: &AttemptDir) {
        self.shared.disk_usage.measure_again(attempt_dir);
    }

    /// Reports the logs of silent tasks again. Blocks.
    pub(crate) fn remeasure_arrays(&self) {
        self.shared.disk_usage.measure_arrays();
        self.shared.disk_usage.report();
    }

    /// Returns the current usage of a running attempt; the last sample if it cannot be read.
    pub async fn usage(&self, attempt: AttemptId) -> Option<Usage> {
        let (attempt_ref, last) = self.shared.table().usage(attempt)?;
        let attempt_dir = self.attempt_dir(attempt_ref);
        let now = self.shared.runtime.usage(&attempt_dir).await.ok();
        // Only samples include earlier steps.
        last.into_iter().chain(now).reduce(runtime::usage::merge)
    }

    /// See [`transport::message::StreamRequest::OomKill`]. Without shims, only exits show kills.
    pub(crate) async fn has_oom_kill(&self, attempt: AttemptRef) -> Option<bool> {
        match self.shared.runtime.shims() {
            Some(shims) => shims.shim_of(attempt).has_oom_kill().await,
            None => Some(false),
        }
    }

    /// The public images of this node; `None` if the runtime cannot list them.
    pub(crate) async fn images(&self) -> Option<transport::message::NodeImages> {
        let images = self.shared.runtime.public_images().await;
        let mut images = images
            .inspect_err(|error| tracing::debug!(%error, "cannot list images"))
            .ok()?;
        images.truncate(transport::limits::NODE_IMAGES_MAX);
        Some(transport::message::NodeImages(images))
    }

    /// The IDs of the images with these references or IDs.
    pub(crate) async fn image_ids(&self, names: &[String]) -> Vec<Option<String>> {
        let mut ids = Vec::new();
        for name in names {
            ids.push(self.shared.runtime.image_id(name).await);
        }
        ids
    }

    /// The recorded usage of the attempts.
    pub(crate) fn samples(&self) -> &UsageTable {
        &self.shared.usage
    }

    /// Returns the directory of an attempt, which may have been removed already.
    pub fn attempt_dir(&self, attempt_ref: AttemptRef) -> AttemptDir {
        self.shared
            .options
            .storage
            .attempt_dir(attempt_ref.attempt, attempt_ref.fencing_token)
    }

    /// True if the attempt belongs to this user. After its removal from the table, the metadata
    /// beside its directory decides; false if that cannot be read.
    pub async fn is_owned_by(&self, attempt: AttemptId, user: &UserName) -> bool {
        if let Some(owner) = self.shared.table().owner(attempt) {
            return owner == user;
        }
        let shared = self.shared.clone();
        let meta = blocking("read metadata", move || {
            Ok(shared.options.storage.read_meta(attempt))
        })
        .await;
        matches!(meta, Ok(Ok(Some(owner))) if owner.is_owned_by(user))
    }

    /// Must be called before the files of an attempt are opened: a task that has written no file
    /// has a directory only once somebody asks for it. Blocks.
    pub(crate) fn provide_dir(&self, attempt: AttemptId) {
        let storage = &self.shared.options.storage;
        let local = storage.without_directory(attempt, model::FencingToken(0));
        match storage.arrays.restore(&local) {
            Ok(true) => self.shared.disk_usage.measure(&local),
            Ok(false) => {}
            Err(error) => tracing::warn!(%attempt, %error, "cannot create a job directory"),
        }
    }

    /// Returns the metadata of an attempt's directory.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn attempt_meta(&self, attempt: AttemptId) -> io::Result<Option<AttemptMeta>> {
        self.shared.options.storage.read_meta(attempt)
    }

    /// Returns how many bytes may still be written to an attempt's directory. Blocks.
    pub fn space_for(&self, attempt_meta: &AttemptMeta) -> u64 {
        self.shared.options.storage.space_for(attempt_meta)
    }

    /// Lets the node store what every release of this cluster version can read.
    pub(crate) fn set_cluster_version(&self, version: u8) {
        let before = self.shared.cluster_version.swap(version, Ordering::Relaxed);
        let storage = &self.shared.options.storage;
        if before == 0 && !storage.is_shared() {
            // Now, so that the first submission can warn of copies.
            let shared = self.shared.clone();
            tokio::spawn(async move { shared.probe_overlays().await });
        }
        if let Some(watcher) = &self.shared.options.watcher {
            watcher.cluster_version.send_replace(Some(version));
        }
    }

    pub(crate) fn lacks_overlays(&self) -> bool {
        self.shared.lacks_overlays.load(Ordering::Relaxed)
    }

    pub(crate) fn options(&self) -> &RunnerOptions {
        &self.shared.options
    }

    /// True if the attempt is on this node and has not exited.
    pub fn is_running(&self, attempt: AttemptId) -> bool {
        self.shared.table().is_running(attempt)
    }

    /// Returns the attempt if it is running and belongs to this user.
    pub(crate) fn running_attempt(
        &self,
        attempt: AttemptId,
        user: &UserName,
    ) -> Option<AttemptRef> {
        let table = self.shared.table();
        let is_allowed = table.is_running(attempt) && table.owner(attempt) == Some(user);
        let mut attempts = table.attempts().into_iter();
        attempts.find(|it| is_allowed && it.attempt == attempt)
    }

    /// Returns the shim of an attempt; `None` if the runtime has no shims.
    pub(crate) fn shim(&self, attempt_dir: &AttemptDir) -> Option<runtime::shim::Shim> {
        Some(self.shared.runtime.shims()?.shim(attempt_dir))
    }

    /// Returns a predicate that is true for the directory names of active attempts and jobs.
    fn is_active_name(&self) -> impl Fn(&str) -> bool + use<> {
        let attempts = self.attempts().into_iter();
        let names: BTreeSet<String> = attempts
            .flat_map(|AttemptRef { attempt, .. }| {
                [attempt_dir::name(attempt), attempt.task.job.to_string()]
            })
            .collect();
        move |name: &str| names.contains(name)
    }

    /// True if [`Runner::free_space`] would remove directories. Blocks.
    pub fn is_low_on_space(&self) -> bool {
        self.shared.options.storage.is_low_on_space()
    }

    /// Asks a head which results must stay. `None` if no head responds.
    pub async fn needed_results(&self) -> Option<NeededResults> {
        let asked_at = SystemTime::now();
        let calls = self.shared.options.calls.as_ref()?;
        let deadline = tokio::time::Instant::now() + FIRST_SESSION_TIMEOUT;
        let version = || self.shared.cluster_version.load(Ordering::Relaxed);
        while version() == 0 && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(FIRST_SESSION_TIMEOUT / 50).await;
        }
        if version() == 0 {
            return None;
        }
        let jobs = calls.needed_results().await?;
        Some(NeededResults::new(asked_at, jobs))
    }

    /// Removes the oldest directories of finished attempts, but none younger than `age`, until the
    /// minimum is free. Triggers a health check if that is not enough. Blocks.
    pub fn free_space(&self, age: Duration, needed: Option<&NeededResults>) {
        let storage = &self.shared.options.storage;
        if NeededResults::free_space(needed, storage, age, self.is_active_name()) > 0 {
            self.shared.disk_usage.prune();
        }
        if storage.is_low_on_space() {
            self.shared.health.report_failure();
        }
    }

    /// Removes cached uploads, and the environments that were not used for `age`. Blocks.
    pub fn gc_uploads(&self, age: Duration) {
        if let Some(uploads) = &self.shared.options.uploads {
            uploads.gc(age, || self.is_active_name());
        }
        if self.shared.options.storage.take_has_evicted() {
            self.shared.disk_usage.prune();
        }
    }

    /// Removes unused images while the engine's disk is nearly full.
    pub async fn gc_images(&self) {
        match self.shared.runtime.gc_images().await {
            Ok(0) => {}
            Ok(removed) => tracing::info!(removed, "removed unused images"),
            Err(error) => tracing::warn!(%error, "cannot remove unused images"),
        }
    }

    /// Removes directories of attempts that finished more than `age` ago. Blocks.
    pub fn gc(&self, age: Duration, needed: &NeededResults) {
        match needed.remove_expired(&self.shared.options.storage, age, self.is_active_name()) {
            Ok(0) => {}
            Ok(removed) => tracing::info!(removed, "removed old attempt directories"),
            Err(error) => tracing::warn!(%error, "cannot remove old attempt directories"),
        }
        self.shared.disk_usage.prune();
    }
}

impl Shared {
    /// Spawns the task of an attempt. It ends when the attempt is removed.
    fn run(self: Arc<Self>, handle: AttemptHandle, array_files: Option<Arc<ArrayFiles>>) {
        job_sockets::listen(&self, &handle.assignment.owner);
        let runner = attempt::AttemptRunner::new(self.clone(), handle, array_files);
        let is_local = runner.is_local(&agent_core::next_action::Action::Start);
        // The future has some KiB: boxed, so that it is moved only once.
        let run = self
            .detached
            .clone()
            .run_until_cancelled_owned(Box::pin(runner.run()))
            .map(drop);
        if is_local {
            self.runners
                .spawn(runtime::on_blocking_threads(Box::pin(run)));
        } else {
            self.runners.spawn(run);
        }
    }
}
