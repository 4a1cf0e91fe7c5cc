//! `quota`: limits of a user or a project, and current usage.

use api_types::projects::{Quota, QuotaStatus, QuotaUsage};
use api_types::users::login::WhoAmI;

use crate::args::project::Quota as QuotaArgs;
use crate::client::{Client, Request, percent_encode};
use crate::error::CliError;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;

/// `goctl quota`.
///
/// # Errors
/// Returns the error of the server.
pub async fn quota(session: &Session, args: &QuotaArgs) -> Result<(), CliError> {
    let client = session.client()?;
    let view = match (&args.project, &args.user) {
        (Some(project), _) => of_project(client, project).await?,
        (None, Some(user)) => of_user(client, user).await?,
        (None, None) => {
            let me: WhoAmI = client.request_json(&Request::get("/whoami")).await?;
            of_user(client, &me.user.name).await?
        }
    };
    print(session, &view)
}

/// Reads the quota of a project.
///
/// # Errors
/// Returns the error of the server.
pub async fn of_project(client: &Client, name: &str) -> Result<QuotaStatus, CliError> {
    let path = format!("/projects/{}/quota", percent_encode(name));
    client.request_json(&Request::get(path)).await
}

/// Reads the quota of a user.
///
/// # Errors
/// Returns the error of the server.
pub async fn of_user(client: &Client, name: &str) -> Result<QuotaStatus, CliError> {
    let path = format!("/users/{}/quota", percent_encode(name));
    client.request_json(&Request::get(path)).await
}

/// Prints a quota, one limit per line.
///
/// # Errors
/// Returns an error if standard output is closed, or a column is unknown.
pub fn print(session: &Session, view: &QuotaStatus) -> Result<(), CliError> {
    let output = &session.output;
    if output.is_document() {
        return output.print_one(view, |_| String::new());
    }
    output.rows(&lines(view), &columns(), !output.no_headers)?;
    let subject = format::sanitize(&view.subject);
    let source = if view.is_default {
        "default limits"
    } else {
        "own limits"
    };
    let days = view.usage_window_days;
    output.status(&format!(
        "{subject}: {source}; hours are summed over {days} days, including today"
    ));
    Ok(())
}

/// An amount of a resource.
#[derive(Clone, Copy)]
enum Amount {
    Cpus(f64),
    Bytes(u64),
    Jobs(u32),
    Count(u32),
    Hours(f64),
}

impl Amount {
    /// Formats the amount for people.
    fn text(self) -> String {
        match self {
            Amount::Cpus(count) => format::cpus(count),
            Amount::Bytes(count) => format::size(count),
            Amount::Jobs(count) | Amount::Count(count) => count.to_string(),
            Amount::Hours(count) => format::hours(count),
        }
    }

    /// Formats the amount for programs, in [`Amount::unit`].
    fn number(self) -> String {
        match self {
            Amount::Cpus(count) | Amount::Hours(count) => format::number(count),
            Amount::Bytes(count) => count.to_string(),
            Amount::Jobs(count) | Amount::Count(count) => count.to_string(),
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Amount::Cpus(_) => "cpus",
            Amount::Bytes(_) => "bytes",
            Amount::Jobs(_) => "jobs",
            Amount::Count(_) => "count",
            Amount::Hours(_) => "hours",
        }
    }

    /// Subtracts another amount; the result is at least zero.
    fn minus(self, other: Amount) -> Amount {
        match (self, other) {
            (Amount::Cpus(all), Amount::Cpus(part)) => Amount::Cpus((all - part).max(0.0)),
            (Amount::Bytes(all), Amount::Bytes(part)) => Amount::Bytes(all.saturating_sub(part)),
            (Amount::Jobs(all), Amount::Jobs(part)) => Amount::Jobs(all.saturating_sub(part)),
            (Amount::Count(all), Amount::Count(part)) => Amount::Count(all.saturating_sub(part)),
            (Amount::Hours(all), Amount::Hours(part)) => Amount::Hours((all - part).max(0.0)),
            (all, _) => all,
        }
    }
}

/// A limit and its usage.
struct Line {
    resource: &'static str,
    limit: Option<Amount>,
    used: Amount,
    reserved: Option<Amount>,
    /// Length of the time window in days, for limits on hours.
    days: Option<u32>,
    is_default: bool,
}

impl Line {
    fn available(&self) -> Option<Amount> {
        let unused = self.limit?.minus(self.used);
        Some(
            self.reserved
                .map_or(unused, |reserved| unused.minus(reserved)),
        )
    }
}

fn columns() -> [Column<Line>; 7] {
    fn text(amount: Option<Amount>) -> String {
        amount.map_or_else(|| "-".into(), Amount::text)
    }
    fn number(amount: Option<Amount>) -> String {
        amount.map_or_else(String::new, Amount::number)
    }
    [
        Column::left("resource", ColumnPriority::Always, |line: &Line, _| {
            line.resource.into()
        })
        .csv("resource", |line, _| line.resource.into())
        .csv("unit", |line, _| line.used.unit().into()),
        Column::right("limit", ColumnPriority::Always, |line: &Line, _| {
            text(line.limit)
        })
        .csv("limit", |line, _| number(line.limit)),
        Column::right("used", ColumnPriority::Always, |line: &Line, _| {
            line.used.text()
        })
        .csv("used", |line, _| line.used.number()),
        Column::right("reserved", ColumnPriority::Normal, |line: &Line, _| {
            text(line.reserved)
        })
        .csv("reserved", |line, _| number(line.reserved)),
        Column::right("available", ColumnPriority::Always, |line: &Line, _| {
            text(line.available())
        })
        .csv("available", |line, _| number(line.available())),
        Column::left("window", ColumnPriority::Low, |line: &Line, _| {
            line.days
                .map_or_else(|| "-".into(), |days| format!("{days} days"))
        })
        .csv("window_days", |line, _| format::or_empty(line.days)),
        Column::left("source", ColumnPriority::Low, |line: &Line, _| {
            source(line).into()
        })
        .csv("source", |line, _| source(line).into()),
    ]
}

/// Whether a limit is a default or was set for this user or project.
fn source(line: &Line) -> &'static str {
    match (line.limit, line.is_default) {
        (None, _) => "-",
        (Some(_), true) => "default",
        (Some(_), false) => "own",
    }
}

fn lines(view: &QuotaStatus) -> Vec<Line> {
    let (quota, used) = (&view.quota, &view.used);
    let line = |resource, limit, used| Line {
        resource,
        limit,
        used,
        reserved: None,
        days: None,
        is_default: view.is_default,
    };
    let hours = |resource, limit: Option<f64>, consumed, reserved| Line {
        reserved: Some(Amount::Hours(reserved)),
        days: Some(view.usage_window_days),
        ..line(resource, limit.map(Amount::Hours), Amount::Hours(consumed))
    };
    let (cpu, memory) = (Amount::Cpus(used.cpu), Amount::Bytes(used.memory_bytes));
    let (running, pending) = (
        Amount::Jobs(used.running_jobs),
        Amount::Jobs(used.pending_jobs),
    );
    let (core, gib) = (used.reserved_core_hours, used.reserved_memory_gib_hours);
    let disk = Amount::Bytes(used.disk_bytes);
    let mut lines = vec![
        line("cpu", quota.cpu.map(Amount::Cpus), cpu),
        line("mem", quota.memory_bytes.map(Amount::Bytes), memory),
        line("running", quota.running_jobs.map(Amount::Jobs), running),
        line("pending", quota.pending_jobs.map(Amount::Jobs), pending),
        hours("core-hours", quota.core_hours, used.core_hours, core),
        hours(
            "gib-hours",
            quota.memory_gib_hours,
            used.memory_gib_hours,
            gib,
        ),
        Line {
            reserved: Some(Amount::Bytes(used.reserved_disk_bytes)),
            ..line("disk", quota.disk_bytes.map(Amount::Bytes), disk)
        },
    ];
    if quota.gpu_hours.is_some() {
        lines.push(hours(
            "gpu-hours",
            quota.gpu_hours,
            used.gpu_hours,
            used.reserved_gpu_hours,
        ));
    }
    // Many clusters have neither.
    for (resource, limit, used) in [
        ("gpus", quota.gpus, used.gpus),
        ("licenses", quota.licenses, used.licenses),
    ] {
        if limit.is_some() || used > 0 {
            lines.push(line(
                resource,
                limit.map(Amount::Count),
                Amount::Count(used),
            ));
        }
    }
    for (resource, storage) in [("uploads", view.uploads), ("kept", view.kept)] {
        if let Some(storage) = storage {
            let limit = Some(Amount::Bytes(storage.limit_bytes));
            lines.push(Line {
                is_default: true,
                ..line(resource, limit, Amount::Bytes(storage.used_bytes))
            });
        }
    }
    if let Some(bytes) = view.checkpoint_bytes {
        lines.push(line("kept checkpoints", None, Amount::Bytes(bytes)));
    }
    lines
}

/// Formats a quota in one line, with the usage if it is known: `4/16 cpu, 2/10 running`. Hours
/// reserved by running jobs count as used.
pub fn format_short(quota: &Quota, used: Option<&QuotaUsage>) -> String {
    let part = |limit: Option<String>, used: Option<String>, unit: &str| {
        let limit = limit?;
        let used = used.map_or_else(String::new, |used| format!("{used}/"));
        Some(format!("{used}{limit} {unit}"))
    };
    let count = |limit: Option<u32>, used: Option<u32>, unit| {
        let text = |count: u32| count.to_string();
        part(limit.map(text), used.map(text), unit)
    };
    let core = |used: &QuotaUsage| format::hours(used.core_hours + used.reserved_core_hours);
    let disk = |used: &QuotaUsage| format::size(used.disk_bytes + used.reserved_disk_bytes);
    let gib =
        |used: &QuotaUsage| format::hours(used.memory_gib_hours + used.reserved_memory_gib_hours);
    let parts = [
        part(
            quota.cpu.map(format::cpus),
            used.map(|used| format::cpus(used.cpu)),
            "cpu",
        ),
        part(
            quota.memory_bytes.map(format::size),
            used.map(|used| format::size(used.memory_bytes)),
            "mem",
        ),
        count(
            quota.running_jobs,
            used.map(|it| it.running_jobs),
            "running",
        ),
        count(
            quota.pending_jobs,
            used.map(|it| it.pending_jobs),
            "pending",
        ),
        part(
            quota.core_hours.map(format::hours),
            used.map(core),
            "core-hours",
        ),
        part(
            quota.memory_gib_hours.map(format::hours),
            used.map(gib),
            "GiB-hours",
        ),
        part(
            quota.gpu_hours.map(format::hours),
            used.map(|used| format::hours(used.gpu_hours + used.reserved_gpu_hours)),
            "GPU-hours",
        ),
        part(quota.disk_bytes.map(format::size), used.map(disk), "disk"),
        count(quota.gpus, used.map(|used| used.gpus), "gpu"),
        count(quota.licenses, used.map(|used| used.licenses), "licenses"),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        return "-".into();
    }
    parts.join(", ")
}
