//! Templates: job requests that users save to submit them later.

use api_types::jobs::request::JobRequest;
use api_types::jobs::template::{Template, TemplateList};
use axum::http::StatusCode;
use model::command::{Command, RemoveTemplate};
use model::files::stored_image::owner_of;
use model::files::upload::Digest;
use model::jobs::template;
use model::limits::TEMPLATE_BYTES_MAX;
use model::{State, Timestamp};

use crate::convert;
use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's templates.
#[utoipa::path(
    get, path = "/templates", tag = "jobs", responses((status = 200, body = TemplateList)),
)]
pub(crate) async fn list_templates(caller: Caller) -> Result<Json<TemplateList>, Error> {
    let state = caller.read()?;
    let templates = state.templates_of(caller.name());
    let of_jobs = templates.filter(|template| template.offer.is_none());
    let items = of_jobs.map(summary).collect();
    Ok(Json(TemplateList { items }))
}

/// Show a template of the caller, with its job request.
#[utoipa::path(
    get, path = "/templates/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Template name")),
    responses((status = 200, body = Template)),
)]
pub(crate) async fn show_template(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<Template>, Error> {
    Ok(Json(caller.show_template(&name)?))
}

/// Create or update a template of the caller.
///
/// The job request may be incomplete: it is validated when it is submitted. A user can have 50
/// templates of 64 KiB each.
#[utoipa::path(
    put, path = "/templates/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Template name")),
    request_body = JobRequest,
    responses((status = 200, body = Template), (status = 201, body = Template)),
)]
pub(crate) async fn put_template(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<JobRequest>,
) -> Result<Stored<Template>, Error> {
    let image = request
        .image
        .as_deref()
        .filter(|name| name.contains('@') && owner_of(name).as_ref() == Some(caller.name()));
    let image = image.and_then(|name| Some(caller.service.state().stored_image(name)?.0));
    let uploads = request
        .upload_ids()
        .filter_map(|id| Digest::parse(id))
        .chain(image)
        .collect();
    let request = serde_json::to_string(&request);
    let request = request.map_err(|error| Error::internal(error.to_string()))?;
    if request.len() > TEMPLATE_BYTES_MAX {
        let hint = "keep a long script in a volume, and call it from the template";
        return Err(Error::too_large("the template", TEMPLATE_BYTES_MAX, hint));
    }
    let is_new = caller
        .service
        .state()
        .template(caller.name(), &name)
        .is_none();
    let template = template::Template {
        user: caller.name().clone(),
        name: name.clone(),
        request,
        // `apply` sets these two.
        changed_at: Timestamp(0),
        lacks_read: false,
        uploads,
        offer: None,
    };
    let state = caller
        .apply_and_read(Command::PutTemplate(template))
        .await?;
    let object = caller.find_template(&state, &name)?;
    Ok(Stored { is_new, object })
}

/// Delete a template or an analysis of the caller, unless a schedule uses it.
#[utoipa::path(
    delete, path = "/templates/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Template name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_template(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    let user = caller.name().clone();
    let remove = RemoveTemplate { user, name };
    caller.apply(Command::RemoveTemplate(remove)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Returns a template of the caller.
    pub(crate) fn show_template(&self, name: &str) -> Result<Template, Error> {
        let state = self.read()?;
        self.find_template(&state, name)
    }

    fn find_template(&self, state: &State, name: &str) -> Result<Template, Error> {
        let template = state.template(self.name(), name);
        let template = template.ok_or_else(|| Error::unknown("template", name))?;
        if template.offer.is_some() {
            let hint = "it is an analysis: use goctl analysis";
            return Err(Error::unknown("template", name).with_hint(hint));
        }
        let spec = serde_json::from_str(&template.request);
        let spec: JobRequest = spec.map_err(|error| Error::internal(error.to_string()))?;
        Ok(Template {
            spec: Some(spec),
            ..summary(template)
        })
    }
}

fn summary(template: &template::Template) -> Template {
    Template {
        name: template.name.clone(),
        changed_at: convert::time(template.changed_at),
        spec: None,
        request: None,
    }
}
