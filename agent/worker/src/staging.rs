//! File staging: fetches the inputs of an attempt and copies its outputs, as the job's user.
//!
//! Each transfer has a thread of its own. Slow servers therefore occupy nothing that other attempts
//! need, and there are no more such threads than attempts.

mod address;
mod as_planned;
mod checkpoint;
mod destinations;
mod failure;
mod http;
mod inputs;
mod links;
mod matches;
mod outputs;
mod publish;
mod results;
mod s3;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::error_chain::error_chain;
use agent_core::inputs::{InputPart, input_order};
use model::Bytes;
use model::files::fingerprint::InputsDigest;
use model::files::staging::StagingAccess;
use model::files::staging::rows::TaskRow;
use model::jobs::assignment::Assignment;
use model::jobs::plan::AttemptPlan;
use nix::errno::Errno;
use runtime::attempt_meta::AttemptMeta;
use safepath::{CopyOptions, Credentials, PathError, Root, on_own_thread};
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use transport::message::SecretFile;

use crate::availability::Watcher;
use crate::calls::CallClient;
use crate::files::Durability;
use crate::files::attempt_dirs::AttemptDirs;
use crate::files::disk_usage::QuotaReservation;
use crate::uploads::{AttemptUploads, UploadCache};
pub(crate) use destinations::denial;
use http::Http;

/// Longest time for all inputs of an attempt, and for all its outputs.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
/// Total size of the inputs of an attempt without a disk limit, and of its outputs.
const TRANSFER_BYTES_MAX: Bytes = Bytes(1 << 40);
/// Time for the thread of an aborted transfer to end. It takes longer only if a disk hangs.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes of inputs after which the free disk space is checked again.
const SPACE_CHECK_BYTES: u64 = 4 << 20;

/// Errors of the operating system that no job causes. A job can fill a disk, and a directory that
/// is missing may be missing on all nodes.
const NODE_ERRORS: [Errno; 6] = [
    Errno::EIO,
    Errno::EROFS,
    Errno::ESTALE,
    Errno::EMFILE,
    Errno::ENFILE,
    Errno::ENOMEM,
];

/// Why a transfer has failed.
pub(crate) struct TransferError {
    /// For the user of the job.
    pub(crate) message: String,
    /// True if the node is at fault, so that another node may succeed.
    pub(crate) is_node_fault: bool,
}

/// The inputs or the outputs of one attempt.
pub(crate) struct Transfer {
    assignment: Arc<Assignment>,
    attempt_dir: AttemptDir,
    ids: Credentials,
    /// That of the lists beside the job directory.
    durability: Durability,
    watcher: Option<Arc<Watcher>>,
    runtime: tokio::runtime::Handle,
    /// Set to the reason if the transfer must end.
    abort: watch::Receiver<Option<String>>,
}

/// Where a node gets the uploads and results of an attempt, and how it stores them.
pub(crate) struct InputStorage<'a> {
    pub(crate) cache: Option<&'a Arc<UploadCache>>,
    pub(crate) calls: Option<&'a CallClient>,
    pub(crate) storage: &'a AttemptDirs,
    /// Set if the attempt can have input layers.
    pub(crate) layer_owner: Option<&'a AttemptMeta>,
    /// True if results on a volume can be mounted in the working directory.
    pub(crate) can_mount: bool,
}

/// Runs `work` on a thread of its own for at most `limit`. `None` if `stopped` ends first.
pub(crate) async fn run<T: Send + 'static>(
    (assignment, attempt_dir, ids): (Arc<Assignment>, AttemptDir, Credentials),
    durability: Durability,
    watcher: Option<Arc<Watcher>>,
    limit: Duration,
    stopped: impl Future<Output = ()>,
    work: impl FnOnce(&Transfer) -> Result<T, TransferError> + Send + 'static,
) -> Option<Result<T, TransferError>> {
    let (abort_tx, abort) = watch::channel(None);
    let (result_tx, mut result) = oneshot::channel();
    let transfer = Transfer {
        assignment,
        attempt_dir,
        ids,
        durability,
        watcher,
        runtime: tokio::runtime::Handle::current(),
        abort,
    };
    // Sending fails if nobody waits any more.
    if let Err(error) = on_own_thread(move || drop(result_tx.send(work(&transfer)))) {
        return Some(Err(node_fault(format!("cannot start a thread: {error}"))));
    }
    let timed_out = tokio::select! {
        result = &mut result => {
            return Some(result.unwrap_or_else(|_| Err("the transfer has crashed".into())));
        }
        () = stopped => false,
        () = sleep(limit) => true,
    };
    let seconds = limit.as_secs();
    let reason = format!("not complete within {seconds} s (--time includes inputs and outputs)");
    abort_tx.send_replace(Some(reason.clone()));
    let result = timeout(ABORT_TIMEOUT, result).await.ok();
    timed_out.then(|| result.and_then(Result::ok).unwrap_or(Err(reason.into())))
}

impl Transfer {
    /// Fetches the uploads and the inputs into an empty directory; stops at the first error.
    /// Returns notes for the user, and what it has read on volumes. Blocks.
    pub(crate) fn fetch_inputs(
        &self,
        secrets: &[SecretFile],
        node: &InputStorage<'_>,
        quota: &mut QuotaReservation,
    ) -> Result<(Vec<String>, InputsDigest), TransferError> {
        let storage = node.storage;
        storage.evict_inputs();
        if storage.is_low_on_space() {
            return Err(node_fault("the node is short of disk space".into()));
        }
        let (mut total, mut next_check) = (0, SPACE_CHECK_BYTES);
        let mut reserve = |bytes| {
            self.count(&mut total, bytes)?;
            if total >= next_check {
                next_check = total + SPACE_CHECK_BYTES;
                if storage.is_low_on_space() && !self.make_room(storage) {
                    let reason = "the inputs do not fit on the disk of the node";
                    return Err(io::Error::new(ErrorKind::StorageFull, reason));
                }
            }
            quota.grow(bytes)
        };
        let mut options = CopyOptions {
            makes_holes: true,
            opens_to_group: false,
            temporary_name: &self.temporary_name(),
            // No attempt continues after a power failure with inputs from before it.
            is_durable: false,
            reserve: &mut reserve,
        };
        let spec = &self.assignment.spec;
        let takes_results = !spec.attachments().lineage().inputs.is_empty();
        let mut taken = results::Taken::default();
        let mut read = InputsDigest::default();
        let parts = input_order(spec);
        // That record includes all that is given before.
        let records_fetched = spec.keep_on().is_some() && parts.contains(&InputPart::NamedInputs);
        for part in parts {
            match part {
                InputPart::Uploads => {
                    let uploads = self.uploads(node.cache)?;
                    self.unpack_uploads(node, &uploads, &mut options)
                        .map_err(about("upload"))?;
                    // Results can add layers.
                    if !takes_results {
                        self.mount(storage).map_err(about("upload"))?;
                    }
                }
                InputPart::Results => taken = self.fetch_results(node, &mut options)?,
                InputPart::RecordGiven => {
                    let (dir, ids) = (&self.attempt_dir, &self.ids);
                    let passed = storage.record_passed(dir, ids, &taken.origins);
                    passed.map_err(about("inputs"))?;
                    if !records_fetched && (takes_results || node.layer_owner.is_none()) {
                        let given = storage.record_given(dir, ids, self.durability);
                        given.map_err(about("inputs"))?;
                    }
                    self.mount_results(node, std::mem::take(&mut taken.mounts))?;
                }
                InputPart::NamedInputs => {
                    let paths =
                        self.fetch_named_inputs(secrets, node.cache, &mut read, &mut options)?;
                    if records_fetched {
                        self.record_fetched(storage, &paths)?;
                    }
                    if read != InputsDigest::default() {
                        let recorded = storage.record_read(self.attempt_dir.attempt, read);
                        recorded
                            .map_err(PathError::Reader)
                            .map_err(about("inputs"))?;
                    }
                }
                InputPart::Checkpoint => {
                    let note = self.restore_checkpoint(node.cache, &mut options)?;
                    taken.notes.extend(note);
                }
            }
        }
        Ok((taken.notes, read))
    }

    /// Fails if somebody has changed a result that the attempt reads in place. Blocks.
    pub(crate) fn check_mounted(&self, storage: &AttemptDirs) -> Result<(), TransferError> {
        Ok(storage.check_mounted(&self.attempt_dir, &self.ids)?)
    }

    /// See [`AttemptDirs::unmount_results`].
    pub(crate) fn unmount_results(
        &self,
        storage: &AttemptDirs,
    ) -> Result<Vec<PathBuf>, TransferError> {
        storage
            .unmount_results(&self.attempt_dir, &self.ids)
            .map_err(about("inputs"))
    }

    fn unpack_uploads(
        &self,
        node: &InputStorage<'_>,
        uploads: &AttemptUploads,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        if let Some(meta) = node.layer_owner {
            let dir = &self.attempt_dir.dir;
            return uploads.unpack_once(node.storage, dir, meta, options);
        }
        let work = Root::open(&self.attempt_dir.work(), self.ids.clone())?;
        uploads.unpack(&work, true, options)?;
        if let Some(id) = self.assignment.spec.attachments().lineage().row_upload() {
            uploads.unpack_row(id, &work, options)?;
        }
        node.storage.record_uploaded(&self.attempt_dir, &self.ids)
    }

    /// Evicts the inputs of finished attempts. Returns true if there is room then. The calling
    /// thread may have the credentials of the user, which a thread that it starts would inherit.
    fn make_room(&self, storage: &AttemptDirs) -> bool {
        let (done, wait) = std::sync::mpsc::channel::<()>();
        let evicting = storage.clone();
        self.runtime.spawn(async move {
            let _ = tokio::task::spawn_blocking(move || evicting.evict_inputs()).await;
            drop(done);
        });
        let _ = wait.recv();
        !storage.is_low_on_space()
    }

    /// Shows the layers of the job directory in it, if it has any.
    fn mount(&self, storage: &AttemptDirs) -> Result<(), PathError> {
        // Outputs continue after a reboot, which a volatile overlay does not survive.
        let has_outputs = AttemptPlan::of(&self.assignment).stages.outputs;
        let is_volatile = self.assignment.chain().is_some() && !has_outputs;
        let dir = &self.attempt_dir.dir;
        if storage.layers.linked(dir).is_ok() && storage.layers.of(dir).is_none() {
            return Err(PathError::Reader(Errno::EIO.into()));
        }
        let mounted = storage.layers.mount(dir, is_volatile);
        mounted.map_err(PathError::Reader)
    }

    /// Unpacks the environment, unless the node has it. Blocks.
    pub(crate) fn prepare_environment(
        &self,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<(), TransferError> {
        self.uploads(cache)?
            .prepare_environment(&self.ids)
            .map_err(about("environment"))
    }

    /// Sends the environment that a build job has installed to the heads. Blocks.
    pub(crate) fn store_environment(
        &self,
        cache: Option<&Arc<UploadCache>>,
    ) -> Result<(), TransferError> {
        self.uploads(cache)?
            .store_environment(&self.attempt_dir.work(), &self.ids)
            .map_err(about("environment"))
    }

    /// Sends the container to the heads as an image.
    pub(crate) fn save_image(
        &self,
        cache: Option<&Arc<UploadCache>>,
        runtime: &dyn runtime::Runtime,
    ) -> Result<(), TransferError> {
        self.uploads(cache)?
            .save_image(runtime, &self.attempt_dir)
            .map_err(|error| format!("the image was not saved: {error}").into())
    }

    fn uploads(&self, cache: Option<&Arc<UploadCache>>) -> Result<AttemptUploads, TransferError> {
        Ok(AttemptUploads {
            cache: cache.ok_or("this node cannot fetch uploads")?.clone(),
            assignment: self.assignment.clone(),
            abort: self.abort.clone(),
        })
    }

    /// The row of the task, if its inputs or outputs name columns. Blocks.
    fn entry(&self, cache: Option<&Arc<UploadCache>>) -> Result<String, TransferError> {
        if self.assignment.spec.placeholder_columns().is_empty() {
            return Ok(String::new());
        }
        self.own_entry(cache)
    }

    /// The row or the entry of the task; empty if it has none. Blocks.
    fn own_entry(&self, cache: Option<&Arc<UploadCache>>) -> Result<String, TransferError> {
        if self.assignment.spec.attachments().entries.is_some() {
            let entry = self.uploads(cache)?.entry().map_err(PathError::Reader);
            return entry.map_err(about("the sheet"));
        }
        let task = self.assignment.array.as_ref();
        Ok(task.and_then(|task| task.entry.clone()).unwrap_or_default())
    }

    fn row<'a>(&'a self, entry: &'a str) -> TaskRow<'a> {
        TaskRow {
            task: self.assignment.attempt.task,
            columns: self.assignment.spec.placeholder_columns(),
            entry,
        }
    }

    fn work(&self) -> Result<Root, TransferError> {
        Root::open(&self.attempt_dir.work(), self.ids.clone()).map_err(describe)
    }

    fn access(&self) -> Result<&StagingAccess, &'static str> {
        let access = self.assignment.staging.as_deref();
        access.ok_or("the assignment grants no access")
    }

    fn volume(&self, name: &str, is_written: bool) -> Result<Root, TransferError> {
        let volume = self.access()?.volumes.get(name);
        let volume = volume.filter(|volume| volume.writable || !is_written);
        let volume = volume.ok_or_else(|| format!("access to volume {name} was revoked"))?;
        if let Some(watcher) = &self.watcher {
            watcher.check_transfer(name, &volume.host_path)?;
        }
        let path = Path::new(&volume.host_path);
        Root::open_configured(path, self.ids.clone()).map_err(|error| TransferError {
            // The error would reveal the path on the node.
            message: format!("the directory of volume {name} does not exist on this node"),
            ..describe(error)
        })
    }

    fn http(&self) -> Result<Http<'_>, TransferError> {
        Ok(Http::new(self.access()?, self.abort.clone()))
    }

    fn check_abort(&self) -> Result<(), TransferError> {
        let reason = self.abort.borrow().clone();
        reason.map_or(Ok(()), |reason| Err(reason.into()))
    }

    fn temporary_name(&self) -> String {
        format!(".go-staging-{}", self.attempt_dir.name())
    }

    /// Adds bytes to the total. Fails if that is too large, or if the transfer was aborted.
    fn count(&self, total: &mut u64, bytes: u64) -> io::Result<()> {
        if let Some(reason) = &*self.abort.borrow() {
            return Err(io::Error::other(reason.clone()));
        }
        *total = total.saturating_add(bytes);
        self.check_size(*total)
    }

    fn check_size(&self, bytes: u64) -> io::Result<()> {
        let limit = self
            .assignment
            .spec
            .disk_limit
            .unwrap_or(TRANSFER_BYTES_MAX);
        if bytes > limit.0 {
            return Err(io::Error::other(format!(
                "more than {limit} in total (--disk-limit)"
            )));
        }
        Ok(())
    }
}

impl<T: Into<String>> From<T> for TransferError {
    /// An error that the job has caused, or a server that it names.
    fn from(message: T) -> TransferError {
        TransferError {
            message: message.into(),
            is_node_fault: false,
        }
    }
}

/// Omits the query of a URL, which may contain a signature.
fn without_query(location: &str) -> &str {
    location.split('?').next().unwrap_or_default()
}

fn node_fault(message: String) -> TransferError {
    TransferError {
        message,
        is_node_fault: true,
    }
}

/// Describes an error, and says what it is about.
fn about(subject: &str) -> impl Fn(PathError) -> TransferError {
    move |error| {
        let cause = describe_fetch(error);
        TransferError {
            message: format!("{subject}: {}", cause.message),
            ..cause
        }
    }
}

/// Describes an error of a transfer from the heads, whose outage is not the fault of the job.
fn describe_fetch(error: PathError) -> TransferError {
    let is_outage = matches!(&error, PathError::Reader(cause)
        if cause.kind() == ErrorKind::HostUnreachable);
    let cause = describe(error);
    TransferError {
        is_node_fault: cause.is_node_fault || is_outage,
        ..cause
    }
}

fn describe(error: PathError) -> TransferError {
    let is_of_node = |cause: &io::Error| {
        let errno = cause.raw_os_error().map(Errno::from_raw);
        errno.is_some_and(|it| NODE_ERRORS.contains(&it))
    };
    let (message, is_node_fault) = match error {
        PathError::Reader(cause) => (cause.to_string(), is_of_node(&cause)),
        PathError::System { ref source, .. } => (error_chain(&error), is_of_node(source)),
        other => (error_chain(&other), false),
    };
    TransferError {
        message,
        is_node_fault,
    }
}
