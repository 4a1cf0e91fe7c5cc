//! Lists the apps of the cluster, and lets administrators change them.

use api_types::apps::{App, AppList, AppRequest};
use api_types::jobs::request::JobRequest;
use axum::http::StatusCode;
use model::command::{Command, SetApp};
use model::jobs::template::SITE;
use model::limits::TEMPLATE_BYTES_MAX;
use model::name::is_printable_name;

use super::catalog;
use crate::files::uploads::environments::check_app_packages;
use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the apps that users can start.
#[utoipa::path(get, path = "/apps", tag = "apps", responses((status = 200, body = AppList)))]
pub(crate) async fn list_apps(caller: Caller) -> Result<Json<AppList>, Error> {
    let state = caller.read()?;
    let items = catalog::names(&state)
        .into_iter()
        .map(|name| catalog::find(&state, name))
        .collect::<Result<_, _>>()?;
    Ok(Json(AppList { items }))
}

/// Show an app.
#[utoipa::path(
    get, path = "/apps/{name}", tag = "apps",
    params(("name" = String, Path, description = "Name of the app")),
    responses((status = 200, body = App)),
)]
pub(crate) async fn show_app(caller: Caller, PathName(name): PathName) -> Result<Json<App>, Error> {
    let state = caller.read()?;
    Ok(Json(catalog::find(&state, &name)?))
}

/// Create or replace an app, also a built-in one. For administrators.
#[utoipa::path(
    put, path = "/apps/{name}", tag = "apps",
    params(("name" = String, Path, description = "Name of the app")),
    request_body = AppRequest,
    responses((status = 200, body = App), (status = 201, body = App)),
)]
pub(crate) async fn put_app(
    caller: Caller,
    PathName(name): PathName,
    Json(app): Json<AppRequest>,
) -> Result<Stored<App>, Error> {
    if !name.starts_with(char::is_alphabetic) {
        return Err(Error::invalid(
            "name",
            "must begin with a letter",
            "numbers are the IDs of jobs",
        ));
    }
    if !is_printable_name(&app.title) {
        return Err(Error::invalid(
            "title",
            "must be 1 to 128 printable bytes",
            "choose a short title",
        ));
    }
    let state = caller.service.state();
    let definition = catalog::definition(&name, &app);
    if definition.len() > TEMPLATE_BYTES_MAX {
        return Err(Error::too_large(
            "the app",
            TEMPLATE_BYTES_MAX,
            "keep a long script in a volume",
        ));
    }
    check_job(&app.request)?;
    caller.single_spec(app.request)?;
    app.packages
        .iter()
        .try_for_each(|file| check_app_packages(file, &state.policy().software))?;
    let is_new = !catalog::names(&state).contains(&*name);
    let state = caller
        .apply_and_read(Command::SetApp(SetApp {
            name: name.clone(),
            definition: Some(definition),
        }))
        .await?;
    Ok(Stored {
        is_new,
        object: catalog::find(&state, &name)?,
    })
}

/// Delete an app, or undo the changes to a built-in one. Its jobs continue. For administrators.
#[utoipa::path(
    delete, path = "/apps/{name}", tag = "apps",
    params(("name" = String, Path, description = "Name of the app")),
    responses((status = 204)),
)]
pub(crate) async fn remove_app(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    if state.template(&SITE, &name).is_none() {
        catalog::find(&state, &name)?;
        return Err(Error::conflict(
            format!("{name} is built in"),
            "it can be changed, but not deleted",
        ));
    }
    caller
        .apply(Command::SetApp(SetApp {
            name,
            definition: None,
        }))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

fn check_job(job: &JobRequest) -> Result<(), Error> {
    if job.web_port.is_none() {
        Err(Error::invalid(
            "web_port",
            "is required",
            "name the port on which the app listens",
        ))
    } else if job.upload_ids().next().is_some() {
        Err(Error::invalid(
            "uploads",
            "not possible, because uploads belong to one user",
            "put the files into a volume or the image",
        ))
    } else if job.is_array() && job.program_task().is_none() {
        Err(Error::invalid(
            "array",
            "an app has one program",
            "leave it out",
        ))
    } else {
        Ok(())
    }
}
