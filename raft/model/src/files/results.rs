//! Result files: files in the working directory through which a job describes its own work.
//!
//! Progress and summary stay on the node and are read on request. Only [`Results`] is replicated,
//! once, with the exit.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::checkpoint::Saved;
use super::published::{LABEL_BYTES_MAX, Publication};
use crate::jobs::execution::InitStepResult;
use crate::limits::{INIT_STEPS_MAX, JOB_OUTPUTS_MAX, RESULT_BYTES_MAX, RESULT_DEPTH_MAX};
use crate::text::truncated;

pub use primitives::UNREAD_NAME;

/// The file `$GO_PROGRESS`: lines with a fraction and a text.
pub const PROGRESS_FILE: &str = ".go-progress";
/// The file `$GO_SUMMARY`: Markdown.
pub const SUMMARY_FILE: &str = ".go-summary.md";
/// The file `$GO_RESULT`: a JSON object.
pub const RESULT_FILE: &str = ".go-result.json";
/// The file `$GO_ERROR`: one line that says why the job failed.
pub const ERROR_FILE: &str = ".go-error";

/// What a finished attempt has left in its result files, and the results of its init steps.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Results {
    /// A JSON object, or empty. It comes from a node, so it may be invalid.
    pub json: String,
    /// True if the attempt has written a summary.
    pub has_summary: bool,
    /// Its init steps that have ended.
    pub steps: Vec<InitStepResult>,
    /// Whether all outputs were copied. `None` without outputs, and before version 3.
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub outputs_copied: Option<bool>,
    /// What it has kept on a volume. Read it with `AttemptResult::publication`.
    #[serde(default, with = "versioned::Since::<4>")]
    pub published: Option<Publication>,
    /// Its checkpoint, until `apply` moves that into the record of the task.
    #[serde(default, with = "versioned::Since::<4>")]
    pub checkpoint: Option<Saved>,
    /// What it has fetched from volumes, and then what it has watched there, if that is known.
    #[serde(default, with = "versioned::Since::<5>")]
    pub inputs: Option<super::fingerprint::InputsDigest>,
    /// In a study: the [`super::fingerprint::mark_of_folder`] of each output on a volume, and the
    /// [`super::fingerprint::mark_of_times`] of those that the task may have to itself.
    #[serde(default, with = "versioned::Since::<5>")]
    pub output_marks: Vec<u64>,
}

impl Results {
    /// Removes what exceeds the limits.
    pub fn truncate(&mut self) {
        self.steps.truncate(INIT_STEPS_MAX);
        self.output_marks.truncate(2 * JOB_OUTPUTS_MAX);
        if let Some(Err(cause)) = &mut self.checkpoint {
            *cause = truncated(core::mem::take(cause));
        }
        self.published
            .take_if(|own| own.label.len() > LABEL_BYTES_MAX);
        if !is_within_limits(&self.json) {
            self.json = String::new();
        }
    }
}

/// True if JSON has at most [`RESULT_BYTES_MAX`] bytes and [`RESULT_DEPTH_MAX`] levels. Deeper JSON
/// would keep clients from parsing any list that contains the job.
pub fn is_within_limits(json: &str) -> bool {
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    json.len() <= RESULT_BYTES_MAX
        && json.bytes().all(|byte| {
            match byte {
                _any if escaped => escaped = false,
                b'\\' => escaped = true,
                b'"' => in_string = !in_string,
                b'[' | b'{' if !in_string => depth += 1,
                b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
                _other => {}
            }
            depth <= RESULT_DEPTH_MAX
        })
}
