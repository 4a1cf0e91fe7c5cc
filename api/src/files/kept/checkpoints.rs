//! Removes the checkpoints of a finished job (ADR 68).

use axum::http::StatusCode;
use model::command::ResultsChange;
use model::users::{Role, User};

use crate::files::kept::{change, whole_job};
use crate::front_end::extract::JobIdPath;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Give up the checkpoints of a finished job before they expire.
///
/// That frees the keep quota. Archives on a volume stay there. Its owner and administrators may do
/// this.
#[utoipa::path(
    delete, path = "/jobs/{id}/checkpoints", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    responses((status = 204)),
)]
pub(crate) async fn remove_checkpoints(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<StatusCode, Error> {
    let job = whole_job(id)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    // The history may have lost the job.
    let is_owner = |user: &&User| state.job_checkpoints(&user.name, job).next().is_some();
    let owner = state.users().find(is_owner).map(|user| &user.name);
    let Some(owner) = owner.filter(|owner| *owner == caller.name() || caller.has_role(Role::Admin))
    else {
        let message = format!("you have no checkpoints of job {job}");
        return Err(Error::new(
            Code::NotFound,
            message,
            format!("see goctl show {job}"),
        ));
    };
    change(&caller, owner, job, ResultsChange::RemoveCheckpoints).await?;
    Ok(StatusCode::NO_CONTENT)
}
