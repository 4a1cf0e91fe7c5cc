//! Admission control: the limits of one head on connections, requests, rates and memory, for the
//! REST API, the web UI and all other front ends.
//!
//! A [`Pool`] limits what clients hold at the same time, with a share for each, so that none can
//! lock out the others. A [`RateLimit`] limits what they do over time. Semaphores make admitted
//! requests take turns on threads and disks. [`Admission`] owns all of them.

pub(crate) mod commands;
pub(crate) mod connections;
pub(crate) mod logins;
pub(crate) mod pages;
pub(crate) mod pool;
pub(crate) mod rate;
pub(crate) mod sign_ons;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::NodeId;
use model::command::Command;
use model::users::UserName;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use self::commands::CommandRate;
use self::connections::Connections;
use self::logins::LoginThrottle;
use self::pages::PageMemory;
use self::pool::{Client, Permit, Pool};
use self::rate::RateLimit;
use self::sign_ons::SignOnLimit;
use crate::limits::{
    self, APP_REQUESTS_MAX, APP_REQUESTS_PER_USER_MAX, SESSIONS_MAX, SESSIONS_PER_USER_MAX, ssh,
};
use crate::service::blocking;
use crate::service::error::Error;

/// What the clients of one head use, and how much they may.
#[derive(Debug)]
pub(crate) struct Admission {
    pub(crate) https: Arc<Connections>,
    pub(crate) ssh: Arc<Connections>,
    pub(crate) ssh_channels: Pool,
    pub(crate) ssh_queue_bytes: Pool,
    pub(crate) sessions: Pool,
    pub(crate) app_requests: Pool,
    pub(crate) sign_ons: SignOnLimit,
    pub(crate) short_reads: Pool,
    pub(crate) short_changes: Pool,
    pub(crate) request_kib: Pool,
    pub(crate) response_kib: Pool,
    pub(crate) pages: PageMemory,
    /// Streams and long polls, including file transfers.
    pub(crate) streams: Pool,
    nodes: Mutex<HashMap<NodeId, Pool>>,
    /// Requests that read from many nodes at once.
    pub(crate) task_reads: Pool,
    /// The same for jobs that take results, which must not lock their users out.
    pub(crate) result_reads: Pool,
    /// Commands with many jobs. The leader limits their total.
    bulk_commands: Pool,
    pub(crate) command_rate: CommandRate,
    passwords: Pool,
    password_rate: RateLimit<Client>,
    failed_logins: Mutex<LoginThrottle>,
    hashes: Arc<Semaphore>,
    token_lookups: Pool,
    pub(crate) reports: Pool,
    /// Reports that read from disk.
    pub(crate) scans: Semaphore,
    pub(crate) overviews: Pool,
    /// Requests that simulate the scheduler. Those of one user run one after the other.
    pub(crate) simulations: Pool,
    simulation_threads: Arc<Semaphore>,
    simulation_millis: RateLimit<UserName>,
}

/// A user's permission to run one simulation. Their next request waits until it is dropped.
pub(crate) struct Turn {
    admission: Arc<Admission>,
    user: UserName,
    _permit: Permit,
}

fn task_reads(name: &'static str) -> Pool {
    Pool::new(
        name,
        limits::TASK_READS_MAX,
        limits::TASK_READS_PER_USER_MAX,
    )
}

impl Default for Admission {
    fn default() -> Self {
        Admission {
            https: Connections::new(Pool::new(
                "connections",
                limits::USER_CONNECTIONS_MAX,
                limits::USER_CONNECTIONS_PER_USER_MAX,
            )),
            ssh: Connections::new(Pool::new(
                "SSH connections",
                ssh::CONNECTIONS_MAX,
                ssh::CONNECTIONS_PER_USER_MAX,
            )),
            ssh_channels: Pool::new(
                "SSH channels",
                ssh::CHANNELS_MAX,
                ssh::CHANNELS_PER_USER_MAX,
            ),
            ssh_queue_bytes: Pool::new(
                "bytes in the queues of SSH connections",
                ssh::QUEUES_BYTES_MAX,
                ssh::QUEUES_BYTES_PER_USER_MAX,
            ),
            sessions: Pool::new("sessions", SESSIONS_MAX, SESSIONS_PER_USER_MAX),
            app_requests: Pool::new("app requests", APP_REQUESTS_MAX, APP_REQUESTS_PER_USER_MAX),
            sign_ons: SignOnLimit::default(),
            short_reads: Pool::new(
                "read requests in progress",
                limits::SHORT_REQUESTS_MAX,
                limits::SHORT_REQUESTS_PER_USER_MAX,
            )
            .with_active(limits::READS_ACTIVE_PER_USER_MAX),
            short_changes: Pool::new(
                "write requests in progress",
                limits::SHORT_REQUESTS_MAX,
                limits::SHORT_REQUESTS_PER_USER_MAX,
            )
            .with_active(limits::CHANGES_ACTIVE_PER_USER_MAX),
            request_kib: Pool::new(
                "KiB of requests in progress",
                limits::REQUEST_KIB_MAX,
                limits::REQUEST_KIB_PER_USER_MAX,
            )
            .with_active(limits::LARGE_BODIES_ACTIVE_PER_USER_MAX),
            response_kib: Pool::new(
                "KiB of unread responses",
                limits::RESPONSE_KIB_MAX,
                limits::RESPONSE_KIB_PER_USER_MAX,
            ),
            pages: PageMemory::new(),
            streams: Pool::new(
                "streams and long polls",
                limits::LONG_RUNNING_MAX,
                limits::LONG_RUNNING_PER_USER_MAX,
            )
            .with_active(limits::EVENT_READS_ACTIVE_PER_USER_MAX),
            nodes: Mutex::default(),
            result_reads: task_reads("results for jobs"),
            task_reads: task_reads("reads of many tasks"),
            bulk_commands: Pool::new(
                "batches in progress",
                usize::MAX,
                limits::SHORT_REQUESTS_PER_USER_MAX,
            )
            .with_active(limits::PROPOSED_JOBS_PER_USER_MAX),
            command_rate: CommandRate::default(),
            passwords: Pool::new(
                "pending password checks",
                limits::PASSWORD_REQUESTS_MAX,
                limits::PASSWORD_REQUESTS_PER_CLIENT_MAX,
            )
            .with_active(limits::PASSWORD_REQUESTS_ACTIVE_PER_CLIENT_MAX),
            password_rate: RateLimit::new(
                limits::PASSWORD_CHECKS_BURST,
                limits::PASSWORD_CHECK_INTERVAL,
            ),
            failed_logins: Mutex::default(),
            hashes: Arc::new(Semaphore::new(limits::HASHES_MAX)),
            token_lookups: Pool::new(
                "pending token lookups",
                limits::TOKEN_LOOKUPS_MAX,
                limits::TOKEN_LOOKUPS_PER_CLIENT_MAX,
            ),
            reports: Pool::new(
                "usage reports in progress",
                limits::REPORTS_MAX,
                limits::REPORTS_PER_USER_MAX,
            ),
            scans: Semaphore::new(limits::SCANS_MAX),
            overviews: Pool::new(
                "requests of top and images in progress",
                limits::TOP_REQUESTS_MAX,
                limits::TOP_REQUESTS_PER_USER_MAX,
            ),
            simulations: Pool::new(
                "explanations in progress",
                limits::SIMULATIONS_MAX,
                limits::SIMULATIONS_PER_USER_MAX,
            ),
            simulation_threads: Arc::new(Semaphore::new(limits::SIMULATION_THREADS_MAX)),
            simulation_millis: RateLimit::new(
                limits::SIMULATION_MILLIS_BURST,
                limits::SIMULATION_MILLI_INTERVAL,
            ),
        }
    }
}

impl Admission {
    /// Locks the record of recent failed logins.
    pub(crate) fn failed_logins(&self) -> MutexGuard<'_, LoginThrottle> {
        self.failed_logins
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The pool for requests to a node.
    pub(crate) fn node(&self, node: NodeId) -> Pool {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let pool = nodes.entry(node).or_insert_with(|| {
            Pool::new(
                "requests at this node",
                limits::NODE_REQUESTS_MAX,
                limits::NODE_REQUESTS_PER_USER_MAX,
            )
        });
        pool.clone()
    }

    /// Waits until the user may propose a command with many jobs. Other commands need no permit.
    ///
    /// # Errors
    /// See [`Pool::acquire`].
    pub(crate) async fn bulk_command(
        &self,
        user: &UserName,
        command: &Command,
    ) -> Result<Option<Permit>, Error> {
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
        Ok(Some(permit.activate(jobs).await))
    }

    /// Waits until the client may have another password checked.
    ///
    /// # Errors
    /// See [`Pool::acquire`].
    pub(crate) async fn password(&self, client: &Client) -> Result<Permit, Error> {
        let permit = self.passwords.acquire(client, 1)?.activate(1).await;
        while let Err(wait) = self.password_rate.acquire(client.clone(), Instant::now()) {
            tokio::time::sleep(wait).await;
        }
        Ok(permit)
    }

    /// Waits for permission to hash a password.
    pub(crate) async fn hash(&self) -> Result<OwnedSemaphorePermit, Error> {
        let hash = self.hashes.clone().acquire_owned().await;
        hash.map_err(|_| Error::internal("hashing passwords is not available"))
    }

    /// Takes a permit to look up an unknown token on the quorum.
    pub(crate) fn token_lookup(&self, client: &Client) -> Result<Permit, Error> {
        self.token_lookups.acquire(client, 1)
    }

    /// Waits until the user's earlier simulations have ended. Fails if they took too much time.
    pub(crate) async fn simulation_turn(
        self: &Arc<Self>,
        user: &UserName,
        permit: Permit,
    ) -> Result<Turn, Error> {
        let permit = permit.activate(1).await;
        self.check_simulation_rate(user, Instant::now())?;
        Ok(Turn {
            admission: self.clone(),
            user: user.clone(),
            _permit: permit,
        })
    }

    fn check_simulation_rate(&self, user: &UserName, now: Instant) -> Result<(), Error> {
        let wait = self.simulation_millis.wait(user, now);
        if wait.is_zero() {
            return Ok(());
        }
        let burst = limits::SIMULATION_MILLIS_BURST / 1000;
        let interval = limits::SIMULATION_MILLI_INTERVAL.as_millis();
        let detail = format!(
            "too many explanations, environments and schedules: those of {user} may take \
             {burst} s, then 1 s in {interval} s"
        );
        Err(Error::slow_down(detail, wait.as_secs() + 1))
    }

    fn count_simulation(&self, user: UserName, start: Instant, end: Instant) {
        let millis = u32::try_from((end - start).as_millis()).unwrap_or(u32::MAX);
        self.simulation_millis.count(user, millis, end);
    }
}

/// Counts the time until it is dropped.
pub(crate) struct TurnTimer<'a> {
    turn: &'a Turn,
    start: Instant,
}

impl Drop for TurnTimer<'_> {
    fn drop(&mut self) {
        self.turn
            .admission
            .count_simulation(self.turn.user.clone(), self.start, Instant::now());
    }
}

impl Turn {
    /// Counts work from now on against the rate limit.
    pub(crate) fn timer(&self) -> TurnTimer<'_> {
        TurnTimer {
            turn: self,
            start: Instant::now(),
        }
    }

    /// Runs the simulation on a blocking thread. It counts even if the client disconnects.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let threads = self.admission.simulation_threads.clone();
        let thread = threads.acquire_owned().await;
        blocking::run_if(true, move || {
            let turn = self;
            let _thread = thread;
            let _timer = turn.timer();
            work()
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn slow_simulations_throttle_only_their_user() {
        let limits = Admission::default();
        let start = Instant::now();
        let alice = UserName::from("alice");
        let bob = UserName::from("bob");
        let burst = Duration::from_millis(limits::SIMULATION_MILLIS_BURST.into());
        let end = start + burst;
        limits.count_simulation(alice.clone(), start, end - Duration::from_secs(1));
        assert_eq!(limits.check_simulation_rate(&alice, end), Ok(()));
        limits.count_simulation(alice.clone(), end - Duration::from_secs(2), end);
        let seconds = limits
            .check_simulation_rate(&alice, end)
            .unwrap_err()
            .retry_after;
        assert_eq!(limits.check_simulation_rate(&bob, end), Ok(()));
        let later = end + Duration::from_secs(seconds.unwrap());
        assert_eq!(limits.check_simulation_rate(&alice, later), Ok(()));
    }
}
