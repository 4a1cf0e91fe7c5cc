//! The audit log, and checks of permissions.

use api_types::history::audit::{AuditPage, CanIQuery, CanIResponse};

use super::authz::{self, Ownership};
use crate::front_end::extract::Query;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the events of the audit log, newest first. For administrators.
#[utoipa::path(
    get, path = "/audit", tag = "audit", params(api_types::history::audit::AuditQuery),
    responses((status = 200, body = AuditPage)),
)]
pub(crate) async fn read_audit(
    caller: Caller,
    Query(query): Query<api_types::history::audit::AuditQuery>,
) -> Result<axum::Json<AuditPage>, Error> {
    Ok(axum::Json(caller.read_audit(query).await?))
}

/// Check whether the caller is authorized to send a request.
#[utoipa::path(
    get, path = "/can-i", tag = "audit", params(CanIQuery),
    responses((status = 200, body = CanIResponse)),
)]
pub(crate) async fn can_i(
    caller: Caller,
    Query(query): Query<CanIQuery>,
) -> Result<axum::Json<CanIResponse>, Error> {
    let method = query.method.to_ascii_uppercase();
    let Some(permission) = authz::match_path(&method, &query.path) else {
        let shown: String = query.path.chars().take(80).collect();
        let message = format!("{method} {shown} is not an API operation");
        let hint = "use a method and path from /api/v1/openapi.json";
        return Err(Error::invalid("path", message, hint));
    };
    Ok(axum::Json(match permission.check(&caller) {
        Err(error) => CanIResponse {
            allowed: false,
            reason: Some(error.detail.clone()),
        },
        Ok(()) => CanIResponse {
            allowed: true,
            reason: ownership_text(permission.ownership).map(Into::into),
        },
    }))
}

/// Which objects the permission applies to.
fn ownership_text(ownership: Ownership) -> Option<&'static str> {
    match ownership {
        Ownership::Any => None,
        Ownership::VisibleJobs => {
            Some("for your own jobs, and those of projects that share them with you")
        }
        Ownership::OwnJobs => Some("for your own jobs"),
        Ownership::Own => Some("for your own objects"),
        Ownership::Accessible => Some("for projects, queues and volumes that you have access to"),
        Ownership::Managed => Some("for projects that you manage"),
    }
}
