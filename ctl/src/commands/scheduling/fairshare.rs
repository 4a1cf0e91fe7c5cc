//! `fairshare`: the shares and the recent usage of projects and their users.

use api_types::scheduling::priority::{
    FairShareQuery, FairShareReport, FairShareResources, FairShareRow,
};

use crate::args::why::Fairshare;
use crate::client::Request;
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, format};
use crate::session::Session;

/// `goctl fairshare`.
///
/// # Errors
/// Returns the error of the server.
pub async fn fairshare(session: &Session, args: Fairshare) -> Result<(), CliError> {
    let project = args.project;
    let request = Request::get("/fairshare").query(&FairShareQuery { project })?;
    let report: FairShareReport = session.client()?.request_json(&request).await?;
    session.output.list(&report.items, &columns())?;
    if matches!(session.output.format, Format::Table | Format::Wide) {
        let half_life = format::span(report.half_life_seconds);
        let unused = match report.is_used {
            true => "",
            false => "; the policy of this cluster does not use these factors",
        };
        let note = format!("usage counts half after {half_life}{unused}");
        session.output.status(&note);
    }
    Ok(())
}

fn columns() -> [Column<FairShareRow>; 9] {
    use ColumnPriority::{Always, Low, Normal, Wide};
    type Cell = Column<FairShareRow>;
    [
        Cell::left("project", Always, |row, _| format::sanitize(&row.project)),
        Cell::left("user", Always, |row, _| {
            format::sanitize(row.user.as_deref().unwrap_or("(all)"))
        })
        .csv("user", |row, _| format::or_empty(row.user.as_ref())),
        Cell::right("shares", Normal, |row, _| format::or_empty(row.shares)),
        Cell::right("entitled", Always, |row, _| percent(row.entitled))
            .csv("entitled", |row, _| format::number(row.entitled)),
        Cell::right("usage", Always, |row, _| {
            format::or_empty(row.usage.map(percent))
        })
        .csv("usage", |row, _| {
            format::or_empty(row.usage.map(format::number))
        }),
        Cell::right("factor", Always, |row, _| {
            format::or_empty(row.factor.map(|factor| format!("{factor:.3}")))
        }),
        Cell::left("running", Normal, |row, _| resources(row.running))
            .csv("running_cpu", |row, _| format::number(row.running.cpu))
            .csv("running_memory_bytes", |row, _| {
                format::number(row.running.memory_bytes)
            })
            .csv("running_gpus", |row, _| format::number(row.running.gpus)),
        Cell::left("average", Low, |row, _| resources(row.average))
            .csv("average_cpu", |row, _| format::number(row.average.cpu))
            .csv("average_memory_bytes", |row, _| {
                format::number(row.average.memory_bytes)
            })
            .csv("average_gpus", |row, _| format::number(row.average.gpus)),
        Cell::left("active", Wide, |row, _| row.active.to_string()),
    ]
}

fn percent(part: f64) -> String {
    format!("{:.1}%", part * 100.0)
}

/// `4 cpu, 8G, 1 gpu`, or `-` for nothing.
fn resources(resources: FairShareResources) -> String {
    if resources == FairShareResources::default() {
        return "-".into();
    }
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    let memory = match resources.memory_bytes as u64 {
        bytes @ 0..1024 => format!("{bytes}B"),
        bytes => format::size(bytes),
    };
    let mut text = format!("{} cpu, {memory}", format::cpus(resources.cpu));
    if resources.gpus > 0.0 {
        text += &format!(", {} gpu", format::cpus(resources.gpus));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_bytes_have_a_unit() {
        let average = FairShareResources {
            memory_bytes: 555.4,
            ..FairShareResources::default()
        };
        assert_eq!(resources(average), "0 cpu, 555B");
    }
}
