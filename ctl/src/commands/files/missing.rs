//! Collects what a read of many tasks or files could not deliver, and names it at the end.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use api_types::files::record::{FileRecord, FileRecordKind};
use api_types::jobs::JobRef;

use crate::error::{CliError, ErrorKind, Undelivered};
use crate::output::{format, print_stderr};

/// Different reasons that are printed.
const REASONS_MAX: usize = 50;
/// Problems that an error lists for programs.
const LISTED_MAX: usize = 100_000;

/// The tasks that lack something, by reason.
pub(super) struct Missing {
    job: Option<JobRef>,
    reasons: BTreeMap<String, Vec<RangeInclusive<u32>>>,
    /// The tasks that were delivered and have not succeeded, by state.
    unsuccessful: BTreeMap<&'static str, Vec<RangeInclusive<u32>>>,
    /// True if those fail the read.
    refuses_unsuccessful: bool,
    listed: Vec<Undelivered>,
    /// The problems beyond [`REASONS_MAX`].
    unnamed: usize,
    /// That of the first problem.
    kind: Option<ErrorKind>,
    /// True if a node has delivered nothing of a task.
    lacks_node: bool,
    /// True if the cluster has refused a file, so that another download would lack it too.
    lacks_file: bool,
}

impl Missing {
    pub(super) fn new(job: Option<JobRef>) -> Missing {
        Missing {
            job,
            reasons: BTreeMap::new(),
            unsuccessful: BTreeMap::new(),
            refuses_unsuccessful: false,
            listed: Vec::new(),
            unnamed: 0,
            kind: None,
            lacks_node: false,
            lacks_file: false,
        }
    }

    /// Notes the record that begins a task of an array, for a warning unless it has succeeded.
    pub(super) fn note_state(&mut self, task: &FileRecord) {
        let state = task.job.as_ref().map(|job| job.state.as_str());
        if let Some((state, index)) = state
            .or(task.unfinished.then_some("not finished"))
            .zip(task.task)
        {
            push(self.unsuccessful.entry(state).or_default(), index);
        }
    }

    /// Lets the tasks that have not succeeded fail the read. Call it after the last task.
    pub(super) fn refuse_unsuccessful(&mut self) {
        for (state, ranges) in self.unsuccessful.clone() {
            self.refuses_unsuccessful = true;
            let reason = format!("{state}, so its files may be incomplete or wrong");
            for index in ranges.into_iter().flatten() {
                self.list(Some(index), "", &reason);
            }
        }
    }

    pub(super) fn add_record(&mut self, task: Option<u32>, record: &FileRecord) {
        let message = record
            .message
            .as_deref()
            .unwrap_or("no such file or directory");
        let kind = if record.kind == FileRecordKind::Unavailable {
            ErrorKind::Failed
        } else {
            ErrorKind::NotFound
        };
        self.lacks_node |= record.kind == FileRecordKind::Unavailable && record.path.is_empty();
        self.lacks_file |= record.kind == FileRecordKind::Unavailable && !record.path.is_empty();
        match record.kind {
            FileRecordKind::Purged => {
                let reason = "any attempts have been purged from the history";
                self.add(task, kind, reason.into());
            }
            _ if message.contains(&record.path) && record.message.is_some() => {
                self.list(task, &record.path, message);
                self.add_line(task, kind, message.into());
            }
            _ => self.add_path(task, kind, &record.path, message),
        }
    }

    /// Adds a problem of a whole task.
    pub(super) fn add(&mut self, task: Option<u32>, kind: ErrorKind, reason: String) {
        self.list(task, "", &reason);
        self.add_line(task, kind, reason);
    }

    pub(super) fn add_path(
        &mut self,
        task: Option<u32>,
        kind: ErrorKind,
        path: &str,
        reason: &str,
    ) {
        self.list(task, path, reason);
        self.add_line(task, kind, format!("{path}: {reason}"));
    }

    fn list(&mut self, task: Option<u32>, path: &str, reason: &str) {
        if self.listed.len() < LISTED_MAX {
            self.listed.push(Undelivered {
                task,
                path: path.into(),
                reason: reason.into(),
            });
        }
    }

    fn add_line(&mut self, task: Option<u32>, kind: ErrorKind, reason: String) {
        self.kind.get_or_insert(kind);
        if self.reasons.len() == REASONS_MAX && !self.reasons.contains_key(&reason) {
            self.unnamed += 1;
            return;
        }
        let ranges = self.reasons.entry(reason).or_default();
        if let Some(index) = task {
            push(ranges, index);
        }
    }

    /// Prints one line for each reason, and fails if there is any.
    pub(super) fn report(self) -> Result<(), CliError> {
        for (state, ranges) in &self.unsuccessful {
            print_stderr(&format!(
                "warning: {}{state}, so the output may be incomplete or wrong",
                self.prefix(ranges)
            ));
        }
        let Some(kind) = self.kind else {
            if !self.refuses_unsuccessful {
                return Ok(());
            }
            let message = "some of these files are of tasks that have not succeeded";
            let mut error = CliError::failed(message).hint("--allow-failed-results accepts them");
            error.missing = self.listed.into();
            return Err(error);
        };
        for (reason, ranges) in &self.reasons {
            print_stderr(&format!(
                "missing: {}{}",
                self.prefix(ranges),
                format::sanitize(reason)
            ));
        }
        if self.unnamed > 0 {
            print_stderr(&format!("missing: and {} more", self.unnamed));
        }
        let mut error = CliError::new(kind, "not everything was delivered");
        error.missing = self.listed.into();
        Err(match self.job {
            Some(id) if self.lacks_node => error.hint(format!(
                "if a node does not return, repeat the tasks without a result: \
                 goctl rerun --missing {}",
                id.job
            )),
            Some(id) if self.lacks_file => error.hint(format!(
                "the cluster cannot deliver these files now; if one was changed on its volume, \
                 restore it, or delete it and use goctl rerun --missing {}",
                id.job
            )),
            Some(_) | None => error,
        })
    }

    /// `12_[1-3,5]: `, or nothing without tasks.
    fn prefix(&self, ranges: &[RangeInclusive<u32>]) -> String {
        let list = ranges.iter().map(|range| {
            if range.start() == range.end() {
                range.start().to_string()
            } else {
                format!("{}-{}", range.start(), range.end())
            }
        });
        let tasks = self
            .job
            .filter(|_| !ranges.is_empty())
            .map(|id| format!("{}_[{}]: ", id.job, Vec::from_iter(list).join(",")));
        tasks.unwrap_or_default()
    }
}

/// Adds an index that is not below those in `ranges`.
fn push(ranges: &mut Vec<RangeInclusive<u32>>, index: u32) {
    match ranges.last_mut() {
        Some(last) if index.saturating_sub(1) <= *last.end() => *last = *last.start()..=index,
        Some(_) | None => ranges.push(index..=index),
    }
}
