//! State database: persists this node's assignments and their progress, the highest Raft term seen
//! and the lease.
//!
//! One redb file and one writer thread with group commit: many writes share one fsync and are
//! acknowledged after it. Every record has a version byte and a checksum, every page is verified
//! when the file is opened, and [`commit_counter`] detects lost commits. Damage is an error that
//! names the record; nothing is skipped.

mod commit_counter;
mod error;
mod record;
mod writer;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use agent_core::clock;
use agent_core::lease_deadline::PersistedLease;
use agent_core::progress::{AttemptProgress, PersistedAttempt};
use model::AttemptId;
use model::jobs::assignment::{Assignment, AttemptRef, ExitReport};
use model::jobs::attempt::Outcome;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use commit_counter::CommitCounter;
use error::{database_error, record_error};
use record::{ASSIGNMENTS, META, PROGRESS, decode_record};
use writer::{DbWriter, Reply, Write};

pub use error::StateDbError;

/// Maximum number of writes queued for the writer thread.
const QUEUE_MAX: usize = 16 * 1_024;

/// State that was read when the database was opened.
#[derive(Default)]
pub struct RestoredState {
    /// All attempts.
    pub attempts: Vec<(Assignment, PersistedAttempt)>,
    /// The highest Raft term seen.
    pub term: u64,
    /// The persisted lease.
    pub lease: PersistedLease,
}

/// Handle of the writer thread. Clones share the thread.
#[derive(Clone)]
pub struct StateDb {
    sender: mpsc::SyncSender<(Vec<Write>, Reply)>,
}

impl StateDb {
    /// Opens or creates the database and reads all records.
    ///
    /// # Errors
    /// [`StateDbError`] if the file is unusable, damaged or incomplete.
    pub fn open(path: &Path) -> Result<(StateDb, RestoredState), StateDbError> {
        let (counter, acked) =
            CommitCounter::open(path).map_err(|error| database_error(path, &error))?;
        let database = Database::builder()
            .set_check_integrity_on_open(true)
            .create(path)
            .map_err(|error| database_error(path, &error))?;
        create_tables(&database).map_err(|error| database_error(path, &error))?;
        let (restored, commits) = read_all(&database, path)?;
        if commits < acked {
            return Err(StateDbError::RolledBack {
                path: path.to_path_buf(),
                found: commits,
                acked,
            });
        }
        let (sender, receiver) = mpsc::sync_channel(QUEUE_MAX);
        let mut writer = DbWriter {
            database,
            path: path.to_path_buf(),
            counter,
            commits,
        };
        std::thread::Builder::new()
            .name("state-db".into())
            .spawn(move || writer.run(&receiver))
            .map_err(|error| StateDbError::Database {
                path: PathBuf::from("thread"),
                reason: error.to_string(),
            })?;
        Ok((StateDb { sender }, restored))
    }

    /// Persists new assignments.
    ///
    /// # Errors
    /// [`StateDbError`].
    pub async fn put_assignments(&self, assignments: Vec<Assignment>) -> Result<(), StateDbError> {
        let accepted = |assignment: Assignment| {
            let persisted = PersistedAttempt {
                progress: AttemptProgress::Accepted,
                stop: None,
            };
            let state = Write::PutState(assignment.attempt, Box::new(persisted));
            [Write::PutAssignments(Box::new(assignment)), state]
        };
        self.write(assignments.into_iter().flat_map(accepted).collect())
            .await
    }

    /// Persists the state of an attempt.
    ///
    /// # Errors
    /// [`StateDbError`].
    pub async fn put_state(
        &self,
        attempt: AttemptId,
        now: PersistedAttempt,
    ) -> Result<(), StateDbError> {
        self.write(vec![Write::PutState(attempt, Box::new(now))])
            .await
    }

    /// After a reboot, finishes the prefetched tasks that may have run without a trace. Must be
    /// called before a lease of this boot is persisted.
    ///
    /// # Errors
    /// [`StateDbError`].
    pub async fn fail_prefetched_after_reboot(
        &self,
        restored: &mut RestoredState,
        is_launched: impl Fn(AttemptRef) -> bool,
    ) -> Result<(), StateDbError> {
        let has_rebooted = restored.lease.boot_id != clock::boot_id();
        let mut writes = Vec::new();
        for (assignment, state) in restored.attempts.iter_mut().filter(|_| has_rebooted) {
            if assignment.chain().is_some()
                && !is_launched(assignment.attempt_ref())
                && !matches!(state.progress, AttemptProgress::Finished(_))
            {
                let message = "its node has restarted; it may have run";
                let report = ExitReport {
                    start_info: state
                        .progress
                        .running()
                        .map(|running| running.started.clone()),
                    ..ExitReport::without_start(clock::now(), Outcome::NodeFailed, message)
                };
                state.progress = AttemptProgress::Finished(report);
                writes.push(Write::PutState(assignment.attempt, Box::new(state.clone())));
            }
        }
        if writes.is_empty() {
            return Ok(());
        }
        self.write(writes).await
    }

    /// Removes an attempt.
    ///
    /// # Errors
    /// [`StateDbError`].
    pub async fn remove(&self, attempt: AttemptId) -> Result<(), StateDbError> {
        self.write(vec![Write::Remove(attempt)]).await
    }

    /// Persists the highest Raft term seen.
    ///
    /// # Errors
    /// [`StateDbError`].
    pub async fn put_term(&self, term: u64) -> Result<(), StateDbError> {
        self.write(vec![Write::Term(term)]).await
    }

    /// Persists the lease.
    ///
    /// # Errors
    /// [`StateDbError`].
    pub async fn put_lease(&self, lease: PersistedLease) -> Result<(), StateDbError> {
        self.write(vec![Write::Lease(lease)]).await
    }

    async fn write(&self, writes: Vec<Write>) -> Result<(), StateDbError> {
        let (reply, result) = oneshot::channel();
        let mut job = (writes, reply);
        loop {
            match self.sender.try_send(job) {
                Ok(()) => break,
                Err(mpsc::TrySendError::Full(back)) => {
                    job = back;
                    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                }
                Err(mpsc::TrySendError::Disconnected(_)) => return Err(StateDbError::Stopped),
            }
        }
        result.await.unwrap_or(Err(StateDbError::Stopped))
    }
}

fn create_tables(database: &Database) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    for table in [ASSIGNMENTS, PROGRESS, META] {
        transaction.open_table(table)?;
    }
    transaction.commit()?;
    Ok(())
}

/// Reads all records, and the number of commits.
fn read_all(database: &Database, path: &Path) -> Result<(RestoredState, u64), StateDbError> {
    let transaction = database
        .begin_read()
        .map_err(|error| database_error(path, &error))?;
    let mut states: BTreeMap<String, PersistedAttempt> = read_table(&transaction, PROGRESS, path)?
        .into_iter()
        .collect();
    let mut restored = RestoredState::default();
    for (key, assignment) in read_table::<Assignment>(&transaction, ASSIGNMENTS, path)? {
        let damaged = || StateDbError::Corrupted {
            path: path.into(),
            record: key.clone(),
        };
        let state = states.remove(&key).ok_or_else(damaged)?;
        restored.attempts.push((assignment, state));
    }
    let table = transaction
        .open_table(META)
        .map_err(|error| database_error(path, &error))?;
    restored.term = read_meta(&table, "term", path)?;
    restored.lease = read_meta(&table, "lease", path)?;
    let commits = read_meta(&table, "commits", path)?;
    Ok((restored, commits))
}

fn read_table<T: DeserializeOwned>(
    transaction: &redb::ReadTransaction,
    table: TableDefinition<'_, &str, &[u8]>,
    path: &Path,
) -> Result<Vec<(String, T)>, StateDbError> {
    let to_error = |error: redb::Error| database_error(path, &error);
    let table = transaction
        .open_table(table)
        .map_err(|error| to_error(error.into()))?;
    let mut rows = Vec::new();
    for row in table.iter().map_err(|error| to_error(error.into()))? {
        let (key, value) = row.map_err(|error| to_error(error.into()))?;
        let key = key.value().to_owned();
        let value =
            decode_record(value.value()).map_err(|error| record_error(path, &key, &error))?;
        rows.push((key, value));
    }
    Ok(rows)
}

fn read_meta<T: DeserializeOwned + Default>(
    table: &redb::ReadOnlyTable<&'static str, &'static [u8]>,
    key: &'static str,
    path: &Path,
) -> Result<T, StateDbError> {
    match table
        .get(key)
        .map_err(|error| database_error(path, &error))?
    {
        None => Ok(T::default()),
        Some(value) => {
            decode_record(value.value()).map_err(|error| record_error(path, key, &error))
        }
    }
}

#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod golden;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use agent_core::progress::StopCondition;
    use model::jobs::assignment::StopCause;
    use model::unit::Millis;
    use model::{FencingToken, JobId};

    use super::*;

    fn assignment(job: u64) -> Assignment {
        Assignment {
            attempt: JobId(job).task().attempt(1),
            fencing_token: FencingToken(job),
            owner: "alice".into(),
            ids: None,
            spec: std::sync::Arc::default(),
            hidden_paths: Vec::new(),
            visible_paths: Vec::new(),
            mounts: Vec::new(),
            staging: None,
            node: "n1".into(),
            stop_on_lease_expiry: false,
            array: None,
            gpus: Vec::new(),
        }
    }

    #[tokio::test]
    async fn prefetched_task_never_starts_after_a_reboot() {
        let dir = tempfile::tempdir().unwrap();
        let (state_db, mut restored) = StateDb::open(&dir.path().join("state.redb")).unwrap();
        for job in 1..=3 {
            let mut task = assignment(job);
            task.array.get_or_insert_default().chain =
                (job > 1).then_some(assignment(1).attempt_ref());
            restored.attempts.push((
                task,
                PersistedAttempt {
                    progress: AttemptProgress::Accepted,
                    stop: None,
                },
            ));
        }
        for (boot_id, expected) in [(clock::boot_id(), [true; 3]), (7, [true, true, false])] {
            restored.lease.boot_id = boot_id;
            state_db
                .fail_prefetched_after_reboot(&mut restored, |attempt| {
                    attempt == assignment(2).attempt_ref()
                })
                .await
                .unwrap();
            assert!(
                restored
                    .attempts
                    .iter()
                    .map(|(_, state)| state.progress == AttemptProgress::Accepted)
                    .eq(expected)
            );
        }
    }

    #[tokio::test]
    async fn acknowledged_writes_survive_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.redb");
        let (state_db, restored) = StateDb::open(&path).unwrap();
        assert!(restored.attempts.is_empty());
        state_db
            .put_assignments(vec![assignment(1), assignment(2)])
            .await
            .unwrap();
        let stop = Some(StopCondition {
            cause: StopCause::Cancel,
            grace: Millis(5),
            signal: Default::default(),
        });
        let persisted = PersistedAttempt {
            progress: AttemptProgress::Accepted,
            stop,
        };
        state_db
            .put_state(assignment(2).attempt, persisted.clone())
            .await
            .unwrap();
        state_db.remove(assignment(1).attempt).await.unwrap();
        state_db.put_term(7).await.unwrap();
        drop(state_db);
        // redb locks the file until its thread has dropped it.
        let restored = loop {
            match StateDb::open(&path) {
                Ok((_, restored)) => break restored,
                Err(StateDbError::Database { .. }) => tokio::task::yield_now().await,
                Err(other) => panic!("{other}"),
            }
        };
        assert_eq!(restored.attempts, vec![(assignment(2), persisted)]);
        assert_eq!(restored.term, 7);
    }
}
