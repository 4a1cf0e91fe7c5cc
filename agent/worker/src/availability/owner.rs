//! The directory that an account has in a volume with `$USER`, `$UID` or `$PROJECT`.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::cluster::policy::Volume;
use model::users::{UnixIds, User, UserName};
use safepath::{ConfiguredDir, Credentials, as_user};

use super::exposure;

/// The account of a job or of a file request.
#[derive(Clone)]
pub(crate) struct Owner {
    pub(crate) name: UserName,
    /// Those with which its files are accessed.
    pub(crate) ids: UnixIds,
    /// False if it shares these with all accounts that have none.
    pub(crate) has_own_ids: bool,
}

impl Owner {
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
        let ids = Credentials::new(uid, gid, groups).map_err(io::Error::other);
        let ids = ids.map_err(failed)?;
        // Jobs without an image see the files of the machine. Only root can run them.
        let must_be_closed = !self.has_own_ids && nix::unistd::geteuid().is_root();
        let check_closed = |dir: &Path, parent: &Path| {
            if must_be_closed && may_enter(dir, &ids).map_err(failed)? {
                return Err(format!(
                    "your account has no user ID, so other accounts without one could read your \
                     directory of volume {name}: an administrator can give {} to root with mode \
                     700 on this node, or run goctl admin user set {} --uid UID --gid GID",
                    parent.display(),
                    self.name
                ));
            }
            Ok(())
        };
        check_closed(fixed, fixed)?;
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
            check_closed(&target, target.parent().unwrap_or(&target))?;
            first = target;
        }
        if let Ok(found) = first.symlink_metadata()
            && ![0, uid].contains(&found.uid())
            && found.mode() & 0o777 == 0o700
        {
            return Err(format!(
                "your directory of volume {name} belongs to the user ID {}: if that was yours, an \
                 administrator can run chown -R {uid}:{gid} {} on this node",
                found.uid(),
                first.display()
            ));
        }
        ConfiguredDir::open(fixed)
            .and_then(|dir| dir.create_for(below, &ids))
            .map_err(failed)?;
        if !must_be_closed {
            return Ok(());
        }
        exposure::record(fixed, below, uid).map_err(failed)?;
        // There may be further links of root.
        let target = path.canonicalize().map_err(failed)?;
        check_closed(&target, target.parent().unwrap_or(&target))
    }
}

/// Asks the kernel, which also knows the parents and the access control lists.
fn may_enter(dir: &Path, ids: &Credentials) -> io::Result<bool> {
    match as_user(ids, || dir.join(".").metadata()).map_err(io::Error::other)? {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
        found => found.map(|_| true),
    }
}
