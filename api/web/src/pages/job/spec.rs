//! The tab *Specification*: the request as submitted, with its defaults filled in.

use api_types::jobs::Job;
use api_types::jobs::request::JobRequest;
use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};

use super::{Tab, frame, load};
use crate::error::{Error, Result};
use crate::page::Page;
use crate::session::Session;
use crate::ui;

/// Characters of the script, and of the other fields. The download has all.
const SHOWN_CHARS_MAX: usize = 40_000;

pub(super) async fn show(session: Session, Path(id): Path<String>) -> Result<Page> {
    let job = load(&session, &id).await?;
    let mut spec = request(&job)?;
    let script = spec.script.take();
    let words = spec.entrypoint.iter().flatten().chain(&spec.argv);
    let command = shlex::try_join(words.map(String::as_str)).unwrap_or_default();
    let digest = job.attempts.last().and_then(|it| it.image_digest.as_ref());
    let settings = html! {
        (text(&yaml(&spec)?))
        @if let Some(digest) = digest { p { "The image that ran was " code { (digest) } } }
        div { a .button href={ "/jobs/" (job.id) "/spec.yaml" } download { "Download job file" } }
    };
    let content = html! {
        @if let Some(script) = script { (ui::card("Script", text(&script))) }
        @else if !command.is_empty() { (ui::card("Command", text(&command))) }
        (ui::card("Settings", settings))
    };
    let page = frame(&session, &job, Tab::Spec, ui::live("spec", content)).await;
    Ok(page.command(["show", &job.id.to_string(), "--spec"]))
}

/// The job file that `goctl submit -f` takes.
pub(super) async fn download(session: Session, Path(id): Path<u64>) -> Result<Response> {
    let job = load(&session, &id.to_string()).await?;
    let disposition = format!("attachment; filename=\"job-{id}.yaml\"");
    let headers = [
        (header::CONTENT_TYPE, "application/yaml".into()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, yaml(&request(&job)?)?).into_response())
}

fn request(job: &Job) -> Result<JobRequest> {
    let missing = || Error::not_found("the specification of this job is no longer kept");
    notation::rerun::equal_request(job).ok_or_else(missing)
}

fn yaml(spec: &JobRequest) -> Result<String> {
    yaml_serde::to_string(spec).map_err(Error::internal)
}

fn text(text: &str) -> Markup {
    let shown = ui::clip(text, SHOWN_CHARS_MAX);
    html! {
        pre { (shown) }
        @if shown != text { p .muted { "The rest is in the job file." } }
    }
}
