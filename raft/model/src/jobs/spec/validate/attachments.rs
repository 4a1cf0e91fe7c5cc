//! Validates the uploads of a [`JobSpec`], the results that it takes, and its columns.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::is_relative_subpath;
use crate::files::lineage::RESULT_INPUTS_MAX;
use crate::files::upload::ENVIRONMENT_PATH;
use crate::jobs::spec::{FieldError, JobSpec, field_error};
use crate::limits::{COLUMNS_MAX, JOB_UPLOADS_MAX, NAME_BYTES_MAX};
use crate::row::SEPARATOR;

impl JobSpec {
    fn lineage_error(&self) -> Option<(String, &'static str)> {
        let inputs = &self.attachments().lineage().inputs;
        if inputs.len() > RESULT_INPUTS_MAX {
            return Some((
                format!("at most {RESULT_INPUTS_MAX}"),
                "take the results of an array",
            ));
        }
        for input in inputs {
            let is_inside = |path: &str| {
                !path.is_empty() && is_relative_subpath(path) && !path.contains(['*', '?', '\\'])
            };
            if let Some(path) = [&input.path, &input.to]
                .into_iter()
                .find(|path| !is_inside(path))
            {
                let hint = "name a file or folder without wildcards, such as 12:out";
                return Some((
                    format!("`{path:.80}` is no path below the working directory"),
                    hint,
                ));
            }
        }
        let mut targets = Vec::from_iter(inputs.iter().map(|input| format!("{}/", input.to)));
        targets.sort_unstable();
        let pair = targets
            .windows(2)
            .find(|pair| pair[1].starts_with(&pair[0]))?;
        Some((
            format!("two results would be in `{:.80}`", pair[0]),
            "give each a place of its own, as in 12:out:first",
        ))
    }

    fn save_error(&self) -> Option<(&'static str, &'static str)> {
        if self.image.is_empty() {
            Some(("the job has no container", "add --image"))
        } else if !self.run_as_root {
            Some(("only root can install into an image", "add --root"))
        } else if self.array.is_some() || self.width() > 1 || self.main_step() > 0 {
            Some((
                "the job has several containers",
                "use no array, --nodes or init steps",
            ))
        } else {
            self.attachments().environment.map(|_| {
                (
                    "the image would lack the environment",
                    "name --environment in later jobs",
                )
            })
        }
    }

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
        if let Some((message, hint)) = self.lineage_error() {
            return Some(field_error("results_of", message, hint));
        }
        if let Some(message) = crate::files::kept::paths_error(&attachments.lineage().keep) {
            return Some(field_error(
                "keep",
                message,
                "name a file or folder, as for --download",
            ));
        }
        if let Some((message, hint)) = attachments
            .images()
            .save_as
            .as_ref()
            .and_then(|_| self.save_error())
        {
            return Some(field_error("save_image", message.into(), hint));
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
