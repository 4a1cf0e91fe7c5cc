//! The progress of an upgrade.

use api_types::cluster::upgrade::UpgradeStatus;

use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the release of each node, and which nodes may restart now. For operators.
///
/// Send this request to the leader: other heads do not know which heads are catching up.
#[utoipa::path(
    get, path = "/upgrade", tag = "nodes", responses((status = 200, body = UpgradeStatus)),
)]
pub(crate) async fn upgrade_status(caller: Caller) -> Result<axum::Json<UpgradeStatus>, Error> {
    Ok(axum::Json(caller.upgrade_status()?))
}
