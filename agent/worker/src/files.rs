//! Job directories on this node, and access to their logs.
//!
//! A directory outlives its attempt, so that its logs can be read after the end. Garbage collection
//! removes it after a configured time, or earlier if disk space is low ([`retention`]). It belongs
//! to root, with the job's group; only `work` inside belongs to the job. Users therefore cannot
//! replace files that `goagent` writes. The owner is recorded outside of it
//! ([`runtime::attempt_meta`]); its path is decided by [`attempt_dirs`].

pub(crate) mod arrays;
pub(crate) mod attempt_dirs;
pub(crate) mod disk_limit;
pub(crate) mod disk_space;
pub(crate) mod disk_usage;
mod durability;
mod extra_files;
pub(crate) mod fingerprint;
pub(crate) mod given;
pub(crate) mod layers;
mod leftovers;
mod measured_usage;
pub(crate) mod mounted;
pub(crate) mod needed;
pub(crate) mod published;
pub(crate) mod results;
pub(crate) mod retention;
pub(crate) mod shared;
pub(crate) mod summary;
pub(crate) mod tree_summary;
pub(crate) mod uploaded;

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use model::Bytes;
use nix::fcntl::OFlag;
use runtime::attempt_meta::AttemptMeta;
use transport::message::LogStream;

pub(crate) use self::durability::Durability;

/// Mode of an attempt's directory: set-group-ID, so that the job's group can read new files.
const DIRECTORY_MODE: u32 = 0o2750;

/// Mode of the job's `work` directory.
const WORK_MODE: u32 = 0o750;

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
}

/// Changes the owner if running as root. Otherwise jobs run as the same user as `goagent`.
fn chown_if_root(path: &Path, uid: Option<u32>, gid: u32) -> io::Result<()> {
    if runtime::is_root() {
        chown(path, uid, Some(gid))
    } else {
        Ok(())
    }
}

/// Interval at which the size of the logs is checked.
const SIZE_INTERVAL: Duration = Duration::from_millis(500);

/// Waits until an attempt's two logs together exceed the limit. Pending forever without a limit.
pub(crate) async fn wait_log_limit(attempt_dir: &AttemptDir, limit: Option<Bytes>) {
    let Some(limit) = limit else {
        return std::future::pending().await;
    };
    let size = async |path: PathBuf| tokio::fs::metadata(path).await.map_or(0, |file| file.len());
    while size(attempt_dir.stdout())
        .await
        .saturating_add(size(attempt_dir.stderr()).await)
        <= limit.0
    {
        tokio::time::sleep(SIZE_INTERVAL).await;
    }
}

/// Truncates the logs of a finished attempt to their common limit, the longer one first. Returns
/// true if it was exceeded.
///
/// # Errors
/// If a log cannot be opened or truncated.
pub(crate) fn truncate_output(attempt_dir: &AttemptDir, limit: Option<Bytes>) -> io::Result<bool> {
    let mut logs = Vec::new();
    for path in [attempt_dir.stdout(), attempt_dir.stderr()] {
        match log_options().write(true).open(path) {
            Ok(file) => logs.push((file.metadata()?.len(), file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    let written: u64 = logs.iter().map(|(length, _)| length).sum();
    let mut excess = written.saturating_sub(limit.map_or(u64::MAX, |limit| limit.0));
    let exceeded = excess > 0;
    logs.sort_by_key(|(length, _)| std::cmp::Reverse(*length));
    for (length, file) in logs {
        let cut = excess.min(length);
        if cut > 0 {
            file.set_len(length - cut)?;
            excess -= cut;
        }
    }
    Ok(exceeded)
}

/// Options for opening a log. The job's user owns it, and could block a plain open with a lease
/// (fcntl(2)).
pub(crate) fn log_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.custom_flags((OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW).bits());
    options
}

/// Replaces a JSON file beside the logs of an attempt, without syncing it.
pub(crate) fn replace_json(path: &Path, value: &impl serde::Serialize) -> io::Result<()> {
    /// The job's group can read the file.
    const MODE: u32 = 0o640;
    let temporary = path.with_extension("new");
    // A crash may have left it. If it cannot be removed, it cannot be created either.
    let _ = std::fs::remove_file(&temporary);
    let mut options = log_options();
    let mut file = (options.write(true).create_new(true).mode(MODE)).open(&temporary)?;
    // The service has a stricter umask.
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(MODE))?;
    file.write_all(&serde_json::to_vec(value)?)?;
    std::fs::rename(&temporary, path)
}

/// Replaces a private file, so that a power loss leaves either its old or its new content.
pub(crate) fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidFilename)?;
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    file.write_all(content)?;
    file.as_file().sync_data()?;
    file.persist(path)?;
    std::fs::File::open(dir)?.sync_all()
}

/// Returns the path of one of the attempt's two logs.
pub(crate) fn log_path(attempt_dir: &AttemptDir, stream: LogStream) -> PathBuf {
    match stream {
        LogStream::Stdout => attempt_dir.stdout(),
        LogStream::Stderr => attempt_dir.stderr(),
    }
}

/// Opens a log for reading.
pub(crate) async fn open_log(path: &Path) -> io::Result<tokio::fs::File> {
    let mut options = tokio::fs::OpenOptions::from(log_options());
    options.read(true).open(path).await
}

/// File names of the original GO-Docker, which its clients read, and the files that they link to.
const ORIGINAL_NAMES: [(&str, &str); 2] = [("god.log", "stdout.log"), ("god.err", "stderr.log")];

/// Creates a directory and its parents with mode 0700.
fn make_private(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Creates the links of [`ORIGINAL_NAMES`]. They may exist from an earlier try.
fn link_original_names(dir: &Path) -> io::Result<()> {
    for (name, target) in ORIGINAL_NAMES {
        match symlink(target, dir.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Err(_) | Ok(()) => {}
        }
    }
    Ok(())
}

/// Creates a job directory, with `work` for the job inside. It may exist from an earlier try.
fn create_job_dir(attempt_dir: &AttemptDir, meta: &AttemptMeta) -> io::Result<()> {
    make_private(&attempt_dir.dir)?;
    link_original_names(&attempt_dir.dir)?;
    chown_if_root(&attempt_dir.dir, None, meta.gid)?;
    // After chown, which clears the set-group-ID bit.
    set_mode(&attempt_dir.dir, DIRECTORY_MODE)?;
    create_work_dir(&attempt_dir.work(), meta)
}

fn create_work_dir(work: &Path, meta: &AttemptMeta) -> io::Result<()> {
    make_private(work)?;
    set_mode(work, WORK_MODE)?;
    chown_if_root(work, Some(meta.uid), meta.gid)
}

#[cfg(test)]
mod tests {
    use model::{FencingToken, JobId};

    use super::*;

    #[test]
    fn logs_are_truncated_exactly_to_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let attempt_dir = AttemptDir {
            attempt: JobId(1).task().attempt(1),
            fencing_token: FencingToken(1),
            dir: dir.path().to_owned(),
        };
        assert!(
            !truncate_output(&attempt_dir, Some(Bytes(0))).unwrap(),
            "nothing was written"
        );
        std::fs::write(attempt_dir.stdout(), "0123456789").unwrap();
        std::fs::write(attempt_dir.stderr(), "abc").unwrap();
        for (limit, exceeded, left) in [
            (None, false, ("0123456789", "abc")),
            (Some(13), false, ("0123456789", "abc")),
            (Some(12), true, ("012345678", "abc")),
            (Some(2), true, ("", "ab")),
        ] {
            assert_eq!(
                truncate_output(&attempt_dir, limit.map(Bytes)).unwrap(),
                exceeded
            );
            let read = |path: PathBuf| std::fs::read_to_string(path).unwrap();
            let contents = (read(attempt_dir.stdout()), read(attempt_dir.stderr()));
            assert_eq!((&*contents.0, &*contents.1), left);
        }
    }

    /// A named pipe blocks the same calls as a lease does.
    #[test]
    fn log_is_opened_without_blocking() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("stdout");
        nix::unistd::mkfifo(&log, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(log_options().write(true).open(&log).is_err());
    }
}
