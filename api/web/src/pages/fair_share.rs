//! The fair share tree: what projects and their users are entitled to, and what they have used.

use api_types::scheduling::priority::{
    FairShareQuery, FairShareReport, FairShareResources, FairShareRow,
};
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};
use notation::format;
use serde::Deserialize;

use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui::pager::paginate;
use crate::ui::{self, field, resources};

const COLUMNS: [&str; 7] = [
    "Project and user",
    "#Shares",
    "Entitled to",
    "Recent usage",
    "Factor",
    "Running now",
    "Recent average",
];

pub(super) fn routes() -> Router {
    Router::new().route("/fair-share", get(show))
}

#[derive(Deserialize)]
struct Filter {
    project: Option<String>,
    page: Option<usize>,
}

async fn show(session: Session, Query(Filter { project, page }): Query<Filter>) -> Result<Page> {
    let query = FairShareQuery { project };
    let report: FairShareReport = session.api.get(&["fairshare"]).query(&query).json().await?;
    let (shown, pager) = paginate(&report.items, page, &with_query("/fair-share", &query));
    let rows = html! {
        @for (index, item) in shown.iter().enumerate() { (row(item, index == 0, session.name())) }
    };
    let empty = "No project has run jobs recently.";
    let content = html! {
        @if !report.is_used {
            p .alert.warn { "The policy of this cluster does not order jobs by these factors." }
        }
        (ui::records("Fair share", &COLUMNS, &rows, empty))
        (pager)
    };
    let project = query.project.as_deref();
    let body = html! {
        p .muted.description {
            "The cluster is divided among the projects and users that have jobs now. "
            "When jobs wait, those of users with a higher factor start first. The factor is 1 "
            "without recent usage, and 0.5 for a user who has used exactly their part. Usage "
            "counts half after " (format::span(report.half_life_seconds)) "."
        }
        form .filter action="/fair-share" role="search" {
            (field::text("Project", "project").value(project.unwrap_or_default()))
            button { "Show" }
        }
        (ui::live("shares", content))
    };
    let option = project.into_iter().flat_map(|name| ["--project", name]);
    Ok(Page::new("Fair share", body)
        .stream("/live?type=attempt")
        .command(["fairshare"].into_iter().chain(option)))
}

/// A project or a user. The first row of a page names the project of its user.
fn row(row: &FairShareRow, is_first: bool, me: &str) -> Markup {
    let part = |label, part: f64| ui::meter(label, part, 1.0, &format!("{:.1}%", part * 100.0));
    let factor = |factor: f64| ui::meter("Factor", factor, 1.0, &format!("{factor:.2}"));
    html! {
        tr {
            th scope="row" .branch[row.user.is_some()] {
                @if let Some(user) = &row.user {
                    (user)
                    @if is_first { " in " (row.project) }
                    @if user == me { span .muted { " (you)" } }
                } @else {
                    a href=(path(&["projects", &row.project])) { strong { (row.project) } }
                }
            }
            td .number data-label="Shares" { (format::or_empty(row.shares)) }
            // Without jobs, the API reports the part that a first job would get. Those parts
            // exclude each other, and their sum can exceed the cluster.
            td data-label="Entitled to" {
                @if row.active { (part("Entitled to", row.entitled)) }
                @else { span .muted { "nothing while idle" } }
            }
            td data-label="Recent usage" {
                @if let Some(usage) = row.usage { (part("Recent usage", usage)) }
            }
            td data-label="Factor" { @if let Some(value) = row.factor { (factor(value)) } }
            td data-label="Running now" {
                @if row.active { (amount(row.running)) } @else { span .muted { "no jobs" } }
            }
            td data-label="Recent average" { (amount(row.average)) }
        }
    }
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates"
)]
fn amount(it: FairShareResources) -> String {
    resources::amount(it.cpu, it.memory_bytes as u64, it.gpus)
}
