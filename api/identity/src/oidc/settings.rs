//! Settings of an OpenID provider.

use std::collections::BTreeMap;
use std::path::PathBuf;

use openidconnect::IssuerUrl;
use serde::Deserialize;

use crate::limits::TIMEOUT_MS;
use crate::validate::check_text;
use crate::{IdRange, IdentityError};

/// Configuration with `kind = "oidc"`.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcSettings {
    /// The URL of the provider, exactly as in its tokens.
    pub issuer: IssuerUrl,
    /// The name of the cluster at the provider.
    pub client_id: String,
    /// The name of the provider on the login page.
    pub label: Option<String>,
    /// The scopes to request besides `openid`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// The only CAs to trust. Without it, those of the system.
    pub ca_file: Option<PathBuf>,
    /// The identity provider that has the ids and groups. Without it, they are claims.
    pub directory: Option<String>,
    /// A first sign-on gets an account of the directory only if more than its name matches.
    #[serde(default)]
    pub verify_accounts: bool,
    /// The claims that describe the account.
    #[serde(default)]
    pub claims: ClaimNames,
    /// What the claim with the login must end in. It is not part of the login.
    #[serde(default)]
    pub login_suffix: String,
    /// Further suffixes. A name must mean the same person with each of them.
    #[serde(default)]
    pub other_login_suffixes: Vec<String>,
    /// Mail addresses count as verified, whatever `email_verified` says.
    #[serde(default)]
    pub trust_email: bool,
    /// For each of these claims, the values of which it must have one.
    #[serde(default)]
    pub require: BTreeMap<String, Vec<String>>,
    /// The time-out of each request to the provider, in milliseconds.
    #[serde(default = "default_timeout")]
    pub timeout_ms: u64,
    /// Minimum ids of accounts.
    #[serde(default)]
    pub ids: IdRange,
}

/// The names of the claims with the fields of an [`Account`](crate::Account).
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClaimNames {
    pub(super) login: String,
    pub(super) uid: String,
    pub(super) gid: String,
    pub(super) groups: String,
    pub(super) home: String,
    pub(super) mail: String,
}

impl Default for ClaimNames {
    fn default() -> ClaimNames {
        ClaimNames {
            login: "preferred_username".into(),
            uid: "uidNumber".into(),
            gid: "gidNumber".into(),
            groups: "gidNumbers".into(),
            home: "homeDirectory".into(),
            mail: "email".into(),
        }
    }
}

fn default_scopes() -> Vec<String> {
    vec!["profile".into(), "email".into()]
}

fn default_timeout() -> u64 {
    TIMEOUT_MS
}

impl OidcSettings {
    pub(crate) fn validate(&self) -> Result<(), IdentityError> {
        check_text("issuer", &self.issuer)?;
        let url = self.issuer.url();
        if url.scheme() != "https" || url.query().is_some() || url.path().contains("/.well-known/")
        {
            return Err(IdentityError::misconfigured(
                "issuer",
                "must begin with https://, and end before /.well-known",
            ));
        }
        check_text("client_id", &self.client_id)?;
        self.label
            .iter()
            .try_for_each(|label| check_text("label", label))?;
        self.scopes
            .iter()
            .try_for_each(|scope| check_text("scopes", scope))?;
        if self.verify_accounts && self.directory.is_none() {
            return Err(IdentityError::misconfigured(
                "verify_accounts",
                "compares claims with a `directory`: name one, or remove this key",
            ));
        }
        let mut suffixes = self.other_login_suffixes.iter();
        if suffixes.any(|suffix| suffix.is_empty() || self.login_suffix.is_empty()) {
            return Err(IdentityError::misconfigured(
                "other_login_suffixes",
                "needs `login_suffix`, and no empty item",
            ));
        }
        if self.require.values().any(Vec::is_empty) {
            return Err(IdentityError::misconfigured(
                "require",
                "an empty list would let nobody in",
            ));
        }
        Ok(())
    }
}
