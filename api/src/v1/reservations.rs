//! Reservations and maintenance windows: list, show, create, change and remove them.

use api_types::scheduling::reservation::{Reservation, ReservationList, ReservationRequest};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List all reservations and maintenance windows.
#[utoipa::path(
    get, path = "/reservations", tag = "reservations",
    responses((status = 200, body = ReservationList)),
)]
pub(crate) async fn list_reservations(
    caller: Caller,
) -> Result<axum::Json<ReservationList>, Error> {
    Ok(axum::Json(caller.list_reservations()?))
}

/// Show a reservation.
#[utoipa::path(
    get, path = "/reservations/{name}", tag = "reservations",
    params(("name" = String, Path, description = "Reservation name")),
    responses((status = 200, body = Reservation)),
)]
pub(crate) async fn show_reservation(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<Reservation>, Error> {
    Ok(axum::Json(caller.show_reservation(&name)?))
}

/// Create or update a reservation. For operators.
///
/// Attempts that already run on its nodes are not stopped.
#[utoipa::path(
    put, path = "/reservations/{name}", tag = "reservations",
    params(("name" = String, Path, description = "Reservation name")),
    request_body = ReservationRequest,
    responses((status = 200, body = Reservation), (status = 201, body = Reservation)),
)]
pub(crate) async fn put_reservation(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<ReservationRequest>,
) -> Result<Stored<Reservation>, Error> {
    caller.put_reservation(name, request).await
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
    caller.remove_reservation(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
