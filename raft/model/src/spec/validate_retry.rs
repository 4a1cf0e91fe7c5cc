//! Validation of [`JobSpec::retry`].

use alloc::format;

use super::{FieldError, JobSpec, field_error};
use crate::limits::{RETRIES_MAX, RETRY_BACKOFF_MAX, RETRY_MEMORY_FACTOR_MAX};
use crate::retry::Cause;

impl JobSpec {
    pub(super) fn retry_error(&self) -> Option<FieldError> {
        let retry = self.retry.as_ref()?;
        if !(1..=RETRIES_MAX).contains(&retry.count) || retry.causes.is_empty() {
            let message = format!("{} retries; must be 1 to {RETRIES_MAX}", retry.count);
            return Some(field_error("retry", message, "leave it out for no retries"));
        }
        if retry.causes.contains(&Cause::Node) && !self.requeue {
            let message = "the cause `node` requires that the job may be requeued".into();
            let hint = "allow the requeue, or name other causes, for example 3:oom,exit";
            return Some(field_error("retry", message, hint));
        }
        if retry.delay.0 < 1_000 || retry.delay > RETRY_BACKOFF_MAX {
            let message = format!("must be 1 to {} seconds", RETRY_BACKOFF_MAX.0 / 1_000);
            let hint = "use a time within these limits";
            return Some(field_error("retry_delay_seconds", message, hint));
        }
        let growth = retry.memory?;
        if !retry.causes.contains(&Cause::Oom) {
            let message = "requires retries with the cause `oom`".into();
            let hint = "name that cause, for example 3:oom";
            return Some(field_error("retry_memory_factor", message, hint));
        }
        if growth.percent <= 100 || growth.percent > 100 * RETRY_MEMORY_FACTOR_MAX {
            let message = format!("must be more than 1 and at most {RETRY_MEMORY_FACTOR_MAX}");
            let hint = "use for example 1.5 or 2";
            return Some(field_error("retry_memory_factor", message, hint));
        }
        let memory = self.resources.memory;
        growth.max.filter(|max| *max < memory).map(|max| {
            let message = format!("{max} is less than the memory of the job, {memory}");
            field_error("retry_memory_max_bytes", message, "use a larger size")
        })
    }
}
