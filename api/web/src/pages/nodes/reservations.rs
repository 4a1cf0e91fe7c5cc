//! Reservations of nodes, and maintenance windows.

use api_types::scheduling::reservation::{Reservation, ReservationList};
use api_types::users::Role;
use maud::{Markup, html};
use serde_json::json;

use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::settings::Kind::{Flag, List, Text, Time};
use crate::settings::editor::{Editor, without};
use crate::settings::{group, listed_access, setting};
use crate::ui::pager::paginate;
use crate::ui::{self, Tone, resources};

pub(super) static EDITOR: Editor = Editor {
    noun: "reservation",
    collection: "reservations",
    base: "/reservations",
    list: "/nodes?view=reservations",
    has_page: false,
    create_args: &["create", "NAME", "--duration", "4h", "--nodes", "A,B"],
    groups: &[
        group(
            "When and why",
            &[
                setting("description", "Description", Text).hint("All users see it."),
                setting("starts_at", "Start", Time)
                    .or("now")
                    .hint("For example 2027-03-01T08:00."),
                setting("ends_at", "End", Time)
                    .required()
                    .hint("A time, or +6h from now."),
            ],
        ),
        group(
            "Nodes: use one of these",
            &[
                setting("nodes", "Names", List),
                setting("selector", "Labels", List).hint("For example rack=r1, ssd."),
                setting("all_nodes", "All nodes", Flag),
            ],
        ),
        listed_access("Who may use them; nobody for maintenance", "access."),
    ],
    initial: || json!({}),
    request: |reservation| {
        let derived = ["active", "maintenance", "usable", "overlapping_attempts"];
        without(without(reservation, &derived), &["name"])
    },
    removal: "All jobs may then use its nodes.",
};

pub(super) async fn list(session: &Session, page: Option<usize>) -> Result<Page> {
    let list: ReservationList = session.api.get(&["reservations"]).json().await?;
    let (shown, pager) = paginate(&list.items, page, EDITOR.list);
    let may_change = session.has_role(Role::Operator);
    let rows = html! { @for reservation in shown { (row(session, reservation, may_change)) } };
    let mut columns = vec!["Reservation", "State", "Start", "End", "Nodes", "For"];
    columns.push("Description");
    columns.extend(may_change.then_some("Action"));
    let empty = "No nodes are reserved, and no maintenance is planned.";
    let content = html! {
        @if !shown.is_empty() {
            p .muted { "Other jobs start on reserved nodes only if they end before the start." }
        }
        (ui::table("Reservations", &columns, &rows, empty))
        (pager)
    };
    Ok(Page::new("Nodes", ui::live("reservations", content))
        .actions(html! { @if may_change { (EDITOR.create_button(session)) } })
        .stream("/live?type=node")
        .command(["reservations"]))
}

fn row(session: &Session, reservation: &Reservation, may_change: bool) -> Markup {
    let (tone, state) = match reservation.active {
        true => (Tone::Active, "active"),
        false => (Tone::Warn, "planned"),
    };
    html! {
        tr {
            td { (reservation.name) }
            td { (ui::badge(tone, state)) }
            td { (ui::time(&reservation.starts_at, &session.zone)) }
            td { (ui::time(&reservation.ends_at, &session.zone)) }
            td .clip {
                @if reservation.all_nodes { "all" } @else { (resources::names(&reservation.nodes)) }
            }
            td .clip {
                @if reservation.maintenance {
                    "maintenance"
                } @else if reservation.usable || may_change {
                    (resources::access(&reservation.access))
                } @else {
                    "others"
                }
            }
            td .wrap { (reservation.description) }
            @if may_change { td { (EDITOR.edit_link(&reservation.name)) } }
        }
    }
}
