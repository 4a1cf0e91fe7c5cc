//! *Correct and run again*: takes a sheet and files, and shows the plan of the cluster for them.

use api_types::files::sheet::SheetFormat;
use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::Job;
use api_types::jobs::request::JobRequest;
use api_types::jobs::rerun::{RerunPlan, RerunRequest};
use axum::extract::Path;
use maud::{Markup, Render, html};
use notation::parse;
use notation::rerun::{self, changes};
use notation::sheet::NO_RULES;
use serde_json::{Value, json};

use super::attachment::{self, Attachment};
use super::draft::Draft;
use super::new_key;
use super::posted::Posted;
use super::view::ENCODING;
use crate::error::Result;
use crate::form::parse_field;
use crate::page::{Fragment, Page};
use crate::session::Session;
use crate::ui::{self, field};

/// The corrections that lead from the job of an address to the one of its form.
const CORRECTIONS_MAX: usize = 1_000;

pub(super) async fn show(session: Session, Path(id): Path<u64>) -> Result<Page> {
    let job = newest(&session, id).await?;
    let request = rerun::whole_request(&job).unwrap_or_default();
    let uploads = Vec::from_iter(request.uploads.into_iter().map(Attachment::Files));
    let format = recorded_format(&job);
    let action = format!("/jobs/{}/correct", job.id);
    let body = html! {
        form .submit method="post" action=(action) enctype=(ENCODING) hx-post=(action)
            hx-sync="this:drop" hx-target="find .form-error" {
            // Enter in a field presses the first button, which must not submit a job.
            button hidden disabled {}
            (field::hidden("key", &new_key()?))
            section .card.stack aria-label="Corrections" {
                p {
                    "Attach the whole corrected sheet. If files have changed, attach the whole "
                    "folder of the study. A new job runs the samples that are added, edited or "
                    "failed, and has the results of the others from job "
                    a href={ "/jobs/" (job.id) } { (job.id) } "."
                }
                (attachment::fieldset(&session, &uploads, &format).await)
                @if let Some(script) = request.script.filter(|text| !rerun::runs_in_place(text)) {
                    (field::text("Script", "script").value(&script).rows(8))
                }
                div .fields {
                    (field::text("Memory", "memory").hint("Empty: as before."))
                    (field::text("Time limit", "time").hint("Empty: as before."))
                }
                label .checkbox {
                    input type="checkbox" name="consumers" value="true" checked;
                    span { "Also correct the jobs that take its results" }
                }
                label .checkbox {
                    input type="checkbox" name="accept" value="true";
                    span { "Accept the results of the other rows, although script or files change" }
                }
            }
            div .stack { section .card.stack aria-label="Plan" {
                div #plan aria-live="polite" hx-post={ (action) "/plan" }
                    hx-target="this" hx-sync="this:replace"
                    hx-trigger="load, input from:'closest form' delay:400ms" {}
                div { button .primary name="action" value="run" { "Run again" } }
                div .form-error {}
            } }
        }
    };
    let page = Page::new(format!("Correct job {} · {}", job.id, job.name), body);
    let id = job.id.to_string();
    Ok(page.asset("attachments.js").asset("sheet.js").command([
        "rerun",
        "--changed",
        &id,
        "--with-consumers",
    ]))
}

/// Shows what would run, while the user edits the form.
pub(super) async fn preview(session: Session, Path(id): Path<u64>, posted: Posted) -> Fragment {
    Fragment(match send(&session, id, &posted.draft, true).await {
        Ok(plan) => describe(&plan),
        Err(error) => error.render(),
    })
}

/// Submits the plan, and shows it with its warnings.
pub(super) async fn run(session: Session, Path(id): Path<u64>, posted: Posted) -> Result<Page> {
    let plan = send(&session, id, &posted.draft, false).await?;
    let body = html! {
        section #submitted .card.stack aria-label="Plan" {
            (describe(&plan))
            @if let Some(last) = plan.last {
                div { a .button.primary href={ "/jobs/" (last) } { "Open the last step" } }
            }
        }
    };
    Ok(Page::new(format!("Correction of job {id}"), body))
}

/// The last correction of a job, or of the one that it repairs.
async fn newest(session: &Session, id: u64) -> Result<Job> {
    let mut job = load(session, id).await?;
    for _ in 0..CORRECTIONS_MAX {
        let lineage = job.lineage.as_ref();
        match lineage.and_then(|own| own.corrected_by.or(own.repairs)) {
            Some(next) => job = load(session, next).await?,
            None => break,
        }
    }
    Ok(job)
}

async fn load(session: &Session, id: u64) -> Result<Job> {
    session.api.get(&["jobs", &id.to_string()]).json().await
}

fn recorded_format(job: &Job) -> SheetFormat {
    let lineage = job.lineage.as_ref();
    let format = lineage.and_then(|own| own.sheet_format.clone());
    format.unwrap_or_default()
}

async fn send(session: &Session, id: u64, draft: &Draft, dry_run: bool) -> Result<RerunPlan> {
    let job = load(session, id).await?;
    let mut old = rerun::whole_request(&job).unwrap_or_default();
    rerun::remove_sheet(&mut old);
    let mut new = JobRequest {
        uploads: Vec::new(),
        ..old.clone()
    };
    let attachments = attachment::read(draft)?;
    for attachment in &attachments {
        attachment.apply(&mut new);
    }
    let sheet = attachment::sheet(&attachments);
    let mut sheet_format = sheet.and_then(|sheet| sheet.format.clone());
    // The form has shown these rules as chosen, so the user has cleared any that it lacks.
    if let Some(format) = &mut sheet_format
        && recorded_format(&job).keep.is_some()
    {
        let rules = Vec::from_iter([NO_RULES].into_iter().chain(format.kept()));
        format.keep = Some(rules.join(","));
    }
    let typed = |name| Some(draft.get(name).trim()).filter(|text| !text.is_empty());
    // Browsers change the ends of lines, and drop an empty first line.
    let plain = |text: &str| text.replace("\r\n", "\n").trim().to_owned();
    if let Some(script) = typed("script").map(plain)
        && old
            .script
            .as_deref()
            .is_some_and(|old| plain(old) != script)
    {
        new.script = Some(script + "\n");
    }
    let memory = parse_field("Memory", typed("memory"), parse::memory)?;
    let time = parse_field("Time limit", typed("time"), parse::positive_seconds)?;
    rerun::resize(&mut new, memory, time);
    if !dry_run && let Some(file) = attachment::package_file(&attachments) {
        attachment::create_environment(session, file, &mut new).await?;
    }
    let request = RerunRequest {
        changed: true,
        accept: typed("accept").is_some(),
        with_consumers: typed("consumers").is_some(),
        changes: Some(changes::between(&json!(old), &json!(new), &Value::Null)),
        sheet: sheet.map(|sheet| sheet.name.clone()),
        sheet_format,
        dry_run,
        ..RerunRequest::default()
    };
    let call = session
        .api
        .post(&["jobs", &id.to_string(), "reruns"])
        .body(&request);
    call.header(IDEMPOTENCY_KEY, draft.get("key")).json().await
}

fn describe(plan: &RerunPlan) -> Markup {
    html! {
        ul { @for job in &plan.jobs { li {
            @if let Some(id) = job.id { a href={ "/jobs/" (id) } { "Job " (id) } " " }
            strong { (ui::line(&job.name)) } " " (job.summary)
        } } }
        @for note in &plan.notes { p .sentence { (note) "." } }
        @for warning in &plan.warnings { p .alert.warn { span .sentence { (warning) "." } } }
    }
}
