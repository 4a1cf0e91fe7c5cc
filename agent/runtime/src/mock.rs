//! The mock runtime: runs nothing. An attempt is a line in a file and a time at which it exits.
//!
//! It behaves like the other runtimes (one record per name, fencing tokens, recovery after a crash
//! of the agent), so the cluster cannot tell the difference. It is for simulations and for
//! benchmarks of everything but the containers. It interprets these lines of a job's command or
//! script as a shell would; any other line takes no time and succeeds:
//!
//! | line | meaning |
//! |---|---|
//! | `sleep SECONDS` | run that much longer |
//! | `exit CODE` | exit with this code |
//! | `echo WORDS` | write them to standard output; without any `echo` there are no output files |
//! | `trap '' TERM` | ignore SIGTERM |
//!
//! With a trace file, every start and exit appends one line, `begin 12_0#1 TOKEN MICROSECONDS` or
//! `end 12_0#1 TOKEN MICROSECONDS` (since boot). Several agents of one host may share the file; it
//! shows whether any attempt ran twice.

mod record;
mod records;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::container::{ContainerStatus, Signal};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ExitStatus, StartInfo, Usage};
use model::nodes::RuntimeKind;

use crate::Runtime;
use crate::attempt_meta::{AttemptMeta, meta_path};
use record::MockRecord;
use records::MockRecords;

/// Owner of the files of jobs, since no process runs.
const NOBODY: u32 = 65_534;

/// A runtime that runs nothing and only records attempts.
pub struct MockRuntime {
    records: Mutex<MockRecords>,
    boot: u128,
    trace: Option<MockTrace>,
}

/// The trace file of starts and exits.
struct MockTrace {
    path: PathBuf,
    file: File,
}

impl MockRuntime {
    /// Creates a runtime with its records in `dir`, which appends starts and exits to `trace`.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if a file cannot be created or read.
    pub fn new(dir: &Path, trace: Option<PathBuf>) -> Result<MockRuntime, RuntimeError> {
        let created = std::fs::create_dir_all(dir);
        created.map_err(|source| RuntimeError::Io {
            path: dir.into(),
            source,
        })?;
        Ok(MockRuntime {
            records: Mutex::new(MockRecords::open(dir.join("records"))?),
            boot: clock::boot_id(),
            trace: trace.map(MockTrace::open).transpose()?,
        })
    }

    /// Hold the lock while reading and changing a record: two tasks wait for an exit, and only one
    /// of them may trace it.
    fn records(&self) -> MutexGuard<'_, MockRecords> {
        // Records are replaced as a whole, so a poisoned lock is safe to use.
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start_record(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        let mut records = self.records();
        let mut record = find_record(&records, attempt_dir)?.clone();
        let started = record.start.is_some();
        if !started {
            record.start(clock::now(), clock::boottime(), self.boot);
            // Write the record first, so that an agent that crashes here does not start it twice.
            records.write(record.clone())?;
            self.write_event("begin", attempt_dir)?;
        }
        Ok(record.start_info())
    }

    /// The exit status, once the attempt has exited. The first caller writes it to the trace.
    fn exit_status(&self, attempt_dir: &AttemptDir) -> Result<Option<ExitStatus>, RuntimeError> {
        let mut records = self.records();
        let record = find_record(&records, attempt_dir)?;
        let Some(exit) = record.exit(clock::boottime(), self.boot) else {
            return Ok(None);
        };
        if !record.exit_traced {
            let mut record = record.clone();
            record.exit_traced = true;
            records.write(record)?;
            self.write_event("end", attempt_dir)?;
        }
        Ok(Some(exit))
    }

    fn write_event(&self, event: &str, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        match &self.trace {
            Some(trace) => trace.write_event(event, attempt_dir),
            None => Ok(()),
        }
    }

    fn write_output(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let (output, owner) = {
            let records = self.records();
            let record = find_record(&records, attempt_dir)?;
            if record.output.is_empty() {
                return Ok(());
            }
            (record.output.clone(), record.owner.clone())
        };
        let owner = AttemptMeta {
            owner,
            uid: NOBODY,
            gid: NOBODY,
            groups: Vec::new(),
            project: String::new(),
            bytes: None,
            disk_limit: None,
            closed: false,
            shared: None,
        };
        let created = std::fs::create_dir_all(&attempt_dir.dir)
            .and_then(|()| owner.write(&meta_path(&attempt_dir.dir)));
        created.map_err(|source| RuntimeError::Io {
            path: attempt_dir.dir.clone(),
            source,
        })?;
        for (path, text) in [
            (attempt_dir.stdout(), output.as_str()),
            (attempt_dir.stderr(), ""),
        ] {
            let result = std::fs::write(&path, text);
            result.map_err(|source| RuntimeError::Io { path, source })?;
        }
        Ok(())
    }

    fn status(&self, attempt_dir: &AttemptDir) -> Result<Option<ContainerStatus>, RuntimeError> {
        match find_record(&self.records(), attempt_dir) {
            Ok(record) => Ok(Some(record.status(clock::boottime(), self.boot))),
            Err(RuntimeError::NotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn list_statuses(&self) -> Vec<ContainerStatus> {
        let status_of = |record: &MockRecord| record.status(clock::boottime(), self.boot);
        self.records().iter().map(status_of).collect()
    }
}

/// The record of this attempt, if its fencing token matches.
fn find_record<'a>(
    records: &'a MockRecords,
    attempt_dir: &AttemptDir,
) -> Result<&'a MockRecord, RuntimeError> {
    let found = records.get(attempt_dir.attempt);
    found
        .filter(|record| record.fencing_token == attempt_dir.fencing_token)
        .ok_or(RuntimeError::NotFound)
}

impl MockTrace {
    fn open(path: PathBuf) -> Result<MockTrace, RuntimeError> {
        let opened = File::options().create(true).append(true).open(&path);
        match opened {
            Ok(file) => Ok(MockTrace { path, file }),
            Err(source) => Err(RuntimeError::Io { path, source }),
        }
    }

    /// Uses a single write, because several agents may append to the file.
    fn write_event(&self, event: &str, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let micros = clock::boottime_micros();
        let line = format!(
            "{event} {} {} {micros}\n",
            attempt_dir.attempt, attempt_dir.fencing_token
        );
        let result = (&self.file).write_all(line.as_bytes());
        result.map_err(|source| RuntimeError::Io {
            path: self.path.clone(),
            source,
        })
    }
}

#[async_trait::async_trait]
impl Runtime for MockRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Mock
    }

    /// Most mock attempts write nothing, and benchmarks should not measure the file system.
    fn uses_workdir(&self) -> bool {
        false
    }

    async fn create(
        &self,
        assignment: &Assignment,
        attempt_dir: &AttemptDir,
    ) -> Result<(), RuntimeError> {
        let mut records = self.records();
        match records.get(attempt_dir.attempt) {
            Some(existing) if existing.fencing_token == attempt_dir.fencing_token => Ok(()),
            Some(existing) if existing.fencing_token > attempt_dir.fencing_token => {
                Err(RuntimeError::InvalidRequest {
                    reason: format!(
                        "container name in use by newer fencing token {}",
                        existing.fencing_token
                    ),
                })
            }
            Some(_) | None => {
                records.insert(MockRecord::new(assignment));
                Ok(())
            }
        }
    }

    async fn start(&self, attempt_dir: &AttemptDir) -> Result<StartInfo, RuntimeError> {
        let started = self.start_record(attempt_dir)?;
        self.write_output(attempt_dir)?;
        Ok(started)
    }

    async fn wait(&self, attempt_dir: &AttemptDir) -> Result<ExitStatus, RuntimeError> {
        let changes = self.records().changes(attempt_dir.attempt);
        let changes = changes.ok_or(RuntimeError::NotFound)?;
        loop {
            // Also notified when the record is removed. Created before the check to miss nothing.
            let changed = changes.notified();
            if let Some(exit) = self.exit_status(attempt_dir)? {
                return Ok(exit);
            }
            let delay = find_record(&self.records(), attempt_dir)?.remaining(clock::boottime());
            tokio::select! {
                () = tokio::time::sleep(delay) => {}
                () = changed => {}
            }
        }
    }

    async fn missing_output(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<String>, RuntimeError> {
        // Traces the exit even if nobody waited for it.
        self.exit_status(attempt_dir).map(|_| None)
    }

    async fn signal(&self, attempt_dir: &AttemptDir, signal: Signal) -> Result<(), RuntimeError> {
        let mut records = self.records();
        let mut record = match find_record(&records, attempt_dir) {
            Ok(record) => record.clone(),
            Err(RuntimeError::NotFound) => return Ok(()),
            Err(error) => return Err(error),
        };
        if record.signal(signal, clock::boottime()) {
            records.write(record)?;
        }
        Ok(())
    }

    async fn inspect(
        &self,
        attempt_dir: &AttemptDir,
    ) -> Result<Option<ContainerStatus>, RuntimeError> {
        self.status(attempt_dir)
    }

    async fn list(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        Ok(self.list_statuses())
    }

    async fn usage(&self, attempt_dir: &AttemptDir) -> Result<Usage, RuntimeError> {
        find_record(&self.records(), attempt_dir).map(|_| Usage::default())
    }

    async fn remove(&self, attempt_dir: &AttemptDir) -> Result<(), RuntimeError> {
        let mut records = self.records();
        let existing = records.get(attempt_dir.attempt);
        if existing.is_some_and(|record| record.fencing_token <= attempt_dir.fencing_token) {
            records.remove(attempt_dir.attempt);
        }
        Ok(())
    }

    async fn probe(&self) -> Result<(), RuntimeError> {
        Ok(())
    }
}
