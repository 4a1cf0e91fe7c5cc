//! Limits the requests to OpenID providers. One that hangs delays no login with a password.

use tokio::time::Instant;

use super::pool::{Client, Permit, Pool};
use super::rate::RateLimit;
use crate::limits::{SIGN_ON_INTERVAL, SIGN_ONS_BURST, SIGN_ONS_MAX, SIGN_ONS_PER_CLIENT_MAX};
use crate::service::error::Error;

#[derive(Debug)]
pub(crate) struct SignOnLimit {
    pool: Pool,
    rate: RateLimit<Client>,
}

impl Default for SignOnLimit {
    fn default() -> Self {
        SignOnLimit {
            pool: Pool::new(
                "sign-ons in progress",
                SIGN_ONS_MAX,
                SIGN_ONS_PER_CLIENT_MAX,
            ),
            rate: RateLimit::new(SIGN_ONS_BURST, SIGN_ON_INTERVAL),
        }
    }
}

impl SignOnLimit {
    /// Takes a permit for one step of a sign-on.
    pub(crate) fn acquire(&self, client: &Client) -> Result<Permit, Error> {
        self.rate
            .acquire(client.clone(), Instant::now())
            .map_err(|wait| {
                Error::slow_down("too many sign-ons from this address", wait.as_secs())
            })?;
        self.pool.acquire(client, 1)
    }
}
