//! A quota and its usage, as bars.

use api_types::projects::{QuotaStatus, StorageQuota};
use maud::{Markup, html};
use notation::format;

use crate::ui;

/// The usage of one resource.
struct Line {
    name: &'static str,
    used: f64,
    /// What running jobs may still use. It counts only against a limit.
    reserved: f64,
    limit: Option<f64>,
    format: fn(f64) -> String,
}

impl Line {
    fn bar(&self, limit: f64) -> Markup {
        let text = format!("{} of {}", (self.format)(self.used), (self.format)(limit));
        html! {
            (ui::meter(self.name, self.counted(), limit, &text))
            @if self.reserved > 0.0 {
                " " small { "and " ((self.format)(self.reserved)) " reserved by running jobs" }
            }
        }
    }

    fn counted(&self) -> f64 {
        self.used + self.reserved
    }
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates"
)]
fn size(bytes: f64) -> String {
    format::size(bytes as u64)
}

fn lines(status: &QuotaStatus) -> [Line; 12] {
    let QuotaStatus { quota, used, .. } = status;
    let line = |name, used, limit, format: fn(f64) -> String| Line {
        name,
        used,
        reserved: 0.0,
        limit,
        format,
    };
    let count = |name, used: u32, limit: Option<u32>| {
        line(name, used.into(), limit.map(f64::from), format::number)
    };
    let bytes = |name, used: u64, limit: Option<u64>| {
        line(name, used as f64, limit.map(|it| it as f64), size)
    };
    let hours = |name, used, reserved, limit| Line {
        reserved,
        ..line(name, used, limit, format::hours)
    };
    let stored = |name, quota: Option<StorageQuota>| {
        let used = quota.unwrap_or_default().used_bytes;
        bytes(name, used, quota.map(|quota| quota.limit_bytes))
    };
    [
        count("Running jobs", used.running_jobs, quota.running_jobs),
        count("Pending jobs", used.pending_jobs, quota.pending_jobs),
        line("CPUs", used.cpu, quota.cpu, format::cpus),
        bytes("Memory", used.memory_bytes, quota.memory_bytes),
        count("GPUs", used.gpus, quota.gpus),
        count("Licenses", used.licenses, quota.licenses),
        hours(
            "Core-hours",
            used.core_hours,
            used.reserved_core_hours,
            quota.core_hours,
        ),
        hours(
            "GiB-hours",
            used.memory_gib_hours,
            used.reserved_memory_gib_hours,
            quota.memory_gib_hours,
        ),
        hours(
            "GPU-hours",
            used.gpu_hours,
            used.reserved_gpu_hours,
            quota.gpu_hours,
        ),
        Line {
            reserved: used.reserved_disk_bytes as f64,
            ..bytes("Disk", used.disk_bytes, quota.disk_bytes)
        },
        stored("Uploads", status.uploads),
        stored("Kept results and images", status.kept),
    ]
}

/// All resources that are limited or used.
pub(crate) fn bars(status: &QuotaStatus) -> Markup {
    let lines = lines(status);
    let lines = lines
        .iter()
        .filter(|it| it.limit.is_some() || it.used > 0.0);
    let facts: Vec<_> = lines
        .map(|line| match line.limit {
            Some(limit) => (line.name, line.bar(limit)),
            None => {
                let used = (line.format)(line.used);
                (line.name, html! { (used) span .muted { ", no limit" } })
            }
        })
        .collect();
    html! {
        @if facts.is_empty() {
            p .muted { "There are no limits, and nothing is in use." }
        } @else {
            div .quota-bars { (ui::facts(facts)) }
            (explanation(status))
        }
    }
}

/// Only the resources that are limited. Empty if none is.
pub(crate) fn limited_bars(status: &QuotaStatus) -> Markup {
    let bar = |line: &Line| Some((line.name, line.bar(line.limit?)));
    let facts: Vec<_> = lines(status).iter().filter_map(bar).collect();
    html! { @if !facts.is_empty() { div .quota-bars { (ui::facts(facts)) } } }
}

/// Whether a limit needs the [`explanation`].
pub(crate) fn needs_explanation(QuotaStatus { quota, .. }: &QuotaStatus) -> bool {
    quota.core_hours.is_some()
        || quota.memory_gib_hours.is_some()
        || quota.gpu_hours.is_some()
        || quota.disk_bytes.is_some()
}

/// Says how hours and disk space are counted.
pub(crate) fn explanation(status: &QuotaStatus) -> Markup {
    html! {
        small {
            "Hours are those of the last " (status.usage_window_days) " days. "
            "Against a limit, running jobs reserve the time and disk space that they may still use."
        }
    }
}

/// A button that resets the usage of `name`, as `goctl admin NOUN reset-usage` does.
pub(crate) fn reset_button(action: &str, noun: &str, name: &str) -> Markup {
    let text = html! { p { "The hours and the usage for fair share begin at 0. Reports stay." } };
    let content = html! {
        (ui::destructive_form(action, "Reset", text))
        (ui::copyable(&ui::command_line(["admin", noun, "reset-usage", name])))
    };
    let heading = format!("Reset the usage of {name}");
    ui::dialog("reset", "Reset usage", &heading, content)
}

/// The limit of which the largest part is used.
pub(crate) fn nearest_limit(status: &QuotaStatus) -> Markup {
    let lines = lines(status);
    let limited = lines.iter().filter_map(|line| Some((line, line.limit?)));
    let part = |(line, limit): &(&Line, f64)| line.counted() / limit.max(f64::MIN_POSITIVE);
    match limited.max_by(|a, b| part(a).total_cmp(&part(b))) {
        Some((line, limit)) => html! {
            span .meter { (line.bar(limit)) span .muted { (line.name) } }
        },
        None => html! { span .muted { "no limits" } },
    }
}
