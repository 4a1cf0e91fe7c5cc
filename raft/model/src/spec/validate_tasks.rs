//! Validation of the array and the dependency of a [`JobSpec`].

use alloc::format;
use alloc::string::String;

use super::{FieldError, JobSpec, field_error};
use crate::limits::{ARRAY_TASKS_MAX, CONDITIONS_MAX, CORRESPONDING_MAX, ENTRY_BYTES_MAX};

impl JobSpec {
    /// Checks that this job can depend on another with `aftercorr`.
    ///
    /// # Errors
    /// If the two are not arrays with the same indices, or the parent omits a task of this job.
    pub fn check_corresponds(&self, parent: &JobSpec) -> Result<(), String> {
        let arrays = self.array.as_ref().zip(parent.array.as_ref());
        let (array, parent) = arrays
            .filter(|(array, parent)| array.indices == parent.indices)
            .ok_or("aftercorr requires two arrays with the same ranges and step")?;
        match array.tasks().difference(parent.tasks()).bounds() {
            Some((index, _)) => Err(format!(
                "aftercorr: the other array does not run task {index}"
            )),
            None => Ok(()),
        }
    }

    pub(super) fn array_error(&self) -> Option<FieldError> {
        let array = self.array.as_ref()?;
        let (count, entries) = (array.indices.len(), &array.entries);
        if !(1..=ARRAY_TASKS_MAX).contains(&count) {
            let message = format!("{count} tasks; must be 1 to {ARRAY_TASKS_MAX}");
            return Some(field_error("array", message, "submit several arrays"));
        }
        if array.tasks().is_empty() || array.indices.intersection(array.tasks()) != *array.tasks() {
            let message = "must select tasks of the array".into();
            return Some(field_error(
                "only_tasks",
                message,
                "use indices of the array",
            ));
        }
        let (_, max) = array.indices.bounds()?;
        if !entries.is_empty() && max as usize >= entries.len() {
            let message = format!(
                "task {max} has no entry: they are numbered 0 to {}",
                entries.len() - 1
            );
            return Some(field_error(
                "array",
                message,
                "omit it to run one task per entry",
            ));
        }
        let index = entries
            .iter()
            .position(|entry| entry.len() > ENTRY_BYTES_MAX || entry.contains('\0'))?;
        let message = format!("must be at most {ENTRY_BYTES_MAX} bytes without NUL");
        let hint = "put the data into a file, and use its name as the entry";
        Some(field_error(&format!("entries[{index}]"), message, hint))
    }

    pub(super) fn dependency_error(&self) -> Option<FieldError> {
        let dependency = self.dependency.as_ref()?;
        let (count, corresponding) = (
            dependency.conditions.len(),
            dependency.corresponding_count(),
        );
        let (message, hint) = if !(1..=CONDITIONS_MAX).contains(&count) {
            let message = format!("{count} conditions; must be 1 to {CONDITIONS_MAX}");
            (message, "use for example afterok:12")
        } else if corresponding > CORRESPONDING_MAX {
            let message = format!("at most {CORRESPONDING_MAX} conditions can be aftercorr");
            (message, "use afterok for the others")
        } else if corresponding > 0 && self.array.is_none() {
            ("only an array can use aftercorr".into(), "use afterok")
        } else if corresponding > 0 && dependency.any {
            ("aftercorr cannot be combined with `?`".into(), "use `,`")
        } else {
            return None;
        };
        Some(field_error("dependency", message, hint))
    }
}
