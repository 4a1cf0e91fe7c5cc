//! Submits a job: from a form, a script, a job file, a template or an earlier job.

pub(super) mod attachment;
mod choices;
mod correction;
mod draft;
mod editor;
mod examples;
mod fields;
mod posted;
mod preview;
mod transfer;
mod view;

use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::Job;
use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::{DEFAULT_GRACE_SECONDS, JobRequest, PullPolicy, SubmitResponse};
use api_types::jobs::template::Template;
use api_types::limits::TEMPLATE_BYTES_MAX;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use maud::{Markup, Render, html};
use notation::job::directive;
use notation::rerun;
use notation::sheet::formats;
use serde::Deserialize;

use self::attachment::Attachment;
use self::draft::{Draft, Mode};
use self::posted::Posted;
use crate::error::{Error, Result};
use crate::form::{Query, Redirect};
use crate::page::{Fragment, Page};
use crate::session::Session;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/submit", get(show).post(act))
        .route("/submit/check", post(check))
        .route(
            "/jobs/{id}/correct",
            get(correction::show).post(correction::run),
        )
        .route("/jobs/{id}/correct/plan", post(correction::preview))
        .layer(DefaultBodyLimit::max(posted::BYTES_MAX))
        .merge(transfer::routes())
}

/// What the form is filled with.
#[derive(Deserialize)]
struct Source {
    /// A job or a task.
    from: Option<String>,
    template: Option<String>,
    example: Option<String>,
}

/// A draft with what follows from it.
struct Parsed {
    draft: Draft,
    attachments: Vec<Attachment>,
    request: Result<JobRequest>,
    equivalent: Markup,
}

async fn show(session: Session, Query(source): Query<Source>) -> Result<Page> {
    // A copy can be as large as any form.
    let _permit = match (&source.from, &source.template) {
        (None, None) => None,
        _ => posted::LARGE_FORMS.acquire().await.ok(),
    };
    let (mut request, origin) = match (&source.from, &source.template) {
        (Some(id), _) => {
            let mut job: Job = session.api.get(&["jobs", id]).json().await?;
            let id = job.reference();
            if id.task.is_some() {
                // Only the whole job has the indices and entries of the array.
                let whole = session.api.get(&["jobs", &id.job.to_string()]);
                job = whole.json().await?;
            }
            let origin = html! {
                p .muted { "A copy of job " a href={ "/jobs/" (id) } { (id) } "." }
                @if job.owner == session.name() && job.state.is_finished() {
                    p .muted {
                        "Its results will not count for that job. For that, use "
                        a href={ "/jobs/" (id.job) "/correct" } { "Correct and run again" } "."
                    }
                }
                @if job.owner != session.name() {
                    p .alert.warn role="alert" {
                        "This job was written by " (job.owner) ". The copy runs as you, with your "
                        "files and secrets. Read all of it before you submit it."
                    }
                }
            };
            (to_run_again(&job, id.task), origin)
        }
        (None, Some(name)) => {
            let template: Template = session.api.get(&["templates", name]).json().await?;
            let origin = html! { p .muted { "From the template " (template.name) "." } };
            (template.full_request().cloned().unwrap_or_default(), origin)
        }
        (None, None) => {
            let example = source
                .example
                .as_deref()
                .map(examples::request)
                .transpose()?;
            (example.unwrap_or_default(), examples::links())
        }
    };
    let mut draft = blocking(move || {
        let attachments = attachment::take(&mut request);
        let mut draft = Draft::of(&request, Mode::Form);
        for attachment in attachments {
            draft.add(attachment::FIELD, attachment.encode());
        }
        draft
    })
    .await?;
    draft.set("key", new_key()?);
    draft.set("template", source.template.unwrap_or_default());
    let message = html! {
        (origin)
        (fallback_notice(&draft, Mode::Form))
    };
    Ok(parse(&session, draft).await?.page(&session, message).await)
}

/// The request of a job. A task of an array selects only itself; one of a gang cannot.
fn to_run_again(job: &Job, task: Option<u32>) -> JobRequest {
    let mut request = rerun::equal_request(job).unwrap_or_default();
    if let Some(index) = task.filter(|_| request.array.is_some() && request.nodes.is_none()) {
        request.only_tasks = Some(index.to_string());
    }
    // These defaults of the server would only unfold sections of the form.
    request.pull.take_if(|pull| *pull == PullPolicy::default());
    (request.grace_period_seconds).take_if(|grace| *grace == DEFAULT_GRACE_SECONDS);
    rerun::remove_implied_requeue(&mut request);
    // Taking results has added these conditions, and the copy may take others.
    let implied = Vec::from_iter(job.producers.iter().map(|id| format!("afterany:{id}")));
    if let Some(dependency) = request.dependency.take() {
        let own = dependency
            .split(',')
            .filter(|one| !implied.iter().any(|other| other == one));
        request.dependency = Some(Vec::from_iter(own).join(",")).filter(|own| !own.is_empty());
    }
    request
}

/// Handles every button. An error is shown above the form, which keeps its values.
async fn act(session: Session, posted: Posted) -> Result<Response> {
    let mut parsed = parse(&session, posted.draft).await?;
    let action = parsed.draft.get("action").to_owned();
    let message = if let Some(error) = posted.upload_error {
        Err(error)
    } else if let Some(upload) = posted.upload {
        parsed.replace(&session, upload).await.map(|()| html! {})
    } else if let Some(mode) = Mode::from_name(&action) {
        parsed.convert(&session, mode).await
    } else {
        match &*action {
            "submit" => match parsed.submit(&session).await {
                Ok(redirect) => return Ok(redirect.into_response()),
                Err(error) => Err(error),
            },
            "check" => parsed.verdict(&session).await,
            "save" => parsed.save(&session).await,
            "open" => Err(Error::invalid("file", "choose one first")),
            _ => match parsed.draft.get("delete") {
                "" => Err(Error::bad_request("the form names no action")),
                name => delete_template(&session, name).await,
            },
        }
    };
    let message = message.unwrap_or_else(|error| error.render());
    Ok(parsed.page(&session, message).await.into_response())
}

/// Updates what is beside the form, while the user types.
async fn check(session: Session, posted: Posted) -> Result<Fragment> {
    if let Some(error) = posted.upload_error {
        return Err(error);
    }
    let parsed = parse(&session, posted.draft).await?;
    let verdict = parsed.verdict(&session).await;
    Ok(Fragment(html! {
        (verdict.unwrap_or_else(|error| error.render()))
        div #equivalent hx-swap-oob="innerHTML" { (parsed.equivalent) }
    }))
}

async fn delete_template(session: &Session, name: &str) -> Result<Markup> {
    session.api.delete(&["templates", name]).send().await?;
    Ok(notice(&format!("Template {name} removed.")))
}

async fn parse(session: &Session, draft: Draft) -> Result<Parsed> {
    let zone = session.zone.clone();
    blocking(move || {
        let attachments = attachment::read(&draft)?;
        let mut request = draft.request(&zone);
        if let Ok(request) = &mut request {
            for attachment in &attachments {
                attachment.apply(request);
            }
        }
        let mut for_goctl = request.clone().ok();
        if let Some((job, (name, _))) = for_goctl
            .as_mut()
            .zip(attachment::package_file(&attachments))
        {
            job.environment = Some(name.into());
        }
        let equivalent = preview::equivalent(for_goctl.as_ref());
        Ok(Parsed {
            draft,
            attachments,
            request,
            equivalent,
        })
    })
    .await?
}

impl Parsed {
    async fn page(self, session: &Session, message: Markup) -> Page {
        view::page(
            session,
            &self.draft,
            &self.attachments,
            message,
            self.equivalent,
        )
        .await
    }

    async fn verdict(&self, session: &Session) -> Result<Markup> {
        preview::verdict(session, &self.draft, &self.request.clone()?).await
    }

    /// Submits the job. The same form sent again leads to the same job.
    async fn submit(&mut self, session: &Session) -> Result<Redirect> {
        let mut request = self.request.clone()?;
        if let Some(file) = attachment::package_file(&self.attachments) {
            // An invalid job must not start a build.
            self.verdict(session).await?;
            attachment::create_environment(session, file, &mut request).await?;
        }
        let format = attachment::sheet(&self.attachments).and_then(|sheet| sheet.format.as_ref());
        let link = SubmitQuery {
            sheet_format: format.map(formats::to_text),
            ..SubmitQuery::default()
        };
        let call = session.api.post(&["jobs"]).query(&link).body(&request);
        let call = call.header(IDEMPOTENCY_KEY, self.draft.get("key"));
        let submitted: SubmitResponse = match call.json().await {
            Ok(submitted) => submitted,
            Err(error) if error.0.field.as_deref() == Some(IDEMPOTENCY_KEY) => {
                self.draft.set("key", new_key()?);
                let error = Error::bad_request("this form has submitted another job already");
                return Err(error.hint("to submit this one too, press Submit again"));
            }
            Err(error) => return Err(self.draft.name_fields(error)),
        };
        let (id, tab) = (submitted.id, request.terminal.map_or("", |_| "/terminal"));
        let notice = match submitted.replayed {
            true => format!("This form was already submitted, as job {id}."),
            false => format!("Job {id} submitted."),
        };
        let redirect = Redirect::to(format!("/jobs/{id}{tab}"));
        let mut warnings = submitted.warnings;
        warnings.extend(preview::ignored_lines(&self.draft, &request));
        Ok(redirect.notice(notice).warnings(warnings))
    }

    async fn save(&mut self, session: &Session) -> Result<Markup> {
        let name = self.draft.get("template").trim();
        if name.is_empty() {
            return Err(Error::invalid("Template name", "must not be empty"));
        }
        let mut request = self.request.clone()?;
        for attachment in &mut self.attachments {
            if let Attachment::Sheet(sheet) = attachment {
                transfer::upload_long_rows(session, sheet, TEMPLATE_BYTES_MAX / 2).await?;
                attachment.apply(&mut request);
            }
        }
        if let Some(file) = attachment::package_file(&self.attachments) {
            attachment::create_environment(session, file, &mut request).await?;
        }
        let call = session.api.put(&["templates", name]);
        match call.body(&request).send().await {
            Err(error) if error.0.field.as_deref() == Some("name") => {
                let rule = error
                    .0
                    .errors
                    .first()
                    .map_or(&error.0.detail, |it| &it.message);
                return Err(Error::invalid("Template name", rule));
            }
            saved => drop(saved?),
        }
        Ok(notice(&format!("Template {name} saved.")))
    }

    /// Shows the same job in another mode.
    async fn convert(&mut self, session: &Session, mode: Mode) -> Result<Markup> {
        if mode == self.draft.mode() {
            return Ok(html! {});
        }
        let (typed, zone) = (self.draft.clone(), session.zone.clone());
        let mut request = blocking(move || typed.request(&zone)).await??;
        if self.draft.mode() == Mode::Script {
            // The options move from the script to the fields.
            let script = request.script.as_deref().map(directive::remove);
            request.script = script.filter(|script| !script.trim().is_empty());
        }
        let draft = blocking(move || Draft::of(&request, mode)).await?;
        self.replace(session, draft).await?;
        Ok(fallback_notice(&self.draft, mode))
    }

    /// Replaces the job, and keeps the other values of the form.
    async fn replace(&mut self, session: &Session, mut draft: Draft) -> Result<()> {
        for name in ["key", "template"] {
            draft.set(name, self.draft.get(name));
        }
        for value in self.draft.all(attachment::FIELD) {
            draft.add(attachment::FIELD, value);
        }
        *self = parse(session, draft).await?;
        Ok(())
    }
}

fn notice(text: &str) -> Markup {
    html! { p .alert.good role="status" { (text) } }
}

fn fallback_notice(draft: &Draft, wanted: Mode) -> Markup {
    html! {
        @if draft.mode() != wanted {
            p .alert.warn role="status" {
                "This job is shown as a job file: a " (wanted.name()) " cannot hold all of it."
            }
        }
    }
}

pub(super) fn new_key() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::internal)?;
    Ok(format!("web-{:032x}", u128::from_le_bytes(bytes)))
}

/// Parses on another thread: a job can have megabytes.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(Error::internal)
}
