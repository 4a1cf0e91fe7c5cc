//! Two independent records: what clients were acknowledged, and what the mock runtime executed.
//! Tests compare them without asking the cluster.
//!
//! All agents append to one execution log. A line is written after its attempt has started or
//! finished, so an agent killed in between omits a line, and never writes one twice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, bail, ensure};

/// A submission, as its client knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Submission {
    /// Idempotency key and job name.
    pub key: String,
    /// Expected exit code of the job.
    pub exit_code: i32,
    /// The client requested cancellation.
    pub cancelled: bool,
    /// When it was first sent.
    pub invoked: Instant,
    /// How often it was sent.
    pub tries: u32,
    /// The acknowledgement, if any.
    pub ack: Option<Ack>,
}

/// An acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ack {
    /// Job id.
    pub id: u64,
    /// When the acknowledged request was sent.
    pub sent_at: Instant,
    /// When the response arrived.
    pub at: Instant,
    /// The head recognised the idempotency key of an earlier submission.
    pub replayed: bool,
}

/// Returns acknowledged submissions by job id.
///
/// # Errors
/// If two keys have the same job id, or a submission has no acknowledgement.
pub fn by_id(submissions: &[Submission]) -> anyhow::Result<BTreeMap<u64, &Submission>> {
    let mut ids = BTreeMap::new();
    for submission in submissions {
        let key = &submission.key;
        let ack = submission
            .ack
            .with_context(|| format!("{key}: not acknowledged"))?;
        if let Some(other) = ids.insert(ack.id, submission) {
            bail!("job {} was given to {key} and to {}", ack.id, other.key);
        }
    }
    Ok(ids)
}

/// The attempts that the mock runtime executed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExecutionLog {
    /// Attempts that started, as `12_0#1`.
    pub started: BTreeSet<String>,
    /// Attempts that finished.
    pub finished: BTreeSet<String>,
}

impl ExecutionLog {
    /// Reads an execution log.
    ///
    /// # Errors
    /// If the file cannot be read, a line is incomplete, or anything ran twice: an attempt, or two
    /// attempts of a task at the same time.
    pub fn read(path: &Path) -> anyhow::Result<ExecutionLog> {
        let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
        ExecutionLog::parse(&text)
    }

    fn parse(text: &str) -> anyhow::Result<ExecutionLog> {
        let mut log = ExecutionLog::default();
        let mut running: BTreeMap<&str, &str> = BTreeMap::new();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let [what, attempt, _fencing_token, _micros] = words[..] else {
                bail!("incomplete line: {line:?}");
            };
            let (task, _) = attempt.split_once('#').context("invalid attempt id")?;
            match what {
                "begin" => {
                    ensure!(
                        log.started.insert(attempt.into()),
                        "{attempt} started twice"
                    );
                    if let Some(other) = running.insert(task, attempt) {
                        bail!("{attempt} started while {other} was running");
                    }
                }
                "end" => {
                    ensure!(
                        log.finished.insert(attempt.into()),
                        "{attempt} finished twice"
                    );
                    if running.get(task) == Some(&attempt) {
                        running.remove(task);
                    }
                }
                other => bail!("unknown event `{other}` in the execution log"),
            }
        }
        Ok(log)
    }

    /// Returns the started attempts of a job.
    pub fn attempts_of(&self, job: u64) -> Vec<&str> {
        let prefix = format!("{job}_");
        let attempts = self.started.range(prefix.clone()..);
        let of_job = attempts.take_while(|attempt| attempt.starts_with(&prefix));
        of_job.map(String::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    #[test]
    fn attempt_that_ran_twice_is_an_error() {
        let valid =
            "begin 1_0#1 7 1\nend 1_0#1 7 2\nbegin 1_0#2 9 3\nbegin 12_0#1 9 4\nend 12_0#1 9 5\n";
        let log = ExecutionLog::parse(valid).unwrap();
        assert_eq!(log.attempts_of(1), ["1_0#1", "1_0#2"]);
        assert_eq!(log.attempts_of(12), ["12_0#1"]);
        for (text, expected) in [
            ("begin 1_0#1 7 1\nbegin 1_0#1 7 1\n", "twice"),
            ("begin 1_0#1 7 1\nbegin 1_0#2 8 1\n", "while"),
            ("end 1_0#1 7 1\nend 1_0#1 7 1\n", "twice"),
            ("begin 1_0#1 7\n", "incomplete"),
        ] {
            let error = ExecutionLog::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn job_id_of_two_keys_is_an_error() {
        let now = Instant::now();
        let ack = Ack {
            id: 4,
            sent_at: now,
            at: now,
            replayed: false,
        };
        let one = Submission {
            key: "a".into(),
            exit_code: 0,
            cancelled: false,
            invoked: now,
            tries: 1,
            ack: Some(ack),
        };
        let mut two = one.clone();
        two.key = "b".into();
        assert!(by_id(&[one.clone(), two.clone()]).is_err());
        two.ack = None;
        assert!(by_id(&[one.clone(), two]).is_err());
        assert_eq!(by_id(&[one]).unwrap().len(), 1);
    }
}
