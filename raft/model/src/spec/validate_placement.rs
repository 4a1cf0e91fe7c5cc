//! Validation of the placement options of a [`JobSpec`].

use alloc::format;

use super::{FieldError, JobSpec, field_error};
use crate::array::ArraySpec;
use crate::limits::{GANG_NODES_MAX, SELECTORS_MAX};

impl JobSpec {
    pub(super) fn selector_error(&self) -> Option<FieldError> {
        let placement = self.placement.as_ref()?;
        let lists = [
            ("constraints", &placement.required),
            ("preferences", &placement.preferred),
        ];
        lists.into_iter().find_map(|(field, selectors)| {
            let message = match selectors.len() {
                ..=SELECTORS_MAX => selectors.iter().find_map(|selector| selector.error())?,
                count => format!("{count} labels, at most {SELECTORS_MAX}"),
            };
            Some(field_error(
                field,
                message,
                "`goctl nodes` shows the labels",
            ))
        })
    }

    pub(super) fn gang_error(&self) -> Option<FieldError> {
        let nodes = self.placement().nodes?;
        let is_other_array = |array: &ArraySpec| *array != ArraySpec::of_gang(nodes);
        let (message, hint) = if !(1..=GANG_NODES_MAX).contains(&nodes) {
            (format!("must be 1 to {GANG_NODES_MAX}"), "use an array")
        } else if self.array.as_deref().is_some_and(is_other_array) {
            let message = "cannot be combined with an array or its options".into();
            (message, "submit one job for each element")
        } else if self.retry.as_ref().is_some_and(|it| it.memory.is_some()) {
            let message = "cannot be combined with memory that grows in retries".into();
            (message, "request enough memory from the start")
        } else if (self.dependency.iter()).any(|it| it.corresponding_count() > 0) {
            let message = "cannot be combined with aftercorr, which releases single tasks".into();
            (message, "use afterok")
        } else {
            return None;
        };
        Some(field_error("nodes", message, hint))
    }
}
