//! Job options that request notifications.

use api_types::jobs::request::JobRequest;
use api_types::notifications::NotifyEvent;
use clap::Args;

use crate::parse::update::{Update, text_or_none};

/// Job options that request notifications.
#[derive(Args, Clone, Debug, Default)]
pub struct NotifyOptions {
    /// Send a notification at these events: begin, end, fail, time50, time80, time90 (percent of
    /// the time limit), idle, all (begin and end), none
    #[arg(long, alias = "mail-type", value_name = "EVENTS", value_parser = events)]
    pub notify: Option<Events>,
    /// Send mail to this address [default: that of your account, unless --webhook is given]
    #[arg(long, value_name = "ADDRESS", value_parser = text_or_none)]
    pub mail_user: Option<Update<String>>,
    /// Send notifications to the webhook in this secret (see goctl secret set --webhook)
    #[arg(long, value_name = "SECRET", value_parser = text_or_none)]
    pub webhook: Option<Update<String>>,
}

/// A comma-separated list of events; empty for `none`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events(pub Vec<NotifyEvent>);

impl NotifyOptions {
    /// Replaces the values of a request by those that are given.
    pub(super) fn apply(self, request: &mut JobRequest) {
        let had_webhook = request.webhook.is_some();
        request.mail_user = Update::apply(self.mail_user, request.mail_user.take());
        request.webhook = Update::apply(self.webhook, request.webhook.take());
        if had_webhook && request.webhook.is_none() && request.mail_user.is_none() {
            // The events of a removed webhook would otherwise be sent as mail.
            request.notify = None;
        }
        request.notify = self.notify.map(|it| it.0).or(request.notify.take());
    }
}

/// Parses events, also by their names in Slurm's `--mail-type`.
///
/// # Errors
/// Returns a message with the valid names.
pub fn events(text: &str) -> Result<Events, String> {
    use NotifyEvent::{Begin, End, Fail, Idle, Time50, Time80, Time90};
    let mut events = Vec::new();
    for name in text.split(',') {
        events.extend_from_slice(match name.trim().to_ascii_lowercase().as_str() {
            "none" => &[],
            "all" => &[Begin, End, Fail],
            "begin" => &[Begin],
            "end" => &[End],
            "fail" | "time_limit" | "invalid_depend" => &[Fail],
            "time50" | "time_limit_50" => &[Time50],
            "time80" | "time_limit_80" => &[Time80],
            "time90" | "time_limit_90" => &[Time90],
            "idle" => &[Idle],
            "array_tasks" => return Err("an array notifies as one job: omit ARRAY_TASKS".into()),
            _ => {
                let known = "begin, end, fail, time50, time80, time90, idle, all or none";
                return Err(format!("`{name}` is not an event: use {known}"));
            }
        });
    }
    Ok(Events(events))
}
