//! `admin reservation`: create, change and delete reservations and maintenance windows.

use api_types::scheduling::preview::PreviewKind;
use api_types::scheduling::reservation::{Reservation, ReservationRequest};
use reqwest::Method;
use serde_json::json;

use super::reservations;
use crate::args::admin::{Reservation as ReservationArgs, ReservationSet};
use crate::client::Request;
use crate::commands::scheduling::preview;
use crate::error::{CliError, ErrorKind};
use crate::output::format;
use crate::session::Session;

/// `goctl admin reservation …`.
///
/// # Errors
/// Returns an error if a time is invalid or the name is taken, or the error of the server.
pub async fn run(session: &Session, args: ReservationArgs) -> Result<(), CliError> {
    let client = session.client()?;
    let (name, preview, changes, current) = match args {
        ReservationArgs::Create {
            name,
            changes,
            preview,
        } => match reservations::get(client, &name).await {
            Ok(_) => {
                let name = format::sanitize(&name);
                let message = format!("reservation {name} already exists");
                let hint = format!("to change it: goctl admin reservation set {name}");
                return Err(CliError::new(ErrorKind::Conflict, message).hint(hint));
            }
            Err(error) if error.kind == ErrorKind::NotFound => {
                (name, preview, changes, ReservationRequest::default())
            }
            Err(error) => return Err(error),
        },
        ReservationArgs::Set {
            name,
            changes,
            preview,
        } => {
            let current = reservations::get(client, &name).await?;
            (name, preview, changes, to_request(current))
        }
        ReservationArgs::Remove { name, yes, preview } => {
            if preview {
                return preview::print(session, PreviewKind::Reservation, name, None).await;
            }

            let shown = format::sanitize(&name);
            session.confirm(&format!("Delete reservation {shown}?"), yes)?;
            let request = Request::new(Method::DELETE, reservations::path(&name));
            client.execute(&request).await?;
            return (session.output).stdout(&format!("reservation {shown} deleted\n"));
        }
    };
    let body = changed(session, *changes, current)?;
    if preview {
        return preview::print(session, PreviewKind::Reservation, name, Some(json!(body))).await;
    }

    let request = Request::new(Method::PUT, reservations::path(&name)).body(&body)?;
    reservations::print(session, &client.request_json(&request).await?)
}

/// The request that leaves a reservation as it is.
fn to_request(reservation: Reservation) -> ReservationRequest {
    ReservationRequest {
        description: reservation.description,
        starts_at: Some(reservation.starts_at),
        ends_at: Some(reservation.ends_at),
        nodes: reservation.nodes,
        all_nodes: reservation.all_nodes,
        access: reservation.access,
        ..ReservationRequest::default()
    }
}

/// Applies options to a request.
fn changed(
    session: &Session,
    changes: ReservationSet,
    current: ReservationRequest,
) -> Result<ReservationRequest, CliError> {
    let start = session.future_timestamp("--start", changes.start.as_deref())?;
    let end = session.future_timestamp("--end", changes.end.as_deref())?;
    let (nodes, all_nodes) = match (&changes.nodes[..], &changes.selector[..], changes.all_nodes) {
        ([], [], false) => (current.nodes, current.all_nodes),
        _ => (changes.nodes, changes.all_nodes),
    };
    let mut access = current.access;
    access.everyone &= changes.users.is_none() && changes.projects.is_none();
    access.users = changes.users.map_or(access.users, |names| names.0);
    access.projects = changes.projects.map_or(access.projects, |names| names.0);
    Ok(ReservationRequest {
        description: changes.description.unwrap_or(current.description),
        starts_at: start.or(current.starts_at),
        ends_at: end.or(current.ends_at.filter(|_| changes.duration.is_none())),
        duration_seconds: changes.duration,
        nodes,
        selector: changes.selector,
        all_nodes,
        access,
    })
}
