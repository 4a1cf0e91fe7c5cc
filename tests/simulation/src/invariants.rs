//! A replica of the state machine with a simulated disk, and the invariants checked after every
//! log entry.
//!
//! Like the storage adapter, it writes only the records that an entry marks dirty. A record that
//! changed without being marked therefore shows up as a difference between disk and state. What the
//! commands mean is checked by [`crate::oracle`].

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use model::command::{RunAction, SubmitJobs, UploadChange};
use model::format::{FIRST_CLUSTER_VERSION, decode, encode};
use model::history::accounting::UsageRecord;
use model::jobs::FinishedJob;
use model::table::Table;
use model::{ChangeSet, Command, EntryMeta, RecordKey, Reply, State, limits};
use sha2::{Digest, Sha256};

use crate::gpu_and_license_oracle;
use crate::oracle::Oracle;
use crate::placement_oracle::PlacementOracle;
use crate::quota_oracle::QuotaOracle;
use crate::request_oracle::{RequestOracle, is_request};
use crate::retry_oracle::RetryOracle;
use crate::task_oracle::TaskOracle;

/// Encoded records by table and key.
pub type Disk = BTreeMap<(usize, Vec<u8>), Vec<u8>>;

/// A state machine, its disk, and the records it has emitted.
#[derive(Clone, Default)]
pub struct Replica {
    /// The state machine.
    pub state: State,
    /// The records on disk.
    pub disk: Disk,
    /// Finished jobs, in order.
    pub finished_jobs: Vec<FinishedJob>,
    /// Accounting records, in order.
    pub usage_records: Vec<UsageRecord>,
    oracle: Oracle,
    placements: PlacementOracle,
    quotas: QuotaOracle,
    requests: RequestOracle,
    retries: RetryOracle,
    tasks: TaskOracle,
}

impl Replica {
    /// Applies one entry and checks the invariants.
    ///
    /// # Errors
    /// The first violated invariant.
    pub fn step(&mut self, at: EntryMeta, command: &Command) -> Result<(Reply, ChangeSet)> {
        let decoded: Command = decode(&encode(command)).context("decoding the encoded command")?;
        ensure!(
            decoded == *command,
            "command changed by encoding and decoding: {decoded:?}"
        );
        let (clock, next) = (self.state.now(), self.state.meta().next_job);
        let before = crate::account_oracle::is_checked(command).then(|| self.state.clone());
        let requested = is_request(command).then(|| self.state.clone());
        let (reply, changes) = self.state.apply(at, decoded);
        if let Some(before) = requested {
            self.requests
                .accept(&before, command, &reply, &self.state)?;
        }
        self.requests.observe(&self.state, command, &changes)?;
        if let Some(before) = before.filter(|_| reply == Reply::Done) {
            crate::account_oracle::check(&before, command, &self.state)?;
        }
        if reply == Reply::Done {
            crate::access_oracle::check(command, &self.state)?;
        }
        self.state.check().map_err(anyhow::Error::msg)?;
        // Time may go back only when a clock that was too far ahead is corrected.
        let reduction = clock.since(self.state.now());
        ensure!(
            reduction.0 == 0 || reduction > limits::CLOCK_SKEW_MAX,
            "the cluster time went backwards"
        );
        ensure!(
            self.state.meta().next_job >= next,
            "the next job id went backwards"
        );
        if let Reply::Rejected(_) = reply {
            let clock_only = changes.dirty.iter().all(|key| *key == RecordKey::Meta);
            let no_records = changes.finished_jobs.is_empty() && changes.usage_records.is_empty();
            ensure!(
                clock_only && no_records && changes.events.is_empty(),
                "a rejected command changed the state: {changes:?}"
            );
            ensure!(
                self.state.meta().next_job == next,
                "a rejected command used up a job id"
            );
        }
        self.write(&changes)?;
        let submission = implied_submission(command);
        let command = submission.as_ref().unwrap_or(command);
        self.oracle.observe(at, command, &reply, &changes)?;
        self.oracle.record_memory(&self.state)?;
        self.oracle.record_chains(at, &self.state, command)?;
        self.oracle.record_kept_cpus(&self.state, &changes.events);
        self.oracle.compare(&self.state)?;
        self.quotas.observe(&self.state, command, &changes)?;
        if let Command::CommitPlan(_) = command {
            gpu_and_license_oracle::check(&self.state, &changes)?;
        }
        (self.placements).observe(&self.state, command, &reply, &changes)?;
        self.retries.observe(&self.state, command, &changes)?;
        self.tasks
            .observe(self.state.now(), command, &reply, &changes)?;
        self.tasks.forget_given_back(&self.state);
        Ok((reply, changes))
    }

    /// Adds the finished parents to a submission, as the API does.
    pub fn add_finished_parents(&self, submit: &mut SubmitJobs) {
        let parents = submit.specs.iter().flat_map(|spec| spec.parents());
        let finished =
            parents.filter_map(|(id, _)| self.finished_jobs.iter().find(|job| job.id == id));
        submit.finished_parents = finished.map(|job| (job.id, job.as_parent())).collect();
    }

    /// Writes the dirty records, as the storage adapter does.
    fn write(&mut self, changes: &ChangeSet) -> Result<()> {
        for key in &changes.dirty {
            let (table, bytes) = (key.table(), key.bytes());
            let decoded = RecordKey::parse(table, &bytes).context("malformed key")?;
            ensure!(decoded == *key, "key {key:?} decodes as {decoded:?}");
            let record = self.state.record(key);
            let version = record.as_ref().map_or(0, |record| record[0]);
            ensure!(
                version <= self.state.meta().version.max(FIRST_CLUSTER_VERSION),
                "{key:?} has version {version}, which older heads of this cluster cannot read"
            );
            match record {
                Some(record) => self.disk.insert((position(table)?, bytes), record),
                None => self.disk.remove(&(position(table)?, bytes)),
            };
        }
        let history = (
            &changes.finished_jobs,
            &changes.finished_tasks,
            &changes.usage_records,
            &changes.audit_events,
            &changes.events,
        );
        ensure!(
            encode(&history)[0] <= self.state.meta().version.max(FIRST_CLUSTER_VERSION),
            "older heads of this cluster cannot read {history:?}"
        );
        self.finished_jobs
            .extend(changes.finished_jobs.iter().cloned());
        self.usage_records
            .extend(changes.usage_records.iter().cloned());
        Ok(())
    }

    /// Checks that the disk holds exactly the state, and that loading it gives the same state.
    ///
    /// # Errors
    /// The first difference.
    pub fn check_disk(&self) -> Result<()> {
        if !self.state.is_initialized() {
            return Ok(()); // Only the clock exists yet: the first entry writes the policy.
        }
        ensure_equal(&self.disk, &dump(&self.state)?).context("disk and state differ")?;
        let mut loaded = State::default();
        for ((table, key), record) in &self.disk {
            let table = Table::ALL.get(*table).copied().context("unknown table")?;
            loaded.load(table, key, record)?;
        }
        loaded
            .check()
            .map_err(anyhow::Error::msg)
            .context("after loading")?;
        ensure_equal(&self.disk, &dump(&loaded)?).context("disk and loaded state differ")?;
        ensure!(
            self.state.pending().eq(loaded.pending()),
            "loading changed the order of pending jobs"
        );
        let allocated = |state: &State| -> Vec<_> {
            state
                .nodes()
                .map(|node| (node.id, state.allocated(node.id)))
                .collect()
        };
        ensure!(
            allocated(&self.state) == allocated(&loaded),
            "loading changed the allocated resources"
        );
        Ok(())
    }

    /// Returns a hash of the disk, equal on every head that applied the same log.
    pub fn digest(&self) -> String {
        let mut hash = Sha256::new();
        for ((table, key), record) in &self.disk {
            for part in [&table.to_be_bytes()[..], key, record] {
                hash.update(part.len().to_be_bytes());
                hash.update(part);
            }
        }
        hash.finalize()
            .iter()
            .take(8)
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }
}

/// The job that a schedule or an environment submits, which the oracles check like any other.
fn implied_submission(command: &Command) -> Option<Command> {
    let (by, spec) = if let Command::AdvanceSchedule(advance) = command
        && let RunAction::Submit(spec) = &advance.action
    {
        (&advance.user, spec)
    } else if let Command::ChangeUpload(upload) = command
        && let UploadChange::Build { spec, .. } = &upload.change
    {
        (&upload.user, spec)
    } else {
        return None;
    };
    Some(Command::SubmitJobs(SubmitJobs {
        by: by.clone(),
        key: None,
        specs: vec![(**spec).clone()],
        finished_parents: Default::default(),
        study: None,
    }))
}

/// Returns the position of a table in the order of loading.
fn position(table: Table) -> Result<usize> {
    Table::ALL
        .iter()
        .position(|other| *other == table)
        .context("table is missing from Table::ALL")
}

/// Returns the state that results from storing and loading all records.
///
/// # Errors
/// A record is missing or does not decode.
pub fn reload(state: &State) -> Result<State> {
    let mut loaded = State::default();
    for key in state.records() {
        let record = state.record(&key).context("missing record")?;
        loaded.load(key.table(), &key.bytes(), &record)?;
    }
    Ok(loaded)
}

fn dump(state: &State) -> Result<Disk> {
    let mut disk = Disk::new();
    for key in state.records() {
        let record = state
            .record(&key)
            .with_context(|| format!("no record for key {key:?}"))?;
        disk.insert((position(key.table())?, key.bytes()), record);
    }
    Ok(disk)
}

/// Checks that two disks are byte for byte the same.
///
/// # Errors
/// The first record that differs.
pub fn ensure_equal(left: &Disk, right: &Disk) -> Result<()> {
    let keys = left.keys().chain(right.keys());
    for key in keys {
        if left.get(key) != right.get(key) {
            let table = Table::ALL.get(key.0).map_or("?", |table| table.name());
            let name = RecordKey::parse(Table::ALL[key.0], &key.1);
            bail!(
                "record in table {table} differs: {name:?}\n  {:?}\n  {:?}",
                left.get(key),
                right.get(key)
            );
        }
    }
    Ok(())
}
