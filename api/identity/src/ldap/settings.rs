//! Settings of the LDAP identity provider.
//!
//! No setting turns off TLS or certificate verification, and none contains a password.

use std::path::PathBuf;

use serde::Deserialize;

use super::address::Address;
use super::filter::{Filter, Segment, is_attribute};
use crate::limits::{CACHE_TTL_MS, NETWORK_TIMEOUT_MS, SERVERS_MAX, TIMEOUT_MS};
use crate::validate::{check_text, check_timeout};
use crate::{IdRange, IdentityError};

/// Configuration with `kind = "ldap"`.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LdapSettings {
    /// The servers, tried in this order: `ldaps://HOST[:PORT]` for implicit TLS,
    /// `ldap://HOST[:PORT]` for StartTLS.
    pub servers: Vec<String>,
    /// A PEM file of the CA certificates that the servers' certificates are checked against. Either
    /// this or `ca_pem` is required.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The CA certificates as PEM text.
    #[serde(default)]
    pub ca_pem: Option<String>,
    /// The DN of the service account that searches for accounts. Its password is stored separately.
    /// Without it, searches are anonymous.
    #[serde(default)]
    pub bind_dn: Option<String>,
    /// The base DN of accounts.
    pub base: String,
    /// The search filter of accounts. `{login}` is replaced with the login.
    #[serde(default = "default_filter")]
    pub filter: String,
    /// The attributes of accounts.
    #[serde(default)]
    pub attributes: Attributes,
    /// The search for groups. Without it, accounts have no supplementary groups.
    #[serde(default)]
    pub groups: Option<GroupSettings>,
    /// The time-out of each network step (connect, bind, search), in milliseconds.
    #[serde(default = "default_network_timeout")]
    pub network_timeout_ms: u64,
    /// The time-out of a whole request, over all servers and steps, in milliseconds.
    #[serde(default = "default_timeout")]
    pub timeout_ms: u64,
    /// How long an account may be cached, in milliseconds.
    #[serde(default = "default_cache_ttl")]
    pub cache_ttl_ms: u64,
    /// Minimum ids of accounts.
    #[serde(default)]
    pub ids: IdRange,
}

/// The names of the LDAP attributes of an account.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Attributes {
    /// The login.
    pub login: String,
    /// The user id.
    pub uid: String,
    /// The id of the primary group.
    pub gid: String,
    /// The home directory.
    pub home: String,
    /// The mail address.
    pub mail: String,
}

impl Default for Attributes {
    fn default() -> Attributes {
        Attributes {
            login: "uid".into(),
            uid: "uidNumber".into(),
            gid: "gidNumber".into(),
            home: "homeDirectory".into(),
            mail: "mail".into(),
        }
    }
}

/// The search for groups, and their attributes.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupSettings {
    /// The base DN of groups.
    pub base: String,
    /// The search filter of an account's groups. `{login}` and `{dn}` are replaced with those of
    /// the account.
    pub filter: String,
    /// The attribute of the group id. Groups without it only contribute their name.
    #[serde(default = "default_group_gid")]
    pub gid: String,
    /// The attribute of the group name.
    #[serde(default = "default_group_name")]
    pub name: String,
}

fn default_filter() -> String {
    "(&(objectClass=posixAccount)(uid={login}))".into()
}

fn default_group_gid() -> String {
    "gidNumber".into()
}

fn default_group_name() -> String {
    "cn".into()
}

fn default_network_timeout() -> u64 {
    NETWORK_TIMEOUT_MS
}

fn default_timeout() -> u64 {
    TIMEOUT_MS
}

fn default_cache_ttl() -> u64 {
    CACHE_TTL_MS
}

impl LdapSettings {
    pub(crate) fn validate(&self) -> Result<(), IdentityError> {
        self.addresses()?;
        if self.ca_file.is_some() == self.ca_pem.is_some() {
            let reason =
                "set either `ca_file` or `ca_pem`: servers must have a verified certificate";
            return Err(IdentityError::misconfigured("ca_file", reason));
        }
        check_text("base", &self.base)?;
        if let Some(dn) = &self.bind_dn {
            check_text("bind_dn", dn)?;
        }
        self.account_filter()?;
        self.group_filter()?;
        self.check_attributes()?;
        check_timeout("network_timeout_ms", self.network_timeout_ms)
    }

    pub(super) fn addresses(&self) -> Result<Vec<Address>, IdentityError> {
        let invalid = |reason: String| IdentityError::misconfigured("servers", reason);
        if !(1..=SERVERS_MAX).contains(&self.servers.len()) {
            return Err(invalid(format!("must list 1 to {SERVERS_MAX} servers")));
        }
        let parse = |text: &String| Address::parse(text).map_err(invalid);
        self.servers.iter().map(parse).collect()
    }

    pub(super) fn account_filter(&self) -> Result<Filter, IdentityError> {
        let invalid = |reason: String| IdentityError::misconfigured("filter", reason);
        check_text("filter", &self.filter)?;
        let filter = Filter::parse(&self.filter).map_err(|error| invalid(error.to_string()))?;
        if !filter.uses(&Segment::Login) {
            return Err(invalid(
                "{login} is missing, or only used in a negation".into(),
            ));
        }
        if filter.mentions(&Segment::Dn) {
            return Err(invalid("{dn} is only allowed in `groups.filter`".into()));
        }
        Ok(filter)
    }

    pub(super) fn group_filter(&self) -> Result<Option<Filter>, IdentityError> {
        let Some(groups) = &self.groups else {
            return Ok(None);
        };
        let invalid = |reason: String| IdentityError::misconfigured("groups.filter", reason);
        check_text("groups.base", &groups.base)?;
        check_text("groups.filter", &groups.filter)?;
        let filter = Filter::parse(&groups.filter).map_err(|error| invalid(error.to_string()))?;
        if !filter.uses(&Segment::Login) && !filter.uses(&Segment::Dn) {
            return Err(invalid(
                "{login} or {dn} is missing, or only used in a negation".into(),
            ));
        }
        Ok(Some(filter))
    }

    fn check_attributes(&self) -> Result<(), IdentityError> {
        let Attributes {
            login,
            uid,
            gid,
            home,
            mail,
        } = &self.attributes;
        let groups = self.groups.as_ref();
        let groups = groups.map(|group| [("groups.gid", &group.gid), ("groups.name", &group.name)]);
        let fields = [
            ("attributes.login", login),
            ("attributes.uid", uid),
            ("attributes.gid", gid),
            ("attributes.home", home),
            ("attributes.mail", mail),
        ];
        for (field, name) in fields.into_iter().chain(groups.into_iter().flatten()) {
            check_text(field, name)?;
            if !is_attribute(name) {
                let reason = "not an attribute name: use letters, digits and `-`";
                return Err(IdentityError::misconfigured(field, reason));
            }
        }
        Ok(())
    }
}
