//! Looks up accounts in the node's name service (NSS, `nsswitch.conf`). The calls block.

use std::ffi::CString;
use std::process::Command;

use nix::errno::Errno;
use nix::unistd::{Gid, Group, User, getgrouplist};

use crate::limits::GROUPS_MAX;
use crate::{IdentityError, ProviderEntry};

/// Looks up an account and its groups; `None` if the login does not exist.
pub(super) fn look_up(login: &str) -> Result<Option<ProviderEntry>, IdentityError> {
    let failed = |error: Errno| {
        IdentityError::unavailable_from(format!("name service lookup failed: {error}"), error)
    };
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
        group_names.extend(group_name(*gid).map_err(failed)?);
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

/// The C library returns a group only with all its members, for which `nix` allows 1 MiB.
fn group_name(gid: Gid) -> Result<Option<String>, Errno> {
    match Group::from_gid(gid) {
        Err(Errno::ERANGE) => {}
        found => return Ok(found?.map(|group| group.name)),
    }
    let output = Command::new("/usr/bin/getent")
        .args(["group", &gid.to_string()])
        .output();
    let entry = output.map_err(|_| Errno::ERANGE)?.stdout;
    let entry = String::from_utf8_lossy(&entry);
    let (name, _) = entry.split_once(':').ok_or(Errno::ERANGE)?;
    Ok(Some(name.into()))
}
