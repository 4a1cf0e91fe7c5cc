//! Validates the uploads of a [`JobSpec`], and the columns of its entries.

use alloc::collections::BTreeSet;
use alloc::format;

use crate::files::upload::ENVIRONMENT_PATH;
use crate::jobs::spec::{FieldError, JobSpec, field_error};
use crate::limits::{COLUMNS_MAX, JOB_UPLOADS_MAX, NAME_BYTES_MAX};
use crate::row::SEPARATOR;

impl JobSpec {
    pub(super) fn attachment_error(&self) -> Option<FieldError> {
        let attachments = self.attachments.as_deref()?;
        if attachments.files.len() > JOB_UPLOADS_MAX {
            let message = format!("at most {JOB_UPLOADS_MAX}");
            return Some(field_error(
                "uploads",
                message,
                "put the files into one upload",
            ));
        }
        let mounts_environment = attachments.environment.is_some() && !attachments.is_build;
        if mounts_environment && let Some(target) = self.target_overlapping(ENVIRONMENT_PATH) {
            let message = format!("{target} overlaps with the environment at {ENVIRONMENT_PATH}");
            return Some(field_error("mounts", message, "use another target"));
        }
        let columns = &attachments.columns;
        if columns.len() > COLUMNS_MAX {
            let message = format!("{} columns, at most {COLUMNS_MAX}", columns.len());
            return Some(field_error(
                "columns",
                message,
                "remove those that tasks do not read",
            ));
        }
        let mut seen = BTreeSet::new();
        if let Some(name) = columns
            .iter()
            .find(|name| !is_variable(name) || !seen.insert(*name))
        {
            let message = format!("`{name:.40}` is repeated, or not a name for a variable");
            return Some(field_error("columns", message, "use letters, digits and _"));
        }
        let array = self.array.as_ref().filter(|_| !columns.is_empty())?;
        let index = array
            .entries
            .iter()
            .position(|row| row.split(SEPARATOR).count() != columns.len())?;
        let message = format!("must have {} values without U+001F", columns.len());
        Some(field_error(
            &format!("rows[{index}]"),
            message,
            "give one value for each column",
        ))
    }
}

fn is_variable(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
