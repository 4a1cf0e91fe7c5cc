//! The tab with the output of a job. A page has one part of the log, however large that is;
//! `assets/js/log.js` loads more, and links do without it.

mod follow;
mod render;
mod search;
mod window;

use api_types::jobs::{Attempt, Job};
use axum::Router;
use axum::extract::Path;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::{StreamExt, stream};
use maud::{Markup, Render, html};
use notation::format;
use serde::{Deserialize, Serialize};

pub(super) use self::render::plain;
use self::window::{CONTEXT_BYTES, Log, WINDOW_BYTES, Window, signed};
use super::{Tab, attempt_choice, changes};
use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::Query;
use crate::live;
use crate::page::Fragment;
use crate::session::Session;
use crate::ui::{self, field};

/// Bytes of standard error that are shown above standard output.
const LAST_ERROR_BYTES: usize = 300;
/// Bytes at the end of a log that [`tail`] reads.
const TAIL_BYTES: usize = 8 << 10;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/jobs/{id}/log", get(show))
        .route("/jobs/{id}/log/part", get(show_part))
        .route("/jobs/{id}/log/live", get(follow))
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stream {
    #[default]
    Stdout,
    Stderr,
}

impl Stream {
    fn as_str(self) -> &'static str {
        match self {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        }
    }
}

/// What to show of a log. Without an offset, it is the end.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
struct View {
    stream: Stream,
    attempt: Option<u32>,
    /// Leads to this task of the array.
    task: Option<u32>,
    /// The offset at which the part or the search starts.
    from: Option<u64>,
    /// The offset at which the part ends.
    before: Option<u64>,
    /// Lists the lines with this text instead.
    search: Option<String>,
    /// Highlights this text.
    mark: Option<String>,
    /// The offset from which the event stream sends output. Without it, it sends none.
    resume: Option<u64>,
}

impl View {
    fn log(&self, session: &Session, id: &str) -> Log {
        Log {
            api: session.api.clone(),
            job: id.to_owned(),
            stream: self.stream.as_str(),
            attempt: self.attempt.unwrap_or(1),
        }
    }

    /// The address of the end of the same log, after `change`.
    fn url(&self, base: &str, change: impl FnOnce(&mut View)) -> String {
        let mut view = View {
            stream: self.stream,
            attempt: self.attempt,
            ..View::default()
        };
        change(&mut view);
        with_query(base, &view)
    }
}

async fn show(
    session: Session,
    Path(id): Path<String>,
    Query(mut view): Query<View>,
    headers: HeaderMap,
) -> Result<Response> {
    if let Some(task) = view.task {
        return Ok(attempt_choice::go_to_task(&id, task, "log").into_response());
    }
    let job = super::load(&session, &id).await?;
    if job.array.is_some() {
        return Ok(attempt_choice::go_to_tasks(&job).into_response());
    }
    let id = job.reference().to_string();
    let option = format!("--{}", view.stream.as_str());
    let command = attempt_choice::command(&["logs", &id, &option, "--follow"], view.attempt);
    let attempt = attempt_choice::find(&job, view.attempt)?;
    view.attempt = Some(attempt.map_or(1, |attempt| attempt.number));
    let (log, base) = (view.log(&session, &id), path(&["jobs", &id, "log"]));
    let content = match &view.search {
        // An update needs only the live parts.
        _ if headers.contains_key("hx-request") => Ok(html! {}),
        _ if attempt.is_none_or(|attempt| attempt.started_at.is_none()) => {
            let empty = Window::default();
            Ok(viewer(&view, &base, &empty.part(0..0, true)))
        }
        Some(text) => matches(&log, &view, &base, text).await,
        None => with_part(&log, &view, |part| viewer(&view, &base, part)).await,
    };
    let errors = match attempt.and_then(|attempt| attempt.started_at.as_ref()) {
        Some(_) if view.stream == Stream::Stdout => last_error(log, &view, &base).await,
        _ => html! {},
    };
    let has_viewer = content.is_ok() && view.search.is_none();
    let body = html! {
        (toolbar(&job, &view, &base))
        (ui::live("attempt", attempt_state(&job, attempt, &view, &base)))
        (ui::live("errors", errors))
        (content.unwrap_or_else(|error| error.render()))
    };
    let mut page = super::frame(&session, &job, Tab::Log, body).await;
    if !job.state.is_finished() {
        page = page.stream(view.url(&format!("{base}/live"), |_| {}));
    }
    if has_viewer {
        page = page.asset("log.js");
    }
    Ok(page.command(command).into_response())
}

/// The last lines of a log, without escape sequences and overwritten text.
pub(super) async fn tail(
    session: &Session,
    job: &Job,
    attempt: u32,
    stream: Stream,
    lines_max: usize,
) -> Result<String> {
    let view = View {
        stream,
        attempt: Some(attempt),
        ..View::default()
    };
    let log = view.log(session, &job.reference().to_string());
    let end = log.read(-signed(TAIL_BYTES as u64), TAIL_BYTES).await?;
    let lines = end.bytes.trim_ascii_end().rsplit(|byte| *byte == b'\n');
    let lines = lines.map(|line| plain(&line[window::visible(line)]));
    let mut lines = Vec::from_iter(lines.take(lines_max));
    lines.reverse();
    Ok(lines.join("\n"))
}

/// The last line of standard error, so that a reader of standard output does not miss it.
async fn last_error(log: Log, view: &View, base: &str) -> Markup {
    let stream = Stream::Stderr.as_str();
    let log = Log { stream, ..log };
    let end = log.read(-signed(LAST_ERROR_BYTES as u64), LAST_ERROR_BYTES);
    let end = end.await.unwrap_or_default();
    let mut lines = end
        .bytes
        .trim_ascii_end()
        .rsplit(|byte| b"\r\n".contains(byte));
    html! {
        @if let Some(line) = lines.next().filter(|line| !line.is_empty()) {
            p .alert.warn { span {
                a href=(view.url(base, |view| view.stream = Stream::Stderr)) { "Standard error" }
                " ends with: " code { (render::plain(line)) }
            } }
        }
    }
}

async fn show_part(
    session: Session,
    Path(id): Path<String>,
    Query(view): Query<View>,
) -> Result<Fragment> {
    let (log, mark) = (view.log(&session, &id), view.mark.as_deref());
    let part = with_part(&log, &view, |part| {
        render::part(part, mark.unwrap_or_default())
    });
    part.await.map(Fragment)
}

/// The event stream of the page: changes of the job, and output.
async fn follow(
    session: Session,
    Path(id): Path<String>,
    Query(view): Query<View>,
) -> Result<Response> {
    let job = changes::load_brief(&session, &id).await?;
    let changes = changes::of_job(&session, job.reference()).await?;
    let log = view.log(&session, &id);
    let output = stream::iter(view.resume.map(|offset| follow::events(log, offset))).flatten();
    Ok(live::respond(changes::with_extras(changes, output)))
}

/// Reads the part that `view` selects, and renders it.
async fn with_part(
    log: &Log,
    view: &View,
    render: impl FnOnce(&window::Part<'_>) -> Markup,
) -> Result<Markup> {
    // The bytes before an offset: at most `max`.
    let preceding = |offset: u64, max: usize| usize::try_from(offset).map_or(max, |n| n.min(max));
    if let Some(from) = view.from {
        let context = preceding(from, CONTEXT_BYTES);
        let length = context + WINDOW_BYTES;
        let window = log.read(signed(from - context as u64), length).await?;
        let start = context.min(window.bytes.len());
        Ok(render(
            &window.part_from(start, window.bytes.len() == length),
        ))
    } else if let Some(before) = view.before {
        let length = preceding(before, WINDOW_BYTES);
        let window = log.read(signed(before - length as u64), length).await?;
        Ok(render(&window.last_part(false)))
    } else {
        Ok(render(&log.read_end().await?.last_part(true)))
    }
}

fn toolbar(job: &Job, view: &View, base: &str) -> Markup {
    let stream = view.stream.as_str();
    let file = super::files::Location {
        path: format!("{stream}.log"),
        attempt: view.attempt,
    };
    let text = view.search.as_ref().or(view.mark.as_ref());
    html! {
        div .row {
            nav .segments aria-label="Stream" {
                @for (other, name) in [(Stream::Stdout, "Output"), (Stream::Stderr, "Errors")] {
                    a .button href=(view.url(base, |view| view.stream = other))
                        title=(other.as_str())
                        aria-current=[(other == view.stream).then_some("true")] { (name) }
                }
            }
            (attempt_choice::task_form(job, "log"))
            a .button href=(view.url(base, |view| view.from = Some(0))) { "Go to start" }
            a .button href=(view.url(base, |_| {})) { "Go to end" }
            a .button href=(file.url(&job.reference().to_string(), Some("download"))) { "Download" }
            form .row.log-search role="search" aria-label="Log" action=(base) {
                (field::hidden("stream", stream))
                (attempt_choice::hidden(view.attempt))
                input type="search" name="search" aria-label="Text to find" value=[text] required;
                button { "Search" }
            }
        }
    }
}

/// The choice of the attempt, and its state for `assets/js/log.js`.
fn attempt_state(job: &Job, attempt: Option<&Attempt>, view: &View, base: &str) -> Markup {
    let has_started = attempt.is_some_and(|attempt| attempt.started_at.is_some());
    let is_finished = attempt.map_or(job.state, |found| found.state).is_finished();
    let (state, note) = match (has_started, is_finished) {
        (false, false) => (
            "waiting",
            Some("The output appears here once the job has started."),
        ),
        (false, true) => ("finished", Some("The program was never started.")),
        (true, false) => ("running", None),
        (true, true) => ("finished", None),
    };
    let url = |number| view.url(base, |view| view.attempt = Some(number));
    html! {
        div .row data-attempt-state=(state) {
            (attempt_choice::attempts(job, view.attempt.unwrap_or(1), url))
            @if let Some(note) = note { p .muted { (note) } }
        }
    }
}

fn viewer(view: &View, base: &str, part: &window::Part<'_>) -> Markup {
    let (start, end) = (part.range.start, part.range.end);
    let (start, end) = (part.window.offset_of(start), part.window.offset_of(end));
    let parts = view.url(&format!("{base}/part"), |to| to.mark.clone_from(&view.mark));
    html! {
        div #log role="log" aria-live="off" aria-label="Log" tabindex="0" data-parts=(parts) {
            a #earlier href=(view.url(base, |view| view.before = Some(start))) hidden[start == 0] {
                "Earlier output"
            }
            div #parts { (render::part(part, view.mark.as_deref().unwrap_or_default())) }
            a #later href=(view.url(base, |view| view.from = Some(end))) hidden[part.is_last] {
                "Later output"
            }
        }
        p #log-note .alert.warn {}
    }
}

async fn matches(log: &Log, view: &View, base: &str, text: &str) -> Result<Markup> {
    let found = search::search(log, text, view.from.unwrap_or(0)).await?;
    let shown = |offset| {
        view.url(base, |to| {
            (to.from, to.mark) = (Some(offset), Some(text.into()));
        })
    };
    let rows = html! {
        @for item in &found.items {
            tr {
                td .number { a href=(shown(item.offset)) { (item.offset) } }
                td .excerpt { (render::marked(&item.excerpt, text)) }
            }
        }
    };
    let continued = |next| {
        view.url(base, |to| {
            (to.from, to.search) = (Some(next), Some(text.into()));
        })
    };
    Ok(html! {
        (ui::table("Matches", &["#At byte", "Line"], &rows, "The text was not found."))
        @if let Some(next) = found.next {
            p .row {
                "Searched as far as " (format::size(next)) "."
                a .button href=(continued(next)) { "Search further" }
            }
        }
    })
}
