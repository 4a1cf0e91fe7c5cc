//! Looks up accounts in the node's name service (NSS, `nsswitch.conf`). The calls block.

use std::ffi::CString;

use nix::errno::Errno;
use nix::unistd::{Gid, Group, User, getgrouplist};

use crate::limits::GROUPS_MAX;
use crate::{IdentityError, ProviderEntry};

/// Looks up an account and its groups; `None` if the login does not exist.
pub(super) fn look_up(login: &str) -> Result<Option<ProviderEntry>, IdentityError> {
    let failed =
        |error: Errno| IdentityError::unavailable_from("name service lookup failed", error);
    let Some(user) = User::from_name(login).map_err(failed)? else {
        return Ok(None);
    };
    let name = CString::new(login);
    let name =
        name.map_err(|error| IdentityError::unavailable_from("name service lookup failed", error))?;
    let groups = getgrouplist(&name, user.gid).map_err(failed)?;
    if groups.len() > GROUPS_MAX {
        let reason = format!("more than {GROUPS_MAX} groups");
        return Err(IdentityError::invalid_entry(reason));
    }
    let mut group_names = Vec::new();
    for gid in &groups {
        // A group id may have no name.
        let group = Group::from_gid(Gid::from_raw(gid.as_raw())).map_err(failed)?;
        group_names.extend(group.map(|group| group.name));
    }
    Ok(Some(ProviderEntry {
        login: user.name,
        uid: user.uid.as_raw(),
        gid: user.gid.as_raw(),
        groups: groups.into_iter().map(Gid::as_raw).collect(),
        home: user.dir.to_str().map(str::to_owned),
        mail: None,
        group_names,
    }))
}
