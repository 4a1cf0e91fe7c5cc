//! `schedule`: manage the jobs that the cluster submits at set times.

use api_types::files::upload::Upload;
use api_types::jobs::JobState;
use api_types::jobs::request::JobRequest;
use api_types::jobs::schedule::{
    Overlap, Schedule, ScheduleList, ScheduleRequest, ScheduleRun, own_template,
};
use api_types::jobs::template::Template;
use api_types::problem::code;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use reqwest::Method;

use super::submit;
use crate::args::job::JobArgs;
use crate::args::schedule::{Named, ScheduleAction, Set};
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{View, fields, format};
use crate::session::Session;

/// `goctl schedule …`.
///
/// # Errors
/// Returns an error if the options are invalid, or the error of the server.
pub async fn run(session: &Session, action: Option<ScheduleAction>) -> Result<(), CliError> {
    let client = session.client()?;
    let changed: Schedule = match action.unwrap_or(ScheduleAction::List { all_users: false }) {
        ScheduleAction::List { all_users } => {
            let owner = Column::left("user", ColumnPriority::Always, |schedule: &Schedule, _| {
                format::sanitize(&schedule.owner)
            });
            let columns = Vec::from_iter(all_users.then_some(owner).into_iter().chain(columns()));
            return session
                .output
                .list(&list(session, all_users).await?, &columns);
        }
        ScheduleAction::Show(named) => {
            let request = request(session, Method::GET, &named, "").await?;
            let schedule: Schedule = client.request_json(&request).await?;
            return session
                .output
                .print_one(&schedule, |view| describe(&schedule, view));
        }
        ScheduleAction::Remove(named) => {
            let request = request(session, Method::DELETE, &named, "").await?;
            client.execute(&request).await?;
            let name = format::sanitize(&named.schedule);
            return session.output.stdout(&format!("schedule {name} deleted\n"));
        }
        ScheduleAction::Set(args) => Box::pin(set(session, args)).await?,
        ScheduleAction::Pause(named) => {
            let request = request(session, Method::PUT, &named, "/pause").await?;
            client.request_json(&request).await?
        }
        ScheduleAction::Resume { schedule } => {
            let request = Request::new(Method::DELETE, format!("{}/pause", path(&schedule)));
            client.request_json(&request).await?
        }
    };
    session.output.print_one(&changed, |view| {
        let name = format::sanitize(&changed.name);
        match &changed.next_run_at {
            Some(at) => format!(
                "schedule {name} runs next on {}\n",
                local_time(&changed, at, view)
            ),
            None => format!("schedule {name} is paused\n"),
        }
    })
}

async fn list(session: &Session, all_users: bool) -> Result<Vec<Schedule>, CliError> {
    let query = if all_users { "?all_users=true" } else { "" };
    let request = Request::get(format!("/schedules{query}"));
    let list: ScheduleList = session.client()?.request_json(&request).await?;
    Ok(list.items)
}

/// The request for a schedule, with `suffix` after its path.
async fn request(
    session: &Session,
    method: Method,
    named: &Named,
    suffix: &str,
) -> Result<Request, CliError> {
    let path = path(&named.schedule);
    let Some(user) = &named.user else {
        return Ok(Request::new(method, format!("{path}{suffix}")));
    };
    let query = format!("?user={}", percent_encode(user));
    // A head that ignores the parameter would act on the caller's own schedule.
    let show = Request::get(format!("{path}{query}"));
    let found: Schedule = session.client()?.request_json(&show).await?;
    if found.owner != *user {
        let error = CliError::failed("this head shows only your own schedules");
        return Err(error.hint("upgrade the heads"));
    }
    Ok(Request::new(method, format!("{path}{suffix}{query}")))
}

/// Creates a schedule, or changes what the command line names.
async fn set(session: &Session, args: Set) -> Result<Schedule, CliError> {
    let schedules = list(session, false).await?;
    let old = schedules.iter().find(|old| old.name == args.schedule);
    let missing = |message: &str, hint: &str| CliError::usage(message).hint(hint);
    let cron = args
        .cron
        .or_else(|| Some(old?.cron.clone()))
        .ok_or_else(|| {
            missing(
                "a new schedule needs --cron, before the script",
                "--cron '0 2 * * *' is every night at 02:00",
            )
        })?;
    let time_zone = args
        .time_zone
        .or_else(|| Some(old?.time_zone.clone()))
        .or_else(|| TimeZone::system().iana_name().map(String::from))
        .ok_or_else(|| {
            missing(
                "the time zone of this computer has no name",
                "name one, as in --time-zone Europe/Paris",
            )
        })?;
    let job = job_request(session, &args.job)?;
    let template = job
        .as_ref()
        .map(|_| own_template(&args.schedule))
        .or(args.template)
        .or_else(|| Some(old?.template.clone()))
        .ok_or_else(|| {
            missing(
                "a new schedule needs a job",
                "name a script, a command after --, or --template NAME",
            )
        })?;
    let overlap = args
        .overlap
        .or(old.map(|old| old.overlap))
        .unwrap_or_default();
    let body = ScheduleRequest {
        template,
        cron,
        time_zone,
        overlap,
    };
    let request = Request::new(Method::PUT, path(&args.schedule)).body(&body)?;

    let undo = match job {
        Some(job) => Some(save_template(session, &body.template, job).await?),
        None => None,
    };
    let result = session.client()?.request_json(&request).await;
    if let (Err(_), Some(undo)) = (&result, undo)
        && session.client()?.execute(&undo).await.is_err()
    {
        session
            .output
            .status(&format!("template {} may have the new job", body.template));
    }
    result
}

/// The job on the command line, if there is one.
fn job_request(session: &Session, job: &JobArgs) -> Result<Option<JobRequest>, CliError> {
    if !job.argv.is_empty() || job.wrap.is_some() || job.file.is_some() {
        return submit::build_request(session, job).map(Some);
    }
    let options = job
        .options
        .applied(serde_json::json!({}), &session.environment)?;
    if options != JobRequest::default() {
        return Err(CliError::usage("job options need a script or a command")
            .hint("repeat the whole job, or change its template with `goctl template set`"));
    }
    Ok(None)
}

/// Uploads the files of a job and saves it. Returns the request that undoes the saving.
async fn save_template(
    session: &Session,
    name: &str,
    mut job: JobRequest,
) -> Result<Request, CliError> {
    let client = session.client()?;
    let path = format!("/templates/{}", percent_encode(name));
    let undo = match client.request_json::<Template>(&Request::get(&path)).await {
        Ok(old) => Request::new(Method::PUT, &path).body(&old.full_request())?,
        Err(error) if error.has_code(code::NOT_FOUND) => Request::new(Method::DELETE, &path),
        Err(error) => return Err(error),
    };
    crate::upload::attach_to_template(session, &mut job).await?;
    if let Some(id) = &job.environment {
        Box::pin(wait_for_build(session, id)).await?;
    }
    client
        .execute(&Request::new(Method::PUT, path).body(&job)?)
        .await?;
    Ok(undo)
}

/// Nothing builds an environment again for a schedule, so its user must learn of a failure now.
async fn wait_for_build(session: &Session, id: &str) -> Result<(), CliError> {
    let client = session.client()?;
    let upload: Upload = client
        .request_json(&Request::get(format!("/uploads/{}", percent_encode(id))))
        .await?;
    let Some(build) = upload.build.filter(|_| !upload.complete) else {
        return Ok(());
    };
    session.output.status(&format!("waiting for job {build}"));
    if super::wait::until_finished(client, build.into())
        .await?
        .state
        == JobState::Succeeded
    {
        return Ok(());
    }
    Err(
        CliError::failed("the environment was not built, so the schedule was not saved")
            .hint(format!("see goctl show {build}")),
    )
}

fn path(name: &str) -> String {
    format!("/schedules/{}", percent_encode(name))
}

fn describe(schedule: &Schedule, view: &View) -> String {
    let time = |at: &str| local_time(schedule, at, view);
    let runs = Vec::from_iter(
        schedule
            .runs
            .iter()
            .map(|run| format!("{}  {}", time(&run.due_at), result(run, view))),
    );
    let overlap = match schedule.overlap {
        Overlap::Skip => "skip",
        Overlap::Allow => "allow",
    };
    fields::format_fields(&[
        ("schedule", Some(format::sanitize(&schedule.name))),
        ("template", Some(format::sanitize(&schedule.template))),
        ("cron", Some(format::sanitize(&schedule.cron))),
        ("warning", notation::cron::difference(&schedule.cron)),
        ("time zone", Some(format::sanitize(&schedule.time_zone))),
        ("overlap", Some(overlap.into())),
        (
            "next run",
            Some(
                schedule
                    .next_run_at
                    .as_deref()
                    .map_or("paused".into(), time),
            ),
        ),
        ("last runs", (!runs.is_empty()).then(|| runs.join("\n"))),
    ])
}

/// Formats a time in the zone of the schedule, so that it can be compared with the expression.
fn local_time(schedule: &Schedule, text: &str, view: &View) -> String {
    match (
        text.parse::<Timestamp>(),
        TimeZone::get(&schedule.time_zone),
    ) {
        (Ok(at), Ok(zone)) if !view.utc => at
            .to_zoned_datetime(zone)
            .strftime("%a %Y-%m-%d %H:%M %Z")
            .to_string(),
        _ => format::clock(text, view),
    }
}

fn result(run: &ScheduleRun, view: &View) -> String {
    match run.job.zip(run.state) {
        Some((job, state)) => format!("job {job} {}", format::state(state, "", view)),
        None => format::sanitize(run.reason.as_deref().unwrap_or_default()),
    }
}

fn columns() -> [Column<Schedule>; 5] {
    [
        Column::left("schedule", ColumnPriority::Always, |schedule, _| {
            format::sanitize(&schedule.name)
        }),
        Column::left("cron", ColumnPriority::Normal, |schedule, _| {
            format::sanitize(&schedule.cron)
        }),
        Column::left("zone", ColumnPriority::Normal, |schedule: &Schedule, _| {
            format::sanitize(&schedule.time_zone)
        })
        .csv_name("time_zone"),
        Column::left(
            "next",
            ColumnPriority::Always,
            |schedule: &Schedule, view| {
                schedule
                    .next_run_at
                    .as_deref()
                    .map_or("paused".into(), |at| format::format_time(at, view))
            },
        )
        .csv("next_run_at", |schedule, _| {
            format::or_empty(schedule.next_run_at.as_ref())
        }),
        Column::left("last", ColumnPriority::Always, |schedule, view| {
            format::or_empty(schedule.runs.first().map(|run| result(run, view)))
        }),
    ]
}
