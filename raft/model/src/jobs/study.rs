//! Studies: named batches, whose tasks run again only if what they get has changed (ADR 73).
//!
//! The state has the jobs of the newest version. The keys of all tasks are in an upload.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::dependency::Parent;
use crate::files::digest::Digest;
use crate::id::JobId;
use crate::unit::Timestamp;

/// The steps of one study.
pub const STEPS_MAX: usize = 200;
/// The uploads that one study keeps from expiring.
pub const UPLOADS_MAX: usize = 4 * STEPS_MAX;
/// The [`Study::sources`] of one study.
pub const SOURCES_MAX: usize = 2_000;
/// The studies of one user.
pub const STUDIES_PER_USER_MAX: usize = 500;
/// The steps and sources of all studies.
pub const ALL_STEPS_MAX: usize = 500_000;

/// The newest version of a study.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Study {
    /// Its number, from 1.
    pub version: u32,
    /// When it was submitted.
    pub changed_at: Timestamp,
    /// The name and the job of each step, in their order.
    pub steps: Vec<(String, JobId)>,
    /// The upload with the keys of its tasks.
    pub keys: Digest,
    /// The uploads without which its results could not be read or computed again.
    pub uploads: Vec<Digest>,
    /// The other jobs whose records its keys need.
    pub sources: Vec<JobId>,
    /// The jobs that it has taken over, which have no [`StudyStep`].
    pub adopted: Vec<JobId>,
}

/// A step in all versions of a study of one user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StepName {
    /// The name of the study.
    pub study: String,
    /// The name of the step.
    pub step: String,
}

/// What a submission makes of a study.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StudyChange {
    /// The name of the study, among those of the submitting user.
    pub name: String,
    /// The keys from which the plan was made; `None` for a new study.
    pub replaces: Option<Digest>,
    /// The keys of the new version; `None` removes the study.
    pub keys: Option<Digest>,
    /// Each step has a job of this submission, or an earlier one.
    pub steps: Vec<(String, Parent)>,
    /// See [`Study::uploads`].
    pub uploads: Vec<Digest>,
    /// See [`Study::sources`].
    pub sources: Vec<JobId>,
}

/// What a job has because it is a step of a study.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StudyStep {
    /// The name of the study.
    pub study: String,
    /// The columns that name its tasks, or none for entries. Such tasks do not learn their indices.
    pub named_by: Option<Vec<String>>,
    /// For each volume, the newest change among the inputs that the plan has seen. A task fails if
    /// it gets a later one, since its key would name other content.
    pub inputs_as_of: BTreeMap<String, i64>,
    /// `VOLUME/PATH` of the outputs of earlier steps that it reads, or of folders with these. Their
    /// runs are in its key, so they change after the plan.
    pub written_inputs: Vec<String>,
    /// True if it has only the samples of a pilot, or takes results that have.
    pub is_partial: bool,
    /// `VOLUME/PATH` of what its tasks may read in place, with placeholders.
    pub watch: Vec<String>,
    /// The files of single rows, of which each task gets only its own.
    pub row_upload: Option<Digest>,
}

impl StudyStep {
    /// True if `VOLUME/PATH` is among [`StudyStep::written_inputs`].
    pub fn is_written(&self, path: &str) -> bool {
        let mut below = self
            .written_inputs
            .iter()
            .filter_map(|top| path.strip_prefix(top.as_str()));
        below.any(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl Study {
    /// The job of a step.
    pub fn job_of(&self, step: &str) -> Option<JobId> {
        let (_, job) = self.steps.iter().find(|(name, _)| name == step)?;
        Some(*job)
    }

    /// The jobs of its steps, and its sources.
    pub fn jobs(&self) -> impl Iterator<Item = JobId> {
        let steps = self.steps.iter().map(|(_, job)| *job);
        steps.chain(self.sources.iter().copied())
    }

    /// True if it keeps this upload from expiring.
    pub fn needs(&self, upload: Digest) -> bool {
        self.keys == upload || self.uploads.contains(&upload)
    }
}
