//! The tab with the files of a job.

mod transfer;

use api_types::files::storage::FileRemovalQuery;
use api_types::files::{ArchiveQuery, File, FileKind, FileListQuery, FilePage};
use api_types::jobs::Job;
use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, RawQuery};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use maud::{Markup, Render, html};
use notation::format;
use serde::{Deserialize, Serialize};

use super::{Tab, attempt_choice};
use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::pages::preview::{self, View};
use crate::session::Session;
use crate::ui::{self, field};

/// Entries of a directory on one page.
const PAGE_SIZE: u32 = 100;
/// Directories of a path that are shown: the innermost ones.
const PARENTS_MAX: usize = 8;
/// The directory that the job sees, and in which its owner can change files.
const WORK: &str = "work";
/// The labels of the options of a removal.
const NODE_ONLY: &str = "Free only the node, and leave what is kept readable (--node-only)";
const LOSE_RESULTS: &str = "Remove it even if a copy or another job needs it (--lose-results)";

pub(super) fn routes() -> Router {
    // The API limits the size of each file.
    let upload = post(transfer::upload).layer(DefaultBodyLimit::disable());
    let asks = axum::middleware::from_fn(super::outdated::ask);
    Router::new()
        .route("/jobs/{id}/files", get(list))
        .route("/jobs/{id}/files/view", get(view))
        .route(
            "/jobs/{id}/files/download",
            get(transfer::download).layer(asks.clone()),
        )
        .route(
            "/jobs/{id}/files/archive",
            get(transfer::archive).layer(asks),
        )
        .route("/jobs/{id}/files/upload", upload)
        .route("/jobs/{id}/files/delete", post(delete))
}

/// A file or directory of an attempt.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Location {
    /// Empty for the directory of the attempt.
    pub(super) path: String,
    pub(super) attempt: Option<u32>,
}

impl Location {
    /// The address of an action on it, or of its listing.
    pub(super) fn url(&self, job: &str, action: Option<&str>) -> String {
        let segments: Vec<_> = ["jobs", job, "files"].into_iter().chain(action).collect();
        with_query(&path(&segments), self)
    }

    fn at(&self, path: &str) -> Location {
        Location {
            path: path.to_owned(),
            attempt: self.attempt,
        }
    }

    fn join(&self, name: &str) -> Location {
        self.at(format!("{}/{name}", self.path).trim_start_matches('/'))
    }

    fn parent(&self) -> Location {
        self.at(self.path.rsplit_once('/').map_or("", |(parent, _)| parent))
    }

    fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    fn is_below_work(&self) -> bool {
        self.path
            .split_once('/')
            .is_some_and(|(top, _)| top == WORK)
    }

    /// A `goctl files` command for it.
    fn command(&self, verb: &str, job: &str) -> Vec<String> {
        let mut command = attempt_choice::command(&["files", verb, job], self.attempt);
        command.extend((!self.path.is_empty()).then(|| self.path.clone()));
        command
    }
}

/// The options of a removal.
#[derive(Deserialize)]
struct Consent {
    node_only: Option<bool>,
    lose_results: Option<bool>,
}

#[derive(Deserialize)]
struct ListQuery {
    cursor: Option<String>,
    /// Leads to this task of the array.
    task: Option<u32>,
}

async fn list(
    session: Session,
    Path(id): Path<String>,
    Query(mut directory): Query<Location>,
    Query(query): Query<ListQuery>,
    RawQuery(raw): RawQuery,
) -> Result<Response> {
    // The tab opens on the results. An empty path is the directory above them.
    if !raw
        .unwrap_or_default()
        .split('&')
        .any(|pair| pair.starts_with("path="))
    {
        directory.path = WORK.into();
    }
    if let Some(task) = query.task {
        return Ok(attempt_choice::go_to_task(&id, task, "files").into_response());
    }
    let job = super::load(&session, &id).await?;
    if job.array.is_some() {
        return Ok(attempt_choice::go_to_tasks(&job).into_response());
    }
    let command = directory.command("ls", &job.reference().to_string());
    let content = match attempt_choice::find(&job, directory.attempt)? {
        Some(attempt) => {
            // Links keep to this attempt, also if another one starts.
            let directory = Location {
                attempt: Some(attempt.number),
                ..directory
            };
            listing(&session, &job, &directory, query.cursor).await
        }
        None => html! { p .empty { "A job has files once it has started." } },
    };
    let body = html! { (attempt_choice::task_form(&job, "files")) (ui::live("files", content)) };
    let page = super::frame(&session, &job, Tab::Files, body).await;
    Ok(page.asset("files.js").command(command).into_response())
}

async fn listing(
    session: &Session,
    job: &Job,
    directory: &Location,
    cursor: Option<String>,
) -> Markup {
    let id = job.reference().to_string();
    let mut query = FileListQuery {
        path: Some(directory.path.clone()),
        attempt: directory.attempt,
        cursor,
        limit: Some(PAGE_SIZE),
    };
    let call = session.api.get(&["jobs", &id, "files"]).query(&query);
    let page = call.json::<FilePage>().await;
    let is_owner = session.name() == job.owner;
    let base = path(&["jobs", &id, "files"]);
    let gallery = with_query(
        &format!("/jobs/{}/gallery", job.id),
        &[("path", &directory.path)],
    );
    let attempt_url = |number| with_query(&base, &[("attempt", number)]);
    let header = html! {
        div .row.spread {
            (breadcrumbs(&id, directory))
            div .row {
                (attempt_choice::attempts(job, directory.attempt.unwrap_or(1), attempt_url))
                @if page.is_ok() && is_owner { (upload_dialog(&id, directory)) }
                @if job.task.is_some() { a .button href=(gallery) { "All samples" } }
                @if page.is_ok() { (archive_links(&id, directory)) }
            }
        }
    };
    let page = match page {
        Ok(page) => page,
        Err(error) => return html! { (header) (error) },
    };
    let rows = page.items.iter().enumerate().map(|(index, file)| {
        let location = directory.join(&file.name);
        let is_log = matches!(location.path.as_str(), "stdout.log" | "stderr.log");
        let is_removable = location.is_below_work() || (is_log && job.state.is_finished());
        let dialog = (is_owner && is_removable).then(|| delete_dialog(job, &location, file, index));
        row(&id, &location, file, dialog)
    });
    let rows = html! { @for row in rows { (row) } };
    let columns = ["Name", "#Size", "Changed", "#Actions"];
    (query.cursor, query.limit) = (page.next_cursor, None);
    html! {
        (header)
        @if !page.missing.is_empty() {
            div .alert.warn { @for missing in &page.missing { p { (missing) } } }
        }
        (ui::table("Files", &columns, &rows, "This directory is empty."))
        div .row.spread {
            p .muted {
                "Stored on " (page.node) ". The job sees " code { (WORK) } " as "
                code { "/mnt/go-docker" } "."
            }
            @if query.cursor.is_some() { a .button href=(with_query(&base, &query)) { "Next" } }
        }
    }
}

fn row(id: &str, location: &Location, file: &File, delete: Option<Markup>) -> Markup {
    html! {
        tr {
            td .file-name { @match file.kind {
                FileKind::Directory => a href=(location.url(id, None)) { (file.name) "/" },
                FileKind::File => a href=(location.url(id, Some("view"))) { (file.name) },
                FileKind::Link | FileKind::Other => {
                    (file.name)
                    @if let Some(target) = &file.target { span .muted { " → " (target) } }
                },
            } }
            td .number { @if file.kind == FileKind::File { (format::size(file.size_bytes)) } }
            td { (ui::ago(&file.modified_at)) }
            td { div .row.file-actions {
                @if file.kind == FileKind::File {
                    a .button.small href=(location.url(id, Some("download"))) { "Download" }
                }
                @if let Some(dialog) = delete { (dialog) }
            } }
        }
    }
}

/// The path, with a link to each directory above it.
fn breadcrumbs(id: &str, location: &Location) -> Markup {
    let parents = std::iter::successors(Some(location.parent()), |at| Some(at.parent()));
    let parents = parents.take_while(|parent| !parent.path.is_empty());
    let parents: Vec<_> = parents.take(PARENTS_MAX).collect();
    let is_shortened = parents.last().is_some_and(|top| top.path.contains('/'));
    html! {
        nav .file-path aria-label="Path" {
            a href=(location.at("").url(id, None)) { "job " (id) } " / "
            @if is_shortened { "… / " }
            @for parent in parents.iter().rev() {
                a href=(parent.url(id, None)) { (format::sanitize(parent.name())) } " / "
            }
            (format::sanitize(location.name()))
        }
    }
}

fn archive_links(id: &str, directory: &Location) -> Markup {
    let url = |format: &str| {
        let query = ArchiveQuery {
            path: Some(directory.path.clone()),
            attempt: directory.attempt,
            format: Some(format.into()),
        };
        with_query(&path(&["jobs", id, "files", "archive"]), &query)
    };
    html! {
        a .button href=(url("zip")) { "Download as zip" }
        a .button href=(url("tar.gz")) aria-label="Download as tar.gz" { "tar.gz" }
    }
}

fn upload_dialog(id: &str, directory: &Location) -> Markup {
    let target = match directory.is_below_work() {
        true => directory.clone(),
        false => directory.at(WORK),
    };
    let action = target.url(id, Some("upload"));
    let path = target.join("FILE").path;
    let command = attempt_choice::command(&["files", "put", id, "FILE", &path], target.attempt);
    let content = html! {
        form .form method="post" enctype="multipart/form-data" action=(action) hx-post=(action)
            hx-sync="this:drop" hx-target="find .form-error" {
            input type="file" name="file" aria-label="Files to upload" multiple required;
            p .muted {
                "They are put into " code { (target.path) } ", and replace files of the same name."
                " A rerun does not get them: attach inputs with Correct and run again."
            }
            progress aria-label="Upload" hidden {}
            div { button .primary { "Upload" } }
            div .form-error {}
        }
        (ui::copyable(&ui::command_line(command)))
    };
    ui::dialog("upload", "Upload …", "Upload files", content)
}

fn delete_dialog(job: &Job, location: &Location, file: &File, index: usize) -> Markup {
    let id = &job.reference().to_string();
    let warning = html! {
        p {
            code { (location.path) }
            @if file.kind == FileKind::Directory { " and all files in it" }
            " will be removed. This cannot be undone."
        }
        @if job.state.is_finished() {
            details {
                summary { "If it is kept, or needed" }
                (field::checkbox(NODE_ONLY, "node_only", "true", false))
                (field::checkbox(LOSE_RESULTS, "lose_results", "true", false))
            }
        }
    };
    let content = html! {
        (ui::destructive_form(&location.url(id, Some("delete")), "Remove", warning))
        (ui::copyable(&ui::command_line(location.command("rm", id))))
    };
    ui::dialog(&format!("delete-{index}"), "Remove …", "Remove", content)
}

async fn view(
    session: Session,
    Path(id): Path<String>,
    Query(file): Query<Location>,
) -> Result<Page> {
    let job = super::load(&session, &id).await?;
    let id = job.reference().to_string();
    let view = View::of_job(&session, job.reference(), file.attempt, &file.path).await?;
    let preview = preview::render(&session, &view, &file.path).await;
    let gallery = with_query(
        &format!("/jobs/{}/gallery", job.id),
        &[("path", &file.path)],
    );
    let body = html! {
        div .row.spread {
            (breadcrumbs(&id, &file))
            @if job.task.is_some() { a href=(gallery) { "Show for all samples" } }
            @if preview.is_ok() { a .button href=(file.url(&id, Some("download"))) { "Download" } }
        }
        (preview.unwrap_or_else(|error| error.render()))
    };
    let page = super::frame(&session, &job, Tab::Files, body).await;
    Ok(page.command(file.command("get", &id)))
}

async fn delete(
    session: Session,
    Path(id): Path<String>,
    Query(file): Query<Location>,
    Form(consent): Form<Consent>,
) -> Result<Redirect> {
    let query = FileRemovalQuery {
        path: file.path.clone(),
        attempt: file.attempt,
        node_only: consent.node_only,
        lose_results: consent.lose_results,
    };
    let call = session.api.delete(&["jobs", &id, "files", "content"]);
    call.query(&query).send().await?;
    let notice = if consent.node_only == Some(true) {
        format!("Freed {} on its node. What is kept stays.", file.path)
    } else {
        format!("Removed {}.", file.path)
    };
    Ok(Redirect::to(file.parent().url(&id, None)).notice(notice))
}
