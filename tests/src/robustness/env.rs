//! A cluster under load for robustness tests.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::client::Client;
use crate::cluster::eventually;
use crate::robustness::Times;
use crate::robustness::overload::OverloadReport;
use crate::robustness::workload::{Workload, WorkloadReport};

use crate::robustness::validate::{self, Tolerance};

/// A cluster of some kind under load.
pub struct RobustnessEnv<C> {
    /// The cluster into which faults are injected.
    pub cluster: C,
    /// The load.
    pub workload: Workload,

    client: Client,
    runtime: Arc<Runtime>,
    execution_log: PathBuf,
    /// Contains the execution log.
    _dir: TempDir,
}

impl<C> RobustnessEnv<C> {
    /// Starts the load on a cluster.
    pub fn start(
        cluster: C,
        client: Client,
        runtime: Arc<Runtime>,
        dir: TempDir,
        execution_log: PathBuf,
    ) -> RobustnessEnv<C> {
        RobustnessEnv {
            cluster,
            workload: Workload::start(runtime.clone(), client.clone()),

            client,
            runtime,
            execution_log,
            _dir: dir,
        }
    }

    /// Waits until submissions are being acknowledged, so that a fault hits a working cluster.
    ///
    /// # Errors
    /// If they are not in time.
    pub fn wait_for_traffic(&self) -> anyhow::Result<()> {
        self.workload.wait_for_traffic()
    }

    /// Returns the name of the leader.
    ///
    /// # Errors
    /// If there is no leader in time.
    pub fn leader(&self) -> anyhow::Result<String> {
        let leader = eventually("the cluster has a leader", || {
            let client = self.client.clone();
            self.block_on(async move { client.leader().await })
                .map(Some)
        })?;
        Ok(self.client.heads()[leader].name.clone())
    }

    /// Waits until a head has applied what the leader has applied by now.
    ///
    /// # Errors
    /// If it has not in time.
    pub fn wait_caught_up(&self, head: &str) -> anyhow::Result<()> {
        let raft = |head: usize| {
            let client = self.client.clone();
            self.block_on(async move { client.raft_status(head).await })
        };
        let goal = eventually("the leader responds", || {
            Ok(Some(raft(self.client.head(&self.leader()?)?)?.applied))
        })?;
        let head = self.client.head(head)?;
        eventually("the head has caught up", || {
            Ok((raft(head)?.applied >= goal).then_some(()))
        })
    }

    /// Describes the Raft status of every head.
    pub fn raft_summary(&self) -> String {
        let heads = 0..self.client.heads().len();
        let summaries = heads.map(|head| {
            let client = self.client.clone();
            match self.block_on(async move { client.raft_status(head).await }) {
                Ok(status) => format!(
                    "{} is {} in term {}, leader {:?}, applied {} of {}",
                    status.name,
                    status.role,
                    status.term,
                    status.leader,
                    status.applied,
                    status.last_log
                ),
                Err(error) => format!("head {head}: {error:#}"),
            }
        });
        summaries.collect::<Vec<_>>().join("; ")
    }

    /// Waits until the workers have added `lines` events to the execution log.
    ///
    /// # Errors
    /// If they have not in time.
    pub fn wait_events(&self, lines: usize) -> anyhow::Result<()> {
        let count = || {
            anyhow::Ok(
                std::fs::read_to_string(&self.execution_log)?
                    .lines()
                    .count(),
            )
        };
        let goal = count().unwrap_or(0) + lines;
        eventually("workers run jobs", || Ok((count()? >= goal).then_some(())))
    }

    /// Runs a future on the runtime, whose threads may be in another network namespace.
    ///
    /// # Errors
    /// The future's error.
    pub fn block_on<T: Send + 'static>(
        &self,
        future: impl Future<Output = anyhow::Result<T>> + Send + 'static,
    ) -> anyhow::Result<T> {
        super::block_on(&self.runtime, future)
    }

    /// Returns the load's API client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Stops the load and validates its results.
    ///
    /// # Errors
    /// The first violated guarantee.
    pub fn close(self, tolerance: Tolerance) -> anyhow::Result<()> {
        let (_cluster, validator) = self.stop_load()?;
        validator.validate(tolerance)
    }

    /// Stops the load, and validates its results together with others. The cluster keeps running.
    ///
    /// # Errors
    /// The first violated guarantee.
    pub fn validate_with(
        &mut self,
        tolerance: Tolerance,
        others: OverloadReport,
    ) -> anyhow::Result<()> {
        let mut report = self.workload.stop()?;
        report.submissions.extend(others.accepted);
        report.unanswered.extend(others.unanswered);
        validate::validate(
            &self.runtime,
            &self.client,
            &report,
            &self.execution_log,
            tolerance,
        )
        .map(|report| print_line(&format!("{report:?}")))
    }

    /// Stops the load. The returned validator checks the cluster later.
    ///
    /// # Errors
    /// If a client of the load failed.
    pub fn stop_load(mut self) -> anyhow::Result<(C, Validator)> {
        let validator = Validator {
            report: self.workload.stop()?,

            client: self.client,
            runtime: self.runtime,
            execution_log: self.execution_log,
            _dir: self._dir,
        };
        Ok((self.cluster, validator))
    }
}

/// The results of a stopped load, to be compared with the cluster.
pub struct Validator {
    report: WorkloadReport,

    client: Client,
    runtime: Arc<Runtime>,
    execution_log: PathBuf,
    _dir: TempDir,
}

impl Validator {
    /// Returns the load's API client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Runs a future on the runtime.
    ///
    /// # Errors
    /// The future's error.
    pub fn block_on<T: Send + 'static>(
        &self,
        future: impl Future<Output = anyhow::Result<T>> + Send + 'static,
    ) -> anyhow::Result<T> {
        super::block_on(&self.runtime, future)
    }

    /// Validates the results.
    ///
    /// # Errors
    /// The first violated guarantee.
    pub fn validate(&self, tolerance: Tolerance) -> anyhow::Result<()> {
        validate::validate(
            &self.runtime,
            &self.client,
            &self.report,
            &self.execution_log,
            tolerance,
        )
        .map(|report| print_line(&format!("{report:?}")))
    }
}

/// Prints a summary of durations.
pub fn print_times(what: &str, times: &Times) {
    print_line(&format!("{what}: {}", times.summary()));
}

/// Prints a line, which `packaging/robustness.sh` collects.
#[allow(clippy::print_stderr, reason = "results for the robustness report")]
pub fn print_line(line: &str) {
    eprintln!("robustness: {line}");
}

/// Waits for the next acknowledgement after a fault, and returns the time since the fault.
///
/// # Errors
/// If there is none in time.
pub fn recovery_time(load: &Workload, fault_at: Instant) -> anyhow::Result<Duration> {
    // Does not count requests that the old leader received just before the fault.
    let sent = fault_at + Duration::from_millis(5);
    Ok(load.next_ack(sent)?.duration_since(fault_at))
}
