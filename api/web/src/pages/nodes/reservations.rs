//! Reservations of nodes, and maintenance windows.

use api_types::scheduling::reservation::{Reservation, ReservationList};
use api_types::users::Role;
use maud::{Markup, html};
use notation::declaration::Kind::{Flag, List, Text, Time};
use notation::declaration::{Declaration, Section, form_only, section};
use serde_json::json;

use crate::error::Result;
use crate::page::Page;
use crate::session::Session;
use crate::settings::editor::{Editor, without};
use crate::ui::pager::paginate;
use crate::ui::{self, Tone, resources};

const PERIOD: Section = section(1, "When and why");
const NODES: Section = section(2, "Nodes: use one of these");
const ACCESS: Section = section(3, "Who may use them; nobody for maintenance");

const SETTINGS: &[Declaration] = &[
    form_only("description", Text)
        .field(PERIOD, 1, "Description")
        .hint("All users see it."),
    form_only("starts_at", Time)
        .field(PERIOD, 2, "Start")
        .or("now")
        .hint("For example 2027-03-01T08:00."),
    form_only("ends_at", Time)
        .field(PERIOD, 3, "End")
        .hint("A time, or +6h from now.")
        .required(),
    form_only("nodes", List).field(NODES, 1, "Names"),
    form_only("selector", List)
        .field(NODES, 2, "Labels")
        .hint("For example rack=r1, ssd."),
    form_only("all_nodes", Flag).field(NODES, 3, "All nodes"),
    form_only("access.users", List).field(ACCESS, 1, "Users"),
    form_only("access.projects", List).field(ACCESS, 2, "Projects"),
];

pub(super) static EDITOR: Editor = Editor {
    noun: "reservation",
    role: Role::Operator,
    collection: "reservations",
    base: "/reservations",
    list: "/nodes?view=reservations",
    has_page: false,
    create_args: &["create", "NAME", "--duration", "4h", "--nodes", "A,B"],
    settings: || SETTINGS,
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
