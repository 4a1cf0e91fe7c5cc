//! The order in which an attempt gets its inputs.
//!
//! No step can be repeated in the same directory: the record of what the attempt was given would
//! then include its checkpoint, which must count as its own work. After a restart, the directory is
//! therefore cleared first.

use model::jobs::spec::JobSpec;

/// A part of [`Action::FetchInputs`](crate::next_action::Action::FetchInputs).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum InputStep {
    /// Unpack the uploads.
    Uploads,
    /// Fetch the results of earlier jobs.
    Results,
    /// Record all that the directory has as given, and mount the results that are on volumes.
    RecordGiven,
    /// Fetch the files that the job names on volumes and servers.
    NamedInputs,
    /// Restore the checkpoint, in place of any input at its path.
    Checkpoint,
}

/// The steps that the attempts of a job have.
pub fn input_steps(spec: &JobSpec) -> Vec<InputStep> {
    let lineage = spec.attachments().lineage();
    let has_uploads = !spec.attachments().files.is_empty() || lineage.row_upload().is_some();
    let takes_results = !lineage.inputs.is_empty();
    let names_inputs = spec.staging.iter().any(|own| !own.inputs.is_empty());
    let steps = [
        (InputStep::Uploads, has_uploads),
        (InputStep::Results, takes_results),
        (InputStep::RecordGiven, has_uploads || takes_results),
        (InputStep::NamedInputs, names_inputs),
        (InputStep::Checkpoint, spec.checkpoint().is_some()),
    ];
    let needed = steps.into_iter().filter(|(_, is_needed)| *is_needed);
    needed.map(|(step, _)| step).collect()
}
