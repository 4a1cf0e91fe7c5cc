//! Validation of the terminal of a [`JobSpec`].

use alloc::format;

use super::{FieldError, JobSpec, field_error};
use crate::limits::{DETACH_TIMEOUT_MAX, DETACH_TIMEOUT_MIN};

impl JobSpec {
    /// The first error in its terminal.
    pub(super) fn terminal_error(&self) -> Option<FieldError> {
        let terminal = self.terminal?;
        if terminal.rows == 0 || terminal.columns == 0 {
            let message = "must have at least one row and one column".into();
            return Some(field_error("terminal", message, "leave the size out"));
        }
        if !(DETACH_TIMEOUT_MIN..=DETACH_TIMEOUT_MAX).contains(&terminal.detach_timeout) {
            let (min, max) = (DETACH_TIMEOUT_MIN.0 / 1000, DETACH_TIMEOUT_MAX.0 / 1000);
            let message = format!("must be {min} to {max} seconds");
            let hint = "submit work that runs longer without a client as a batch job";
            return Some(field_error("terminal.detach_timeout", message, hint));
        }
        (self.array.is_some() || self.placement().nodes.is_some()).then(|| {
            let message = "not allowed for an array or a job on several nodes".into();
            let hint = "submit it without a terminal, and enter a task with `goctl exec`";
            field_error("terminal", message, hint)
        })
    }
}
