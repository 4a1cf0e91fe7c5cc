//! Reservations and maintenance windows: list, show, create, change and remove them.

use std::collections::BTreeSet;

use api_types::scheduling::reservation::{self as api, ReservationList, ReservationRequest};
use model::command::Command;
use model::limits::SELECTORS_MAX;
use model::nodes::Node;
use model::nodes::label::LabelSelector;
use model::projects::AccessList;
use model::scheduling::reservation::Reservation;
use model::{Millis, NodeId, State, Timestamp};

use super::caller::Caller;
use super::error::Error;
use super::nodes::find_node;
use super::{Stored, convert};

/// The last time that the API can format: the year 9999.
const END_MAX: Timestamp = Timestamp(253_370_764_800_000);

impl Caller {
    /// Lists the reservations that have not ended. Users see all, since each can delay their jobs.
    pub(crate) fn list_reservations(&self) -> Result<ReservationList, Error> {
        let state = self.read()?;
        let now = self.service.now();
        let current = state.reservations().filter(|it| it.ends_at > now);
        let mut reservations: Vec<&Reservation> = current.collect();
        reservations.sort_by_key(|reservation| reservation.starts_at);
        let items = reservations.iter().map(|it| self.reservation(&state, it));
        Ok(ReservationList {
            items: items.collect(),
        })
    }

    /// Returns a reservation.
    pub(crate) fn show_reservation(&self, name: &str) -> Result<api::Reservation, Error> {
        self.reservation_details(&*self.read()?, name)
    }

    /// Creates or updates a reservation. For operators.
    pub(crate) async fn put_reservation(
        &self,
        name: String,
        request: ReservationRequest,
    ) -> Result<Stored<api::Reservation>, Error> {
        if request.access.everyone {
            let (message, hint) = ("would keep no job off the nodes", "list users or projects");
            return Err(Error::invalid("access.everyone", message, hint));
        }
        let state = self.service.state();
        let is_new = state.reservation(&name).is_none();
        let (starts_at, ends_at) = period(&request, self.service.now())?;
        let reservation = Reservation {
            name: name.clone(),
            starts_at,
            ends_at,
            nodes: nodes(&state, &request)?,
            description: request.description,
            access: convert::policy::access_list_from_api(request.access),
        };
        let command = Command::PutReservation(reservation);
        let state = self.apply_and_read(command).await?;
        let object = self.reservation_details(&state, &name)?;
        Ok(Stored { object, is_new })
    }

    /// Deletes a reservation. For operators.
    pub(crate) async fn remove_reservation(&self, name: String) -> Result<(), Error> {
        self.apply(Command::RemoveReservation(name)).await
    }

    /// For operators, this reads every attempt on the reserved nodes.
    fn reservation_details(&self, state: &State, name: &str) -> Result<api::Reservation, Error> {
        let reservation = state.reservation(name);
        let reservation = reservation.ok_or_else(|| Error::unknown("reservation", name))?;
        let count = || overlapping_attempts(state, reservation);
        Ok(api::Reservation {
            overlapping_attempts: self.can_view_all().then(count),
            ..self.reservation(state, reservation)
        })
    }

    fn reservation(&self, state: &State, reservation: &Reservation) -> api::Reservation {
        let mut access = convert::policy::access_list(&reservation.access);
        if !self.can_view_all() {
            self.retain_own(state, &mut access);
        }
        let nodes = reservation.nodes.iter().flatten();
        let nodes = nodes.filter_map(|id| Some(state.node(*id)?.name.clone()));
        api::Reservation {
            name: reservation.name.clone(),
            description: reservation.description.clone(),
            starts_at: convert::time(reservation.starts_at),
            ends_at: convert::time(reservation.ends_at),
            active: (reservation.starts_at..reservation.ends_at).contains(&self.service.now()),
            all_nodes: reservation.nodes.is_none(),
            nodes: nodes.collect(),
            maintenance: reservation.access == AccessList::default(),
            usable: self.is_listed(state, &reservation.access),
            access,
            overlapping_attempts: None,
        }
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
    match selected.is_empty() {
        true => Err(invalid("matches no node".into())),
        false => Ok(selected),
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
