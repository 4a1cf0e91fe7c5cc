//! `admin policy`: show and change the cluster policy.

use std::path::Path;

use api_types::cluster::policy::{JobPolicy, Policy};
use notation::declaration::{Changes, Table};
use notation::settings::{
    JobPolicyTable, RetentionTable, SafetyTable, SchedulerTable, SoftwareTable, TimeoutTable,
    WebTable,
};
use reqwest::Method;
use serde::Serialize;
use serde_json::{Value, json};

use crate::args::admin::{PolicyAction, PolicySet};
use crate::client::{Client, Request};
use crate::commands::projects::quota;
use crate::error::CliError;
use crate::limits::IMAGE_RULES_BYTES_MAX;
use crate::output::fields;
use crate::parse::images;
use crate::session::Session;
use crate::text;

const SOFTWARE: &str = "/policy/software";
const WEB: &str = "/policy/web";
const SAFETY: &str = "/policy/safety";

/// `goctl admin policy …`.
///
/// # Errors
/// Returns an error if no option is given or a file has no rules, or the error of the server.
pub async fn run(session: &Session, action: Option<PolicyAction>) -> Result<(), CliError> {
    let client = session.client()?;
    match action {
        None | Some(PolicyAction::Show) => print(session, &get(client).await?).await,
        Some(PolicyAction::Set(args)) => set(session, &args).await,
        Some(PolicyAction::Images { file: None, clear }) => {
            let mut jobs = job_policy(get(client).await?)?;
            if clear {
                jobs.image_rules.clear();
                jobs = put_jobs(client, jobs).await?;
            }
            print_images(session, &jobs)
        }
        Some(PolicyAction::Images {
            file: Some(path), ..
        }) => {
            let image_rules = read(&path)?;
            let jobs = JobPolicy {
                image_rules,
                ..job_policy(get(client).await?)?
            };
            print_images(session, &put_jobs(client, jobs).await?)
        }
    }
}

async fn set(session: &Session, args: &PolicySet) -> Result<(), CliError> {
    let PolicySet {
        jobs,
        timeouts,
        history,
        scheduler,
        software,
        web,
        safety,
    } = args;
    if jobs.is_empty()
        && timeouts.is_empty()
        && history.is_empty()
        && scheduler.is_empty()
        && software.is_empty()
        && web.is_empty()
        && safety.is_empty()
    {
        return Err(CliError::usage("no option given")
            .field("--user-cpu")
            .hint("for example --user-running-jobs 10; see goctl help admin policy set"));
    }
    let kind = scheduler.value("scheduler").and_then(Value::as_str);
    if kind == Some("easy") {
        return Err(CliError::usage("only goctl simulate has the policy easy")
            .field("--scheduler")
            .hint("use --scheduler fifo --backfill-depth 1"));
    }
    let client = session.client()?;
    let current = get(client).await?;
    let changes = Policy {
        timeouts: changed(session, timeouts, current.timeouts, "timeouts")?,
        history: changed(session, history, current.history, "retention")?,
        scheduler: changed(session, scheduler, current.scheduler, "scheduler policy")?,
        jobs: changed(session, jobs, current.jobs, "job policy")?,
        ..Policy::default()
    };
    let policy = put(client, &changes).await?;
    set_part(session, SOFTWARE, software).await?;
    set_part(session, WEB, web).await?;
    set_part(session, SAFETY, safety).await?;
    print(session, &policy).await?;
    if kind.is_some_and(|kind| kind.starts_with("exec:")) {
        session
            .output
            .status("the leader starts the program now; goctl nodes shows an alarm if that fails");
    }
    Ok(())
}

/// Changes a part of the policy that has a route of its own.
async fn set_part<T: Table<Object: Serialize>>(
    session: &Session,
    path: &str,
    changes: &Changes<T>,
) -> Result<(), CliError> {
    if changes.is_empty() {
        return Ok(());
    }
    let client = session.client()?;
    let current = client.request_json(&Request::get(path)).await?;
    let changed = changes.applied(current, &session.environment)?;
    client
        .execute(&Request::new(Method::PUT, path).body(&changed)?)
        .await
}

async fn get(client: &Client) -> Result<Policy, CliError> {
    client.request_json(&Request::get("/policy")).await
}

/// Writes the parts of the policy that are set; the others stay unchanged.
async fn put(client: &Client, changes: &Policy) -> Result<Policy, CliError> {
    let request = Request::new(Method::PUT, "/policy").body(changes)?;
    client.request_json(&request).await
}

async fn put_jobs(client: &Client, jobs: JobPolicy) -> Result<JobPolicy, CliError> {
    let changes = Policy {
        jobs: Some(jobs),
        ..Policy::default()
    };
    job_policy(put(client, &changes).await?)
}

fn job_policy(policy: Policy) -> Result<JobPolicy, CliError> {
    received(policy.jobs, "job policy")
}

/// A missing part must not be replaced with defaults: writing it back would reset all rules.
fn received<T>(part: Option<T>, name: &str) -> Result<T, CliError> {
    part.ok_or_else(|| {
        CliError::failed(format!("the response contains no {name}"))
            .hint("the cluster may be older than goctl: see `goctl version`")
    })
}

/// Applies options to a part of the policy; `None` if there are no options for the part.
fn changed<T: Table<Object: Serialize>>(
    session: &Session,
    changes: &Changes<T>,
    current: Option<T::Object>,
    name: &str,
) -> Result<Option<T::Object>, CliError> {
    if changes.is_empty() {
        return Ok(None);
    }
    let current = json!(received(current, name)?);
    Ok(Some(changes.applied(current, &session.environment)?))
}

/// Reads image rules from a file; at least one is required.
fn read(path: &Path) -> Result<Vec<api_types::cluster::policy::ImageRule>, CliError> {
    let hint = "use one line per rule: allow PATTERN or deny PATTERN";
    let mut stdin = std::io::stdin().lock();
    let text = text::read_limited(path, IMAGE_RULES_BYTES_MAX, hint, &mut stdin);
    let text = text.map_err(|error| error.field("--file"))?;
    let origin = text::display_name(path);
    let rules = images::parse(&text).map_err(|(line, invalid)| {
        CliError::usage(format!("{origin}:{line}: {invalid}"))
            .field("--file")
            .hint("goctl help admin policy images")
    })?;
    if rules.is_empty() {
        return Err(CliError::usage(format!("{origin}: contains no rules"))
            .field("--file")
            .hint("to allow all images, use --clear instead of --file"));
    }
    Ok(rules)
}

fn print_images(session: &Session, jobs: &JobPolicy) -> Result<(), CliError> {
    session
        .output
        .print_one(&jobs.image_rules, |_| images::to_text(&jobs.image_rules))?;
    if jobs.image_rules.is_empty() {
        session.output.status("no rules: all images are allowed");
    }
    Ok(())
}

async fn print(session: &Session, policy: &Policy) -> Result<(), CliError> {
    // A document must remain a valid body of `PUT /policy`.
    let read = async |path| -> Option<Value> {
        let client = session
            .client()
            .ok()
            .filter(|_| !session.output.is_document())?;
        client.request_json(&Request::get(path)).await.ok()
    };
    let software = read(SOFTWARE).await;
    let web = read(WEB).await;
    let safety = read(SAFETY).await;
    session.output.print_one(policy, |_| {
        let mut lines = Vec::new();
        if let Some(jobs) = &policy.jobs {
            lines.push((
                "user limits",
                Some(quota::format_short(&jobs.user_quota, None)),
            ));
            lines.extend(JobPolicyTable::lines(&json!(jobs)));
        }
        lines.extend(TimeoutTable::lines(&json!(policy.timeouts)));
        if let Some(history) = &policy.history {
            lines.extend(RetentionTable::lines(&json!(history)));
        }
        lines.extend(SchedulerTable::lines(&json!(policy.scheduler)));
        lines.extend(software.iter().flat_map(SoftwareTable::lines));
        lines.extend(web.iter().flat_map(WebTable::lines));
        lines.extend(safety.iter().flat_map(SafetyTable::lines));
        fields::format_fields(&lines)
    })
}
