//! Writer thread with group commit: writes that arrive during an fsync share the next one.

use std::path::PathBuf;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use agent_core::lease_deadline::PersistedLease;
use agent_core::progress::PersistedAttempt;
use model::AttemptId;
use model::jobs::assignment::Assignment;
use redb::Database;
use tokio::sync::oneshot;

use super::commit_counter::CommitCounter;
use super::error::{StateDbError, database_error};
use super::record::{ASSIGNMENTS, META, PROGRESS, encode_record};

/// Maximum number of writes per commit.
const BATCH_MAX: usize = 1_024;
/// After a commit with this many writes, the next one waits at least this long.
const BUSY_WRITES: usize = 3;
const BUSY_PAUSE: Duration = Duration::from_millis(4);

/// No other attempt waits for a removal, so it waits this long to share a commit.
const REMOVAL_DELAY: Duration = Duration::from_millis(20);

/// A change of one record.
pub(super) enum Write {
    PutAssignments(Box<Assignment>),
    PutState(AttemptId, Box<PersistedAttempt>),
    Remove(AttemptId),
    Term(u64),
    Lease(PersistedLease),
}

/// Receives the result of a commit.
pub(super) type Reply = oneshot::Sender<Result<(), StateDbError>>;

/// State of the writer thread.
pub(super) struct DbWriter {
    pub(super) database: Database,
    pub(super) path: PathBuf,
    pub(super) counter: CommitCounter,
    /// Number of commits so far.
    pub(super) commits: u64,
}

impl DbWriter {
    /// Commits writes until the last handle is dropped or a commit fails. After a failure nothing
    /// more is acknowledged.
    pub(super) fn run(&mut self, receiver: &mpsc::Receiver<(Vec<Write>, Reply)>) {
        while let Ok(first) = receiver.recv() {
            let is_removal = first.0.iter().all(|it| matches!(it, Write::Remove(_)));
            let mut batch = vec![first];
            if is_removal {
                batch.extend(receiver.recv_timeout(REMOVAL_DELAY));
            }
            while batch.len() < BATCH_MAX
                && let Ok(next) = receiver.try_recv()
            {
                batch.push(next);
            }
            let started = Instant::now();
            let result = self.commit(&batch);
            let duration = started.elapsed();
            let is_single = batch.len() == 1;
            let pause = if batch.len() >= BUSY_WRITES {
                duration.max(BUSY_PAUSE)
            } else {
                duration
            };
            let failed = result.is_err();
            for (_, reply) in batch {
                let result = match &result {
                    Ok(()) => Ok(()),
                    Err(error) => Err(database_error(&self.path, error)),
                };
                // The caller may have been cancelled; the write is committed all the same.
                let _ = reply.send(result);
            }
            if failed {
                return;
            }
            if !is_single {
                // Under load, wait as long as the last commit took, to collect a larger batch.
                std::thread::sleep(pause);
            }
        }
    }

    fn commit(&mut self, batch: &[(Vec<Write>, Reply)]) -> Result<(), redb::Error> {
        self.commits += 1;
        commit(&self.database, batch, self.commits)?;
        Ok(self.counter.set(self.commits)?)
    }
}

fn commit(
    database: &Database,
    batch: &[(Vec<Write>, Reply)],
    commits: u64,
) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    {
        let mut assignments = transaction.open_table(ASSIGNMENTS)?;
        let mut progress = transaction.open_table(PROGRESS)?;
        let mut meta = transaction.open_table(META)?;
        meta.insert("commits", encode_record(&commits).as_slice())?;
        for write in batch.iter().flat_map(|(writes, _)| writes) {
            match write {
                Write::PutAssignments(assignment) => {
                    let key = assignment.attempt.to_string();
                    assignments.insert(key.as_str(), encode_record(assignment).as_slice())?;
                }
                Write::PutState(attempt, persisted) => {
                    progress.insert(
                        attempt.to_string().as_str(),
                        encode_record(persisted).as_slice(),
                    )?;
                }
                Write::Remove(attempt) => {
                    assignments.remove(attempt.to_string().as_str())?;
                    progress.remove(attempt.to_string().as_str())?;
                }
                Write::Term(term) => {
                    meta.insert("term", encode_record(term).as_slice())?;
                }
                Write::Lease(lease) => {
                    meta.insert("lease", encode_record(lease).as_slice())?;
                }
            }
        }
    }
    transaction.commit()?;
    Ok(())
}
