//! The page of a run: its samples by step, the cause of each failure, and its report.

use api_types::analyses::run::{ResultState, Run, RunQuery, RunTask};
use api_types::files::share::GuestsRequest;
use api_types::jobs::Job;
use api_types::results::TitleRequest;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, Render, html};
use notation::analysis::{describe_run, describe_step, describe_task};
use notation::format::{self, grouped};
use serde::Deserialize;

use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::{Form, Query, Redirect};
use crate::limits::ROWS_PER_PAGE;
use crate::page::Page;
use crate::pages::preview::{self, View};
use crate::pages::results::{state_badge, tone};
use crate::session::Session;
use crate::ui::{self, Tone, field};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    add: String,
    remove: Vec<String>,
    only_inputs: bool,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/runs/{id}", get(show))
        .route("/runs/{id}/report", get(report))
        .route("/runs/{id}/title", post(rename))
        .route("/runs/{id}/share", post(share))
        .route("/runs/{id}/cancel", post(cancel))
        .route("/runs/{id}/delete", post(delete))
}

async fn load(session: &Session, id: u64, offset: u32, limit: u32) -> Result<Run> {
    let query = RunQuery {
        offset: Some(offset),
        limit: Some(limit),
    };
    let call = session.api.get(&["runs", &id.to_string()]);
    call.query(&query).json().await
}

async fn show(
    session: Session,
    Path(id): Path<u64>,
    Query(query): Query<RunQuery>,
) -> Result<Page> {
    let offset = query.offset.unwrap_or(0);
    let run = load(&session, id, offset, ROWS_PER_PAGE).await?;
    let content = html! {
        (banner(&run))
        (ui::card("Steps", steps(&run)))
        @if run.sample_count > 0 { (ui::card("Samples", samples(&run, offset))) }
        (ui::card("Details", details(&session, &run)))
    };
    let page = Page::new(&run.title, ui::live("run", content));
    Ok(page
        .status(state_badge(run.state))
        .actions(actions(&session, &run).await)
        .stream("/live")
        .command(["analysis", "status", &id.to_string()]))
}

fn banner(run: &Run) -> Markup {
    html! {
        div #run-outcome .alert.(tone(run.state).class()) {
            p .sentence { strong { (describe_run(run)) "." } }
            @let has_failed_task = run.steps.iter().any(|step| step.succeeded < step.tasks);
            @if run.state == ResultState::Failed && !run.report.is_ready && has_failed_task {
                p { "There is no report until that is corrected. What has succeeded is not lost." }
            }
        }
        @for warning in &run.warnings { p .alert.warn { span .sentence { (warning) "." } } }
    }
}

fn steps(run: &Run) -> Markup {
    let rows = html! {
        @for step in &run.steps { tr {
            th scope="row" { (ui::line(&step.name)) }
            td .wrap {
                @if let (1, Some(task)) = (step.tasks, &step.task) {
                    (outcome(task))
                } @else {
                    (ui::meter(&step.name, step.succeeded as f64, step.tasks as f64,
                        &describe_step(step)))
                    @if let Some(task) = &step.task { (explanation(task)) }
                }
            }
        } }
    };
    html! { div .run-table { (ui::table("Steps", &["Step", "State"], &rows, "")) } }
}

fn samples(run: &Run, offset: u32) -> Markup {
    let with_samples = run.steps.iter().filter(|step| step.task.is_none());
    // A heading that begins with `#` would be one of numbers.
    let names = Vec::from_iter(with_samples.map(|step| format!(" {}", ui::line(&step.name))));
    let columns = Vec::from_iter(
        ["Sample"]
            .into_iter()
            .chain(names.iter().map(String::as_str)),
    );
    let rows = html! {
        @for sample in &run.samples { tr {
            th scope="row" { (ui::line(&sample.name)) }
            @for (name, task) in names.iter().zip(&sample.tasks) {
                td .wrap data-label=(name.trim()) { (outcome(task)) }
            }
        } }
    };
    let link = |offset: u32| with_query(&format!("/runs/{}", run.id), &[("offset", offset)]);
    let next = offset.saturating_add(ROWS_PER_PAGE);
    html! {
        div .run-table.stacked { (ui::table("Samples", &columns, &rows, "There are no more.")) }
        @if run.sample_count > ROWS_PER_PAGE.into() {
            div .row {
                @if offset > 0 {
                    a .button href=(link(offset.saturating_sub(ROWS_PER_PAGE))) { "Previous" }
                }
                @if u64::from(next) < run.sample_count { a .button href=(link(next)) { "Next" } }
                span .muted { (grouped(run.sample_count)) " samples, the failed ones first" }
            }
        }
    }
}

fn outcome(task: &RunTask) -> Markup {
    let tone = if task.is_blocked {
        Tone::Neutral
    } else {
        Tone::of(task.state)
    };
    html! { (ui::badge(tone, &describe_task(task))) (explanation(task)) }
}

fn explanation(task: &RunTask) -> Markup {
    html! {
        @if let Some(line) = &task.last_line { p { code { (format::sanitize(line)) } } }
        @if let Some(cause) = &task.cause {
            p .sentence.muted {
                (cause) ". "
                @if task.state.is_finished() && !task.id.is_empty() {
                    a .underlined href={ "/jobs/" (task.id) "/log" } { "Show the log" }
                }
            }
        }
    }
}

fn details(session: &Session, run: &Run) -> Markup {
    let kept = if run.report.is_ready {
        run.report.kept.as_ref()
    } else {
        None
    };
    let kept = kept.map(|kept| match kept.state {
        api_types::files::kept::KeptState::Kept => "Kept until you delete the run".into(),
        _ => notation::kept::describe(kept),
    });
    let jobs = html! {
        @for (position, step) in run.steps.iter().enumerate() {
            @if position > 0 { ", " }
            a href={ "/jobs/" (step.job) } { (ui::line(&step.name)) }
        }
    };
    let analysis = format!(
        "{} of {}, version {:.8}",
        run.analysis, run.author, run.version
    );
    ui::facts([
        ("Analysis", ui::line(&analysis).render()),
        ("Started", ui::time(&run.submitted_at, &session.zone)),
        ("Report", kept.unwrap_or_default().render()),
        ("Jobs", jobs),
    ])
}

async fn actions(session: &Session, run: &Run) -> Markup {
    let address = |action: &str| format!("/runs/{}/{action}", run.id);
    let is_own = run.owner == session.name();
    let is_running = run.state == ResultState::Running;
    let title = field::text("Title", "title").value(&run.title).render();
    let rename = ui::form(&address("title"), "Save", ui::replaceable(&title));
    let deletion = html! {
        p { "This deletes the kept report and results of this run and of its corrections. The run "
            "is among your recent results until its files on the nodes expire." }
        (field::checkbox("Keep the report, and give up only the files that I have uploaded. They \
            expire or make room for others, and the run can then no longer be corrected.",
            "only_inputs", "true", false))
    };
    let deletion = ui::destructive_form(&address("delete"), "Delete", deletion);
    html! {
        @if run.report.is_ready {
            a #open-report .button.primary href=(address("report")) { "Open report" }
        }
        @if is_own && !is_running {
            a #correct .button.primary[!run.report.is_ready] href=(address("correct")) {
                "Correct and run again"
            }
        }
        @if is_own {
            div #rename-action { (ui::dialog("rename", "Rename", "Rename this run", rename)) }
            @if run.report.is_ready { div #share-action { (share_dialog(session, run).await) } }
            @if is_running {
                div #cancel-action { (ui::confirmation(&address("cancel"), "Stop", "this run",
                    html! { p { "You can go on later with Correct and run again." } })) }
            } @else {
                div #delete-action {
                    (ui::dialog("delete", "Delete", "Delete this run?", deletion))
                }
            }
        }
    }
}

async fn share_dialog(session: &Session, run: &Run) -> Markup {
    let job = session.api.get(&["jobs", &run.report.job.to_string()]);
    let lineage = job.json::<Job>().await.ok().and_then(|job| job.lineage);
    let fields = html! {
        p { "They see the report and its log, in all versions of this run, also in later ones." }
        (field::text("Add users", "add").hint("Their names, separated by commas."))
        @for guest in lineage.iter().flat_map(|lineage| &lineage.guests) {
            (field::checkbox(&format!("Remove {guest}"), "remove", guest, false))
        }
    };
    let form = ui::form(&format!("/runs/{}/share", run.id), "Share", fields);
    ui::dialog("share", "Share", "Share the report", form)
}

async fn report(session: Session, Path(id): Path<u64>) -> Result<Page> {
    let run = load(&session, id, 0, 0).await?;
    if !run.report.is_ready {
        return Err(Error::not_found("this run has no report yet"));
    }
    let job = run.report.job;
    let file = format!("work/{}", run.report.path);
    let view = View::of_job(&session, job.into(), None, &file).await?;
    let shown = preview::render(&session, &view, &file).await;
    let top = run.report.path.split('/').next().unwrap_or_default();
    let download = if top == run.report.path {
        with_query(&format!("/jobs/{job}/files/download"), &[("path", &file)])
    } else {
        let query = [("path", &*format!("work/{top}")), ("format", "zip")];
        with_query(&format!("/jobs/{job}/results"), &query)
    };
    let body = html! {
        @for warning in &run.warnings { p .alert.warn { span .sentence { (warning) "." } } }
        (shown.unwrap_or_else(|error| error.render()))
    };
    let page = Page::new(format!("Report: {}", run.title), body).actions(html! {
        a .button href=(download) { "Download" }
        a .button href={ "/runs/" (id) } { "Back to the run" }
    });
    Ok(page.command(["files", "get", &job.to_string(), top]))
}

async fn rename(
    session: Session,
    Path(id): Path<u64>,
    Form(title): Form<TitleRequest>,
) -> Result<Redirect> {
    let call = session.api.put(&["jobs", &id.to_string(), "title"]);
    call.body(&title).send().await?;
    Ok(Redirect::to(format!("/runs/{id}")))
}

async fn share(
    session: Session,
    Path(id): Path<u64>,
    Form(form): Form<Fields>,
) -> Result<Redirect> {
    let job = load(&session, id, 0, 0).await?.report.job.to_string();
    let names = form.add.split([',', ' ']).filter(|name| !name.is_empty());
    let request = GuestsRequest {
        add: names.map(String::from).collect(),
        remove: form.remove,
    };
    let call = session.api.post(&["jobs", &job, "guests"]);
    call.body(&request).send().await?;
    Ok(Redirect::to(format!("/runs/{id}")).notice(notation::kept::guests_changed(&request)))
}

async fn cancel(session: Session, Path(id): Path<u64>) -> Result<Redirect> {
    let call = session.api.post(&["runs", &id.to_string(), "cancel"]);
    call.send().await?;
    Ok(Redirect::to(format!("/runs/{id}")))
}

async fn delete(
    session: Session,
    Path(id): Path<u64>,
    Form(form): Form<Fields>,
) -> Result<Redirect> {
    let id = id.to_string();
    if form.only_inputs {
        session.api.delete(&["runs", &id, "inputs"]).send().await?;
        let notice = "The uploaded files are no longer kept. The report stays.";
        return Ok(Redirect::to(format!("/runs/{id}")).notice(notice));
    }
    session.api.delete(&["runs", &id]).send().await?;
    Ok(Redirect::to("/results").notice("The run is no longer kept."))
}
