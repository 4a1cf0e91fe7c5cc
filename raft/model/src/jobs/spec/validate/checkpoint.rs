//! Checks the checkpoint of a job.

use alloc::format;

use super::staging::SCRIPT_FILE;
use super::{excerpt, is_relative_subpath};
use crate::files::checkpoint::COPY_TIME_MAX;
use crate::files::mount::overlaps;
use crate::jobs::spec::{FieldError, JobSpec, field_error};

/// Begins the names of the cluster's own files in a working directory.
const RESERVED_PREFIX: &str = ".go-";

impl JobSpec {
    pub(super) fn checkpoint_error(&self) -> Option<FieldError> {
        let checkpoint = self.checkpoint()?;
        let path = &checkpoint.path;
        if !(1..=COPY_TIME_MAX.0).contains(&checkpoint.copy_time.0) {
            let message = format!("must be 1 to {} seconds", COPY_TIME_MAX.0 / 1_000);
            let hint = "let the job write a larger checkpoint to a mounted volume";
            return Some(field_error("checkpoint_time_seconds", message, hint));
        }
        let mut results = self.attachments().lineage().inputs.iter();
        let (problem, hint) = if path.is_empty() {
            ("names no path", "add --checkpoint PATH")
        } else if !is_relative_subpath(path) || path.starts_with(RESERVED_PREFIX) {
            (
                "is no file or folder of the job in its working directory",
                "use a relative path, such as state",
            )
        } else if path.split('/').find(|name| *name != ".") == Some(SCRIPT_FILE) {
            ("is where a job gets its script", "choose another name")
        } else if path.contains(['{', '}', '*']) {
            (
                "has a placeholder or a wildcard",
                "name one file or folder; each task has its own",
            )
        } else if self.placement().nodes.is_some() {
            (
                "cannot be passed on in a job on several nodes",
                "let its ranks write their checkpoints to a mounted volume",
            )
        } else if results.any(|input| overlaps(&format!("/{}", input.to), &format!("/{path}"))) {
            (
                "overlaps with the results that the job takes",
                "give one of them another path",
            )
        } else {
            return None;
        };
        Some(field_error(
            "checkpoint",
            format!("`{}` {problem}", excerpt(path)),
            hint,
        ))
    }
}
