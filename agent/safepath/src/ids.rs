//! Runs code with a user's file system credentials, on a dedicated thread.
//!
//! Linux checks file access against the credentials of the thread, not of the process. The thread
//! is new and ends afterwards, so the credentials cannot leak into other work of the daemon. It
//! also drops all capabilities: `CAP_DAC_OVERRIDE` would bypass permissions, and `CAP_SYS_RESOURCE`
//! disk quotas.
//!
//! Switching credentials makes the kernel mark the whole process as not dumpable: from then on it
//! writes no core files.

use std::cell::OnceCell;
use std::io;
use std::panic::resume_unwind;
use std::thread;

use nix::sched::{CloneFlags, unshare};
use rustix::process::{getegid, geteuid, getgroups, umask};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
use rustix::thread::{Gid, set_thread_groups};

use crate::error::PathError;
use crate::limits::GROUPS_MAX;

/// The umask of work for a user, which is that of jobs.
pub(crate) const UMASK: u32 = 0o022;
/// The kernel interprets this id as "unchanged".
const NO_ID: u32 = u32::MAX;

thread_local! {
    /// The user of this thread, so that nested calls of [`as_user`] need no further threads.
    static CURRENT: OnceCell<Credentials> = const { OnceCell::new() };
}

/// User id, group id and supplementary groups of a user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Credentials {
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
}

impl Credentials {
    /// `gid` is the group of new files, `groups` are the supplementary groups. Group 0 is allowed:
    /// the administrator decides about group membership.
    ///
    /// # Errors
    /// [`PathError::InvalidCredentials`] for uid 0, for the id -1, and for too many groups.
    pub fn new(uid: u32, gid: u32, mut groups: Vec<u32>) -> Result<Credentials, PathError> {
        let invalid = |reason| Err(PathError::InvalidCredentials { uid, gid, reason });
        if uid == 0 {
            return invalid("root is not allowed");
        }
        if uid == NO_ID || gid == NO_ID || groups.contains(&NO_ID) {
            return invalid("the id -1 is not allowed");
        }
        if groups.len() > GROUPS_MAX {
            return invalid("too many groups");
        }
        groups.sort_unstable();
        groups.dedup();
        Ok(Credentials { uid, gid, groups })
    }

    /// The user id.
    pub fn uid(&self) -> u32 {
        self.uid
    }

    /// The primary group, which new files belong to.
    pub fn gid(&self) -> u32 {
        self.gid
    }

    /// The supplementary groups, sorted.
    pub fn groups(&self) -> &[u32] {
        &self.groups
    }
}

/// Runs `work` with the file permissions of the user, and no others.
///
/// Blocks until it returns. Files opened inside may be used outside, because permissions are
/// checked when a file is opened. A daemon that does not run as root can only act as its own user.
///
/// # Errors
/// [`PathError::Identity`] if the thread cannot switch to the user; `work` was not called then.
///
/// # Panics
/// If `work` panics.
pub fn as_user<T: Send>(
    ids: &Credentials,
    work: impl FnOnce() -> T + Send,
) -> Result<T, PathError> {
    if CURRENT.with(|current| current.get() == Some(ids)) {
        return Ok(work());
    }
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("as-user".into());
        let started = builder.spawn_scoped(scope, || {
            // The service has a stricter umask. Only a seccomp filter can forbid this.
            if unshare(CloneFlags::CLONE_FS).is_ok() {
                umask(UMASK.into());
            }
            set_fs_credentials(ids)?;
            check(ids)?;
            set_current_user(ids);
            Ok(work())
        });
        let started =
            started.map_err(|error| switch_error(ids, "cannot start a thread", Some(error)))?;
        started.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// The user whose credentials this thread has. A thread that it starts inherits them.
pub(crate) fn current_user() -> Option<Credentials> {
    CURRENT.with(|current| current.get().cloned())
}

/// Records the credentials that this thread has.
pub(crate) fn set_current_user(ids: &Credentials) {
    CURRENT.with(|current| {
        current.get_or_init(|| ids.clone());
    });
}

fn is_own_user(ids: &Credentials) -> bool {
    geteuid().as_raw() == ids.uid && getegid().as_raw() == ids.gid
}

fn set_fs_credentials(ids: &Credentials) -> Result<(), PathError> {
    if !is_own_user(ids) {
        let groups: Vec<Gid> = ids.groups.iter().copied().map(Gid::from_raw).collect();
        set_thread_groups(&groups)
            .map_err(|error| switch_error(ids, "cannot set the groups", Some(error.into())))?;
        // These calls do not report errors; `check` verifies the result.
        nix::unistd::setfsgid(ids.gid.into());
        nix::unistd::setfsuid(ids.uid.into());
    }
    let none = CapabilitySets {
        effective: CapabilitySet::empty(),
        permitted: CapabilitySet::empty(),
        inheritable: CapabilitySet::empty(),
    };
    set_capabilities(None, none)
        .map_err(|error| switch_error(ids, "cannot drop the capabilities", Some(error.into())))
}

/// Verifies the credentials of the current thread.
fn check(ids: &Credentials) -> Result<(), PathError> {
    if nix::unistd::setfsuid(NO_ID.into()).as_raw() != ids.uid {
        return Err(switch_error(ids, "the user id did not change", None));
    }
    if nix::unistd::setfsgid(NO_ID.into()).as_raw() != ids.gid {
        return Err(switch_error(ids, "the group id did not change", None));
    }
    if !is_own_user(ids) {
        let groups = getgroups()
            .map_err(|error| switch_error(ids, "cannot read the groups", Some(error.into())))?;
        let mut groups: Vec<u32> = groups.into_iter().map(Gid::as_raw).collect();
        groups.sort_unstable();
        if groups != ids.groups {
            return Err(switch_error(ids, "the groups did not change", None));
        }
    }
    let remaining = capabilities(None)
        .map_err(|error| switch_error(ids, "cannot read the capabilities", Some(error.into())))?;
    if !(remaining.effective | remaining.permitted).is_empty() {
        return Err(switch_error(ids, "not all capabilities were dropped", None));
    }
    Ok(())
}

fn switch_error(ids: &Credentials, reason: &'static str, source: Option<io::Error>) -> PathError {
    PathError::Identity {
        uid: ids.uid,
        reason,
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_and_minus_one_are_rejected() {
        for (uid, gid, groups) in [(0, 1, vec![]), (NO_ID, 1, vec![]), (1, NO_ID, vec![])] {
            assert!(Credentials::new(uid, gid, groups).is_err(), "{uid} {gid}");
        }
        assert!(Credentials::new(1, 1, vec![NO_ID]).is_err());
        assert!(Credentials::new(1, 1, vec![2; GROUPS_MAX + 1]).is_err());
        assert_eq!(
            Credentials::new(1, 1, vec![3, 2, 3]).unwrap().groups(),
            [2, 3]
        );
    }
}
