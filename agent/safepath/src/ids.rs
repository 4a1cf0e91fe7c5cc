//! Gives a thread the file system credentials of a user.
//!
//! Linux checks file access against the credentials of the thread, not of the process. The thread
//! never changes them again, so they cannot leak into other work of the daemon. It
//! also drops all capabilities: `CAP_DAC_OVERRIDE` would bypass permissions, and `CAP_SYS_RESOURCE`
//! disk quotas.
//!
//! Switching credentials makes the kernel mark the whole process as not dumpable: from then on it
//! writes no core files.

use std::cell::OnceCell;
use std::io;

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
    /// The user of this thread, if it has one.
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

/// Makes a new thread one of `user`. It has inherited the credentials of `parent`.
pub(crate) fn assume(
    user: Option<&Credentials>,
    parent: Option<&Credentials>,
) -> Result<(), PathError> {
    let Some(ids) = user else {
        return Ok(());
    };
    if parent != user {
        // The service has a stricter umask. Only a seccomp filter can forbid this.
        if unshare(CloneFlags::CLONE_FS).is_ok() {
            umask(UMASK.into());
        }
        set_fs_credentials(ids)?;
        check(ids)?;
    }
    CURRENT.with(|current| {
        current.get_or_init(|| ids.clone());
    });
    Ok(())
}

/// The user whose credentials this thread has. A thread that it starts inherits them.
pub(crate) fn current_user() -> Option<Credentials> {
    CURRENT.with(|current| current.get().cloned())
}

pub(crate) fn is_current_user(ids: &Credentials) -> bool {
    CURRENT.with(|current| current.get() == Some(ids))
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

pub(crate) fn switch_error(
    ids: &Credentials,
    reason: &'static str,
    source: Option<io::Error>,
) -> PathError {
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
