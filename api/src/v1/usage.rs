//! Accounting reports.

use api_types::history::usage::{self as api, UsageReport};

use crate::front_end::extract::Query;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Report the resource usage of finished attempts.
///
/// Users see their own usage, project managers also that of their projects, operators that of all
/// users.
#[utoipa::path(
    get, path = "/usage", tag = "usage", params(api::UsageQuery),
    responses((status = 200, body = UsageReport)),
)]
pub(crate) async fn report(
    caller: Caller,
    Query(query): Query<api::UsageQuery>,
) -> Result<axum::Json<UsageReport>, Error> {
    Ok(axum::Json(caller.usage_report(query).await?))
}
