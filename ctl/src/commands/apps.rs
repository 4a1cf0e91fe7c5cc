//! `app`: start an app, wait until it responds, and open it in the browser.

pub(super) mod admin;
mod local;

use std::time::Duration;

use api_types::apps::{App, AppList, AppStatus, Ticket};
use api_types::files::volume::VolumeList;
use api_types::jobs::request::JobRequest;
use api_types::jobs::{Job, JobRef, JobState};
use api_types::nodes::NodeList;
use notation::job::{Program, build_request};
use notation::parse::selector::parse_reference;
use reqwest::Method;
use tokio::time::{Instant, sleep};

use super::files::build;
use super::jobs::{outcome, submit, wait};
use super::scheduling::pending;
use super::sessions::enter::until_started;
use super::users::open::open_in_browser;
use crate::args::app;
use crate::args::job::JobArgs;
use crate::client::{Client, Request, percent_encode};
use crate::error::{CliError, ErrorKind};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{format, print_stderr};
use crate::session::Session;
use crate::upload::{self, environment};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// After this time, the user is told what the app lacks.
const SLOW_START: Duration = Duration::from_secs(20);

/// `goctl app`.
pub(super) async fn run(session: &Session, args: app::App) -> Result<(), CliError> {
    let client = session.client()?;
    let name = args
        .app
        .as_deref()
        .filter(|name| !name.starts_with(|c: char| c.is_ascii_digit()));
    if name.is_none() && (!args.options.is_empty() || !args.args.is_empty() || args.install) {
        return Err(CliError::usage("job options need an app to start")
            .hint("for example: goctl app jupyter --mem 4G"));
    }
    // Before the submission, so that a port in use leaves no job behind.
    let mut listeners = Vec::new();
    if let Some(port) = args.local_port {
        listeners = local::listen(port).await?;
    }
    let id = match (name, &args.app) {
        (Some(name), _) => Box::pin(start(session, name, &args)).await?,
        (None, Some(id)) => parse_reference(id).map_err(CliError::usage)?,
        (None, None) => {
            let list: AppList = client.request_json(&Request::get("/apps")).await?;
            return session.output.list(&list.items, &columns());
        }
    };
    let job = wait::poll_job(client, id, 0).await?;
    let request = job.full_request().cloned().unwrap_or_default();
    let id = JobRef {
        task: id.task.or(request.program_task()),
        ..id
    };
    let status = tokio::select! {
        status = client.with_timeout(Box::pin(until_ready(session, id, &request))) => status?,
        error = pending::explain(session, client, id) => {
            return Err(match name {
                Some(_) => pending::cancel(client, id, error).await,
                None => error,
            });
        }
        _ = tokio::signal::ctrl_c() => {
            return Err(CliError::new(ErrorKind::Interrupted, continues(id)));
        }
    };
    let show = |url: &str| {
        session
            .output
            .stdout(&format!("{}\n", format::sanitize(url)))?;
        if args.no_browser || !open_in_browser(session, url) {
            session
                .output
                .status("open this link in a browser, and do not share it");
        }
        Ok(())
    };
    if listeners.is_empty() && status.url.is_some() {
        let create = Request::new(Method::POST, format!("/jobs/{id}/app/tickets"));
        show(&client.request_json::<Ticket>(&create).await?.url)?;
    } else {
        if listeners.is_empty() {
            listeners = local::listen(0).await?;
        }
        let port = request.web_port.unwrap_or_default();
        Box::pin(local::serve(session, &listeners, id, port, show)).await?;
    }
    session.output.status(&continues(id));
    Ok(())
}

async fn start(session: &Session, name: &str, args: &app::App) -> Result<JobRef, CliError> {
    let client = session.client()?;
    let app: App = client.request_json(&Request::get(path(name))).await?;
    let mut job = build_request(
        Program::Description(app.job().into()),
        &args.options,
        false,
        &session.environment,
    )?;
    if job.web_port.is_none() || job.is_array() && job.program_task().is_none() {
        return Err(
            CliError::usage("an app is one program with a web port").hint(
                "for an array, use goctl submit --web-port; with --nodes, add --first-node-only",
            ),
        );
    }
    let words = if job.script.is_some() {
        &mut job.args
    } else {
        &mut job.argv
    };
    words.extend_from_slice(&args.args);
    let volumes: VolumeList = client.request_json(&Request::get("/volumes")).await?;
    job.workdir = app.start_directory(&job, &volumes.items);
    if job.workdir.is_none() && job.keep.is_empty() {
        let nodes: NodeList = client.request_json(&Request::get("/nodes")).await?;
        session.output.status(&format!(
            "its directory is {}; save your work in a --volume, or use goctl keep",
            notation::kept::deletion(&nodes.items)
        ));
    }
    let own = environment::package_file(&job)?;
    let is_provided = job.environment.is_some() || args.options.has("image") && !args.install;
    // Without the environment, which gets the packages of the app too.
    let named = job.environment.take_if(|_| own.is_some());
    upload::attach(session, &mut job, &[]).await?;
    job.environment = job.environment.or(named);
    if (own.is_some() || !is_provided)
        && let Some(request) = app.environment(&job, own)
    {
        environment::create(session, request, &mut job, &[]).await?;
    }
    let id = submit::send(client, &JobArgs::default(), &job, true)
        .await?
        .id;
    session.output.status(&format!("job {id} submitted"));
    Ok(id.into())
}

async fn until_ready(
    session: &Session,
    id: JobRef,
    request: &JobRequest,
) -> Result<AppStatus, CliError> {
    let client = session.client()?;
    let probe = Request::get(format!("/jobs/{id}/app"));
    let mut slow_at = None;
    let mut has_explained = false;
    loop {
        let status = client.request_json_retrying::<AppStatus>(&probe).await;
        let job = wait::poll_job(client, id, 0).await?;
        if job.state.is_finished() {
            return Err(ended(client, &job).await);
        }
        if job.state == JobState::Suspended {
            return Err(CliError::failed(format!("job {id} is suspended"))
                .hint(format!("goctl resume {id}")));
        }
        let status = status?;
        let Some(reason) = &status.reason else {
            return Ok(status);
        };
        if slow_at.is_none() {
            build::follow(session, request).await?;
            until_started(client, id).await?;
        }
        if *slow_at.get_or_insert(Instant::now() + SLOW_START) < Instant::now() && !has_explained {
            has_explained = true;
            session.output.status(&format!(
                "still waiting: {}; see goctl logs {id}",
                format::sanitize(reason)
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The error for an app that has ended. Prints the last messages of one that has failed.
async fn ended(client: &Client, job: &Job) -> CliError {
    if notation::outcome::has_failed(job.state) {
        for line in build::error_output(client, job.reference())
            .await
            .unwrap_or_default()
            .lines()
        {
            print_stderr(&format!("  {}", format::sanitize(line)));
        }
    }
    CliError::failed(outcome::describe(job))
}

fn continues(id: JobRef) -> String {
    format!("job {id} continues; to open it again: goctl app {id}; to end it: goctl cancel {id}")
}

fn path(name: &str) -> String {
    format!("/apps/{}", percent_encode(name))
}

fn columns() -> [Column<App>; 2] {
    [
        Column::left("app", ColumnPriority::Always, |app, _| {
            format::sanitize(&app.name)
        }),
        Column::left("title", ColumnPriority::Always, |app, _| {
            format::sanitize(&app.title)
        }),
    ]
}
