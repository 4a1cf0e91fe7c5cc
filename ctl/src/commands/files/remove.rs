//! `goctl files rm`.

use api_types::files::record::{TaskRemoval, TaskRemovalQuery};
use api_types::files::storage::FileRemovalQuery;
use reqwest::Method;

use super::trimmed;
use crate::args::files::Rm;
use crate::client::Request;
use crate::error::CliError;
use crate::output::{format, print_stderr};
use crate::parse::selector::Selector;
use crate::resolve;
use crate::session::Session;

/// The tasks for which a cause is printed.
const NAMED_MAX: usize = 10;

pub(super) async fn run(session: &Session, args: Rm) -> Result<(), CliError> {
    let client = session.client()?;
    let path = trimmed(&args.path);
    let attempt = args.attempt_args.attempt;
    let node_only = args.node_only.then_some(true);
    let lose_results = args.lose_results.then_some(true);
    let selector = &args.attempt_args.job;
    if let Selector::Tasks(job, indices) = selector
        && attempt.is_none()
        && indices.parse::<u32>().is_err()
    {
        let query = TaskRemovalQuery {
            path,
            tasks: Some(indices.clone()),
            cursor: None,
            node_only,
            lose_results,
        };
        return remove_in_tasks(session, *job, query).await;
    }
    let job = resolve::one(client, selector).await?;
    let query = FileRemovalQuery {
        path,
        attempt,
        node_only,
        lose_results,
    };
    let request = Request::new(Method::DELETE, format!("/jobs/{job}/files/content"));
    client.execute(&request.query(&query)?.slow()).await?;
    Ok(())
}

async fn remove_in_tasks(
    session: &Session,
    job: u64,
    mut query: TaskRemovalQuery,
) -> Result<(), CliError> {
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
    let shown = format::sanitize(&query.path);
    if removed > 0 {
        let status = format!("removed {shown} from {removed} of the tasks of job {job}");
        session.output.status(&status);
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
