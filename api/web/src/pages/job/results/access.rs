//! Keeps the results of a job, and shares them.

use api_types::files::kept::KeepRequest;
use api_types::files::share::GuestsRequest;
use api_types::files::storage::{LossList, LossQuery};
use api_types::jobs::Job;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use serde::Deserialize;

use super::expiry;
use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Query, Redirect};
use crate::page::Page;
use crate::pages::losses::{self, Confirmed};
use crate::session::Session;
use crate::ui::{self, field};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    title: String,
    paths: String,
    add: String,
    remove: Vec<String>,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/jobs/{id}/keep", post(keep))
        .route("/jobs/{id}/unkeep", get(ask).post(release))
        .route("/jobs/{id}/unkeep-inputs", post(release_inputs))
        .route("/jobs/{id}/share", post(share))
}

/// The dialogs of a whole job, for its owner and for administrators.
pub(in crate::pages::job) async fn dialogs(session: &Session, job: &Job) -> Markup {
    let keep = html! {
        (expiry::sentence(session, job).await)
        p { "Kept results stay until you remove them, with the logs, code and environment." }
        (field::text("Title", "title").placeholder("optional")
            .hint("The page Results lists and finds the job under this title."))
        (field::text("Files or folders", "paths").rows(2).value(".")
            .hint("One per line, without work/. A dot is all that the job has written."))
    };
    let share = html! {
        p { "Guests see its logs and what it has written, but no script, variables or uploads." }
        p { "That holds for all its versions, also for later corrections." }
        (field::text("Add users", "add").hint("Their names, separated by commas."))
        @for guest in job.lineage.iter().flat_map(|lineage| &lineage.guests) {
            (field::checkbox(&format!("Remove {guest}"), "remove", guest, false))
        }
    };
    let dialog = |action, label, submit, fields| {
        let form = ui::form(&format!("/jobs/{}/{action}", job.id), submit, fields);
        let dialog = ui::dialog(action, label, &format!("{label}: job {}", job.id), form);
        html! { div id={ (action) "-action" } { (dialog) } }
    };
    html! {
        (dialog("keep", "Keep", "Keep results", keep))
        (dialog("share", "Share", "Share", share))
    }
}

async fn keep(
    session: Session,
    Path(id): Path<String>,
    Form(form): Form<Fields>,
) -> Result<Redirect> {
    let request = KeepRequest {
        paths: split(&form.paths, &['\n']),
        title: Some(form.title).filter(|title| !title.trim().is_empty()),
        ..KeepRequest::default()
    };
    session
        .api
        .post(&["jobs", &id, "kept"])
        .body(&request)
        .send()
        .await?;
    Ok(Redirect::to("/results").notice(format!("Job {id} is being kept.")))
}

async fn losses_of(session: &Session, id: &str) -> Result<LossList> {
    session.api.get(&["jobs", id, "losses"]).json().await
}

async fn ask(session: Session, Path(id): Path<String>) -> Result<Page> {
    let action = path(&["jobs", &id, "unkeep"]) + "?confirmed=true";
    let page = losses::page(
        &format!("the kept results of job {id}"),
        &losses_of(&session, &id).await?,
        &action,
    );
    Ok(page.command(["keep", "--remove", &id]))
}

async fn release_inputs(session: Session, Path(id): Path<String>) -> Result<Redirect> {
    session
        .api
        .delete(&["jobs", &id, "kept", "inputs"])
        .send()
        .await?;
    Ok(Redirect::to("/storage").notice(format!("The inputs of job {id} are no longer kept.")))
}

async fn release(
    session: Session,
    Path(id): Path<String>,
    Query(query): Query<Confirmed>,
) -> Result<Redirect> {
    // The first question has named the job itself.
    if !query.confirmed
        && losses_of(&session, &id)
            .await?
            .items
            .iter()
            .any(|loss| loss.job.to_string() != id)
    {
        return Ok(Redirect::to(path(&["jobs", &id, "unkeep"])));
    }
    let loss = LossQuery {
        lose_results: query.confirmed.then_some(true),
    };
    let call = session.api.delete(&["jobs", &id, "kept"]);
    call.query(&loss).send().await?;
    Ok(Redirect::to("/storage").notice(format!("Job {id} is no longer kept.")))
}

async fn share(
    session: Session,
    Path(id): Path<String>,
    Form(form): Form<Fields>,
) -> Result<Redirect> {
    let request = GuestsRequest {
        add: split(&form.add, &[',', ' ']),
        remove: form.remove,
    };
    session
        .api
        .post(&["jobs", &id, "guests"])
        .body(&request)
        .send()
        .await?;
    Ok(Redirect::to(path(&["jobs", &id])).notice(notation::kept::guests_changed(&request)))
}

fn split(text: &str, separators: &[char]) -> Vec<String> {
    text.split(separators)
        .map(str::trim)
        .filter(|word| !word.is_empty())
        .map(String::from)
        .collect()
}
