//! Analyses (ADR 70): templates with a form, which the members of a project run as themselves.
//!
//! [`results::analysis`] has the rules. This file offers, lists and withdraws analyses.

mod copies;
pub(crate) mod corrections;
mod record;
pub(crate) mod runs;
pub(crate) mod status;

use std::collections::BTreeSet;

use api_types::analyses::{
    Analysis, AnalysisList, AnalysisRequest, ArrangeRequest, Arrangement, Step,
};
use api_types::jobs::request::{BatchSubmitRequest, JobRequest};
use axum::http::StatusCode;
use model::command::{Command, RemoveTemplate};
use model::files::stored_image::owner_of;
use model::files::upload::Digest;
use model::jobs::image;
use model::jobs::template::{Offer, Template};
use model::limits::TEMPLATE_BYTES_MAX;
use model::projects::DEFAULT;
use model::users::UserName;
use model::{State, Timestamp};
use results::analysis::{arrange, offer};
use sha2::{Digest as _, Sha256};

use crate::convert;
use crate::front_end::extract::{Json, PathNames};
use crate::jobs::image_checks;
use crate::jobs::lineage::resolve_names;
use crate::jobs::submit::{default_image, prepare};
use crate::limits::BATCH_BYTES_MAX;
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Stored, blocking};

/// The analyses in a list.
const LISTED_MAX: usize = 200;
/// The digits of a version.
const VERSION_DIGITS: usize = 16;

/// List the analyses that the caller may run.
#[utoipa::path(
    get, path = "/analyses", tag = "jobs", responses((status = 200, body = AnalysisList)),
)]
pub(crate) async fn list_analyses(caller: Caller) -> Result<Json<AnalysisList>, Error> {
    caller.require_reading()?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let list = move || {
        let mut templates = state.analyses_for(caller.name());
        let listed = templates.by_ref().take(LISTED_MAX);
        let items = listed.map(|template| to_api(&caller, &state, template));
        Ok::<_, Error>(AnalysisList {
            items: items.collect::<Result<_, _>>()?,
            is_truncated: templates.next().is_some(),
        })
    };
    blocking::run_if(true, list).await?.map(Json)
}

/// Show an analysis that the caller may run, with its form.
#[utoipa::path(
    get, path = "/analyses/{author}/{name}", tag = "jobs",
    params(
        ("author" = String, Path, description = "The user who offers it"),
        ("name" = String, Path, description = "Analysis name"),
    ),
    responses((status = 200, body = Analysis)),
)]
pub(crate) async fn show_analysis(
    caller: Caller,
    PathNames(author, name): PathNames,
) -> Result<Json<Analysis>, Error> {
    caller.require_reading()?;
    let state = caller.service.linearizable_snapshot().await?.data;
    to_api(&caller, &state, find(&caller, &state, &author, &name)?).map(Json)
}

/// Offer an analysis, or replace it. Its runs keep the version that they have.
///
/// It counts among the caller's templates, and can have 64 KiB. The members of its projects get
/// copies of its uploads, of its environments and of the caller's stored images.
#[utoipa::path(
    put, path = "/analyses/{author}/{name}", tag = "jobs",
    params(
        ("author" = String, Path, description = "The caller"),
        ("name" = String, Path, description = "Analysis name"),
    ),
    request_body = AnalysisRequest,
    responses((status = 200, body = Analysis), (status = 201, body = Analysis)),
)]
pub(crate) async fn put_analysis(
    caller: Caller,
    PathNames(author, name): PathNames,
    Json(mut analysis): Json<AnalysisRequest>,
) -> Result<Stored<Analysis>, Error> {
    if author != caller.name().0 {
        let hint = "use your own name as the author";
        return Err(Error::forbidden("an analysis belongs to its author", hint));
    }
    check_size(&analysis)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let projects = BTreeSet::from_iter(std::mem::take(&mut analysis.projects));
    if let Some(other) = projects.iter().find(|it| !caller.can_submit(&state, it)) {
        let hint = "share it with one of your own, which `goctl projects` lists";
        return Err(Error::unknown("project", other).with_hint(hint));
    }
    fill_in_defaults(&state, &mut analysis)?;
    if !projects.is_empty() {
        require_images(&state, &analysis.steps)?;
    }
    offer::admit(&mut analysis).map_err(|error| Error::invalid_fields(vec![error]))?;
    let project = choose_project(&caller, &Vec::from_iter(projects.iter().cloned()));
    Box::pin(try_steps(&caller, &state, &analysis, &project)).await?;
    let uploads = pin_images(&caller, &state, &mut analysis);
    let template = Template {
        user: caller.name().clone(),
        name: name.clone(),
        request: check_size(&analysis)?,
        // `apply` sets these two.
        changed_at: Timestamp(0),
        lacks_read: false,
        uploads,
        offer: Some(Offer { projects }),
    };
    let is_new = state.template(caller.name(), &name).is_none();
    let state = caller
        .apply_and_read(Command::PutTemplate(template))
        .await?;
    let object = to_api(&caller, &state, find(&caller, &state, &author, &name)?)?;
    Ok(Stored { object, is_new })
}

/// Withdraw an analysis. Its author and administrators may. Its runs can still be corrected.
#[utoipa::path(
    delete, path = "/analyses/{author}/{name}", tag = "jobs",
    params(
        ("author" = String, Path, description = "The user who offers it"),
        ("name" = String, Path, description = "Analysis name"),
    ),
    responses((status = 204)),
)]
pub(crate) async fn remove_analysis(
    caller: Caller,
    PathNames(author, name): PathNames,
) -> Result<StatusCode, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let user = UserName(author);
    let template = state.template(&user, &name);
    let is_analysis = template.is_some_and(|template| template.offer.is_some());
    if !is_analysis || !caller.has_role(model::users::Role::Admin) {
        find(&caller, &state, &user.0, &name)?;
    }
    let caller = caller.acting_for(&user, &name);
    let remove = RemoveTemplate { user, name };
    caller.apply(Command::RemoveTemplate(remove)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Make a table of samples from the names of files, with paired reads in one row.
///
/// A file whose name a cell has already takes its place. Without files, this gives a sheet the
/// columns of a form. It stores nothing.
#[utoipa::path(
    post, path = "/samples:arrange", tag = "jobs",
    request_body = ArrangeRequest,
    responses((status = 200, body = Arrangement)),
)]
pub(crate) async fn arrange_samples(
    caller: Caller,
    Json(request): Json<ArrangeRequest, BATCH_BYTES_MAX>,
) -> Result<Json<Arrangement>, Error> {
    let turn = caller.simulation_turn().await?;
    let arranged = turn.run(move || arrange::arrange(&request)).await?;
    arranged.map(Json).map_err(Error::invalid_fields)
}

/// An analysis that is not offered to the caller is reported as not found.
fn find<'a>(
    caller: &Caller,
    state: &'a State,
    author: &str,
    name: &str,
) -> Result<&'a Template, Error> {
    let template = state.template(&UserName(author.into()), name);
    let template = template.filter(|template| state.is_offered_to(template, caller.name()));
    template.ok_or_else(|| {
        Error::unknown("analysis", &format!("{author}/{name}"))
            .with_hint("ask its author to share it with a project of yours")
    })
}

fn definition(template: &Template) -> Result<AnalysisRequest, Error> {
    serde_json::from_str(&template.request).map_err(|error| Error::internal(error.to_string()))
}

fn to_api(caller: &Caller, state: &State, template: &Template) -> Result<Analysis, Error> {
    let AnalysisRequest { form, steps, .. } = definition(template)?;
    let projects = Vec::from_iter(state.offering_projects(template, caller.name()).cloned());
    let digest = Digest(Sha256::digest(&template.request).into()).hex();
    let names = steps.iter().map(|step| step.request.name.clone());
    Ok(Analysis {
        author: template.user.0.clone(),
        name: template.name.clone(),
        version: digest[..VERSION_DIGITS].into(),
        changed_at: convert::time(template.changed_at),
        form,
        steps: names.map(Option::unwrap_or_default).collect(),
        access: offer::access(&steps),
        project: choose_project(caller, &projects),
        projects,
    })
}

/// The caller's default project, unless an analysis is offered only to others.
fn choose_project(caller: &Caller, offering: &[String]) -> String {
    let usual = caller.user.default_project.as_deref().unwrap_or(DEFAULT);
    match offering.first() {
        Some(first) if !offering.iter().any(|project| project == usual) => first.clone(),
        Some(_) | None => usual.into(),
    }
}

/// Returns the analysis as it is stored.
fn check_size(analysis: &AnalysisRequest) -> Result<String, Error> {
    let text = serde_json::to_string(analysis);
    let text = text.map_err(|error| Error::internal(error.to_string()))?;
    if text.len() > TEMPLATE_BYTES_MAX {
        let hint = "keep long scripts in files, and send those with --upload";
        return Err(Error::too_large("the analysis", TEMPLATE_BYTES_MAX, hint));
    }
    Ok(text)
}

fn require_images(state: &State, steps: &[Step]) -> Result<(), Error> {
    steps.iter().try_for_each(|step| {
        let JobRequest { name, image, .. } = &step.request;
        let [name, image] = [name, image].map(|text| text.as_deref().unwrap_or_default());
        image_checks::check_shared_step(state, name, image)
    })
}

/// A later policy must not give a run more than its form has shown.
fn fill_in_defaults(state: &State, analysis: &mut AnalysisRequest) -> Result<(), Error> {
    let mut requests = Vec::from_iter(analysis.steps.iter().map(|step| step.request.clone()));
    resolve_names(&mut requests)?;
    for (position, (step, request)) in analysis.steps.iter_mut().zip(requests).enumerate() {
        let image = request.image.clone().or_else(|| default_image(state));
        let network = state.policy().jobs.default_network;
        let name = request.name.clone();
        step.request = JobRequest {
            name: name.or_else(|| Some(format!("step-{}", position + 1))),
            image: image.or_else(|| Some(String::new())),
            network: request.network.or(Some(network)),
            ..request
        };
    }
    Ok(())
}

/// Fails if the author could not submit the steps.
async fn try_steps(
    caller: &Caller,
    state: &State,
    analysis: &AnalysisRequest,
    project: &str,
) -> Result<(), Error> {
    let mut batch = BatchSubmitRequest::default();
    let samples = analysis.form.samples.iter().map(|field| field.name.clone());
    let columns = [api_types::analyses::SAMPLE_COLUMN.into()].into_iter();
    let columns = Vec::from_iter(columns.chain(samples));
    for step in &analysis.steps {
        let mut request = step.request.clone();
        request.project = Some(project.into());
        if step.each_sample {
            request.rows = vec![columns.clone()];
            request.columns.clone_from(&columns);
        }
        batch.jobs.push(request);
    }
    let (_, specs) = prepare(caller.name(), None, batch, state, caller.service.now())?;
    let turn = caller.simulation_turn().await?;
    let tried = caller.try_submission(turn, specs, |_, _, _, _| ()).await;
    tried.map(drop)
}

/// Names the stored images by their digests. Returns all that the author must keep.
fn pin_images(caller: &Caller, state: &State, analysis: &mut AnalysisRequest) -> Vec<Digest> {
    let mut kept = BTreeSet::new();
    for step in &mut analysis.steps {
        let uploads = step.request.upload_ids();
        kept.extend(uploads.filter_map(|id| Digest::parse(id)));
        for name in copies::images_of(&mut step.request) {
            let reference = image::normalize(name);
            let Some((id, upload)) = state.stored_image(&reference) else {
                continue;
            };
            *name = format!("{}@{id}", upload.name);
            if owner_of(&reference).as_ref() == Some(caller.name()) {
                kept.insert(id);
            }
        }
    }
    kept.into_iter().collect()
}
