//! The files of a volume: its folders, uploads into them, and the preview of a file.

mod transfer;

use api_types::files::record::VolumeFilesQuery;
use api_types::files::volume::Volume;
use api_types::files::{FileKind, FilePage};
use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use maud::{Markup, Render, html};
use notation::format;

use super::preview::{self, View};
use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

/// Directories of a path that are links: the innermost ones.
const PARENTS_MAX: usize = 8;
/// What the name of a partial file begins and ends with (ADR 69).
const PARTIAL_PREFIX: &str = ".go-copy-";
const PARTIAL_SUFFIX: &str = ".part";

pub(super) fn routes() -> Router {
    Router::new()
        .route("/storage/{volume}", get(list))
        .route("/storage/{volume}/view", get(view))
        .merge(transfer::routes())
}

async fn list(
    session: Session,
    Path(volume): Path<String>,
    Query(query): Query<VolumeFilesQuery>,
) -> Result<Page> {
    let page: FilePage = session
        .api
        .get(&["volumes", &volume, "files"])
        .query(&query)
        .json()
        .await?;
    let details: Volume = session.api.get(&["volumes", &volume]).json().await?;
    let upload = details
        .writable
        .then(|| upload_form(session.name(), &details, &query));
    // Other nodes may have other files in this volume.
    let query = VolumeFilesQuery {
        node: Some(page.node.clone()),
        cursor: page.next_cursor,
        ..query
    };
    let dir = query.path.as_deref().unwrap_or_default();
    let link = |action: &[&str], name: &str| {
        let file = format!("{dir}/{name}");
        url(
            &[&["storage", &*volume], action].concat(),
            &query,
            file.trim_start_matches('/'),
        )
    };
    let rows = html! {
        @for file in &page.items { tr {
            td .file-name { @match file.kind {
                FileKind::Directory => a href=(link(&[], &file.name)) { (file.name) "/" },
                FileKind::File if is_partial(&file.name) => {
                    span .muted { (file.name) " (unfinished upload)" }
                },
                FileKind::File => a href=(link(&["view"], &file.name)) { (file.name) },
                FileKind::Link | FileKind::Other => (file.name),
            } }
            td .number { @if file.kind == FileKind::File { (format::size(file.size_bytes)) } }
            td { (ui::ago(&file.modified_at)) }
        } }
    };
    let body = html! {
        (breadcrumbs(&volume, &query))
        @if let Some(upload) = upload { (upload) }
        div #volume-files .stack {
            (ui::table("Files", &["Name", "#Size", "Changed"], &rows, "This folder is empty."))
            div .row.spread {
                p .muted { "Read on " (page.node) "." }
                @if query.cursor.is_some() {
                    a .button href=(with_query(&path(&["storage", &volume]), &query)) { "Next" }
                }
            }
        }
    };
    let mut page = Page::new(format!("Volume {volume}"), body);
    if details.writable {
        page = page.asset("volume.js");
    }
    Ok(page.command(["files", "ls", &format!("{volume}:{dir}")]))
}

fn is_partial(name: &str) -> bool {
    name.starts_with(PARTIAL_PREFIX) && name.ends_with(PARTIAL_SUFFIX)
}

/// The controls of `assets/js/volume.js`.
fn upload_form(user: &str, volume: &Volume, query: &VolumeFilesQuery) -> Markup {
    // If all nodes have the same files, an upload outlasts the node that has listed them.
    let is_shared = volume.assume_shared || volume.shared == Some(true);
    let node = if is_shared { None } else { query.node.as_ref() };
    let new_folder = html! {
        form #new-folder .form {
            (field::text("Name", "name").autocomplete("off").required())
            div { button .primary { "Create" } }
            div .form-error {}
        }
    };
    html! {
        section #volume-upload .card.needs-script aria-label="Upload" data-user=(user)
            data-volume=(volume.name) data-path=[&query.path] data-project=[&query.project]
            data-node=[node] {
            fieldset .row {
                label .button { "Upload files" input .hidden-label type="file" multiple; }
                label .button {
                    "Upload a folder" input .hidden-label type="file" webkitdirectory;
                }
                (ui::dialog("new-folder-dialog", "New folder", "New folder", new_folder))
                span .muted { "Or drop files and folders onto this page." }
            }
            div #upload-progress hidden {
                progress aria-label="Upload progress" {}
                button type="button" { "Cancel" }
                p { strong #upload-bytes {} " " span #upload-step {} }
            }
            div #upload-question .alert.warn role="alert" hidden {
                p {}
                div .row {
                    button type="button" value="skip" { "Skip" }
                    button .danger type="button" value="replace" { "Replace" }
                }
            }
            div #upload-outcome aria-live="polite" {}
        }
    }
}

async fn view(
    session: Session,
    Path(volume): Path<String>,
    Query(query): Query<VolumeFilesQuery>,
) -> Result<Page> {
    let view: View = session
        .api
        .get(&["volumes", &volume, "view"])
        .query(&query)
        .json()
        .await?;
    let file = query.path.as_deref().unwrap_or_default();
    let body = html! {
        div .row.spread {
            (breadcrumbs(&volume, &query))
            a .button href={ (view.url(file)) "?download" } { "Download" }
        }
        (preview::render(&session, &view, file).await.unwrap_or_else(|error| error.render()))
    };
    Ok(Page::new(format!("Volume {volume}"), body).command([
        "cp",
        &format!("{volume}:{file}"),
        ".",
    ]))
}

fn breadcrumbs(volume: &str, query: &VolumeFilesQuery) -> Markup {
    let path = query.path.as_deref().unwrap_or_default();
    let name = |path: &str| format::sanitize(path.rsplit('/').next().unwrap_or_default());
    let parents = Vec::from_iter(
        path.rmatch_indices('/')
            .take(PARENTS_MAX)
            .map(|(end, _)| &path[..end]),
    );
    html! {
        nav .file-path aria-label="Path" {
            a href=(url(&["storage", volume], query, "")) { (volume) } " / "
            @for parent in parents.into_iter().rev() {
                a href=(url(&["storage", volume], query, parent)) { (name(parent)) } " / "
            }
            (name(path))
        }
    }
}

fn url(segments: &[&str], query: &VolumeFilesQuery, file: &str) -> String {
    with_query(
        &path(segments),
        &VolumeFilesQuery {
            path: Some(file.into()),
            cursor: None,
            ..query.clone()
        },
    )
}
