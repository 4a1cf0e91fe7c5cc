//! Accounting reports, as a page and as CSV.

mod charts;
mod period;

use api_types::history::usage::{UsageBy, UsageQuery, UsageReport, UsageRow};
use axum::Router;
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing::get;
use maud::{Markup, html};
use notation::format;
use notation::usage::{cpu_used, unused_core_hours, unused_gpus, unused_memory};
use serde::{Deserialize, Serialize};

use self::period::Period;
use crate::api::with_query;
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui::pager::paginate;
use crate::ui::{self, field};

/// The value and the label of a grouping.
fn grouping(by: UsageBy) -> (&'static str, &'static str) {
    match by {
        UsageBy::User => ("user", "User"),
        UsageBy::Project => ("project", "Project"),
        UsageBy::Queue => ("queue", "Queue"),
        UsageBy::Image => ("image", "Image"),
        UsageBy::Node => ("node", "Node"),
        UsageBy::State => ("state", "State"),
        UsageBy::Day => ("day", "Day"),
    }
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/usage", get(show))
        .route("/usage/csv", get(download))
}

#[derive(Clone, Deserialize, Serialize)]
struct Filter {
    /// The first and the last day.
    from: Option<String>,
    to: Option<String>,
    by: Option<UsageBy>,
    user: Option<String>,
    project: Option<String>,
    #[serde(skip_serializing)]
    page: Option<usize>,
}

impl Filter {
    fn period(&self) -> Result<Period> {
        Period::parse(self.from.as_deref(), self.to.as_deref())
    }

    fn query(&self, period: Period, by: UsageBy) -> UsageQuery {
        UsageQuery {
            time_zone: None,
            by: Some(by),
            since: Some(period.since()),
            until: Some(period.until()),
            user: self.user.clone(),
            project: self.project.clone(),
            include_managed: Some(true),
        }
    }
}

async fn fetch(session: &Session, query: &UsageQuery) -> Result<UsageReport> {
    let mut report: UsageReport = session.api.get(&["usage"]).query(query).json().await?;
    if report.by == UsageBy::Day {
        report.items.sort_by(|a, b| a.group.cmp(&b.group));
    }
    Ok(report)
}

async fn show(session: Session, Query(filter): Query<Filter>) -> Result<Page> {
    // After an error the form stays, so that the user can correct it.
    let period = match filter.period() {
        Ok(period) => period,
        Err(error) => return Ok(Page::new("Usage", html! { (form(&filter, None)) (error) })),
    };
    let by = filter.by.unwrap_or_default();
    let query = filter.query(period, by);
    let content = report(&session, &filter, period).await;
    let content = content.unwrap_or_else(|error| html! { (error) });
    let options = [
        ("--by", Some(grouping(by).0.to_owned())),
        ("--since", query.since),
        ("--until", query.until),
        ("--user", query.user),
        ("--project", query.project),
    ];
    let options = options.into_iter();
    let options = options.filter_map(|(name, value)| Some([name.into(), value?]));
    let command = ["usage", "report"].map(String::from).into_iter();
    let csv = with_query("/usage/csv", &filter);
    Ok(
        Page::new("Usage", html! { (form(&filter, Some(period))) (content) })
            .actions(html! { a .button href=(csv) { "Download CSV" } })
            .command(command.chain(options.flatten())),
    )
}

/// `period` is `None` if the days of the filter are invalid.
fn form(filter: &Filter, period: Option<Period>) -> Markup {
    use UsageBy::{Day, Image, Node, Project, Queue, State, User};
    let groupings = [User, Project, Queue, Image, Node, State, Day].map(grouping);
    let by = grouping(filter.by.unwrap_or_default()).0;
    let text = |label, name, value: &Option<String>| {
        field::text(label, name).value(value.as_deref().unwrap_or_default())
    };
    let url = |period: Period| {
        let mut filter = filter.clone();
        filter.from = Some(period.first.to_string());
        filter.to = Some(period.last.to_string());
        with_query("/usage", &filter)
    };
    let presets = Period::presets();
    let current = presets.iter().find(|(_, preset)| Some(*preset) == period);
    let tabs = presets.map(|(name, preset)| (name, url(preset)));
    let (from, to) = match period {
        Some(Period { first, last }) => (Some(first.to_string()), Some(last.to_string())),
        None => (filter.from.clone(), filter.to.clone()),
    };
    html! {
        (ui::tabs("Periods", &tabs, current.map_or("", |(name, _)| name)))
        form .filter action="/usage" role="search" {
            @for (label, name, day) in [("From", "from", &from), ("To", "to", &to)] {
                div .field { label { span { (label) } input type="date" name=(name) value=[day]; } }
            }
            (field::select("Group by", "by", groupings, by))
            (text("User", "user", &filter.user))
            (text("Project", "project", &filter.project))
            button { "Show" }
        }
    }
}

async fn report(session: &Session, filter: &Filter, period: Period) -> Result<Markup> {
    let by = filter.by.unwrap_or_default();
    let report = fetch(session, &filter.query(period, by)).await?;
    let note = html! {
        p .muted.description {
            @if !report.managed_projects.is_empty() {
                "Your own usage, and that of the projects that you manage: "
                (report.managed_projects.join(", ")) ". "
            }
            "An attempt counts on the day (UTC) on which it ended. Unused memory is a lower "
            "bound: what was requested above the peak."
            @if !period.begins_at(&report.since) {
                " Records begin at " (ui::time(&report.since, &session.zone)) "."
            }
        }
    };
    let ended = html! { p .muted { "Jobs that still run are counted once they have ended." } };
    if report.items.is_empty() {
        return Ok(html! { p .empty { "No attempt ended in this period." } (ended) (note) });
    }
    let days = match by {
        UsageBy::Day => report.clone(),
        _ => fetch(session, &filter.query(period, UsageBy::Day)).await?,
    };
    Ok(html! {
        div .card { (totals(&report.total)) (ended) }
        (charts::charts(period, &days.items))
        (table(&report, filter))
        (note)
    })
}

fn mean_wait(row: &UsageRow) -> String {
    let seconds = 3_600.0 * row.wait_hours / row.attempts.max(1) as f64;
    let wait = std::time::Duration::try_from_secs_f64(seconds);
    format::duration(wait.unwrap_or_default().as_secs())
}

fn totals(total: &UsageRow) -> Markup {
    let gpu_hours = (total.gpu_hours > 0.0).then(|| format::hours(total.gpu_hours));
    let facts = [
        (
            "Attempts",
            format!("{}, {} failed", total.attempts, total.failed),
        ),
        ("Core-hours allocated", format::hours(total.core_hours)),
        ("CPU time used", format::or_empty(cpu_used(total))),
        ("GiB-hours of memory", format::hours(total.memory_gib_hours)),
        ("Unused GiB-hours", format::or_empty(unused_memory(total))),
        ("GPU-hours", format::or_empty(gpu_hours)),
        ("Unused GPU-hours", format::or_empty(unused_gpus(total))),
        ("Average wait", mean_wait(total)),
    ];
    ui::facts(facts.map(|(name, value)| (name, html! { (value) })))
}

fn table(report: &UsageReport, filter: &Filter) -> Markup {
    let (shown, pager) = paginate(&report.items, filter.page, &with_query("/usage", filter));
    let (total, has_gpus) = (report.total.core_hours, report.total.gpu_hours > 0.0);
    let rows = html! {
        @for row in shown {
            @let hours = format!("{:.2}", row.core_hours);
            tr {
                th .clip scope="row" {
                    @if row.group.is_empty() { span .muted { "none" } } @else { (row.group) }
                }
                td data-label="Core-hours" {
                    (ui::meter("Core-hours", row.core_hours, total, &hours))
                }
                @for (label, value) in figures(row, has_gpus) {
                    td .number data-label=(label) { (value) }
                }
            }
        }
    };
    let figures = figures(&report.total, has_gpus).into_iter();
    let names = Vec::from_iter(figures.map(|(label, _)| format!("#{label}")));
    let mut columns = vec![grouping(report.by).1, "Core-hours"];
    columns.extend(names.iter().map(String::as_str));
    html! { (ui::records("Usage", &columns, &rows, "")) (pager) }
}

/// The columns of the table after the core-hours, each with its value in a row.
fn figures(row: &UsageRow, has_gpus: bool) -> Vec<(&'static str, String)> {
    let hours = |hours: f64| format!("{hours:.2}");
    let mut figures = vec![
        ("CPU time used", format::or_empty(cpu_used(row))),
        ("Unused core-hours", hours(unused_core_hours(row))),
        ("GiB-hours", hours(row.memory_gib_hours)),
        ("Unused GiB-hours", format::or_empty(unused_memory(row))),
    ];
    if has_gpus {
        figures.push(("GPU-hours", hours(row.gpu_hours)));
        figures.push(("Unused GPU-hours", format::or_empty(unused_gpus(row))));
    }
    figures.extend([
        ("Peak memory", format::size(row.memory_peak_bytes)),
        ("Attempts", row.attempts.to_string()),
        ("Failed", row.failed.to_string()),
        ("Average wait", mean_wait(row)),
    ]);
    figures
}

async fn download(session: Session, Query(filter): Query<Filter>) -> Result<impl IntoResponse> {
    let (period, by) = (filter.period()?, filter.by.unwrap_or_default());
    let report = fetch(&session, &filter.query(period, by)).await?;
    let (by, Period { first, last }) = (grouping(by).0, period);
    let disposition = format!("attachment; filename=\"usage-by-{by}-{first}-to-{last}.csv\"");
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8".into()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, csv(&report.items)))
}

/// The columns of `goctl usage report --output csv`.
fn csv(rows: &[UsageRow]) -> String {
    let cells = |row: &UsageRow| {
        [
            ("group", format::sanitize(&row.group)),
            ("attempts", row.attempts.to_string()),
            ("failed", row.failed.to_string()),
            ("core_hours", format::number(row.core_hours)),
            ("core_hours_used", format::number(row.core_hours_used)),
            ("memory_gib_hours", format::number(row.memory_gib_hours)),
            ("gpu_hours", format::number(row.gpu_hours)),
            ("memory_peak_bytes", row.memory_peak_bytes.to_string()),
            ("wait_hours", format::number(row.wait_hours)),
            ("elapsed_hours", format::number(row.elapsed_hours)),
            ("io_read_bytes", row.io_read_bytes.to_string()),
            ("io_written_bytes", row.io_written_bytes.to_string()),
            ("core_hours_unused", format::number(unused_core_hours(row))),
            (
                "memory_gib_hours_unused",
                format::or_empty(row.memory_gib_hours_unused.map(format::number)),
            ),
            (
                "gpu_hours_unused",
                format::or_empty(row.gpu_hours_unused.map(format::number)),
            ),
        ]
    };
    let names = cells(&UsageRow::default()).map(|(name, _)| name.to_owned());
    let values = rows.iter().map(|row| cells(row).map(|(_, value)| value));
    let lines = [names].into_iter().chain(values);
    lines.map(|it| format::csv_line(it.into_iter())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_has_no_formulas() {
        let rows = ["=cmd|' /C calc'!A0", "a\r=1+1,b"].map(|group| UsageRow {
            group: group.into(),
            ..UsageRow::default()
        });
        let text = csv(&rows);
        assert!(text.contains("\n'=cmd|' /C calc'!A0,0,"), "{text}");
        assert!(text.contains("\n\"a =1+1,b\",0,"), "{text}");
    }
}
