//! The `--download` of `wait` and of a batch: which of several jobs deliver a path.

use std::collections::{BTreeMap, BTreeSet};

use api_types::files::record::{FileRecordKind, TaskFilesQuery};
use api_types::jobs::{Job, JobRef, JobState};

use super::names::Names;
use super::{record_path, results_since};
use crate::args::job::Results;
use crate::client::Client;
use crate::client::records::RecordStream;
use crate::commands::files::keep;
use crate::commands::jobs::wait::{detached, or_interrupt, until_finished};
use crate::error::{CliError, ErrorKind};
use crate::output::print_stderr;
use crate::parse::selector::Selector;
use crate::session::Session;
use crate::{job_request, resolve};

/// A finished job, or some of its tasks.
struct Source {
    job: Job,
    id: JobRef,
    tasks: Option<String>,
    /// The jobs that now stand for those whose results it has taken.
    producers: Vec<u64>,
}

/// Downloads the results of finished jobs with their repairs, and waits until they are kept.
///
/// # Errors
/// Returns the last error, after all that is available was downloaded.
pub async fn results(
    session: &Session,
    selectors: &[Selector],
    finished: &[Job],
    wanted: &Results,
) -> Result<(), CliError> {
    let sources = Box::pin(sources(session, selectors, finished)).await?;
    if sources.is_empty() {
        return Err(
            CliError::new(ErrorKind::NotFound, "there is no job to download from")
                .hint("name a finished job by its ID"),
        );
    }
    download(session, &sources, wanted).await
}

/// The same for the finished steps of a plan, which are in their order.
///
/// # Errors
/// As [`results`].
pub async fn results_of_steps(
    session: &Session,
    steps: Vec<Job>,
    wanted: &Results,
) -> Result<(), CliError> {
    let steps = steps.into_iter().map(|job| (job, Vec::new()));
    results_of_study(session, steps.collect(), wanted).await
}

/// The same for the steps of a study, each with the jobs of the steps whose results it takes.
///
/// # Errors
/// As [`results`].
pub async fn results_of_study(
    session: &Session,
    steps: Vec<(Job, Vec<u64>)>,
    wanted: &Results,
) -> Result<(), CliError> {
    let sources = steps.into_iter().map(|(job, producers)| Source {
        id: job.id.into(),
        job,
        tasks: None,
        producers,
    });
    download(session, &Vec::from_iter(sources), wanted).await
}

async fn download(session: &Session, sources: &[Source], wanted: &Results) -> Result<(), CliError> {
    let now = session.output.view.now;
    let mut result = Ok(());
    let mut names = Names::default();
    for path in &wanted.download {
        names.claim(path.as_ref())?;
        let one = Results {
            download: vec![path.clone()],
            ..wanted.clone()
        };
        let writers = Box::pin(writers(session.client()?, sources, path)).await?;
        let peers = Vec::from_iter(writers.iter().map(|source| source.job.id));
        for source in writers {
            if sources.len() > 1 {
                session.output.status(&format!("from job {}:", source.id));
            }
            let submitted_at = source.job.submitted_at.parse().unwrap_or(now).min(now);
            let tasks = source.tasks.as_deref();
            let download = results_since(session, source.id, tasks, &one, &peers, submitted_at);
            match Box::pin(download).await {
                Ok(()) => {}
                Err(error) if error.kind == ErrorKind::Interrupted => return Err(error),
                Err(error) => result = Err(error),
            }
        }
    }
    result?;
    for source in sources
        .iter()
        .filter(|source| source.job.state.is_finished())
    {
        Box::pin(keep::confirm(session, &source.job)).await?;
    }
    Ok(())
}

/// Groups tasks by their jobs, the oldest first, and waits for the repairs of these.
async fn sources(
    session: &Session,
    selectors: &[Selector],
    finished: &[Job],
) -> Result<Vec<Source>, CliError> {
    let client = session.client()?;
    let mut by_job = BTreeMap::<_, BTreeSet<_>>::new();
    for job in finished {
        by_job.entry(job.id).or_default().insert(job.task);
    }
    let mut sources = Vec::new();
    while let Some((id, tasks)) = by_job.pop_first() {
        let job = resolve::job(client, id.into()).await?;
        let is_whole = tasks.contains(&None);
        let repairs = job
            .lineage
            .as_ref()
            .map(|own| own.repaired_by.clone())
            .unwrap_or_default();
        for repair in &repairs {
            if !resolve::job(client, (*repair).into())
                .await?
                .state
                .is_finished()
            {
                session
                    .output
                    .status(&format!("waiting for job {repair}, which repairs job {id}"));
            }
            let wait = until_finished(client, (*repair).into());
            let ended = or_interrupt(wait, || detached((*repair).into())).await?;
            if ended.state != JobState::Succeeded && Some(repair) == repairs.last() {
                print_stderr(&format!(
                    "warning: job {repair}, the last repair of job {id}, has not succeeded"
                ));
            }
            if is_whole {
                by_job.remove(repair);
            }
        }
        let is_list =
            |selector: &Selector| matches!(selector, Selector::Tasks(job, _) if *job == id);
        let mut source = Source {
            job,
            id: id.into(),
            tasks: None,
            producers: Vec::new(),
        };
        match &Vec::from_iter(tasks.into_iter().flatten())[..] {
            _ if is_whole => {}
            [only] if !selectors.iter().any(is_list) => source.id.task = Some(*only),
            indices => source.tasks = Some(as_ranges(indices)),
        }
        sources.push(source);
    }
    Ok(sources)
}

/// The jobs that have written a path, without the earlier steps of those. If there is none, the
/// download of the last job says what is missing.
async fn writers<'a>(
    client: &Client,
    sources: &'a [Source],
    path: &str,
) -> Result<Vec<&'a Source>, CliError> {
    let mut writers = Vec::new();
    let mut earlier_steps = BTreeSet::new();
    for source in sources.iter().rev() {
        if !earlier_steps.contains(&source.job.id) {
            if sources.len() > 1 && !may_have_written(client, source, path).await? {
                continue;
            }
            writers.push(source);
        }
        earlier_steps.extend(&source.producers);
        let inputs = source
            .job
            .full_request()
            .into_iter()
            .flat_map(|request| &request.results_of);
        for (id, _) in inputs.filter_map(|input| job_request::producer(input)) {
            // A step that a correction has not repeated names the job before that correction.
            let mut next = Some(id);
            while let Some(id) = next.take()
                && earlier_steps.insert(id)
                && sources.len() > 1
                && sources.iter().all(|other| other.job.id != id)
                && let Ok(job) = resolve::job(client, id.into()).await
            {
                next = job.lineage.and_then(|own| own.corrected_by);
            }
        }
    }
    if writers.is_empty() {
        writers.extend(sources.last());
    }
    writers.reverse();
    Ok(writers)
}

/// True also if its files cannot be read, so that the download reports that.
async fn may_have_written(client: &Client, source: &Source, path: &str) -> Result<bool, CliError> {
    let query = TaskFilesQuery {
        tasks: source.tasks.clone(),
        path: Some(record_path(path)),
        repaired: Some(true),
        only_names: Some(true),
        only_written: Some(true),
        ..TaskFilesQuery::default()
    };
    let route = format!("/jobs/{}/tasks/files", source.id);
    let mut stream = RecordStream::open(client, route, &query).await?;
    while let Some((record, _)) = stream.next().await? {
        if !matches!(
            record.kind,
            FileRecordKind::Task | FileRecordKind::Directory | FileRecordKind::Absent
        ) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `1-3,5-5` for ascending indices.
fn as_ranges(indices: &[u32]) -> String {
    let runs = indices.chunk_by(|one, next| one + 1 == *next);
    Vec::from_iter(runs.map(|run| format!("{}-{}", run[0], run[run.len() - 1]))).join(",")
}
