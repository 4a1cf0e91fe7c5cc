//! Turns the form of an analysis into the jobs of a run (ADR 70). Nothing here does I/O.
//!
//! [`offer`] checks what an author offers. [`arrange`] makes a table of samples from files,
//! [`form`] checks what a user has filled in, and [`given`] adds that to the steps.

pub mod arrange;
mod doubts;
pub mod form;
pub mod given;
mod names;
pub mod offer;
mod pattern;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use api_types::analyses::{Access, Form};
use api_types::problem::FieldError;
use serde::{Deserialize, Serialize};

/// The annotation with the [`StepMark`] of a job.
const ANNOTATION: &str = "godocker/analysis";
/// The steps of an analysis.
pub const STEPS_MAX: usize = 32;
/// The samples of a run.
pub const SAMPLES_MAX: usize = 100_000;
/// The errors that one check collects.
const ERRORS_MAX: usize = 50;

/// What a job of a run knows of its analysis. Its corrections have the same, so a run needs no
/// record of its own, and outlives the analysis.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct StepMark {
    /// The author of the analysis.
    pub author: String,
    /// Its name.
    pub analysis: String,
    /// Its version.
    pub version: String,
    /// The first title of the run.
    pub title: String,
    /// The position of this step, from 0.
    pub step: u32,
    /// The number of the steps.
    pub step_count: u32,
    /// True if it has a task for each sample.
    pub each_sample: bool,
    /// The uploads of the author. The others have the files of the run.
    pub uploads: Vec<String>,
    /// The number of the author's inputs, which come first.
    pub input_count: usize,
    /// Only in the first step: what its user was shown.
    pub shown: Option<Box<(Form, Access)>>,
}

impl StepMark {
    /// Reads the mark of a job. Users can write any annotation, so it proves nothing.
    pub fn read(annotations: &BTreeMap<String, String>) -> Option<StepMark> {
        let mark: StepMark = serde_json::from_str(annotations.get(ANNOTATION)?).ok()?;
        let is_valid = mark.step < mark.step_count && mark.step_count as usize <= STEPS_MAX;
        is_valid.then_some(mark)
    }

    /// Marks a job.
    pub fn write(&self, annotations: &mut BTreeMap<String, String>) {
        let text = serde_json::to_string(self).unwrap_or_default();
        annotations.insert(ANNOTATION.into(), text);
    }

    /// True for the step that writes the report.
    pub fn is_last(&self) -> bool {
        self.step + 1 == self.step_count
    }

    /// True if `other` can be the step at this position of the same run.
    pub fn fits(&self, other: &StepMark, step: u32) -> bool {
        other.step == step && other.step_count == self.step_count && other.version == self.version
    }
}

fn invalid(field: impl Into<String>, message: impl Into<String>, hint: &str) -> FieldError {
    FieldError {
        field: field.into(),
        message: message.into(),
        hint: hint.into(),
    }
}

/// A text of a user, as a part of a message.
fn quoted(text: &str) -> String {
    let plain = text.replace(|letter: char| letter.is_control() || letter == '`', " ");
    format!("`{plain:.120}`")
}
