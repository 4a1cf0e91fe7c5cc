//! Accounts, and the validation of the entries that identity providers return.
//!
//! A [`ProviderEntry`] is unvalidated input, an [`Account`] is valid. An account is never root, a
//! system account, or an account with another login than the requested one.

use serde::Deserialize;

use crate::IdentityError;
use crate::limits::{
    GID_MIN, GROUP_NAME_BYTES_MAX, GROUPS_MAX, LOGIN_BYTES_MAX, PASSWORD_BYTES_MAX, TEXT_BYTES_MAX,
    UID_MIN,
};

/// Ids that no account may have: `nobody` and the overflow id (65534), the 16-bit and 32-bit forms
/// of
/// -1 (which `setuid` and `chown` read as "no change"), and -2 (NFS).
const NOBODY: [u32; 4] = [65_534, 65_535, u32::MAX - 1, u32::MAX];

/// Minimum ids of accounts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct IdRange {
    /// The smallest user id. An account with a smaller one is rejected.
    pub uid_min: u32,
    /// The smallest group id. An account whose primary group has a smaller one is rejected;
    /// supplementary groups with a smaller one are dropped.
    pub gid_min: u32,
}

impl Default for IdRange {
    fn default() -> IdRange {
        IdRange {
            uid_min: UID_MIN,
            gid_min: GID_MIN,
        }
    }
}

impl IdRange {
    /// Checks that root is excluded.
    ///
    /// # Errors
    /// If a minimum is 0.
    pub fn validate(&self) -> Result<(), IdentityError> {
        let fields = [("ids.uid_min", self.uid_min), ("ids.gid_min", self.gid_min)];
        for (field, min) in fields {
            if min == 0 {
                let reason = "0 would allow root: use 1 or more (recommended: 1000)";
                return Err(IdentityError::misconfigured(field, reason));
            }
        }
        Ok(())
    }

    fn allows_gid(&self, gid: u32) -> bool {
        gid != 0 && gid >= self.gid_min && !NOBODY.contains(&gid)
    }
}

/// An account as the provider returned it, not yet validated.
#[derive(Clone, PartialEq, Eq, Default, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProviderEntry {
    /// The login as the provider spells it.
    pub login: String,
    /// The user id.
    pub uid: u32,
    /// The id of the primary group.
    pub gid: u32,
    /// The ids of the supplementary groups, in any order. May include the primary group.
    #[serde(default)]
    pub groups: Vec<u32>,
    /// The home directory.
    #[serde(default)]
    pub home: Option<String>,
    /// The mail address.
    #[serde(default)]
    pub mail: Option<String>,
    /// The names of the groups.
    #[serde(default)]
    pub group_names: Vec<String>,
}

/// A valid account, which may run jobs.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Account {
    /// The login; [`is_login`] holds for it.
    pub login: String,
    /// The user id, never 0.
    pub uid: u32,
    /// The id of the primary group, never 0.
    pub gid: u32,
    /// The ids of the supplementary groups, sorted and without duplicates or the primary group.
    pub groups: Vec<u32>,
    /// The home directory, an absolute path without `..`.
    pub home: Option<String>,
    /// The mail address.
    pub mail: Option<String>,
    /// The names of all groups, sorted and without duplicates. Includes groups whose id was
    /// dropped.
    pub group_names: Vec<String>,
}

impl Account {
    /// Validates the entry that a provider returned for the login `requested`.
    ///
    /// # Errors
    /// [`IdentityError::InvalidEntry`] with the reason.
    pub fn new(
        requested: &str,
        entry: ProviderEntry,
        ids: &IdRange,
    ) -> Result<Account, IdentityError> {
        if !is_login(requested) || entry.login != requested {
            return Err(IdentityError::invalid_entry("it has another login"));
        }
        if entry.uid == 0 || entry.uid < ids.uid_min || NOBODY.contains(&entry.uid) {
            return Err(IdentityError::invalid_entry(format!(
                "user id {} is reserved for system accounts (ids.uid_min is {})",
                entry.uid, ids.uid_min
            )));
        }
        if !ids.allows_gid(entry.gid) {
            return Err(IdentityError::invalid_entry(format!(
                "primary group id {} is reserved for system groups (ids.gid_min is {})",
                entry.gid, ids.gid_min
            )));
        }
        if entry.groups.len() > GROUPS_MAX || entry.group_names.len() > GROUPS_MAX {
            let reason = format!("more than {GROUPS_MAX} groups: limit the groups of the provider");
            return Err(IdentityError::invalid_entry(reason));
        }
        let usable_gid = |gid: &u32| ids.allows_gid(*gid) && *gid != entry.gid;
        let usable_name = |role: &String| {
            let length = (1..=GROUP_NAME_BYTES_MAX).contains(&role.len());
            length && !role.contains(char::is_control)
        };
        Ok(Account {
            uid: entry.uid,
            gid: entry.gid,
            groups: sorted(entry.groups.into_iter().filter(usable_gid)),
            home: entry
                .home
                .filter(|home| !home.is_empty())
                .map_or(Ok(None), validate_home)?,
            mail: entry.mail.filter(|mail| is_mail(mail)),
            group_names: sorted(entry.group_names.into_iter().filter(usable_name)),
            login: entry.login,
        })
    }
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort();
    items.dedup();
    items
}

fn validate_home(path: String) -> Result<Option<String>, IdentityError> {
    let one_line = !path.contains(char::is_control) && path.len() <= TEXT_BYTES_MAX;
    if one_line && path.starts_with('/') && !path.split('/').any(|part| part == "..") {
        return Ok(Some(path));
    }
    Err(IdentityError::invalid_entry(
        "the home directory is not an absolute path without `..`",
    ))
}

/// Checks a mail address. Nobody is identified by it, so an invalid one is dropped instead of
/// rejecting the account.
fn is_mail(mail: &str) -> bool {
    mail.len() <= TEXT_BYTES_MAX && primitives::mail::is_mail(mail)
}

/// Checks the syntax of a login: ASCII letters, digits, `.`, `_` and `-`, starting with a letter, a
/// digit or `_`. Providers are queried for valid logins only.
pub fn is_login(text: &str) -> bool {
    let first = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    let rest = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    text.len() <= LOGIN_BYTES_MAX
        && text.bytes().next().is_some_and(first)
        && text.bytes().all(rest)
}

/// Checks the syntax of a password. Empty passwords are rejected: an LDAP server treats a bind with
/// an empty password as anonymous and lets it succeed (RFC 4513, section 5.1.2).
pub fn is_password(text: &str) -> bool {
    (1..=PASSWORD_BYTES_MAX).contains(&text.len()) && !text.contains('\0')
}

#[cfg(test)]
#[path = "account/tests.rs"]
mod tests;
