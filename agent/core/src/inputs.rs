//! The order in which an attempt gets its inputs.
//!
//! No part can be repeated in the same directory: the record of what the attempt was given would
//! then include its checkpoint, which must count as its own work. After a restart, the directory is
//! therefore cleared first.

use model::jobs::spec::JobSpec;

/// A part of [`Action::FetchInputs`](crate::next_action::Action::FetchInputs).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum InputPart {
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

/// The parts that the attempts of a job have.
pub fn input_order(spec: &JobSpec) -> Vec<InputPart> {
    let lineage = spec.attachments().lineage();
    let has_uploads = !spec.attachments().files.is_empty() || lineage.row_upload().is_some();
    let takes_results = !lineage.inputs.is_empty();
    let names_inputs = spec.staging.iter().any(|own| !own.inputs.is_empty());
    let parts = [
        (InputPart::Uploads, has_uploads),
        (InputPart::Results, takes_results),
        (InputPart::RecordGiven, has_uploads || takes_results),
        (InputPart::NamedInputs, names_inputs),
        (InputPart::Checkpoint, spec.checkpoint().is_some()),
    ];
    let needed = parts.into_iter().filter(|(_, is_needed)| *is_needed);
    needed.map(|(part, _)| part).collect()
}
