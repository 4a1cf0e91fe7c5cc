//! Reads the cluster and its finished jobs for `simulate --from-cluster`.

use api_types::cluster::policy::Policy;
use api_types::jobs::{Job, JobPage};
use api_types::limits::PAGE_MAX;
use api_types::nodes::NodeList;
use api_types::projects::{ProjectList, QueueList};
use api_types::query::JobQuery;
use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use lab::{Cluster, History};

use crate::args::simulate::Simulate;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::SIMULATED_JOBS_MAX;
use crate::session::Session;

/// Jobs that are read at the same time.
const CONCURRENT_READS_MAX: usize = 4;

pub(super) async fn cluster(session: &Session) -> Result<Cluster, CliError> {
    let client = session.client()?;
    let nodes: NodeList = client.request_json(&Request::get("/nodes")).await?;
    let projects: ProjectList = client.request_json(&Request::get("/projects")).await?;
    let queues: QueueList = client.request_json(&Request::get("/queues")).await?;
    let policy: Policy = client.request_json(&Request::get("/policy")).await?;
    let policy = policy.scheduler.unwrap_or_default();
    Ok(Cluster::from_api(
        &nodes.items,
        &projects.items,
        &queues.items,
        &policy,
    ))
}

/// `--since` and `--until` in RFC 3339.
pub(super) fn period(
    session: &Session,
    args: &Simulate,
) -> Result<(Option<String>, Option<String>), CliError> {
    let since = session.timestamp("--since", args.since.as_deref().or(Some("7d")))?;
    let until = session.timestamp("--until", args.until.as_deref())?;
    let parse = |text: &Option<String>| text.as_ref()?.parse::<Timestamp>().ok();
    if let Some((from, to)) = parse(&since).zip(parse(&until))
        && from > to
    {
        let error = CliError::usage(format!(
            "--since ({from:.0}) is later than --until ({to:.0})"
        ));
        return Err(error
            .field("--since")
            .hint("durations count back from now, and --since is 7d by default"));
    }
    Ok((since, until))
}

pub(super) async fn read(session: &Session, args: &Simulate) -> Result<History, CliError> {
    let (since, until) = period(session, args)?;
    let client = session.client()?;
    let mut ids = match list(client, true, &since, &until).await {
        Err(error) if error.kind == ErrorKind::Forbidden => {
            let message =
                "warning: only your own jobs are replayed, so they compete with no others";
            crate::output::print_stderr(message);
            list(client, false, &since, &until).await?
        }
        result => result?,
    };
    ids.sort_unstable();
    ids.dedup();
    ids.truncate(args.jobs.map_or(usize::MAX, |jobs| jobs as usize));
    session
        .output
        .status(&format!("reading {} jobs", ids.len()));
    let jobs = stream::iter(ids).map(|id| job_with_tasks(client, id));
    let (mut jobs, mut history) = (jobs.buffered(CONCURRENT_READS_MAX), History::default());
    while let Some((job, tasks)) = jobs.try_next().await? {
        history.add(&job, &tasks);
    }
    Ok(history)
}

/// The jobs that were submitted in the period. The server selects finished jobs by their end.
async fn list(
    client: &Client,
    all_users: bool,
    since: &Option<String>,
    until: &Option<String>,
) -> Result<Vec<u64>, CliError> {
    let parse = |text: &String| text.parse::<Timestamp>().ok();
    let (from, to) = (
        since.as_ref().and_then(parse),
        until.as_ref().and_then(parse),
    );
    let is_in_period = |at| from.is_none_or(|from| from <= at) && to.is_none_or(|to| at < to);
    let mut query = JobQuery {
        all_users: Some(all_users),
        include_finished: Some(true),
        since: since.clone(),
        limit: Some(PAGE_MAX),
        ..JobQuery::default()
    };
    let mut ids = Vec::new();
    loop {
        let request = Request::get("/jobs").query(&query)?;
        let page: JobPage = client.request_json_retrying(&request).await?;
        let jobs = page.items.iter();
        let jobs = jobs.filter(|job| parse(&job.submitted_at).is_some_and(is_in_period));
        ids.extend(jobs.map(|job| job.id));
        if ids.len() > SIMULATED_JOBS_MAX as usize {
            let error = CliError::usage(format!("more than {SIMULATED_JOBS_MAX} jobs"));
            return Err(error.hint("choose a shorter period with --since and --until"));
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(ids);
        }
    }
}

async fn job_with_tasks(client: &Client, id: u64) -> Result<(Job, Vec<Job>), CliError> {
    let request = Request::get(format!("/jobs/{id}"));
    let (job, mut tasks): (Job, _) = (client.request_json_retrying(&request).await?, Vec::new());
    if job.state.is_finished() {
        for index in History::sampled_tasks(&job) {
            let request = Request::get(format!("/jobs/{id}_{index}"));
            tasks.push(client.request_json_retrying(&request).await?);
        }
    }
    Ok((job, tasks))
}
