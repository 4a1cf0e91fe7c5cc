//! `cancel`: cancel jobs.

use std::collections::BTreeMap;

use api_types::jobs::request::{
    BatchCancelRequest, CancelRequest, CancelResponse, CancelResult, CancelledJob,
};
use api_types::users::Role;
use api_types::users::login::WhoAmI;
use reqwest::Method;

use crate::args::jobs::Cancel;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::{CANCEL_BATCH_MAX, SELECTED_JOBS_MAX};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, format};
use crate::parse::selector::Selector;
use crate::resolve::{self, Detail, ResolvedJob, Selection};
use crate::session::Session;

/// Up to this number jobs are listed individually; more are summarized.
const LINES_MAX: usize = 100;

/// `goctl cancel`.
///
/// # Errors
/// Returns an error if a job selected by ID does not exist.
pub async fn cancel(session: &Session, args: Cancel) -> Result<u8, CliError> {
    let client = session.client()?;
    let (selected, tasks) = match &args.user {
        Some(user) => (
            resolve::active_jobs_of(client, user).await?,
            BTreeMap::new(),
        ),
        None => resolve::jobs_and_tasks(client, args.jobs.concat()).await?,
    };
    if selected.is_empty() && tasks.is_empty() {
        session.output.status("no matching jobs to cancel");
        return Ok(0);
    }
    confirm(session, &args, &selected).await?;
    let (mut not_found, mut results) = (Vec::new(), Vec::new());
    for batch in selected.chunks(CANCEL_BATCH_MAX) {
        let body = BatchCancelRequest {
            ids: batch.iter().map(|selected| selected.id.job).collect(),
            reason: args.reason.clone(),
            grace_period_seconds: args.grace,
            signal: args.signal.clone(),
        };
        // Cancelling is idempotent.
        let request = Request::new(Method::POST, "/jobs:cancel").body(&body)?;
        let response: CancelResponse = client.request_json(&request.idempotent()).await?;
        for item in response.items {
            match item.result {
                CancelResult::NotFound => not_found.push(item.id),
                _ => results.push(item),
            }
        }
    }
    let tasks_cancelled = cancel_tasks(client, &args, tasks, &mut results).await;
    print(session, &results)?;
    tasks_cancelled?;
    if args.user.is_some() && selected.len() == SELECTED_JOBS_MAX {
        session
            .output
            .status("there may be more jobs: run the command again");
    }
    let missing = selected.iter().find(|selected| {
        let none_of_range = results.is_empty() && selected.job.is_none();
        (selected.by_number || none_of_range) && not_found.contains(&selected.id.job)
    });
    match missing {
        Some(ResolvedJob { id, .. }) => Err(CliError::new(
            ErrorKind::NotFound,
            format!("job {id} not found"),
        )
        .hint("your jobs: goctl ps -a")),
        None => Ok(0),
    }
}

/// Cancels lists of tasks, with one request for each job. Continues after an error.
async fn cancel_tasks(
    client: &Client,
    args: &Cancel,
    tasks: BTreeMap<u64, String>,
    results: &mut Vec<CancelledJob>,
) -> Result<(), CliError> {
    let mut result = Ok(());
    for (job, list) in tasks {
        let body = CancelRequest {
            tasks: Some(list),
            reason: args.reason.clone(),
            grace_period_seconds: args.grace,
            signal: args.signal.clone(),
        };
        let request = Request::new(Method::POST, format!("/jobs/{job}/cancel")).body(&body)?;
        let response = client
            .request_json::<CancelResponse>(&request.idempotent())
            .await;
        result = result.and(response.map(|response| results.extend(response.items)));
    }
    result
}

/// Asks for confirmation if the user may not know which jobs are selected.
async fn confirm(
    session: &Session,
    args: &Cancel,
    selected: &[ResolvedJob],
) -> Result<(), CliError> {
    if let Some(user) = &args.user {
        let prompt = format!(
            "Cancel {} of {}?",
            jobs(selected.len()),
            format::sanitize(user)
        );
        session.confirm(&prompt, args.yes)?;
    } else if args
        .jobs
        .iter()
        .flatten()
        .any(|selector| selector.is_pattern())
    {
        session.confirm(&format!("Cancel {}?", jobs(selected.len())), args.yes)?;
    } else if !args.yes && args.jobs.iter().flatten().any(is_range) {
        confirm_others(session, session.client()?, selected).await?;
    }
    Ok(())
}

/// The job or its tasks, as a selector.
fn name(item: &CancelledJob) -> String {
    format::job_or_tasks(item.id, item.tasks.as_deref())
}

fn is_range(selector: &Selector) -> bool {
    matches!(selector, Selector::Range(first, last) if first != last)
}

/// Asks an operator for confirmation if a range of IDs includes jobs of other users.
async fn confirm_others(
    session: &Session,
    client: &Client,
    selected: &[ResolvedJob],
) -> Result<(), CliError> {
    let me: WhoAmI = client.request_json(&Request::get("/whoami")).await?;
    if me.user.role == Role::User {
        return Ok(());
    }
    let selection = Selection {
        jobs: selected.to_vec(),
        index: None,
    };
    let (current_jobs, _) = resolve::read(client, selection, Detail::Brief).await?;
    let active = current_jobs.iter().filter(|job| !job.state.is_finished());
    let others = active.filter(|job| job.owner != me.user.name);
    let mut owners: Vec<&str> = others.map(|job| job.owner.as_str()).collect();
    if owners.is_empty() {
        return Ok(());
    }
    let count = owners.len();
    owners.sort_unstable();
    owners.dedup();
    let names = format::sanitize(&owners.join(", "));
    session.confirm(&format!("Cancel {} of {names}?", jobs(count)), false)
}

fn jobs(count: usize) -> String {
    if count == 1 {
        "1 job".into()
    } else {
        format!("{count} jobs")
    }
}

fn print(session: &Session, items: &[CancelledJob]) -> Result<(), CliError> {
    let columns = [
        Column::right("job", ColumnPriority::Always, |item: &CancelledJob, _| {
            name(item)
        }),
        Column::left("result", ColumnPriority::Always, |item, _| {
            <&str>::from(item.result).into()
        }),
    ];
    if session.output.format != Format::Table {
        return session.output.list(items, &columns);
    }
    if items.len() > LINES_MAX {
        let kinds = [
            CancelResult::Cancelled,
            CancelResult::Stopping,
            CancelResult::AlreadyFinished,
        ];
        let line = |result: CancelResult| {
            let count = items.iter().filter(|item| item.result == result).count();
            (count > 0).then(|| format!("{}: {}\n", jobs(count), sentence(result)))
        };
        return session
            .output
            .stdout(&kinds.into_iter().filter_map(line).collect::<String>());
    }
    let line = |item: &CancelledJob| format!("job {}: {}\n", name(item), sentence(item.result));
    session
        .output
        .stdout(&items.iter().map(line).collect::<String>())
}

fn sentence(result: CancelResult) -> &'static str {
    match result {
        CancelResult::Cancelled => "cancelled",
        CancelResult::Stopping => "stopping",
        CancelResult::AlreadyFinished => "already finished",
        CancelResult::NotFound => "not found",
    }
}
