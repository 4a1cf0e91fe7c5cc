//! `reservations`: list reservations and maintenance windows, or show one.

use api_types::projects::AccessList;
use api_types::scheduling::reservation::{Reservation, ReservationList};

use crate::client::{Client, Request, percent_encode};
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{View, fields, format};
use crate::session::Session;

/// Nodes that a row of the list names; more are counted.
const NODE_NAMES_MAX: usize = 3;
/// Shown before a reservation begins.
const UNLIMITED_JOBS: &str =
    "already now, jobs without access start on these nodes only if their time limit ends before";

/// `goctl reservations`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, name: Option<&str>) -> Result<(), CliError> {
    let client = session.client()?;
    if let Some(name) = name {
        return print(session, &get(client, name).await?);
    }
    let list: ReservationList = client.request_json(&Request::get("/reservations")).await?;
    session.output.list(&list.items, &columns())
}

/// The path of a reservation in the API.
pub fn path(name: &str) -> String {
    format!("/reservations/{}", percent_encode(name))
}

/// Reads a reservation.
///
/// # Errors
/// Returns the error of the server.
pub async fn get(client: &Client, name: &str) -> Result<Reservation, CliError> {
    client.request_json(&Request::get(path(name))).await
}

/// Prints the details of a reservation.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn print(session: &Session, reservation: &Reservation) -> Result<(), CliError> {
    (session.output).print_one(reservation, |view| page(reservation, view))
}

fn columns() -> [Column<Reservation>; 8] {
    [
        Column::left("reservation", ColumnPriority::Always, |it, _| {
            format::sanitize(&it.name)
        }),
        Column::left("state", ColumnPriority::Normal, |it, view| {
            state(it, view).into()
        }),
        Column::left("start", ColumnPriority::Always, |it: &Reservation, view| {
            format::format_time(&it.starts_at, view)
        })
        .csv_name("starts_at"),
        Column::left("end", ColumnPriority::Always, |it: &Reservation, view| {
            format::format_time(&it.ends_at, view)
        })
        .csv_name("ends_at"),
        Column::left(
            "nodes",
            ColumnPriority::Normal,
            |it: &Reservation, _| match it.nodes.len() {
                0..=NODE_NAMES_MAX => nodes(it),
                count => format!("{count} nodes"),
            },
        )
        .csv("nodes", |it, _| format::sanitize(&it.nodes.join(",")))
        .csv("all_nodes", |it, _| it.all_nodes.to_string()),
        Column::left("usable", ColumnPriority::Normal, |it: &Reservation, _| {
            usable(it).into()
        })
        .csv("usable", |it, _| it.usable.to_string()),
        Column::left("for", ColumnPriority::Normal, |it, _| purpose(it)),
        Column::left("description", ColumnPriority::Low, |it, _| {
            format::sanitize(&it.description)
        }),
    ]
}

fn state(reservation: &Reservation, view: &View) -> &'static str {
    let end = reservation.ends_at.parse::<jiff::Timestamp>();
    match (reservation.active, end.is_ok_and(|end| end <= view.now)) {
        (true, _) => "active",
        (false, true) => "ended",
        (false, false) => "upcoming",
    }
}

fn usable(reservation: &Reservation) -> &'static str {
    if reservation.usable { "yes" } else { "no" }
}

fn nodes(reservation: &Reservation) -> String {
    match (reservation.all_nodes, &reservation.nodes[..]) {
        (true, _) => "all".into(),
        (false, []) => "-".into(),
        (false, names) => format::sanitize(&names.join(",")),
    }
}

/// Whom the nodes are reserved for, as far as the user may see it.
fn purpose(reservation: &Reservation) -> String {
    match (
        reservation.maintenance,
        reservation.access == AccessList::default(),
    ) {
        (true, _) => "maintenance".into(),
        (false, true) => "others".into(),
        (false, false) => format::access(&reservation.access),
    }
}

fn page(reservation: &Reservation, view: &View) -> String {
    let description = format::sanitize(&reservation.description);
    let overlap = reservation.overlapping_attempts.map(|count| match count {
        0 => "no running attempts".into(),
        1 => "1 running attempt may not have ended by the start; it is not stopped".into(),
        2.. => format!(
            "{count} running attempts may not have ended by the start; they are not stopped"
        ),
    });
    let is_in_the_way = state(reservation, view) == "upcoming";
    fields::format_fields(&[
        ("reservation", Some(format::sanitize(&reservation.name))),
        (
            "description",
            (!description.is_empty()).then_some(description),
        ),
        ("state", Some(state(reservation, view).into())),
        ("start", Some(format::clock(&reservation.starts_at, view))),
        ("end", Some(format::clock(&reservation.ends_at, view))),
        ("nodes", Some(nodes(reservation))),
        ("for", Some(purpose(reservation))),
        ("usable", Some(usable(reservation).into())),
        ("note", is_in_the_way.then(|| UNLIMITED_JOBS.into())),
        ("overlap", overlap),
    ])
}
