//! Whether the app of a job responds, and tickets that let a browser in.

use api_types::apps::{AppStatus, Ticket, TicketRequest};
use api_types::sessions::SessionRequest;
use axum::http::StatusCode;
use model::JobRef;
use model::users::{Role, Scope};

use crate::front_end::extract::{JobIdPath, Json, OptionalJson};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Bytes of the path and query that a ticket leads to.
const PATH_BYTES_MAX: usize = 4 << 10;

/// Check whether the app of a job accepts connections. Only its owner may.
#[utoipa::path(
    get, path = "/jobs/{id}/app", tag = "apps",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = AppStatus)),
)]
pub(crate) async fn app_status(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<AppStatus>, Error> {
    let port = caller.web_port(id).await?;
    let reason = match caller
        .open_session(id, None, SessionRequest::Forward { port })
        .await
    {
        Ok(_session) => None,
        Err(error) if matches!(error.code, Code::Conflict | Code::NodeUnreachable) => {
            Some(error.detail.clone())
        }
        Err(error) => return Err(error),
    };
    let url = caller.service.state().policy().web.app_origin(id);
    Ok(Json(AppStatus {
        ready: reason.is_none(),
        reason,
        url,
    }))
}

/// Create a link that lets a browser into the app of a job. Only its owner may.
///
/// The browser has access for as long as the token of this request is valid. That token needs the
/// scopes `account` and `jobs`. Programs send their token to the app instead, which never sees it.
#[utoipa::path(
    post, path = "/jobs/{id}/app/tickets", tag = "apps",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    request_body = TicketRequest,
    responses((status = 201, body = Ticket)),
)]
pub(crate) async fn create_app_ticket(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    OptionalJson(request): OptionalJson<TicketRequest>,
) -> Result<(StatusCode, Json<Ticket>), Error> {
    caller.web_port(id).await?;
    let origin = caller
        .service
        .state()
        .policy()
        .web
        .app_origin(id)
        .ok_or_else(|| {
            Error::conflict(
                "this cluster has no domain for apps",
                "use `goctl app JOB`, or ask an administrator to set --app-domain",
            )
        })?;
    let path = request.path.unwrap_or_else(|| "/".into());
    if !path.starts_with('/')
        || path.len() > PATH_BYTES_MAX
        || !path.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Err(Error::invalid(
            "path",
            format!("must begin with /, and have at most {PATH_BYTES_MAX} ASCII characters"),
            "leave it out",
        ));
    }
    let code = caller.create_code(&ticket_purpose(id)).await?;
    let url = format!("{origin}{}?{code}{path}", proxy::ENTER_PATH);
    Ok((StatusCode::CREATED, Json(Ticket { url })))
}

pub(super) fn ticket_purpose(id: JobRef) -> String {
    format!("ticket for the app in job {id}")
}

impl Caller {
    /// The web port of an unfinished job of the caller. Asks the quorum only before it fails.
    pub(super) async fn web_port(&self, id: JobRef) -> Result<u16, Error> {
        self.require(Scope::Jobs, Role::User)?;
        if let Some(job) = self.service.state().job(id.job)
            && job.owner == *self.name()
            && job.array.is_some() == id.task.is_some()
            && let Some(port) = job.spec.execution().web_port
        {
            return Ok(port);
        }
        let snapshot = self.service.linearizable_snapshot().await?;
        let record = self.find_job(&snapshot, id).await?;
        if record.owner() != self.name() {
            let detail = format!("only {} can open the app in job {id}", record.owner());
            return Err(Error::forbidden(detail, "start an app of your own"));
        }
        let port = record.spec().execution().web_port.ok_or_else(|| {
            Error::conflict(
                format!("job {id} has no web port"),
                "submit it with --web-port, or use `goctl port-forward`",
            )
        })?;
        if record.is_finished() {
            return Err(Error::conflict(
                format!("job {id} has ended"),
                "start the app again; `goctl files` shows what the job has left",
            ));
        }
        if record.array().is_some() && id.task.is_none() {
            return Err(Error::conflict(
                format!("job {id} is an array"),
                "name one of its tasks as JOB_INDEX",
            ));
        }
        Ok(port)
    }
}
