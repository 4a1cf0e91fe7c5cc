//! The schedules of the user, with their next and last runs.

use api_types::jobs::schedule::{
    Overlap, Schedule, ScheduleList, ScheduleRequest, ScheduleRun, own_template,
};
use api_types::jobs::template::TemplateList;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use serde::Deserialize;

use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, Tone, field};

#[derive(Default, Deserialize)]
#[serde(default)]
struct ScheduleForm {
    name: String,
    template: String,
    cron: String,
    time_zone: String,
    overlap: Overlap,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/schedules", get(list).post(set))
        .route("/schedules/{name}/pause", post(pause))
        .route("/schedules/{name}/resume", post(resume))
        .route("/schedules/{name}/remove", post(remove))
}

async fn list(session: Session) -> Result<Page> {
    let schedules: ScheduleList = session.api.get(&["schedules"]).json().await?;
    let templates: TemplateList = session.api.get(&["templates"]).json().await?;
    let rows = html! { @for schedule in &schedules.items { (row(&session, schedule)) } };
    let columns = [
        "Schedule",
        "Last runs",
        "Next run",
        "Times",
        "Template",
        "Actions",
    ];
    let table = ui::table("Schedules", &columns, &rows, "You have no schedules.");
    let body = html! {
        p .muted {
            "A schedule submits one of your templates at set times. See "
            a href="/docs/user/automation.md#schedules" { "the handbook" } "."
        }
        div .stacked { (ui::live("schedules", table)) }
    };
    let dialog = ui::dialog(
        "set",
        "New schedule",
        "New schedule",
        form(&session, &templates),
    );
    Ok(Page::new("Schedules", body)
        .actions(dialog)
        .stream("/live?type=job,attempt")
        .command(["schedule", "list"]))
}

fn row(session: &Session, schedule: &Schedule) -> Markup {
    let action = |verb| path(&["schedules", &schedule.name, verb]);
    let (verb, label) = if schedule.paused {
        ("resume", "Resume")
    } else {
        ("pause", "Pause")
    };
    html! {
        tr {
            td { (schedule.name) }
            td .wrap {
                @if let Some((last, earlier)) = schedule.runs.split_first() {
                    (result(last))
                    @if !earlier.is_empty() {
                        details {
                            summary { (earlier.len()) " earlier" }
                            @for run in earlier { (result(run)) }
                        }
                    }
                } @else { span .muted { "none yet" } }
            }
            td {
                @if let Some(at) = &schedule.next_run_at { (ui::time(at, &session.zone)) }
                @else { (ui::badge(Tone::Warn, "paused")) }
            }
            td {
                code { (schedule.cron) } " " (schedule.time_zone)
                @if let Some(text) = notation::cron::difference(&schedule.cron) {
                    p .muted { (text) }
                }
            }
            td { (schedule.template) }
            td { div .row {
                (ui::post(&action(verb), html! { button { (label) } }))
                (ui::confirmation(&action("remove"), "Remove", &schedule.name, html! {
                    p { "Jobs that it has submitted continue." }
                    @if schedule.template == own_template(&schedule.name) {
                        p { "Its template is removed too, unless another schedule uses it." }
                    }
                }))
            } }
        }
    }
}

fn result(run: &ScheduleRun) -> Markup {
    html! {
        div {
            @if let Some(state) = run.state { (ui::job_state(state)) " " }
            @if let Some(job) = run.job { a href={ "/jobs/" (job) } { "job " (job) } }
            @if let Some(reason) = &run.reason { (reason) }
            " " span .muted { (ui::ago(&run.due_at)) }
        }
    }
}

fn form(session: &Session, templates: &TemplateList) -> Markup {
    if templates.items.is_empty() {
        return html! {
            p { "First " a href="/submit" { "describe a job" } " and save it as a template." }
        };
    }
    let names = templates
        .items
        .iter()
        .map(|template| (&template.name, &template.name));
    let overlaps = [("skip", "Skip the run"), ("allow", "Submit another job")];
    let zone = session.zone.iana_name().unwrap_or("UTC");
    let fields = html! {
        (field::text("Name", "name").required().hint("A schedule of this name is changed."))
        (field::select("Template", "template", names, ""))
        (field::text("Cron expression", "cron").value("0 2 * * *").required()
            .hint("Minute, hour, day, month, weekday. 0 2 * * * is every night at 02:00."))
        (field::text("Time zone", "time_zone").value(zone).required())
        (field::select("If the previous job has not finished", "overlap", overlaps, "skip"))
    };
    ui::form("/schedules", "Save", fields)
}

async fn set(session: Session, Form(form): Form<ScheduleForm>) -> Result<Redirect> {
    let request = ScheduleRequest {
        template: form.template,
        cron: form.cron,
        time_zone: form.time_zone.trim().into(),
        overlap: form.overlap,
    };
    let name = form.name.trim();
    session
        .api
        .put(&["schedules", name])
        .body(&request)
        .send()
        .await?;
    Ok(done(name, "saved"))
}

async fn pause(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    session
        .api
        .put(&["schedules", &name, "pause"])
        .send()
        .await?;
    Ok(done(&name, "paused"))
}

async fn resume(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    session
        .api
        .delete(&["schedules", &name, "pause"])
        .send()
        .await?;
    Ok(done(&name, "resumed"))
}

async fn remove(session: Session, Path(name): Path<String>) -> Result<Redirect> {
    session.api.delete(&["schedules", &name]).send().await?;
    Ok(done(&name, "removed"))
}

fn done(name: &str, what: &str) -> Redirect {
    Redirect::to("/schedules").notice(format!("Schedule {name} has been {what}."))
}
