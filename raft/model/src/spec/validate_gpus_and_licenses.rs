//! Validation of the GPUs and licenses of a [`JobSpec`].

use alloc::format;

use super::{FieldError, JobSpec, field_error};
use crate::limits::{GPUS_MAX, JOB_LICENSES_MAX, NAME_BYTES_MAX};
use crate::name::is_valid_name;

impl JobSpec {
    pub(super) fn gpu_error(&self) -> Option<FieldError> {
        let count = self.resources.gpus;
        if count > GPUS_MAX {
            let message = format!("{count} GPUs, at most {GPUS_MAX}");
            return Some(field_error("gpus", message, "request fewer GPUs"));
        }
        let is_valid = self.gpu_model.is_empty() || count > 0 && is_valid_name(&self.gpu_model);
        (!is_valid).then(|| {
            let message = format!("requires a GPU, and a name of at most {NAME_BYTES_MAX} bytes");
            field_error("gpu_model", message, "`goctl nodes NODE` shows the models")
        })
    }

    pub(super) fn license_error(&self) -> Option<FieldError> {
        if self.licenses.len() > JOB_LICENSES_MAX {
            let message = format!("{} names, at most {JOB_LICENSES_MAX}", self.licenses.len());
            return Some(field_error("licenses", message, "request fewer licenses"));
        }
        let is_invalid = |(name, count): (&_, &u32)| *count == 0 || !is_valid_name(name);
        let licenses = self.licenses.iter();
        let mut licenses = licenses.map(|(name, count)| (name.as_str(), count));
        licenses.any(is_invalid).then(|| {
            let message = "each needs a valid name and a count of at least 1".into();
            field_error("licenses", message, "use letters, digits, `.`, `_`, `-`")
        })
    }
}
