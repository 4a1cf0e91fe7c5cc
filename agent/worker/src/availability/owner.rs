//! The directory that an account has in a volume with `$USER`, `$UID` or `$PROJECT`.

use std::io::{self, ErrorKind};
use std::path::Path;

use model::cluster::policy::Volume;
use model::users::{UnixIds, User, UserName};
use safepath::{ConfiguredDir, Credentials, as_user};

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
        let (name, fixed) = (&volume.name, volume.fixed_path());
        let failed = |error| {
            format!("cannot create your directory of volume {name}: {error}; ask an administrator")
        };
        let UnixIds { uid, gid, groups } = self.ids.clone();
        let ids = Credentials::new(uid, gid, groups).map_err(io::Error::other);
        let ids = ids.map_err(failed)?;
        // Jobs without an image see the files of the machine. Only root can run them.
        if !self.has_own_ids
            && nix::unistd::geteuid().is_root()
            && may_enter(fixed.as_ref(), &ids).map_err(failed)?
        {
            return Err(format!(
                "your account has no user ID, so other accounts without one could read your \
                 directory of volume {name}: an administrator can run goctl admin user set {} \
                 --uid UID --gid GID, or give {fixed} to root with mode 700 on this node",
                self.name
            ));
        }
        let path = self.path_in(volume, "").unwrap_or_default();
        let below = Path::new(&path).strip_prefix(fixed);
        below
            .map_err(io::Error::other)
            .and_then(|below| ConfiguredDir::open(fixed.as_ref())?.create_for(below, &ids))
            .map_err(failed)
    }
}

/// Asks the kernel, which also knows the parents and the access control lists.
fn may_enter(dir: &Path, ids: &Credentials) -> io::Result<bool> {
    match as_user(ids, || dir.join(".").metadata()).map_err(io::Error::other)? {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
        found => found.map(|_| true),
    }
}
