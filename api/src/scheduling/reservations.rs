//! Reservations and maintenance windows: list, show, create, change and remove them.

use std::collections::BTreeSet;

use api_types::scheduling::reservation::{self as api, ReservationList, ReservationRequest};
use axum::http::StatusCode;
use model::command::Command;
use model::limits::SELECTORS_MAX;
use model::nodes::Node;
use model::nodes::label::LabelSelector;
use model::projects::AccessList;
use model::scheduling::reservation::Reservation;
use model::{Millis, NodeId, State, Timestamp};

use crate::convert::{self, access_list, access_list_from_api};
use crate::front_end::extract::{Json, PathName};
use crate::nodes::find_node;
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The last time that the API can format: the year 9999.
const END_MAX: Timestamp = Timestamp(253_370_764_800_000);

/// List all reservations and maintenance windows.
#[utoipa::path(
    get, path = "/reservations", tag = "reservations",
    responses((status = 200, body = ReservationList)),
)]
pub(crate) async fn list_reservations(caller: Caller) -> Result<Json<ReservationList>, Error> {
    let state = caller.read()?;
    let now = caller.service.now();
    let current = state.reservations().filter(|it| it.ends_at > now);
    let mut reservations: Vec<&Reservation> = current.collect();
    reservations.sort_by_key(|reservation| reservation.starts_at);
    let items = reservations
        .iter()
        .map(|it| reservation_to_api(&caller, &state, it));
    Ok(Json(ReservationList {
        items: items.collect(),
    }))
}

/// Show a reservation.
#[utoipa::path(
    get, path = "/reservations/{name}", tag = "reservations",
    params(("name" = String, Path, description = "Reservation name")),
    responses((status = 200, body = api::Reservation)),
)]
pub(crate) async fn show_reservation(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<api::Reservation>, Error> {
    Ok(Json(reservation_details(&caller, &*caller.read()?, &name)?))
}

/// Create or update a reservation. For operators.
///
/// Attempts that already run on its nodes are not stopped.
#[utoipa::path(
    put, path = "/reservations/{name}", tag = "reservations",
    params(("name" = String, Path, description = "Reservation name")),
    request_body = ReservationRequest,
    responses((status = 200, body = api::Reservation), (status = 201, body = api::Reservation)),
)]
pub(crate) async fn put_reservation(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<ReservationRequest>,
) -> Result<Stored<api::Reservation>, Error> {
    let is_new = caller.service.state().reservation(&name).is_none();
    let state = caller
        .apply_and_read(reservation_command(&caller, name.clone(), request)?)
        .await?;
    let object = reservation_details(&caller, &state, &name)?;
    Ok(Stored { object, is_new })
}

pub(super) fn reservation_command(
    caller: &Caller,
    name: String,
    request: ReservationRequest,
) -> Result<Command, Error> {
    if request.access.everyone {
        let message = "would keep no job off the nodes";
        let hint = "list users or projects";
        return Err(Error::invalid("access.everyone", message, hint));
    }
    let state = caller.service.state();

    let (starts_at, ends_at) = period(&request, caller.service.now())?;
    let reservation = Reservation {
        name,
        starts_at,
        ends_at,
        nodes: nodes(&state, &request)?,
        description: request.description,
        access: access_list_from_api(request.access),
    };
    Ok(Command::PutReservation(reservation))
}

/// Delete a reservation. For operators.
#[utoipa::path(
    delete, path = "/reservations/{name}", tag = "reservations",
    params(("name" = String, Path, description = "Reservation name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_reservation(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.apply(Command::RemoveReservation(name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// For operators, this reads every attempt on the reserved nodes.
fn reservation_details(
    caller: &Caller,
    state: &State,
    name: &str,
) -> Result<api::Reservation, Error> {
    let reservation = state.reservation(name);
    let reservation = reservation.ok_or_else(|| Error::unknown("reservation", name))?;
    let count = || overlapping_attempts(state, reservation);
    Ok(api::Reservation {
        overlapping_attempts: caller.can_view_all().then(count),
        ..reservation_to_api(caller, state, reservation)
    })
}

fn reservation_to_api(
    caller: &Caller,
    state: &State,
    reservation: &Reservation,
) -> api::Reservation {
    let mut access = access_list(&reservation.access);
    if !caller.can_view_all() {
        caller.retain_own(state, &mut access);
    }
    let nodes = reservation.nodes.iter().flatten();
    let nodes = nodes.filter_map(|id| Some(state.node(*id)?.name.clone()));
    api::Reservation {
        name: reservation.name.clone(),
        description: reservation.description.clone(),
        starts_at: convert::time(reservation.starts_at),
        ends_at: convert::time(reservation.ends_at),
        active: (reservation.starts_at..reservation.ends_at).contains(&caller.service.now()),
        all_nodes: reservation.nodes.is_none(),
        nodes: nodes.collect(),
        maintenance: reservation.access == AccessList::default(),
        usable: caller.is_listed(state, &reservation.access),
        access,
        overlapping_attempts: None,
    }
}

/// The start and the end of a requested reservation.
fn period(request: &ReservationRequest, now: Timestamp) -> Result<(Timestamp, Timestamp), Error> {
    let start = request.starts_at.as_deref();
    let start = start.map_or(Ok(now), |text| convert::parse_time("starts_at", text))?;
    let (field, end) = match (&request.ends_at, request.duration_seconds) {
        (Some(text), None) => ("ends_at", convert::parse_time("ends_at", text)?),
        (None, Some(seconds)) => ("duration_seconds", start.plus(Millis::seconds(seconds))),
        (None, None) | (Some(_), Some(_)) => {
            let message = "exactly one of `ends_at` and `duration_seconds` is required";
            return Err(Error::invalid("ends_at", message, "set one of them"));
        }
    };
    if end <= start.max(now) || end > END_MAX {
        let message = "the end must be after the start, in the future, and before the year 9999";
        return Err(Error::invalid(
            field,
            message,
            "correct the start or the end",
        ));
    }
    Ok((start, end))
}

/// The nodes of a requested reservation; `None`: all.
fn nodes(state: &State, request: &ReservationRequest) -> Result<Option<BTreeSet<NodeId>>, Error> {
    match (&request.nodes[..], &request.selector[..], request.all_nodes) {
        ([], [], true) => Ok(None),
        (names @ [_, ..], [], false) => {
            let ids = names.iter().map(|name| Ok(find_node(state, name)?.id));
            ids.collect::<Result<_, Error>>().map(Some)
        }
        ([], selector @ [_, ..], false) => selected_nodes(state, selector).map(Some),
        _ => {
            let message = "exactly one of `nodes`, `selector` and `all_nodes` is required";
            Err(Error::invalid("nodes", message, "set one of them"))
        }
    }
}

fn selected_nodes(state: &State, texts: &[String]) -> Result<BTreeSet<NodeId>, Error> {
    let hint = "use labels that GET /nodes (`goctl nodes`) shows";
    let invalid = |message: String| Error::invalid("selector", message, hint);
    if texts.len() > SELECTORS_MAX {
        return Err(invalid(format!("at most {SELECTORS_MAX} labels")));
    }
    let selectors = texts.iter().map(|text| text.parse().map_err(invalid));
    let selectors: Vec<LabelSelector> = selectors.collect::<Result<_, _>>()?;
    let matches = |node: &&Node| selectors.iter().all(|it| it.matches(&node.labels));
    let selected: BTreeSet<NodeId> = state.nodes().filter(matches).map(|node| node.id).collect();
    if selected.is_empty() {
        Err(invalid("matches no node".into()))
    } else {
        Ok(selected)
    }
}

/// Counts the attempts without access that have no time limit, or may end after the start.
fn overlapping_attempts(state: &State, reservation: &Reservation) -> u64 {
    let nodes = state.nodes().filter(|node| reservation.covers(node.id));
    let allocations = nodes.flat_map(|node| state.allocations_on(node.id));
    let overlapping = allocations.filter(|(task, allocation)| {
        let end = allocation.ends_at.unwrap_or(Timestamp::MAX);
        let job = state.job(task.job);
        job.is_some_and(|job| reservation.excludes(job.association(), allocation.since, end))
    });
    overlapping.count() as u64
}
