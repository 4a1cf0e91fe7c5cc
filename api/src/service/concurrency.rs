//! Concurrency limits per user, and in total. All of them are [pools](super::pool) with a share per
//! client, so that no client can lock out others.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use model::NodeId;
use model::command::Command;
use model::users::UserName;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::error::Error;
use super::pool::{ActivePermit, Client, Permit, Pool, PoolSize};
use crate::limits;
use crate::rate_limit::RateLimit;

/// The concurrency limits of a service.
#[derive(Debug)]
pub(super) struct ConcurrencyLimits {
    /// Streams and long polls, including file transfers.
    pub(super) streams: Pool,
    nodes: Mutex<HashMap<NodeId, Pool>>,
    bulk_commands: Pool,
    passwords: Pool,
    password_rate: RateLimit<Client>,
    hashes: Arc<Semaphore>,
    token_lookups: Pool,
    pub(super) reports: Pool,
    pub(super) overviews: Pool,
    /// Reports that read from disk.
    pub(super) scans: Semaphore,
}

impl Default for ConcurrencyLimits {
    fn default() -> Self {
        let pool = |resource, total, per_client, active| {
            Pool::new(PoolSize {
                resource,
                total,
                per_client,
                active,
            })
        };
        ConcurrencyLimits {
            streams: pool(
                "streams and long polls",
                limits::LONG_RUNNING_MAX,
                limits::LONG_RUNNING_PER_USER_MAX,
                limits::EVENT_READS_ACTIVE_PER_USER_MAX,
            ),
            nodes: Mutex::default(),
            // The leader limits the total.
            bulk_commands: pool(
                "batches in progress",
                usize::MAX,
                limits::SHORT_REQUESTS_PER_USER_MAX,
                limits::PROPOSED_JOBS_PER_USER_MAX,
            ),
            passwords: pool(
                "pending password checks",
                limits::PASSWORD_REQUESTS_MAX,
                limits::PASSWORD_REQUESTS_PER_CLIENT_MAX,
                limits::PASSWORD_REQUESTS_ACTIVE_PER_CLIENT_MAX,
            ),
            password_rate: RateLimit::new(
                limits::PASSWORD_CHECKS_BURST,
                limits::PASSWORD_CHECK_INTERVAL,
            ),
            hashes: Arc::new(Semaphore::new(limits::HASHES_MAX)),
            token_lookups: pool(
                "pending token lookups",
                limits::TOKEN_LOOKUPS_MAX,
                limits::TOKEN_LOOKUPS_PER_CLIENT_MAX,
                1,
            ),
            reports: pool(
                "usage reports in progress",
                limits::REPORTS_MAX,
                limits::REPORTS_PER_USER_MAX,
                1,
            ),
            overviews: pool(
                "requests of top in progress",
                limits::TOP_REQUESTS_MAX,
                limits::TOP_REQUESTS_PER_USER_MAX,
                1,
            ),
            scans: Semaphore::new(limits::SCANS_MAX),
        }
    }
}

impl ConcurrencyLimits {
    /// The pool for requests to a node.
    pub(super) fn node(&self, node: NodeId) -> Pool {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let pool = nodes.entry(node).or_insert_with(|| {
            Pool::new(PoolSize {
                resource: "requests at this node",
                total: limits::NODE_REQUESTS_MAX,
                per_client: limits::NODE_REQUESTS_PER_USER_MAX,
                active: 1,
            })
        });
        pool.clone()
    }

    /// Waits until the user may propose a command with many jobs. Other commands need no permit.
    ///
    /// # Errors
    /// See [`Pool::acquire`].
    pub(super) async fn bulk_command(
        &self,
        user: &UserName,
        command: &Command,
    ) -> Result<Option<ActivePermit>, Error> {
        let jobs = match command {
            Command::SubmitJobs(submit) => submit.specs.len(),
            Command::CancelJobs(cancel) => cancel.jobs.len(),
            Command::UpdateJobs(update) => update.jobs.len(),
            Command::ControlJobs(control) => control.jobs.len(),
            _ => 0,
        };
        if jobs * limits::CHANGES_ACTIVE_PER_USER_MAX <= limits::PROPOSED_JOBS_PER_USER_MAX {
            return Ok(None);
        }
        let permit = self.bulk_commands.acquire(&Client::User(user.clone()), 1)?;
        let active = permit.active_many(jobs).await;
        Ok(Some(permit.with_active(active)))
    }

    /// Waits until the client may have another password checked.
    ///
    /// # Errors
    /// See [`Pool::acquire`].
    pub(super) async fn password(&self, client: &Client) -> Result<ActivePermit, Error> {
        let permit = self.passwords.acquire(client, 1)?;
        let active = permit.active().await;
        loop {
            let wait = self.password_rate.wait(client, Instant::now());
            if wait.is_zero() {
                break;
            }
            tokio::time::sleep(wait).await;
        }
        self.password_rate.count(client.clone(), 1, Instant::now());
        Ok(permit.with_active(active))
    }

    /// Waits for permission to hash a password.
    pub(super) async fn hash(&self) -> Result<OwnedSemaphorePermit, Error> {
        let hash = self.hashes.clone().acquire_owned().await;
        hash.map_err(|_| Error::internal("hashing passwords is not available"))
    }

    /// Takes a permit to look up an unknown token on the quorum.
    pub(super) fn token_lookup(&self, client: &Client) -> Result<Permit, Error> {
        self.token_lookups.acquire(client, 1)
    }
}
