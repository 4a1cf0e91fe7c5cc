//! Examines the directory of a volume on this node. All functions block.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::cluster::policy::Volume;
use model::files::volume_view::{Directory, MountPoints, VolumeOrder};
use safepath::{Credentials, FileSystem, as_user, canonical};
use sha2::{Digest, Sha256};

use super::mounts::{self, LOCAL, containing, is_remote};
use super::owner::check_daemon;

const PROBE_PREFIX: &str = ".godocker-probe-";
/// Directories of users or projects that are examined below the fixed path.
const SAMPLED_MAX: usize = 32;

/// Why a node cannot use the directory of a volume.
pub(super) enum Absence {
    /// It does not exist.
    Missing(String),
    /// It may exist on a file system that cannot be used now.
    Hidden(String),
}

/// Identifies the directory, or says why it cannot be used.
pub(super) fn look(order: &VolumeOrder, seen: &MountPoints) -> Result<Directory, Absence> {
    let volume = &order.volume;
    check_daemon(volume).map_err(|reason| Absence::Hidden(reason.into()))?;
    let known = order.view.as_ref().and_then(|view| view.directory.as_ref());
    let fixed = Path::new(volume.fixed_path());
    // The dot makes an automounter mount it. A file server may deny root what it allows users.
    let metadata = match fixed.join(".").metadata() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(fixed.metadata().ok()),
        found => found.map(Some),
    };
    let path = canonical(fixed).unwrap_or(fixed.into());
    let mounted = mounts::table().map_err(|error| Absence::Hidden(error.to_string()))?;
    let own = containing(&mounted, &path).cloned().unwrap_or_default();
    // With variables in the path, what is missing below it concerns only some users.
    mounts::check(&path, !volume.host_path.contains('$'), &mounted, seen)
        .map_err(Absence::Hidden)?;
    let metadata = metadata.map_err(|error| {
        let reason = format!("{}: {error}", fixed.display());
        match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => Absence::Missing(reason),
            _ => Absence::Hidden(reason),
        }
    })?;
    let inside = own
        .root
        .join(path.strip_prefix(&own.point).unwrap_or(&path));
    let inside = PathBuf::from_iter(inside.components());
    let remote = match is_remote(&own) {
        true => Some(digest(&(&own.source, &inside))),
        false => (own.kind == "autofs"
            || volume.host_path.contains('$') && has_remote_entries(&path, &mounted))
        .then(|| digest(&fixed)),
    };
    let inode = metadata.as_ref().map(|it| {
        (
            it.ino(),
            it.created()
                .ok()
                .and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok())
                .map(|at| at.as_nanos()),
        )
    });
    let is_local = remote.is_none() && LOCAL.contains(&&*own.kind);
    let identity = remote.unwrap_or_else(|| {
        if is_local {
            digest(&inode)
        } else {
            digest(&(&own.kind, &own.source, &inside))
        }
    });
    let storage = remote.unwrap_or_else(|| {
        digest(&(
            agent_core::clock::boot_id(),
            metadata.map(|it| it.dev()),
            identity,
        ))
    });
    let mount_point = model::text::truncated(own.point.to_string_lossy().into());
    Directory {
        storage,
        identity,
        is_local,
        mount_point,
        target: (path != fixed).then(|| model::text::truncated(path.to_string_lossy().into())),
    }
    .following(known)
    .map_err(Absence::Hidden)
}

/// True if a directory exists, and is on a disk of this node.
pub(super) fn is_on_own_disk(dir: &Path) -> bool {
    let path = dir.join(".").metadata().and_then(|_| canonical(dir));
    path.ok()
        .zip(mounts::table().ok())
        .is_some_and(|(path, mounted)| {
            containing(&mounted, &path).is_some_and(|own| LOCAL.contains(&&*own.kind))
        })
}

/// Creates a probe file, unless it exists.
pub(super) fn write_probe(volume: &Volume, probe: u64) -> io::Result<()> {
    with_probe(volume, probe, |path| match File::create_new(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created?.sync_all(),
    })
}

/// `None` if this node cannot tell.
pub(super) fn sees_probe(volume: &Volume, probe: u64) -> Option<bool> {
    match with_probe(volume, probe, |path| path.symlink_metadata().map(drop)) {
        Ok(()) => Some(true),
        Err(error) => (error.kind() == ErrorKind::NotFound).then_some(false),
    }
}

pub(super) fn remove_probe(volume: &Volume, probe: u64) {
    if let Err(error) = with_probe(volume, probe, |path| fs::remove_file(path)) {
        tracing::debug!(%error, volume = volume.name, "cannot remove a probe file");
    }
}

/// Acts as the owner of the directory if its server denies root.
fn with_probe(
    volume: &Volume,
    probe: u64,
    action: impl Fn(&Path) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let dir = Path::new(volume.fixed_path());
    let act = || {
        let opened = safepath::ConfiguredDir::open(dir)?;
        action(&opened.path().join(format!("{PROBE_PREFIX}{probe:016x}")))
    };
    match act() {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let owner = dir.metadata()?;
            let nonzero = |id| if id == 0 { 65_534 } else { id };
            let ids = Credentials::new(nonzero(owner.uid()), nonzero(owner.gid()), Vec::new());
            ids.and_then(|ids| as_user(&ids, act))
                .map_err(io::Error::other)?
        }
        result => result,
    }
}

/// True if the directory holds mounts of a file server, or links to them. [`is_on_own_disk`] finds
/// the exceptions.
fn has_remote_entries(dir: &Path, mounted: &[FileSystem]) -> bool {
    let entries = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_file()));
    let mut targets = entries
        .take(SAMPLED_MAX)
        .map(|entry| dir.join(entry.path().read_link().unwrap_or(entry.path())));
    targets.any(|target| {
        containing(mounted, &target).is_some_and(|it| is_remote(it) || it.kind == "autofs")
    })
}

fn digest(parts: &impl serde::Serialize) -> u64 {
    let digest = Sha256::digest(serde_json::to_vec(parts).unwrap_or_default());
    u64::from_le_bytes(digest.first_chunk().copied().unwrap_or_default())
}
