//! What outlasts a job: kept results, images, shared jobs, and the files of volumes.

use api_types::files::kept::{KeptList, KeptState};
use api_types::files::record::VolumeFilesQuery;
use api_types::files::share::ShareList;
use api_types::files::storage::{LossList, StorageList};
use api_types::files::stored_image::{StoredImageList, StoredImageQuery};
use api_types::files::volume::VolumeList;
use api_types::files::{FileKind, FilePage};
use api_types::users::Role;
use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use maud::{Markup, Render, html};
use notation::format;
use serde::Deserialize;

use super::losses::{self, Confirmed};
use super::preview::{self, View};
use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::{Query, Redirect};
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::session::Session;
use crate::ui;

const ROWS: usize = ROWS_PER_PAGE as usize;
/// Directories of a path that are links: the innermost ones.
const PARENTS_MAX: usize = 8;

#[derive(Deserialize)]
struct Position {
    /// The rows that all lists leave out.
    #[serde(default)]
    skip: usize,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/storage", get(show))
        .route("/images/remove", get(ask_about_image).post(remove_image))
        .route("/storage/{volume}", get(list))
        .route("/storage/{volume}/view", get(view))
}

async fn show(session: Session, Query(Position { skip }): Query<Position>) -> Result<Page> {
    let kept: KeptList = session.api.get(&["kept"]).json().await?;
    let shares: ShareList = session.api.get(&["shares"]).json().await?;
    let images: StoredImageList = session.api.get(&["stored-images"]).json().await?;
    let volumes: VolumeList = session.api.get(&["volumes"]).json().await?;
    let volumes = html! {
        @for volume in &volumes.items { tr {
            td { a href=(path(&["storage", &volume.name])) { (volume.name) } }
            td { code { (volume.mount_path) } @if !volume.writable { " read-only" } }
        } }
    };
    let shared = html! {
        @for share in shares.items.iter().skip(skip).take(ROWS) { tr {
            td { a href={ "/jobs/" (share.job) } { (share.job) } }
            td .clip { (share.name) }
            td { (share.owner) }
            td .clip { (share.guests.join(", ")) }
        } }
    };
    let volumes = ui::table(
        "Volumes",
        &["Name", "In jobs"],
        &volumes,
        "You have no volumes.",
    );
    let shared = ui::table(
        "Shared jobs",
        &["Job", "Name", "Owner", "Guests"],
        &shared,
        "No jobs are shared.",
    );
    let mut users = StorageList::default();
    if session.has_role(Role::Admin) {
        users = session.api.get(&["storage"]).json().await?;
    }
    let lengths = [
        kept.items.len(),
        shares.items.len(),
        images.items.len(),
        users.items.len(),
    ];
    let next = skip.saturating_add(ROWS);
    let body = html! {
        (ui::card("Volumes", volumes))
        (ui::card("Kept results", kept_table(&kept, skip)))
        (ui::card("Images", image_table(&images, session.name(), skip)))
        (ui::card("Shared jobs", shared))
        @if !users.items.is_empty() { (ui::card("All users", user_table(&users, skip))) }
        @if lengths.into_iter().any(|length| length > next) {
            p { a .button href={ "/storage?skip=" (next) } { "More" } }
        }
    };
    Ok(Page::new("Storage", body)
        .command(["volumes"])
        .command(["keep"])
        .command(["images", "stored"])
        .command(["share"]))
}

fn user_table(list: &StorageList, skip: usize) -> Markup {
    let rows = html! {
        @for own in list.items.iter().skip(skip).take(ROWS) { tr {
            td { (own.user) @if own.disabled { " (disabled)" } }
            td .number { (own.kept_jobs) }
            td .number { (own.failing_jobs) }
            td .number { (format::size(own.kept_bytes)) }
            td .number { (format::size(own.image_bytes)) }
            td .number { (format::size(own.upload_bytes)) }
        } }
    };
    let columns = [
        "User",
        "#Kept jobs",
        "#Failing",
        "#Kept",
        "#Images",
        "#Uploads",
    ];
    ui::table(
        "All users",
        &columns,
        &rows,
        "No further user stores anything.",
    )
}

fn image_table(list: &StoredImageList, user: &str, skip: usize) -> Markup {
    let consequence = html! { p { "No job can then use it." } };
    let rows = html! {
        @for image in list.items.iter().skip(skip).take(ROWS) { tr {
            td .file-name { (image.name) }
            td { (image.state) }
            td .number { (format::size(image.size_bytes)) }
            td .clip { (image.projects.join(", ")) }
            td { @if image.owner == user {
                @let action = with_query("/images/remove", &[("name", &image.name)]);
                (ui::confirmation(&action, "Remove", &image.name, consequence.clone()))
            } }
        } }
    };
    ui::table(
        "Images",
        &["Name", "State", "#Size", "Projects", "Actions"],
        &rows,
        "You have stored no image.",
    )
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

async fn losses_of(session: &Session, image: &str) -> Result<LossList> {
    session
        .api
        .get(&["stored-images:losses"])
        .query(&[("name", image)])
        .json()
        .await
}

async fn ask_about_image(session: Session, Query(Named { name }): Query<Named>) -> Result<Page> {
    let action = with_query("/images/remove", &[("name", &*name), ("confirmed", "true")]);
    let page = losses::page(&name, &losses_of(&session, &name).await?, &action);
    Ok(page.command(["images", "rm", &name]))
}

async fn remove_image(
    session: Session,
    Query(Named { name }): Query<Named>,
    Query(Confirmed { confirmed }): Query<Confirmed>,
) -> Result<Redirect> {
    let query = StoredImageQuery { name };
    if !confirmed && losses_of(&session, &query.name).await? != LossList::default() {
        return Ok(Redirect::to(with_query("/images/remove", &query)));
    }
    session
        .api
        .delete(&["stored-images"])
        .query(&query)
        .send()
        .await?;
    Ok(Redirect::to("/storage").notice("The image is removed."))
}

fn kept_table(list: &KeptList, skip: usize) -> Markup {
    let consequence = html! { p { "What its nodes no longer have is then lost." } };
    let without_inputs = html! { p { "Its results stay. Its uploads expire, and a rerun fails." } };
    let items = notation::kept::with_repairs(&list.items);
    let rows = html! {
        @for kept in items.iter().rev().skip(skip).take(ROWS) { tr {
            td { a href={ "/jobs/" (kept.job) } { (kept.job) } }
            td .clip { (kept.name) }
            td .sentence { (notation::kept::describe(kept)) }
            td { div .row {
                (ui::confirmation(&format!("/jobs/{}/unkeep", kept.job), "Remove",
                    &format!("the kept results of job {}", kept.job), consequence.clone()))
                @if !kept.inputs_removed {
                    (ui::confirmation(&format!("/jobs/{}/unkeep-inputs", kept.job),
                        "Give up inputs", &format!("of job {}", kept.job), without_inputs.clone()))
                }
            } }
        } }
    };
    let text = format!(
        "{} of {}",
        format::size(list.usage_bytes),
        format::size(list.quota_bytes)
    );
    html! {
        (ui::meter("Quota", list.usage_bytes as f64, list.quota_bytes as f64, &text))
        (ui::table("Kept results", &["Job", "Name", "Kept", "Actions"], &rows, "Nothing is kept."))
        @if list.items.iter().any(|kept| kept.state == KeptState::Pending) {
            p { "A job is copied once it has finished. " a href="/storage" { "Check again" } }
        }
    }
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
                FileKind::File => a href=(link(&["view"], &file.name)) { (file.name) },
                FileKind::Link | FileKind::Other => (file.name),
            } }
            td .number { @if file.kind == FileKind::File { (format::size(file.size_bytes)) } }
            td { (ui::ago(&file.modified_at)) }
        } }
    };
    let body = html! {
        (breadcrumbs(&volume, &query))
        (ui::table("Files", &["Name", "#Size", "Changed"], &rows, "This directory is empty."))
        div .row.spread {
            p .muted { "Read on " (page.node) "." }
            @if query.cursor.is_some() {
                a .button href=(with_query(&path(&["storage", &volume]), &query)) { "Next" }
            }
        }
    };
    Ok(Page::new(format!("Volume {volume}"), body).command([
        "files",
        "ls",
        &format!("{volume}:{dir}"),
    ]))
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
