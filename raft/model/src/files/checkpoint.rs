//! Checkpoints: a path that each attempt of a task leaves to the next (ADR 68).
//!
//! [`TaskCheckpoints::record`] decides which two stay, and [`TaskCheckpoints::handover`] what the
//! next attempt gets and is told.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::published::KeepOn;
use crate::id::{AttemptId, AttemptRef, FencingToken, JobId};
use crate::unit::{Millis, Timestamp};

/// The folder in the working directory that has the last clean checkpoint, beside a doubtful one.
pub const CLEAN_FOLDER: &str = ".go-clean-checkpoint";
/// The default of [`CheckpointSpec::copy_time`].
pub const DEFAULT_COPY_TIME: Millis = Millis::seconds(300);
/// Its maximum, by which a job can delay a drain or a preemption.
pub const COPY_TIME_MAX: Millis = Millis::seconds(900);
/// While a user has checkpoints of more tasks, those of a task end with it.
pub const TASKS_PER_USER_MAX: usize = 20_000;
/// How shells and engines report the end by a signal.
const SIGNAL_CODES: RangeInclusive<i32> = 129..=192;

/// What a job requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CheckpointSpec {
    /// A file or folder in the working directory.
    pub path: String,
    /// How long a node may copy it after the end of an attempt.
    pub copy_time: Millis,
    /// The job whose checkpoints this one has taken over. No job request has it, so no copy of the
    /// job inherits it.
    pub resumes: Option<JobId>,
    /// If only some tasks resume: the index of each in that job, and its own.
    #[serde(default, with = "versioned::Since::<5>")]
    pub resumed_tasks: BTreeMap<u32, u32>,
}

/// The tar archive of a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Archive {
    /// On a volume the digest of its bytes, and on the heads that of the list of its parts.
    pub digest: Digest,
    /// Its size.
    pub bytes: u64,
    /// False if the heads have it, as an upload.
    pub is_on_volume: bool,
}

/// What a node reports: the archive that it has stored, or why there is none.
pub type Saved = Result<Archive, String>;

/// How the writer of a checkpoint has ended, the most trustworthy first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum WriterEnd {
    /// It has exited with code 0.
    Clean,
    /// It has exited with another code.
    Failed,
    /// A signal has ended it, perhaps in the middle of a write.
    Killed,
}

/// What one ended attempt has left.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    /// That attempt.
    pub writer: AttemptRef,
    /// How it has ended.
    pub end: WriterEnd,
    /// The files.
    pub archive: Archive,
}

/// An attempt that may have run, and whose work is in no checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Gap {
    /// That attempt.
    pub attempt: AttemptId,
    /// Why, for users.
    pub cause: String,
}

/// The record of one task.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TaskCheckpoints {
    /// Their path below the folder of [`KeepOn`]. A task that resumes another goes on there.
    pub folder: String,
    /// The newest one.
    pub newest: Option<Checkpoint>,
    /// The last clean one, unless that is the newest.
    pub clean: Option<Checkpoint>,
    /// Set if the newest one is not that of the last attempt.
    pub gap: Option<Gap>,
    /// The upload that the current attempt sends. It counts only with the end of that attempt.
    pub offered: Option<Digest>,
    /// When its job has finished.
    pub unused_since: Option<Timestamp>,
}

/// What an attempt gets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Handover {
    /// See [`TaskCheckpoints::folder`].
    pub folder: String,
    /// For the path of the job.
    pub current: Option<Checkpoint>,
    /// For [`CLEAN_FOLDER`].
    pub clean: Option<Checkpoint>,
    /// Set if earlier work is missing: whose and why, for users.
    pub loss: Option<String>,
}

/// What the cluster has recorded about an attempt whose program has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Standing {
    /// It is the current attempt of its task.
    Current {
        /// True if its task may run again even after a success.
        is_stopped: bool,
    },
    /// It has ended, and its task has the checkpoints of these attempts.
    Ended(Vec<FencingToken>),
    /// It has ended, and the checkpoints of its task have ended or belong to another.
    Unknown,
}

impl WriterEnd {
    /// `was_killed`: the node knows of a signal, or of a process that ran out of memory.
    /// `continues`: with this code, the program asks for another attempt.
    pub fn of(code: Option<i32>, was_killed: bool, continues: bool) -> WriterEnd {
        match code {
            _ if was_killed => WriterEnd::Killed,
            Some(0) => WriterEnd::Clean,
            Some(code) if SIGNAL_CODES.contains(&code) => WriterEnd::Killed,
            Some(_) if continues => WriterEnd::Clean,
            Some(_) => WriterEnd::Failed,
            None => WriterEnd::Killed,
        }
    }

    /// The name for jobs and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            WriterEnd::Clean => "clean",
            WriterEnd::Failed => "failed",
            WriterEnd::Killed => "killed",
        }
    }
}

impl Checkpoint {
    /// Its upload, if it is on the heads.
    pub fn upload(&self) -> Option<Digest> {
        (!self.archive.is_on_volume).then(|| upload_id(self.writer, self.archive.digest))
    }
}

impl TaskCheckpoints {
    /// Records the end of an attempt that may have run.
    pub fn record(&mut self, writer: AttemptRef, mut end: WriterEnd, saved: Saved) {
        self.offered = None;
        let archive = match saved {
            Ok(archive) => archive,
            Err(cause) => {
                let attempt = writer.attempt;
                self.gap = Some(Gap { attempt, cause });
                return;
            }
        };
        if let Some(previous) = self.newest {
            // An attempt that has not touched a half-written checkpoint has not mended it.
            if previous.archive == archive {
                end = end.max(previous.end);
            }
            if previous.end == WriterEnd::Clean {
                self.clean = Some(previous);
            }
        }
        if end == WriterEnd::Clean {
            self.clean = None;
        }
        self.gap = None;
        self.newest = Some(Checkpoint {
            writer,
            end,
            archive,
        });
    }

    /// What the next attempt gets, if the heads have the uploads that `exists` accepts.
    pub fn handover(&self, exists: impl Fn(Digest) -> bool) -> Handover {
        let is_stored = |checkpoint: &Checkpoint| checkpoint.upload().is_none_or(&exists);
        let mut loss = self.gap.as_ref().map(|gap| {
            format!(
                "attempt {} has left no checkpoint: {}",
                gap.attempt, gap.cause
            )
        });
        if let Some(lost) = self.newest.filter(|newest| !is_stored(newest)) {
            loss = Some(format!(
                "the heads have lost the checkpoint of attempt {}, and no backup has checkpoints",
                lost.writer.attempt
            ));
        }
        let mut stored = self.both().filter(is_stored);
        Handover {
            folder: self.folder.clone(),
            current: stored.next(),
            clean: stored.next(),
            loss,
        }
    }

    /// The checkpoints that stay, the newest first.
    pub fn both(&self) -> impl Iterator<Item = Checkpoint> + use<> {
        self.newest.into_iter().chain(self.clean)
    }

    /// The uploads that it needs.
    pub fn uploads(&self) -> impl Iterator<Item = Digest> + use<> {
        let recorded = self.both().filter_map(|checkpoint| checkpoint.upload());
        recorded.chain(self.offered)
    }
}

impl Handover {
    /// The value of `GO_CHECKPOINT_STATE`.
    pub fn state(&self) -> &'static str {
        match (self.current, &self.loss) {
            (Some(current), _) => current.end.as_str(),
            (None, Some(_)) => "missing",
            (None, None) => "first",
        }
    }

    /// The line for the log of the attempt; `None` at a first start.
    pub fn note(&self, path: &str) -> Option<String> {
        let Some(current) = self.current else {
            let loss = self.loss.as_ref()?;
            return Some(format!("starting without the checkpoint {path}; {loss}"));
        };
        let end = match current.end {
            WriterEnd::Clean => "has ended cleanly",
            WriterEnd::Failed => "has exited with an error",
            WriterEnd::Killed => "was killed and may have been writing",
        };
        let writer = current.writer.attempt;
        let mut note = format!("{path} is the checkpoint of attempt {writer}; its writer {end}");
        if let Some(clean) = self.clean {
            let writer = clean.writer.attempt;
            note += &format!("; $GO_CHECKPOINT_CLEAN is the clean one of attempt {writer}");
        }
        if let Some(loss) = &self.loss {
            note += &format!("; later work is lost, because {loss}");
        }
        Some(note)
    }

    /// Where an archive is on a volume, as users write that.
    pub fn place(&self, keep_on: &KeepOn, writer: AttemptRef) -> String {
        let name = file_name(writer.fencing_token);
        format!("{}/{}/{name}", keep_on.destination(), self.folder)
    }
}

/// The id of the upload with an archive. No two attempts share one.
pub fn upload_id(writer: AttemptRef, archive: Digest) -> Digest {
    let task = writer.attempt.task;
    let mut id = archive.0;
    id[..8].copy_from_slice(&task.job.0.to_be_bytes());
    id[8..12].copy_from_slice(&task.index.to_be_bytes());
    id[12..20].copy_from_slice(&writer.fencing_token.0.to_be_bytes());
    Digest(id)
}

/// The name of an archive in the folder of its task.
pub fn file_name(writer: FencingToken) -> String {
    format!("{}.tar", writer.0)
}

/// Its name while it is written.
pub fn temporary_name(writer: FencingToken) -> String {
    format!("{}.part", writer.0)
}

/// True if an attempt may remove this file from the folder of its task. A paused node may act on an
/// old list of those that stay, so the archives of later attempts are never its business.
pub fn is_replaced(name: &str, own: FencingToken, staying: &[FencingToken]) -> bool {
    let stem = name.strip_suffix(".tar").or(name.strip_suffix(".part"));
    let number = stem.and_then(|stem| stem.parse().ok());
    number
        .map(FencingToken)
        .is_some_and(|writer| writer <= own && !staying.contains(&writer))
}

#[cfg(test)]
mod tests {
    use super::WriterEnd::{Clean, Failed, Killed};
    use super::*;

    /// Each attempt has an end, and a number for its content. With 0, it has saved nothing.
    fn after(attempts: &[(WriterEnd, u8)]) -> TaskCheckpoints {
        let mut record = TaskCheckpoints::default();
        for (number, (end, content)) in (1..).zip(attempts) {
            let writer = AttemptRef {
                attempt: JobId(1).task_at(0).attempt(number),
                fencing_token: FencingToken(number.into()),
            };
            let archive = (*content > 0).then_some(Archive {
                digest: Digest([*content; 32]),
                bytes: 1,
                is_on_volume: false,
            });
            record.record(writer, *end, archive.ok_or("too late".into()));
        }
        record
    }

    fn summary(handover: &Handover) -> String {
        let mut text = String::from(handover.state());
        for checkpoint in handover.current.iter().chain(&handover.clean) {
            text += &format!(" #{}", checkpoint.writer.attempt.number);
        }
        text + handover.loss.as_ref().map_or("", |_| " loss")
    }

    #[test]
    fn next_attempt_gets_the_newest_and_the_last_clean_checkpoint() {
        let check = |attempts, expected| {
            assert_eq!(summary(&after(attempts).handover(|_| true)), expected);
        };
        check(&[], "first");
        check(&[(Clean, 0)], "missing loss");
        check(&[(Clean, 1), (Clean, 2)], "clean #2");
        check(&[(Clean, 1), (Killed, 2), (Failed, 3)], "failed #3 #1");
        check(&[(Clean, 1), (Killed, 2), (Clean, 3)], "clean #3");
        check(&[(Clean, 1), (Killed, 2), (Clean, 2)], "killed #3 #1");
        check(&[(Killed, 1), (Clean, 0)], "killed #1 loss");
        check(&[(Clean, 0), (Clean, 1)], "clean #2");
    }

    #[test]
    fn lost_upload_is_named() {
        let record = after(&[(Clean, 1), (Killed, 2)]);
        let clean = record.clean.and_then(|clean| clean.upload());
        assert_eq!(
            summary(&record.handover(|id| Some(id) == clean)),
            "clean #1 loss"
        );
        assert_eq!(summary(&record.handover(|_| false)), "missing loss");
    }

    #[test]
    fn paused_node_spares_later_archives() {
        let mut names = Vec::from(["1.tar", "2.tar", "3.tar", "4.tar", "notes"]);
        names.retain(|name| !is_replaced(name, FencingToken(3), &[FencingToken(2)]));
        assert_eq!(names, ["2.tar", "4.tar", "notes"]);
    }
}
