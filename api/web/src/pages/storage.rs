//! What outlasts a job: kept results, images, shared jobs, and volumes.

use api_types::files::kept::{KeptList, KeptState};
use api_types::files::share::ShareList;
use api_types::files::storage::LossList;
use api_types::files::stored_image::{StoredImageList, StoredImageQuery};
use api_types::files::volume::VolumeList;
use api_types::users::Role;
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};
use notation::format;
use serde::Deserialize;

use super::disks;
use super::losses::{self, Confirmed};
use crate::api::{path, with_query};
use crate::error::Result;
use crate::form::{Query, Redirect};
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, disk};

const ROWS: usize = ROWS_PER_PAGE as usize;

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
}

async fn show(session: Session, Query(Position { skip }): Query<Position>) -> Result<Page> {
    let kept: KeptList = session.api.get(&["kept"]).json().await?;
    let shares: ShareList = session.api.get(&["shares"]).json().await?;
    let images: StoredImageList = session.api.get(&["stored-images"]).json().await?;
    let volumes: VolumeList = session.api.get(&["volumes"]).json().await?;
    let volumes = html! {
        @for volume in &volumes.items { tr {
            td { a href=(path(&["storage", &volume.name])) { (volume.name) } }
            td .wrap {
                code { (volume.mount_path) } @if !volume.writable { " read-only" }
            }
            td .wrap { (disk::bar(volume.disk)) }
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
        &["Name", "In jobs", "Space"],
        &volumes,
        "You have no volumes.",
    );
    let shared = ui::table(
        "Shared jobs",
        &["Job", "Name", "Owner", "Guests"],
        &shared,
        "No jobs are shared.",
    );
    let actions = html! {
        @if session.has_role(Role::Admin) { a .button href=(disks::PATH) { "Storage by person" } }
    };
    let lengths = [kept.items.len(), shares.items.len(), images.items.len()];
    let next = skip.saturating_add(ROWS);
    let body = html! {
        (ui::card("Volumes", html! { div .stacked { (volumes) } }))
        (ui::card("Kept results", kept_table(&kept, skip)))
        (ui::card("Images", image_table(&images, session.name(), skip)))
        (ui::card("Shared jobs", shared))
        @if lengths.into_iter().any(|length| length > next) {
            p { a .button href={ "/storage?skip=" (next) } { "More" } }
        }
    };
    Ok(Page::new("Storage", body)
        .actions(actions)
        .command(["volumes"])
        .command(["keep"])
        .command(["images", "stored"])
        .command(["share"]))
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
    Ok(page.command(["images", "rm", "--force", &name]))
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
        .query(&[("name", query.name), ("force", confirmed.to_string())])
        .send()
        .await?;
    Ok(Redirect::to("/storage").notice("The image is removed."))
}

fn kept_table(list: &KeptList, skip: usize) -> Markup {
    let consequence = |job: u64| {
        html! {
            p { "This deletes " (notation::kept::removed_with(job, &list.items)) "." }
            p .muted { "Files that are still on a node stay until that node deletes them." }
        }
    };
    let without_inputs = html! { p { "Its results stay. Its uploads expire, and a rerun fails." } };
    let items = notation::kept::with_repairs(&list.items);
    let rows = html! {
        @for kept in items.iter().rev().skip(skip).take(ROWS) { tr {
            td { a href={ "/jobs/" (kept.job) } { (kept.job) } }
            td .clip { (kept.name) }
            td .wrap { (notation::kept::describe_in_words(kept)) }
            td { div .row {
                (ui::confirmation(&format!("/jobs/{}/unkeep", kept.job), "Remove",
                    &format!("the kept results of job {}", kept.job), consequence(kept.job)))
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
        @let columns = ["Job", "Name", "Kept", "Actions"];
        div .stacked { (ui::table("Kept results", &columns, &rows, "Nothing is kept.")) }
        @if list.items.iter().any(|kept| kept.state == KeptState::Pending) {
            p { "A job is copied once it has finished. " a href="/storage" { "Check again" } }
        }
    }
}
