//! The directory that an account has in a volume with `$USER`, `$UID` or `$PROJECT`.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::cluster::policy::Volume;
use model::jobs::assignment::Assignment;
use model::users::{UnixIds, User, UserName};
use nix::errno::Errno;
use nix::sys::statfs::{NFS_SUPER_MAGIC, statfs};
use nix::unistd::{AccessFlags, access};
use safepath::{ConfiguredDir, Credentials};

/// The account of a job or of a file request.
#[derive(Clone)]
pub(crate) struct Owner {
    pub(crate) name: UserName,
    /// Those with which its files are accessed.
    pub(crate) ids: UnixIds,
    /// The user ID of the accounts that have none.
    pub(crate) default_uid: u32,
}

impl Owner {
    pub(crate) fn of(assignment: &Assignment, default_ids: (u32, u32)) -> Owner {
        Owner {
            name: assignment.owner.clone(),
            ids: assignment.runs_as(default_ids),
            default_uid: default_ids.0,
        }
    }

    pub(super) fn path_in(&self, volume: &Volume, project: &str) -> Option<String> {
        let user = User {
            name: self.name.clone(),
            ids: Some(self.ids.clone()),
            ..User::default()
        };
        volume.host_path_for(&user, project)
    }

    /// Creates its directory if it is missing. Fails if that would not be private. Blocks.
    pub(super) fn create_dir(&self, volume: &Volume) -> Result<(), String> {
        let (name, fixed) = (&volume.name, Path::new(volume.fixed_path()));
        let failed = |error| {
            format!("cannot create your directory of volume {name}: {error}; ask an administrator")
        };
        let UnixIds { uid, gid, groups } = self.ids.clone();
        check_daemon(volume).map_err(|reason| format!("volume {name}: {reason}"))?;
        if uid == self.default_uid {
            return Err(format!(
                "volume {name} has a private directory for each user, but you share the user ID \
                 {uid} with all accounts that have none: {}",
                self.name.user_id_remedy()
            ));
        }
        let ids = Credentials::new(uid, gid, groups).map_err(io::Error::other);
        let ids = ids.map_err(failed)?;
        let path = PathBuf::from(self.path_in(volume, "").unwrap_or_default());
        let below = path
            .strip_prefix(fixed)
            .map_err(io::Error::other)
            .map_err(failed)?;
        let mut first = fixed.join(below.iter().next().unwrap_or_default());
        let link = first.symlink_metadata();
        if link.is_ok_and(|link| link.is_symlink() && link.uid() == 0)
            && let Ok(target) = first.canonicalize()
        {
            first = target;
        }
        if let Ok(found) = first.symlink_metadata()
            && found.uid() != uid
            && (found.uid() != 0 || found.is_dir() && found.mode() & 0o002 != 0)
        {
            let (owner, first) = (found.uid(), first.display());
            // An open one may be that of another user, who could go on reading it.
            let remedy = match found.mode() & 0o777 {
                0o700 => {
                    format!("if that was yours, an administrator can run chown -R {uid}:{gid}")
                }
                _ => "an administrator can rename".into(),
            };
            return Err(format!(
                "your directory of volume {name} belongs to the user ID {owner}: {remedy} {first} \
                 on this node"
            ));
        }
        ConfiguredDir::open(fixed)
            .and_then(|dir| dir.create_for(below, &ids))
            .map_err(|error| match squashed_root(volume) {
                Some(cause) if error.kind() == io::ErrorKind::PermissionDenied => {
                    format!("cannot create your directory of volume {name}: {cause}")
                }
                Some(_) | None => failed(error),
            })
    }
}

/// The cause and its remedies, if only root may create the directories of the users, and an NFS
/// server does not let it. Blocks.
pub(super) fn squashed_root(volume: &Volume) -> Option<String> {
    if !volume.nodes.creates_dirs {
        return None;
    }
    let dir = Path::new(volume.fixed_path());
    let metadata = dir.metadata().ok()?;
    let is_only_for_root = metadata.uid() == 0 && metadata.mode() & 0o022 == 0;
    let is_on_nfs = statfs(dir).ok()?.filesystem_type() == NFS_SUPER_MAGIC;
    if !is_only_for_root || !is_on_nfs || access(dir, AccessFlags::W_OK) != Err(Errno::EACCES) {
        return None;
    }
    Some(format!(
        "--create-dirs cannot work, because the NFS server has root_squash; there, an \
         administrator can give {} the mode 1777, or else create the directories of the users and \
         turn the option off",
        dir.display()
    ))
}

/// Fails if this node cannot keep the directories of the users of a volume apart.
pub(super) fn check_daemon(volume: &Volume) -> Result<(), &'static str> {
    if volume.nodes.creates_dirs && !nix::unistd::geteuid().is_root() {
        return Err("--create-dirs needs a daemon that runs as root");
    }
    Ok(())
}
