//! `goctl files rm`.

use api_types::files::FileQuery;
use api_types::files::kept::KeptState;
use api_types::files::record::{TaskRemoval, TaskRemovalQuery};
use reqwest::Method;

use super::trimmed;
use crate::args::files::Rm;
use crate::client::Request;
use crate::error::CliError;
use crate::output::{format, print_stderr};
use crate::parse::selector::Selector;
use crate::session::Session;
use crate::{losses, resolve};

/// The tasks for which a cause is printed.
const NAMED_MAX: usize = 10;

pub(super) async fn run(session: &Session, args: Rm) -> Result<(), CliError> {
    let client = session.client()?;
    let path = trimmed(&args.path);
    let attempt = args.attempt_args.attempt;
    let selector = &args.attempt_args.job;
    if let Selector::Tasks(job, indices) = selector
        && attempt.is_none()
        && indices.parse::<u32>().is_err()
    {
        return remove_in_tasks(session, *job, indices, &path).await;
    }
    let job = resolve::one(client, selector).await?;
    let query = FileQuery {
        path: path.clone(),
        attempt,
    };
    let request = Request::new(Method::DELETE, format!("/jobs/{job}/files/content"));
    client.execute(&request.query(&query)?.slow()).await?;
    warn_of_consequences(session, job.job, &path).await
}

async fn remove_in_tasks(
    session: &Session,
    job: u64,
    indices: &str,
    path: &str,
) -> Result<(), CliError> {
    let mut query = TaskRemovalQuery {
        path: path.into(),
        tasks: Some(indices.into()),
        cursor: None,
    };
    let mut removed = 0;
    let mut failed = 0;
    loop {
        let request = Request::new(Method::DELETE, format!("/jobs/{job}/tasks/files"));
        let request = request.query(&query)?.slow();
        let page: TaskRemoval = session.client()?.request_json(&request).await?;
        removed += page.removed;
        for failure in &page.failures {
            failed += 1;
            if failed <= NAMED_MAX {
                print_stderr(&format!("not removed: {}", format::sanitize(failure)));
            }
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            break;
        }
    }
    let shown = format::sanitize(path);
    if removed > 0 {
        let status = format!("removed {shown} from {removed} of the tasks of job {job}");
        session.output.status(&status);
        warn_of_consequences(session, job, path).await?;
    }
    if failed > 0 {
        return Err(CliError::failed(format!(
            "{shown} stays in {failed} of the tasks"
        )));
    }
    if removed == 0 {
        return Err(CliError::failed(format!("none of these tasks has {shown}"))
            .hint("files written by a job are in work, as in work/out"));
    }
    Ok(())
}

async fn warn_of_consequences(session: &Session, job: u64, path: &str) -> Result<(), CliError> {
    let whole = resolve::job(session.client()?, job.into()).await;
    let lineage = whole.ok().and_then(|job| job.lineage).unwrap_or_default();
    if !lineage.consumers.is_empty() {
        let mut lost = losses::read(session, Request::get(format!("/jobs/{job}/losses"))).await?;
        lost.items.retain(|loss| loss.waiting);
        losses::warn(&lost);
    }
    match lineage.kept {
        Some(kept) if kept.state != KeptState::Kept && !path.starts_with("work") => {
            print_stderr("warning: the job is not kept completely, so this log may be lost");
        }
        Some(_) => print_stderr(&format!(
            "warning: what is kept of the job stays, until goctl keep --remove {job}"
        )),
        None => {}
    }
    Ok(())
}
