//! Identity provider for the node's own accounts: NSS looks them up, PAM checks passwords.
//!
//! All heads must have the same accounts, for example through SSSD.

mod accounts;
mod libpam;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use zeroize::Zeroizing;

pub use settings::PamSettings;

use crate::blocking::BlockingPool;
use crate::{Account, IdRange, IdentityError, IdentityProvider, ProviderEntry};
use libpam::Pam;

/// Authenticates the node's own accounts.
pub struct PamProvider {
    settings: PamSettings,
    pam: Arc<Pam>,
    blocking: BlockingPool,
}

impl PamProvider {
    /// Loads libpam.
    ///
    /// # Errors
    /// [`IdentityError::Misconfigured`] if libpam is missing, or too old for `pam_dir`.
    pub fn open(settings: PamSettings) -> Result<PamProvider, IdentityError> {
        settings.validate()?;
        let pam = Pam::open()?;
        if settings.pam_dir.is_some() && !pam.takes_directory() {
            let reason = "needs libpam 1.4 or newer: remove `pam_dir`";
            return Err(IdentityError::misconfigured("pam_dir", reason));
        }
        Ok(PamProvider {
            settings,
            pam: Arc::new(pam),
            blocking: BlockingPool::new(),
        })
    }

    fn limit(&self) -> Duration {
        Duration::from_millis(self.settings.timeout_ms)
    }
}

/// Looks up the account, validates it and checks the password with PAM.
fn verify_password(
    pam: &Pam,
    settings: &PamSettings,
    login: &str,
    password: &str,
) -> Result<Account, IdentityError> {
    let account = validated(accounts::look_up(login)?, login, &settings.ids);
    if let Err(error) = &account {
        // Do not call PAM for root or system accounts: failed logins might lock them.
        warn!(login, %error, "login to an invalid account rejected");
        return Err(IdentityError::InvalidCredentials);
    }
    // PAM also runs for unknown logins, so that the response time does not reveal which logins
    // exist.
    let dir = settings.pam_dir.as_deref();
    pam.authenticate(&settings.service, dir, login, password)?;
    account?.ok_or(IdentityError::InvalidCredentials)
}

fn validated(
    entry: Option<ProviderEntry>,
    login: &str,
    ids: &IdRange,
) -> Result<Option<Account>, IdentityError> {
    let account = |entry| Account::new(login, entry, ids);
    entry.map(account).transpose()
}

#[async_trait::async_trait]
impl IdentityProvider for PamProvider {
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError> {
        let (pam, settings) = (self.pam.clone(), self.settings.clone());
        let login = login.to_owned();
        let password = Zeroizing::new(password.to_owned());
        let call = move || verify_password(&pam, &settings, &login, &password);
        self.blocking.run(self.limit(), call).await
    }

    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        let (login, ids) = (login.to_owned(), self.settings.ids);
        let call = move || validated(accounts::look_up(&login)?, &login, &ids);
        self.blocking.run(self.limit(), call).await
    }
}
