//! LDAP identity provider: searches for the account as the service account, then checks the
//! password with a bind on a separate connection.
//!
//! Nothing is sent before TLS is established and the server's certificate is verified. Referrals
//! are not followed.

mod address;
mod ber;
mod filter;
mod message;
mod session;
mod settings;
mod tls;

use std::error::Error;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tracing::warn;

pub use settings::{Attributes, GroupSettings, LdapSettings};

use crate::limits::{CONCURRENT_REQUESTS_MAX, GROUPS_MAX};
use crate::{Account, IdentityError, IdentityProvider, ProviderEntry, Secret};
use address::Address;
use filter::{Filter, FilterArgs};
use message::{LdapResult, Search, SearchResultEntry};
use session::Session;

/// Result codes (RFC 4511, appendix A.1).
const SUCCESS: u32 = 0;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
/// Result codes of a bind that reject this login: wrong password, or the account is locked,
/// disabled or has no password. All other codes say nothing about the password.
const DENIED: [u32; 6] = [
    19, // constraintViolation: locked
    32, // noSuchObject
    48, // inappropriateAuthentication: the entry has no password
    49, // invalidCredentials
    50, // insufficientAccessRights
    53, // unwillingToPerform: disabled
];
/// Size limit of the account search. A second entry shows that the login is ambiguous.
const ACCOUNT_ENTRIES_MAX: u32 = 2;

/// An identity provider on LDAP servers.
pub struct Ldap {
    settings: Box<LdapSettings>,
    secret: Option<Secret>,
    servers: Vec<Address>,
    connector: TlsConnector,
    account_filter: Filter,
    group_filter: Option<Filter>,
    permits: Semaphore,
}

impl Ldap {
    /// Creates the provider and reads the CA certificates. It contacts no server.
    ///
    /// # Errors
    /// [`IdentityError::Misconfigured`] with the field and the fix.
    pub fn open(
        settings: Box<LdapSettings>,
        secret: Option<Secret>,
    ) -> Result<Ldap, IdentityError> {
        settings.validate()?;
        let has_secret = secret
            .as_ref()
            .is_some_and(|secret| !secret.expose().is_empty());
        if settings.bind_dn.is_some() != has_secret {
            let reason = "`bind_dn` and a non-empty secret must be set together";
            return Err(IdentityError::misconfigured("bind_dn", reason));
        }
        Ok(Ldap {
            servers: settings.addresses()?,
            connector: tls::connector(&settings)?,
            account_filter: settings.account_filter()?,
            group_filter: settings.group_filter()?,
            permits: Semaphore::new(CONCURRENT_REQUESTS_MAX),
            settings,
            secret,
        })
    }

    fn network_timeout(&self) -> Duration {
        Duration::from_millis(self.settings.network_timeout_ms)
    }

    /// Queries the servers in order until one responds. Checks the password if there is one.
    async fn query(
        &self,
        login: &str,
        password: Option<&str>,
    ) -> Result<Option<Account>, IdentityError> {
        let result = async {
            let permit = self.permits.acquire().await;
            let _permit = permit.map_err(|closed| {
                IdentityError::unavailable_from("the provider is closed", closed)
            })?;
            let mut last_error = IdentityError::unavailable("no LDAP server");
            for server in &self.servers {
                match self.query_server(server, login, password).await {
                    Err(error @ IdentityError::Unavailable { .. }) => {
                        let cause: &dyn Error = &error;
                        warn!(%server, cause, "LDAP server unavailable");
                        last_error = error;
                    }
                    result => return result,
                }
            }
            Err(last_error)
        };
        let limit = Duration::from_millis(self.settings.timeout_ms);
        let timed_out =
            |elapsed| IdentityError::unavailable_from("no LDAP server responded in time", elapsed);
        timeout(limit, result).await.map_err(timed_out)?
    }

    async fn query_server(
        &self,
        server: &Address,
        login: &str,
        password: Option<&str>,
    ) -> Result<Option<Account>, IdentityError> {
        let mut session = Session::open(server, &self.connector, self.network_timeout()).await?;
        if let (Some(dn), Some(secret)) = (&self.settings.bind_dn, &self.secret) {
            let result = session.bind(dn, secret.expose()).await?;
            expect_success("bind as `bind_dn`", result)?;
        }
        let Some(found) = self.search_account(&mut session, login).await? else {
            session.close().await;
            return Ok(None);
        };
        if let Some(password) = password {
            self.verify_password(server, &found.dn, password).await?;
        }
        let mut entry = self.entry(&found, login)?;
        self.add_groups(&mut session, &found.dn, &mut entry).await?;
        session.close().await;
        Account::new(login, entry, &self.settings.ids).map(Some)
    }

    /// Returns the entry with this login; it must be the only match.
    async fn search_account(
        &self,
        session: &mut Session,
        login: &str,
    ) -> Result<Option<SearchResultEntry>, IdentityError> {
        let names = &self.settings.attributes;
        let attributes = [
            &*names.login,
            &*names.uid,
            &*names.gid,
            &*names.home,
            &*names.mail,
        ];
        let search = Search {
            base: &self.settings.base,
            filter: &self.account_filter,
            args: FilterArgs { login, dn: "" },
            attributes: &attributes,
            size_limit: ACCOUNT_ENTRIES_MAX,
            time_limit_seconds: self.time_limit(),
        };
        let mut results = session.search(&search).await?;
        if results.entries.len() > 1 {
            return Err(IdentityError::Ambiguous);
        }
        expect_success("search for the account", results.result)?;
        let Some(found) = results.entries.pop() else {
            return Ok(None);
        };
        if found.dn.is_empty() {
            return Err(IdentityError::invalid_entry(
                "the entry is the root of the directory",
            ));
        }
        // LDAP compares `uid` without case, but logins are case-sensitive here.
        let same = found.texts(&names.login).any(|value| value == login);
        Ok(same.then_some(found))
    }

    /// Checks the password with a bind, on a separate connection without the service account's
    /// access.
    async fn verify_password(
        &self,
        server: &Address,
        dn: &str,
        password: &str,
    ) -> Result<(), IdentityError> {
        let mut session = Session::open(server, &self.connector, self.network_timeout()).await?;
        let result = session.bind(dn, password).await?;
        session.close().await;
        if DENIED.contains(&result.result_code) {
            return Err(IdentityError::InvalidCredentials);
        }
        expect_success("bind as the user", result)
    }

    /// Converts the search result, without supplementary groups.
    fn entry(
        &self,
        found: &SearchResultEntry,
        login: &str,
    ) -> Result<ProviderEntry, IdentityError> {
        let names = &self.settings.attributes;
        if found.values(&names.login).count() != 1 {
            let reason = format!("more than one `{}`", names.login);
            return Err(IdentityError::invalid_entry(reason));
        }
        let first = |name: &str| found.texts(name).next().map(str::to_owned);
        Ok(ProviderEntry {
            login: login.to_owned(),
            uid: single_number(found, &names.uid)?,
            gid: single_number(found, &names.gid)?,
            groups: Vec::new(),
            home: first(&names.home),
            mail: first(&names.mail),
            group_names: Vec::new(),
        })
    }

    async fn add_groups(
        &self,
        session: &mut Session,
        dn: &str,
        entry: &mut ProviderEntry,
    ) -> Result<(), IdentityError> {
        let (Some(groups), Some(filter)) = (&self.settings.groups, &self.group_filter) else {
            return Ok(());
        };
        let login = &entry.login;
        let search = Search {
            base: &groups.base,
            filter,
            args: FilterArgs { login, dn },
            attributes: &[&groups.gid, &groups.name],
            size_limit: u32::try_from(GROUPS_MAX + 1).unwrap_or(u32::MAX),
            time_limit_seconds: self.time_limit(),
        };
        let results = session.search(&search).await?;
        if results.result.result_code == SIZE_LIMIT_EXCEEDED {
            let reason = "more groups than the server's size limit: use a narrower groups.filter";
            return Err(IdentityError::invalid_entry(reason));
        }
        expect_success("search for groups", results.result)?;
        for group in &results.entries {
            entry
                .groups
                .extend(group.texts(&groups.gid).filter_map(parse_number));
            entry
                .group_names
                .extend(group.texts(&groups.name).map(str::to_owned));
        }
        Ok(())
    }

    /// The time limit of a search request, in seconds.
    fn time_limit(&self) -> u32 {
        u32::try_from(self.settings.network_timeout_ms.div_ceil(1_000)).unwrap_or(u32::MAX)
    }
}

fn expect_success(operation: &str, result: LdapResult) -> Result<(), IdentityError> {
    let LdapResult {
        result_code: code,
        diagnostic_message: diagnostic,
    } = result;
    match code {
        SUCCESS => Ok(()),
        _ => {
            let reason = format!("{operation} failed with code {code} {diagnostic}");
            Err(IdentityError::unavailable(reason))
        }
    }
}

fn single_number(found: &SearchResultEntry, name: &str) -> Result<u32, IdentityError> {
    let mut texts = found.texts(name);
    let single = texts.next().filter(|_| texts.next().is_none());
    single.and_then(parse_number).ok_or_else(|| {
        let reason = format!("no `{name}`, more than one, or not a number");
        IdentityError::invalid_entry(reason)
    })
}

fn parse_number(text: &str) -> Option<u32> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| text.parse().ok()).flatten()
}

#[async_trait::async_trait]
impl IdentityProvider for Ldap {
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError> {
        let account = self.query(login, Some(password)).await?;
        account.ok_or(IdentityError::InvalidCredentials)
    }

    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        self.query(login, None).await
    }
}

#[cfg(test)]
#[path = "ldap/tests.rs"]
mod tests;
