//! The page Results: kept, recent and shared ones, with a search.

use api_types::analyses::run::ResultState;
use api_types::files::kept::KeptState;
use api_types::results::{ListedResult, ResultKind, ResultPage, ResultQuery, TitleRequest};
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use jiff::Timestamp;
use maud::{Markup, Render, html};
use notation::format::grouped;

use crate::api::with_query;
use crate::error::Result;
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

/// The results of each kind, if all kinds are shown.
const FIRST_ROWS: u32 = 10;
/// The results of each kind on Overview.
const OVERVIEW_ROWS: u32 = 3;
const COLUMNS: [&str; 6] = [
    "Title",
    "State",
    "#Samples",
    "Finished",
    "Stays until",
    "Actions",
];

pub(super) fn routes() -> Router {
    Router::new()
        .route("/results", get(list))
        .route("/results/{id}/title", post(rename))
}

async fn read(session: &Session, query: &ResultQuery) -> Result<ResultPage> {
    session.api.get(&["results"]).query(query).json().await
}

async fn list(session: Session, Query(query): Query<ResultQuery>) -> Result<Page> {
    let mut sections = Vec::new();
    for kind in ResultKind::ALL {
        if query.kind.is_some_and(|only| only != kind) {
            continue;
        }
        let own = ResultQuery {
            kind: Some(kind),
            limit: query.kind.is_none().then_some(FIRST_ROWS),
            ..query.clone()
        };
        // A head that lacks a part of the history can still list the kept ones.
        let content = match read(&session, &own).await {
            Ok(page) => section(&session, own, &page),
            Err(error) => error.render(),
        };
        sections.push(ui::card(heading(kind), content));
    }
    let search = query.search.unwrap_or_default();
    let body = html! {
        form .filter role="search" action="/results" {
            (field::text("Title, name or sample", "search").value(&search))
            button .primary { "Search" }
            @if query.kind.is_some() || !search.is_empty() {
                a .button href="/results" { "Show all" }
            }
        }
        @for section in sections { (section) }
    };
    let command = ["results"].into_iter().chain(search.split_whitespace());
    Ok(Page::new("Results", body).command(command))
}

fn heading(kind: ResultKind) -> &'static str {
    match kind {
        ResultKind::Kept => "Kept",
        ResultKind::Recent => "Recent, and not kept",
        ResultKind::Shared => "Shared with you",
    }
}

fn section(session: &Session, query: ResultQuery, page: &ResultPage) -> Markup {
    let rows = html! {
        @for result in &page.items { tr {
            td .wrap {
                a href=(address(result)) { (ui::line(&result.title)) }
                @if result.name != result.title { " " small { (ui::line(&result.name)) } }
                @if result.owner != session.name() { " " small { "of " (result.owner) } }
            }
            td { @if let Some(state) = result.state { (state_badge(state)) } }
            td .number data-label=[(result.sample_count > 0).then_some("Samples")] {
                @if result.sample_count > 0 { (grouped(result.sample_count)) }
            }
            td data-label=[result.finished_at.as_ref().map(|_| "Finished")] {
                @if let Some(time) = &result.finished_at { (date(session, time)) }
            }
            td data-label="Stays until" { (stays_until(session, result)) }
            td { @if result.owner == session.name() { (rename_dialog(result)) } }
        } }
    };
    let is_search = query.search.is_some();
    let empty = match (&page.next_cursor, is_search) {
        (Some(_), _) => "None among the newest.",
        (None, true) => "None matches.",
        (None, false) => "None.",
    };
    let label = heading(query.kind.unwrap_or_default());
    let next = ResultQuery {
        cursor: page.next_cursor.clone(),
        limit: None,
        ..query
    };
    html! {
        div .stacked { (ui::table(label, &COLUMNS, &rows, empty)) }
        @if page.unreadable > 0 {
            p .alert.warn { "The samples of some jobs cannot be read now, and were not searched." }
        }
        @if next.cursor.is_some() {
            p { a .button href=(with_query("/results", &next)) {
                (if is_search { "Search older ones" } else { "Older ones" })
            } }
        }
    }
}

fn stays_until(session: &Session, result: &ListedResult) -> Markup {
    let is_past = |time: &str| {
        time.parse()
            .is_ok_and(|at: Timestamp| at < Timestamp::now())
    };
    html! {
        @match (&result.kept, &result.stays_until) {
            (Some(kept), _) if matches!(kept.state, KeptState::Incomplete | KeptState::Blocked) => {
                a href=(address(result)) { (ui::badge(Tone::Warn, "not fully kept")) }
            },
            (Some(_), _) if result.owner == session.name() => "you delete it",
            (Some(_), _) => "its owner deletes it",
            (None, Some(time)) if is_past(time) => (ui::badge(Tone::Neutral, "expired")),
            (None, Some(time)) => (date(session, time)),
            (None, None) if result.node_removed => (ui::badge(Tone::Warn, "lost with its node")),
            (None, None) => "its node deletes it",
        }
    }
}

fn date(session: &Session, text: &str) -> Markup {
    let zoned = text
        .parse()
        .map(|at: Timestamp| at.to_zoned_datetime(session.zone.clone()));
    let day = zoned.map(|zoned| zoned.strftime("%Y-%m-%d").to_string());
    html! { time datetime=(text) { (day.unwrap_or_default()) } }
}

fn rename_dialog(result: &ListedResult) -> Markup {
    let title = field::text("Title", "title").value(&result.title);
    let form = ui::form(&format!("/results/{}/title", result.job), "Save", title);
    let heading = format!("Rename {}", ui::line(&result.title));
    ui::dialog(&format!("rename-{}", result.job), "Rename", &heading, form)
}

async fn rename(
    session: Session,
    Path(id): Path<String>,
    Form(title): Form<TitleRequest>,
) -> Result<Redirect> {
    let call = session.api.put(&["jobs", &id, "title"]);
    call.body(&title).send().await?;
    Ok(Redirect::to("/results").notice("The title is saved."))
}

/// The newest kept and shared results, for Overview. Empty if there are none.
pub(super) async fn recent_card(session: &Session) -> Markup {
    let mut results = Vec::new();
    for kind in [ResultKind::Kept, ResultKind::Shared] {
        let query = ResultQuery {
            kind: Some(kind),
            limit: Some(OVERVIEW_ROWS),
            ..ResultQuery::default()
        };
        results.extend(read(session, &query).await.unwrap_or_default().items);
    }
    if results.is_empty() {
        return html! {};
    }
    let content = html! {
        ul .job-list aria-label="Results" { @for result in &results { li {
            a .clip href=(address(result)) { (ui::line(&result.title)) }
            span { @if let Some(state) = result.state { (state_badge(state)) } }
            @if result.owner != session.name() { p .muted { "Shared by " (result.owner) } }
        } } }
        p { a href="/results" { "All results" } }
    };
    ui::card("My results", content)
}

pub(super) fn tone(state: ResultState) -> Tone {
    match state {
        ResultState::Running => Tone::Active,
        ResultState::Succeeded => Tone::Good,
        ResultState::Failed => Tone::Bad,
    }
}

pub(super) fn state_badge(state: ResultState) -> Markup {
    ui::badge(tone(state), state.into())
}

fn address(result: &ListedResult) -> String {
    match result.run {
        Some(run) => format!("/runs/{run}"),
        None => format!("/jobs/{}", result.job),
    }
}
