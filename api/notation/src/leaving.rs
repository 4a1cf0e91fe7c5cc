//! What a person who leaves has in the cluster, as `goctl` and the web UI list it.

use api_types::users::leaving::{Belongings, LeaveRequest};

use crate::format;

/// The things of one kind.
pub struct Section {
    /// Their name.
    pub heading: &'static str,
    /// The headings of the cells of a row.
    pub columns: &'static [&'static str],
    /// Their number, which may be above that of the rows.
    pub count: u64,
    /// One for each.
    pub rows: Vec<Row>,
}

/// One thing.
pub struct Row {
    /// The job that the first cell names.
    pub job: Option<u64>,
    /// One for each column.
    pub cells: Vec<String>,
}

/// The lists, in their order.
pub fn sections(all: &Belongings) -> [Section; 6] {
    let jobs = all
        .jobs
        .iter()
        .map(|job| of_job(job.id, [job.name.clone(), job.activity.clone()]));
    let schedules = all.schedules.iter().map(|own| {
        let state = if own.paused { "paused" } else { "active" };
        row([own.name.clone(), own.cron.clone(), state.into()])
    });
    let analyses = all
        .analyses
        .iter()
        .map(|own| row([own.name.clone(), own.projects.join(", ")]));
    let shares = all
        .shares
        .iter()
        .map(|own| of_job(own.job, [own.name.clone(), own.guests.join(", ")]));
    let kept = all.kept.iter().map(|own| {
        let size = format::size(own.kept.size_bytes);
        of_job(own.kept.job, [own.title.clone(), size])
    });
    let folders = all
        .folders
        .iter()
        .map(|own| row([own.folder.clone(), format::size(own.size_bytes)]));
    [
        Section {
            count: all.job_count,
            ..section("Unfinished jobs", &["Job", "Name", "State"], jobs)
        },
        section("Schedules", &["Name", "Times", "State"], schedules),
        section("Analyses", &["Name", "Projects"], analyses),
        section("Shared jobs", &["Job", "Name", "Guests"], shares),
        section("Kept results", &["Job", "Title", "Size"], kept),
        section("Folders on volumes", &["Folder", "Size"], folders),
    ]
}

/// Says what a request has done.
pub fn summary(name: &str, request: &LeaveRequest) -> String {
    let given = request.give_to.as_ref().map(|to| {
        format!("{to} now has the kept results of {name}. Files on volumes keep their owner.")
    });
    let disabled = request.disable.then(|| "The account is disabled.".into());
    let cancelled = request
        .cancel
        .then(|| "The jobs are cancelled, and the schedules paused.".into());
    let sentences = Vec::from_iter([given, disabled, cancelled].into_iter().flatten());
    match sentences.is_empty() {
        true => "Nothing was changed.".into(),
        false => sentences.join(" "),
    }
}

fn section(
    heading: &'static str,
    columns: &'static [&'static str],
    rows: impl Iterator<Item = Row>,
) -> Section {
    let rows = Vec::from_iter(rows);
    Section {
        heading,
        columns,
        count: rows.len() as u64,
        rows,
    }
}

fn row(cells: impl IntoIterator<Item = String>) -> Row {
    let cells = cells.into_iter().collect();
    Row { job: None, cells }
}

fn of_job(job: u64, cells: [String; 2]) -> Row {
    Row {
        job: Some(job),
        ..row([job.to_string()].into_iter().chain(cells))
    }
}
