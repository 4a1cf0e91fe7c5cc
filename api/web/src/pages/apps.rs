//! The apps that the user can start, and those that run.

use api_types::apps::{App, AppList, PackageFile, TAG};
use api_types::files::volume::VolumeList;
use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::request::{JobRequest, SubmitResponse, VolumeMount};
use api_types::jobs::{JobPage, JobRef};
use api_types::nodes::NodeList;
use axum::Router;
use axum::extract::Path;
use axum::routing::{get, post};
use maud::{Markup, html};
use notation::{format, parse};
use serde::Deserialize;

use super::job::app::missing_domain;
use super::submit::attachment::attach_environment;
use super::submit::new_key;
use crate::api::path;
use crate::error::Result;
use crate::form::{Form, Redirect, parse_field};
use crate::page::Page;
use crate::session::Session;
use crate::ui::{self, field};

/// An empty field keeps the value of the app.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StartForm {
    key: String,
    cpus: Option<String>,
    memory: Option<String>,
    gpus: Option<u32>,
    time: Option<String>,
    queue: Option<String>,
    project: Option<String>,
    image: Option<String>,
    workdir: Option<String>,
    volumes: Vec<String>,
    packages: String,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/apps", get(list))
        .route("/apps/{name}", post(start))
}

async fn list(session: Session) -> Result<Page> {
    let apps: AppList = session.api.get(&["apps"]).json().await?;
    let volumes: VolumeList = session.api.get(&["volumes"]).json().await?;
    let nodes: NodeList = session.api.get(&["nodes"]).json().await?;
    let deletion = notation::kept::deletion(&nodes.items);
    let jobs: JobPage = session
        .api
        .get(&["jobs"])
        .query(&[("tag", TAG)])
        .json()
        .await?;
    let rows = html! {
        @for job in &jobs.items {
            tr {
                td { a href={ "/jobs/" (job.id) } { (job.id) } }
                td .clip { (job.name) }
                td { (ui::job_state(job.state)) }
                td { div .row {
                    a .button href={ "/jobs/" (job.id) "/app" } { "Open" }
                    (ui::confirmation(&format!("/jobs/{}/cancel", job.id), "Stop", &job.name,
                        html! { p { "What you have not saved is lost." } }))
                } }
            }
        }
    };
    let table = ui::table(
        "Your apps",
        &["Job", "App", "State", "Actions"],
        &rows,
        "You run no apps.",
    );
    let body = html! {
        @if let Some(notice) = missing_domain(&session, "jupyter").await? { (notice) }
        (ui::live("apps", table))
        div .columns {
            @for app in &apps.items {
                (ui::card(&app.title, form(app, &volumes, &deletion, &new_key()?)))
            }
        }
    };
    Ok(Page::new("Apps", body)
        .stream("/live?type=job,attempt")
        .command(["app"]))
}

fn form(app: &App, volumes: &VolumeList, deletion: &str, key: &str) -> Markup {
    let job = &app.request;
    let texts = [
        ("CPUs", "cpus", job.cpu.map(format::number)),
        ("Memory", "memory", job.memory_bytes.map(format::exact_size)),
        ("GPUs", "gpus", job.gpus.map(|count| count.to_string())),
        (
            "Time limit",
            "time",
            job.time_limit_seconds.map(format::span),
        ),
        ("Queue", "queue", job.queue.clone()),
        ("Project", "project", job.project.clone()),
        ("Image", "image", job.image.clone()),
        ("Directory", "workdir", job.workdir.clone()),
    ];
    let is_mounted = |name: &str| job.volumes.iter().any(|mount| mount.name == name);
    let fields = html! {
        (field::hidden("key", key))
        @if app.start_directory(job, &volumes.items).is_none() {
            p .muted {
                "It starts in a new directory, which is " (deletion) ". To keep your work, "
                "choose a writable volume under Options, and save it there."
            }
        }
        details {
            summary { "Options" }
            div .form {
                div .fields {
                    @for (label, name, value) in &texts {
                        (field::text(label, name)
                            .placeholder(value.as_deref().unwrap_or("default")))
                    }
                }
                @for volume in volumes.items.iter().filter(|volume| !is_mounted(&volume.name)) {
                    @let label = format!("Volume {} at {}", volume.name, volume.mount_path);
                    (field::checkbox(&label, "volumes", &volume.name, false))
                }
                (field::text("Packages", "packages").rows(3)
                    .placeholder("The text of a requirements.txt or environment.yml"))
            }
        }
    };
    ui::form(
        &path(&["apps", &app.name]),
        &format!("Start {}", app.title),
        fields,
    )
}

async fn start(
    session: Session,
    Path(name): Path<String>,
    Form(form): Form<StartForm>,
) -> Result<Redirect> {
    let app: App = session.api.get(&["apps", &name]).json().await?;
    let mut job = form.apply(app.job())?;
    let volumes: VolumeList = session.api.get(&["volumes"]).json().await?;
    job.workdir = app.start_directory(&job, &volumes.items);
    let own = (!form.packages.trim().is_empty()).then(|| PackageFile {
        name: "Packages".into(),
        content: form.packages,
    });
    if (own.is_some() || form.image.is_none())
        && let Some(environment) = app.environment(&job, own)
    {
        // An invalid job must not start a build.
        session.api.post(&["jobs:check"]).body(&job).send().await?;
        attach_environment(&session, &environment, &mut job).await?;
    }
    let submitted: SubmitResponse = session
        .api
        .post(&["jobs"])
        .header(IDEMPOTENCY_KEY, form.key)
        .body(&job)
        .json()
        .await?;
    let id = JobRef {
        job: submitted.id,
        task: job.program_task(),
    };
    Ok(Redirect::to(format!("/jobs/{id}/app")))
}

impl StartForm {
    fn apply(&self, mut job: JobRequest) -> Result<JobRequest> {
        let text = |value: &Option<String>| value.as_deref().map(|text| text.trim().to_owned());
        job.volumes
            .extend(self.volumes.iter().map(|name| VolumeMount {
                name: name.clone(),
                ..VolumeMount::default()
            }));
        Ok(JobRequest {
            cpu: parse_field("CPUs", self.cpus.as_deref(), parse::cpus)?.or(job.cpu),
            memory_bytes: parse_field("Memory", self.memory.as_deref(), parse::size)?
                .or(job.memory_bytes),
            gpus: self.gpus.or(job.gpus),
            time_limit_seconds: parse_field(
                "Time limit",
                self.time.as_deref(),
                parse::positive_seconds,
            )?
            .or(job.time_limit_seconds),
            queue: text(&self.queue).or(job.queue),
            project: text(&self.project).or(job.project),
            image: text(&self.image).or(job.image),
            workdir: text(&self.workdir).or(job.workdir),
            ..job
        })
    }
}
