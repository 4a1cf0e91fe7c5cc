//! The free space of nodes and volumes, and what each user stores, for operators.

use std::cmp::Reverse;

use api_types::files::storage::{StorageList, StorageQuery, UserStorage};
use api_types::files::volume::VolumeList;
use api_types::nodes::{DiskSpace, NodeList};
use api_types::users::Role;
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};
use notation::format;

use crate::api::path;
use crate::error::Result;
use crate::form::Query;
use crate::page::Page;
use crate::session::Session;
use crate::ui::pager::{PageNumber, paginate};
use crate::ui::{self, Tone, disk};

pub(super) const PATH: &str = "/admin/storage";
/// File systems that the page lists.
const DISKS_MAX: usize = 20;

/// The file system of a node or a volume.
pub(super) struct Disk {
    name: String,
    url: String,
    pub(super) space: DiskSpace,
}

impl Disk {
    pub(super) fn link(&self) -> Markup {
        html! { a href=(self.url) { (self.name) } }
    }
}

pub(super) fn routes() -> Router {
    Router::new().route(PATH, get(show))
}

/// The file systems that nodes have measured, the fullest first.
pub(super) async fn fullest(session: &Session) -> Result<Vec<Disk>> {
    let nodes: NodeList = session.api.get(&["nodes"]).json().await?;
    let volumes: VolumeList = session.api.get(&["volumes"]).json().await?;
    let disk = |kind: &str, page: &str, name: &str, space: Option<DiskSpace>| {
        Some(Disk {
            name: format!("{kind} {name}"),
            url: path(&[page, name]),
            space: space?,
        })
    };
    let nodes = nodes.items.iter();
    let nodes = nodes.filter_map(|node| disk("Node", "nodes", &node.name, node.disk));
    let volumes = volumes.items.iter();
    let volumes = volumes.filter_map(|volume| disk("Volume", "storage", &volume.name, volume.disk));
    let mut disks = Vec::from_iter(nodes.chain(volumes));
    // Whole percents keep nodes that share a disk in the order of their IDs.
    let percent = |disk: &Disk| (100.0 * disk.space.available_ratio()).floor();
    disks.sort_by(|a, b| percent(a).total_cmp(&percent(b)));
    Ok(disks)
}

/// The first `count` file systems, each with a bar.
pub(super) fn list(disks: &[Disk], count: usize) -> Markup {
    html! {
        @if disks.is_empty() {
            p .muted { "No node has reported its disks to this head." }
        } @else {
            dl .amounts.disks {
                @for disk in disks.iter().take(count) {
                    dt .clip { (disk.link()) } dd { (disk::bar(Some(disk.space))) }
                }
            }
        }
        @if disks.len() > count { small { "The " (count) " fullest of " (disks.len()) "." } }
    }
}

async fn show(session: Session, Query(query): Query<PageNumber>) -> Result<Page> {
    session.require(Role::Admin)?;
    let with_jobs = StorageQuery {
        include_jobs: Some(true),
    };
    let call = session.api.get(&["storage"]).query(&with_jobs);
    let mut users: StorageList = call.json().await?;
    users.items.sort_by_key(|user| Reverse(total_bytes(user)));
    let disks = fullest(&session).await?;
    let body = html! {
        (ui::card("Free disk space", list(&disks, DISKS_MAX)))
        (ui::card("Storage by person", user_table(&users, query.page)))
    };
    Ok(Page::new("Disks and storage", body)
        .command(["nodes", "-o", "wide"])
        .command(["admin", "storage"]))
}

fn total_bytes(user: &UserStorage) -> u64 {
    parts(user).into_iter().map(|(_, bytes)| bytes).sum()
}

/// The name and the size of each kind of file that a user stores.
fn parts(user: &UserStorage) -> [(&'static str, u64); 5] {
    [
        ("Job files", user.job_bytes.unwrap_or(0)),
        ("Kept", user.kept_bytes),
        ("Uploads", user.upload_bytes),
        ("Images", user.image_bytes),
        ("Checkpoints", user.checkpoint_bytes),
    ]
}

fn user_table(list: &StorageList, page: Option<usize>) -> Markup {
    let (shown, pager) = paginate(&list.items, page, PATH);
    let all: u64 = list.items.iter().map(total_bytes).sum();
    let rows = html! {
        @for user in shown { tr {
            th scope="row" {
                a href=(path(&["admin", "users", &user.user])) { (user.user) }
                @if user.disabled { " (disabled)" }
            }
            @let total = total_bytes(user);
            td data-label="Total" {
                (ui::meter("Part of all users", total as f64, all as f64, &format::size(total)))
            }
            @for (label, bytes) in parts(user) {
                td .number data-label=(label) { @if bytes > 0 { (format::size(bytes)) } }
            }
            td .number data-label="Kept jobs" {
                @if user.kept_jobs > 0 { (format::grouped(user.kept_jobs)) }
                @if user.failing_jobs > 0 {
                    " " (ui::badge(Tone::Bad, &format!("{} failing", user.failing_jobs)))
                }
            }
            td .number data-label="GPUs now" { (format::or_empty(user.gpus)) }
        } }
    };
    let names = parts(&UserStorage::default()).map(|(label, _)| format!("#{label}"));
    let mut columns = vec!["User", "Total"];
    columns.extend(names.iter().map(String::as_str));
    columns.extend(["#Kept jobs", "#GPUs now"]);
    html! {
        (ui::records("Storage by person", &columns, &rows, "Nobody stores anything yet."))
        (pager)
        small {
            "Job files are the directories of finished jobs, as nodes report them each minute. "
            "Each person may have "
            (format::size(list.upload_quota_bytes)) " of uploads, and "
            (format::size(list.keep_quota_bytes)) " of kept results, images and checkpoints. "
            "Files in volumes are not counted."
        }
    }
}
