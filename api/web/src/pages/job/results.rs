//! What a job has written: on its overview, and for an array one file across all its samples.

pub(super) mod access;
mod expiry;
mod sample_table;
mod written;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use api_types::files::ArchiveQuery;
use api_types::files::record::FileRecord;
use api_types::jobs::{Job, JobRef, JobState};
use axum::Router;
use axum::extract::Path;
use axum::response::Response;
use axum::routing::get;
use maud::{Markup, Render, html};
use notation::format;
use notation::outcome::{count_tasks, has_failed};
use serde::Deserialize;
use tokio::time::timeout;

use self::written::Task;
use super::files::Location;
use super::{NODE_TIMEOUT, Tab, frame, job_link, load};
use crate::api::with_query;
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::pages::preview::{View, is_html, is_image};
use crate::session::Session;
use crate::ui;

/// Files and figures on the overview.
const FILES_MAX: usize = 15;
const FIGURES_MAX: usize = 4;
/// Tasks on one page of a gallery.
const GALLERY_TASKS: usize = 60;
const WORK: &str = "work";

/// What the overview of a job shows of its results. Both parts may be empty.
#[derive(Default)]
pub(super) struct Overview {
    pub(super) card: Markup,
    /// The main button of a job that has succeeded and written an HTML report.
    pub(super) report_button: Markup,
}

#[derive(Deserialize)]
struct GalleryQuery {
    path: String,
    from: Option<u32>,
}

pub(super) fn routes() -> Router {
    let asks = axum::middleware::from_fn(super::outdated::ask);
    access::routes()
        .route("/jobs/{id}/gallery", get(gallery))
        .route("/jobs/{id}/results", get(archive).layer(asks))
}

/// The files that a finished job has written. For an array, those of one task stand for all.
pub(super) async fn overview(session: &Session, job: &Job) -> Overview {
    let lineage = job.lineage.clone().unwrap_or_default();
    let has_others = job.array.is_some() && lineage.counts.is_some();
    if !job.state.is_finished() || job.started_at.is_none() && !has_others {
        return Overview::default();
    }
    let kept = lineage.kept.iter().flat_map(|kept| {
        kept.paths
            .iter()
            .filter(|path| *path != "." && !kept.empty_paths.contains(path))
    });
    let mut tops = Vec::from_iter(kept.map(|path| format!("{WORK}/{path}")));
    let (mut examples, mut problem) = (Vec::new(), html! {});
    match example(session, job, WORK).await {
        Ok(None) => return Overview::default(),
        Ok(Some(task)) => {
            if let Some(reason) = &task.problem {
                problem = html! { p .alert.warn { "Not all files can be read: " (reason) } };
            }
            examples.push(task);
            tops.insert(0, WORK.into());
        }
        Err(reason) => {
            for top in &tops {
                match example(session, job, top).await {
                    Ok(task) => examples.extend(task),
                    Err(_) => break,
                }
            }
            let what = if examples.is_empty() {
                "Its files"
            } else {
                "Files that are not kept"
            };
            problem = html! { p .muted { (what) " cannot be listed here: " (reason) } };
        }
    }
    let has_succeeded = match job.array {
        Some(_) => notation::rerun::joint_state(job) == JobState::Succeeded,
        None => job.state == JobState::Succeeded,
    };
    let report_button = html! { @if has_succeeded { (report_button(job, &examples)) } };
    let has_samples = examples.iter().any(|task| task.sample.is_some());
    if job.array.is_none() && !has_succeeded {
        tops.clear();
    }
    let base = format!("/jobs/{}/results", job.reference());
    let card = html! {
        section #results .card {
            div .row.spread {
                h2 { "Results" }
                div .row { @for top in &tops {
                    a .button href=(with_query(&base, &[("path", &**top), ("format", "zip")])) {
                        "Download " (top.strip_prefix("work/").unwrap_or("all"))
                    }
                } }
            }
            @if let Some(repair) = lineage.repaired_by.last() {
                p { "Job " (job_link(*repair)) " is a repair. Downloads have the newest success." }
            }
            @if !has_succeeded && job.array.is_some() {
                p .alert.warn { (left_out(job, has_samples)) }
            } @else if !has_succeeded {
                p .alert.warn { "It did not succeed, so its files may be incomplete or wrong." }
            }
            (problem)
            @for task in examples { (files(session, job, task).await) }
            (expiry::line(session, job).await)
        }
    };
    Overview {
        card,
        report_button,
    }
}

/// Leads to the HTML file that is most likely the report. In an array, each task has its own.
fn report_button(job: &Job, examples: &[Task]) -> Markup {
    let files = examples
        .iter()
        .flat_map(|task| task.files.iter().map(move |file| (task, file)));
    let pages = files.filter(|(_, file)| is_html(&file.path) && !is_byproduct(&file.path));
    let report = pages.min_by_key(|(_, file)| report_rank(&file.path));
    html! {
        @if let Some((task, file)) = report {
            @if job.array.is_some() {
                a #open-report .button.primary href=(gallery_url(job.id, &file.path)) {
                    "Open reports"
                }
            } @else {
                a #open-report .button.primary href=(file_url(task.id, file)) { "Open report" }
            }
        }
    }
}

/// Puts pages that are named like a report first, and then those in the fewest folders.
fn report_rank(path: &str) -> (bool, usize, bool) {
    let path = path.to_ascii_lowercase();
    let is_index = path.ends_with("/index.html");
    let is_named = is_index || path.contains("report");
    (!is_named, path.matches('/').count(), !is_index)
}

/// True for hidden files and for the caches of interpreters, which nobody wants to open.
fn is_byproduct(path: &str) -> bool {
    path.contains("/.") || path.contains("/__pycache__/") || path.ends_with(".pyc")
}

/// Says how many tasks of an array have no result.
fn left_out(job: &Job, has_samples: bool) -> String {
    let counts = job.lineage.as_ref().and_then(|lineage| lineage.counts);
    let unsuccessful = count_tasks(job, |state| state != JobState::Succeeded);
    let count = counts.map_or(unsuccessful, |own| own.tasks.saturating_sub(own.succeeded));
    let is_repairing = counts.is_some_and(|counts| counts.unfinished > 0);
    let state = if is_repairing {
        "failed or unfinished"
    } else if unsuccessful > 0 && count_tasks(job, has_failed) == unsuccessful {
        "failed"
    } else {
        "unsuccessful"
    };
    let noun = if has_samples { "sample" } else { "task" };
    let verb = if count == 1 { " is" } else { "s are" };
    let count = format::grouped(count);
    format!("{count} {state} {noun}{verb} not in the download.")
}

/// The job, or the first successful task of an array that has files. Fails with a reason.
async fn example(session: &Session, job: &Job, path: &str) -> Result<Option<Task>, String> {
    let is_example =
        |task: &Task| !task.files.is_empty() && (job.array.is_none() || task.state.is_none());
    let read = written::read(session, job, path, 0, |tasks| {
        tasks.last().is_some_and(is_example)
    });
    let read = timeout(NODE_TIMEOUT, Box::pin(read))
        .await
        .map_err(|_| "a node does not respond")?;
    let (mut tasks, _) = read.map_err(|error| error.0.detail.clone())?;
    match tasks.pop_if(|task| is_example(task)) {
        None => tasks
            .into_iter()
            .find_map(|task| task.problem)
            .map_or(Ok(None), Err),
        found => Ok(found),
    }
}

async fn files(session: &Session, job: &Job, mut task: Task) -> Markup {
    // A report comes before the many files that it loads.
    task.files
        .sort_by_key(|file| (is_byproduct(&file.path), file.path.matches('/').count()));
    let link = |file: &FileRecord| match job.array {
        Some(_) => gallery_url(job.id, &file.path),
        None => file_url(task.id, file),
    };
    let shown = &task.files[..task.files.len().min(FILES_MAX)];
    let rows = html! {
        @for file in shown { tr {
            td .file-name { a href=(link(file)) { (name(&file.path)) } }
            td .number { (format::size(file.size_bytes)) }
        } }
    };
    let figures = Vec::from_iter(
        shown
            .iter()
            .filter(|file| is_image(&file.path, file.size_bytes))
            .take(FIGURES_MAX),
    );
    html! {
        @if job.array.is_some() {
            p .muted { "The files of " (label(&task)) ". Choose one to see it for all samples." }
        }
        @if !figures.is_empty() {
            div .gallery { @for file in figures {
                @if let Ok(view) = View::of_job(session, task.id, None, &file.path).await {
                    a href=(link(file)) { img src=(view.url(&file.path)) alt=(name(&file.path)); }
                }
            } }
        }
        (ui::table("Written files", &["Name", "#Size"], &rows, ""))
        @if shown.len() < task.files.len() || !task.is_complete {
            p { a href={ "/jobs/" (task.id) "/files" } { "Show all files" } }
        }
    }
}

async fn gallery(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<GalleryQuery>,
) -> Result<Page> {
    let job = load(&session, &id).await?;
    let (path, is_full) = (&query.path, |tasks: &[Task]| tasks.len() == GALLERY_TASKS);
    let (tasks, next) = Box::pin(written::read(
        &session,
        &job,
        path,
        query.from.unwrap_or(0),
        is_full,
    ))
    .await?;
    let mut views = BTreeMap::new();
    for task in &tasks {
        if let Some(image) = first_image(task)
            && let Entry::Vacant(place) = views.entry((task.id.job, image.path.as_str()))
        {
            place.insert(View::of_job(&session, task.id.job.into(), None, &image.path).await?);
        }
    }
    let zip = with_query(
        &format!("/jobs/{}/results", job.id),
        &[("path", &**path), ("format", "zip")],
    );
    let body = html! {
        div .row.spread { h2 { (name(path)) } a .button href=(zip) { "Download for all samples" } }
        @if views.is_empty() {
            (sample_table::render(&session, &tasks, path).await)
        } @else {
            div .gallery { @for task in &tasks {
                figure { (tile(task, &views)) figcaption { (label(task)) } }
            } }
        }
        @if let Some(next) = next {
            p { a .button href={ (gallery_url(job.id, path)) "&from=" (next) } { "Next" } }
        }
    };
    Ok(frame(&session, &job, Tab::Overview, body).await.command([
        "files",
        "get",
        &job.id.to_string(),
        path,
    ]))
}

/// The file of a task, or its first image if the gallery is that of a folder.
/// `views` has the view of each image, by job and path.
fn tile(task: &Task, views: &BTreeMap<(u64, &str), View>) -> Markup {
    let Some(file) = first_image(task)
        .or(task.files.first())
        .filter(|_| task.state.is_none())
    else {
        return html! { p .empty { (absence(task)) } };
    };
    let view = first_image(task).and_then(|image| views.get(&(task.id.job, image.path.as_str())));
    html! {
        a href=(file_url(task.id, file)) {
            @if let Some(view) = view {
                img src=(view.url(&path_in_view(task, &file.path))) loading="lazy"
                    alt=(name(&file.path));
            } @else {
                (name(&file.path)) " (" (format::size(file.size_bytes)) ")"
            }
        }
    }
}

/// Why a task has no file to show.
fn absence(task: &Task) -> &str {
    let reason = task.state.or(task.problem.as_deref());
    reason.unwrap_or("not written")
}

/// The view of an array has a folder for each task.
fn path_in_view(task: &Task, path: &str) -> String {
    match task.id.task {
        Some(index) => format!("{index}/{path}"),
        None => path.into(),
    }
}

fn first_image(task: &Task) -> Option<&FileRecord> {
    let mut files = task.files.iter();
    files.find(|file| is_image(&file.path, file.size_bytes))
}

async fn archive(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<ArchiveQuery>,
) -> Result<Response> {
    session
        .api
        .get(&["jobs", &id, "tasks", "archive"])
        .query(&query)
        .send()
        .await
}

fn gallery_url(job: u64, path: &str) -> String {
    with_query(&format!("/jobs/{job}/gallery"), &[("path", path)])
}

fn file_url(task: JobRef, file: &FileRecord) -> String {
    Location {
        path: file.path.clone(),
        attempt: None,
    }
    .url(&task.to_string(), Some("view"))
}

fn label(task: &Task) -> impl Render {
    html! { (job_link(task.id)) @if let Some(sample) = &task.sample { " " (ui::line(sample)) } }
}

fn name(path: &str) -> &str {
    path.strip_prefix("work/").unwrap_or(path)
}
