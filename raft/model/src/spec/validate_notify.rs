//! Validates the recipients of a job's notifications.

use alloc::format;
use alloc::vec::Vec;

use super::{FieldError, JobSpec, field_error};
use crate::limits::{MAIL_ADDRESS_BYTES_MAX, NAME_BYTES_MAX};
use crate::name::is_valid_name;
use crate::notification::mail_domain;

impl JobSpec {
    pub(super) fn validate_notify(&self, errors: &mut Vec<FieldError>) {
        let Some(notify) = &self.notify else {
            return;
        };
        if (notify.mail_user.as_deref()).is_some_and(|text| mail_domain(text).is_none()) {
            let message = format!("must be one address of at most {MAIL_ADDRESS_BYTES_MAX} bytes");
            let hint = "use for example ada@example.org";
            errors.push(field_error("mail_user", message, hint));
        }
        if (notify.webhook.as_deref()).is_some_and(|name| !is_valid_name(name)) {
            let message = format!("must be the name of a secret, at most {NAME_BYTES_MAX} bytes");
            let hint = "store URL and key with `goctl secret set NAME --webhook URL`";
            errors.push(field_error("webhook", message, hint));
        }
    }
}
