//! The read-only directory of every attempt: the shim, the commands that are links to it, `goctl`,
//! and the sockets of the attempt's owner.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use agent_core::runtime_error::RuntimeError;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use sha2::{Digest, Sha256};
pub use shim::step::ABORT_SIGNAL;
use shim::step::Frame;
use tokio::net::UnixListener;
use transport::message::CallError;

use super::{MOUNT_POINT, Shims, client, ignore_missing, io_error};

/// Where a job without an image sees the directory.
pub(crate) const HOST_MOUNT_POINT: &str = "/run/godocker-job";
/// The content of [`shim::launcher::LIBRARY`].
const PRELOAD: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/libpreload.so"));
/// The name of a file before it replaces another.
const TEMPORARY: &str = ".new";

/// A socket on which `goagent` serves jobs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobSocket {
    /// [`shim::API_SOCKET`].
    Api,
    /// [`shim::STEPS_SOCKET`].
    Steps,
}

/// Where a job sees the directory.
pub(crate) fn mount_point(spec: &JobSpec) -> &'static str {
    if spec.image.is_empty() {
        HOST_MOUNT_POINT
    } else {
        MOUNT_POINT
    }
}

/// The response on [`JobSocket::Steps`] to a call that has failed.
pub fn step_error(error: CallError) -> Vec<u8> {
    let frame = match error {
        CallError::Unavailable(reason) => Frame::Unavailable(reason),
        CallError::Refused(reason) => Frame::Refused(reason),
    };
    shim::message::encode(&frame).unwrap_or_default()
}

impl Shims {
    /// Creates or updates such a directory. It must be on the file system of [`Shims::path`].
    /// Without an owner, it has only the shim. Blocking.
    pub(crate) fn create_mount_source(
        &self,
        dir: &Path,
        owner: Option<&UserName>,
    ) -> Result<(), RuntimeError> {
        let executable = self.install()?;
        // The lock also keeps two calls from writing to one directory.
        let mut client = self.0.client.lock().unwrap_or_else(PoisonError::into_inner);
        let mut create = || {
            create_public_dir(dir)?;
            link(&executable, &dir.join(shim::EXECUTABLE))?;
            let Some(owner) = owner else { return Ok(()) };
            create_commands(dir)?;
            if client.is_none() {
                *client = client::install(&self.path().join("client"))
                    .inspect_err(|error| tracing::debug!(%error, "jobs get no goctl"))
                    .ok();
            }
            for file in client.iter().flatten() {
                link(
                    file,
                    &dir.join(shim::CLIENT_DIR)
                        .join(file.file_name().unwrap_or_default()),
                )?;
            }
            [shim::API_SOCKET, shim::STEPS_SOCKET]
                .iter()
                .try_for_each(|name| {
                    ignore_missing(link(&self.user_dir(owner).join(name), &dir.join(name)))
                })
        };
        create().map_err(|error| io_error(dir, error))
    }

    /// The directory with the sockets of a user, which their jobs without an image share.
    pub(crate) fn user_dir(&self, user: &UserName) -> PathBuf {
        self.path()
            .join("users")
            .join(hex::encode(Sha256::digest(&user.0)))
    }

    /// Creates a socket of a user. Running containers get it in place of that of the last
    /// `goagent`.
    ///
    /// # Errors
    /// If the data directory cannot be written.
    pub fn listen_for_jobs(&self, user: &UserName, socket: JobSocket) -> io::Result<UnixListener> {
        const NEXT: &str = "next.sock";
        let name = match socket {
            JobSocket::Api => shim::API_SOCKET,
            JobSocket::Steps => shim::STEPS_SOCKET,
        };
        let dir = self.user_dir(user);
        create_public_dir(&dir)?;
        let listener = bind_for_all(&dir, NEXT)?;
        if let Some(old) = inode(&dir.join(name)) {
            for path in self
                .container_dirs()
                .map(|other| other.join(name))
                .filter(|path| inode(path) == Some(old))
            {
                ignore_missing(link(&dir.join(NEXT), &path))?;
            }
        }
        fs::rename(dir.join(NEXT), dir.join(name))?;
        Ok(listener)
    }

    fn container_dirs(&self) -> impl Iterator<Item = PathBuf> {
        let entries = |name| {
            fs::read_dir(self.path().join(name))
                .into_iter()
                .flatten()
                .flatten()
                .map(|entry| entry.path())
        };
        entries("attempts")
            .filter(|dir| dir.extension().is_some_and(|end| end == "container"))
            .chain(entries("plugin"))
            .chain(entries("warm").map(|dir| dir.join("shim")))
    }
}

fn create_commands(dir: &Path) -> io::Result<()> {
    let files = [
        (shim::SLURM_BASH_ENV, shim::SLURM_BASH_ENV_TEXT.as_bytes()),
        (
            shim::SLURM_SH_PROFILE,
            shim::SLURM_SH_PROFILE_TEXT.as_bytes(),
        ),
        (shim::launcher::LIBRARY, PRELOAD),
    ]
    .map(|(name, content)| (dir.join(name), content));
    if files
        .iter()
        .all(|(path, content)| fs::read(path).is_ok_and(|own| own == *content))
    {
        return Ok(());
    }
    create_public_dir(&dir.join(shim::CLIENT_DIR))?;
    create_public_dir(&dir.join(shim::BIN_DIR))?;
    ignore_existing(symlink(
        Path::new("..").join(shim::EXECUTABLE),
        dir.join(shim::BIN_DIR).join(shim::CLIENT),
    ))?;
    for command in shim::SLURM_COMMANDS.into_iter().chain([shim::REMOTE_SHELL]) {
        ignore_existing(symlink(shim::EXECUTABLE, dir.join(command)))?;
    }
    files.into_iter().try_for_each(|(path, content)| {
        let temporary = path.with_extension("new");
        fs::write(&temporary, content)?;
        fs::set_permissions(&temporary, Permissions::from_mode(0o644))?;
        fs::rename(temporary, path)
    })
}

/// The job's user is not the agent's.
fn create_public_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))
}

/// Creates a hard link. Replaces one to another file, such as that of another release.
fn link(source: &Path, target: &Path) -> io::Result<()> {
    match inode(target) {
        None => fs::hard_link(source, target),
        found if found == inode(source) => Ok(()),
        Some(_) => {
            let temporary = target.with_file_name(TEMPORARY);
            ignore_missing(fs::remove_file(&temporary))?;
            fs::hard_link(source, &temporary)?;
            fs::rename(temporary, target)
        }
    }
}

fn inode(path: &Path) -> Option<u64> {
    fs::symlink_metadata(path).map(|file| file.ino()).ok()
}

fn ignore_existing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Creates or replaces a socket to which anybody who sees `dir` can connect.
pub(super) fn bind_for_all(dir: &Path, name: &str) -> io::Result<UnixListener> {
    ignore_missing(fs::remove_file(dir.join(name)))?;
    // The path of a socket may have only 107 bytes.
    let opened = File::open(dir)?;
    let listener = UnixListener::bind(format!("/proc/self/fd/{}/{name}", opened.as_raw_fd()))?;
    fs::set_permissions(dir.join(name), Permissions::from_mode(0o666))?;
    Ok(listener)
}
