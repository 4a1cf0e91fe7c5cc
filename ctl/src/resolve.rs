//! Resolves job selectors to jobs of the cluster.

mod arrays;
mod batch;
mod last;
mod steps;

use std::collections::HashSet;
use std::io::Read;

use api_types::jobs::request::JobRequest;
use api_types::jobs::{Job, JobPage, JobRef, JobState};
use api_types::query::JobQuery;

use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::limits::{PAGE_SIZE, SELECTED_JOBS_MAX};
use crate::parse::selector::{Selector, StepName, literal, matches, parse_reference};
pub use arrays::{each_finished_task, jobs_and_tasks, states, tasks, with_finished_tasks};
pub use batch::{BATCH_MIN, Detail, Reading, read_each};

/// Which jobs the selectors name, tag and `all` match. Selecting by ID ignores the scope.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Scope {
    /// Include active jobs.
    pub active: bool,
    /// Include finished jobs.
    pub finished: bool,
    /// Of the finished jobs, include only those that finished at or after this time (RFC 3339).
    pub since: Option<String>,
}

impl Scope {
    /// Active jobs.
    pub fn active() -> Scope {
        Scope {
            active: true,
            ..Scope::default()
        }
    }

    /// All jobs.
    pub fn all() -> Scope {
        Scope {
            active: true,
            finished: true,
            since: None,
        }
    }
}

/// A selected job.
#[derive(Clone, PartialEq, Debug)]
pub struct ResolvedJob {
    /// ID of the job or task.
    pub id: JobRef,
    /// Selected by its ID, so it is an error if the job does not exist.
    pub by_number: bool,
    /// The job, if it was returned by a list request.
    pub job: Option<Box<Job>>,
}

impl ResolvedJob {
    /// Creates an entry for a job selected by its ID.
    pub fn by_number(id: JobRef) -> ResolvedJob {
        ResolvedJob {
            id,
            by_number: true,
            job: None,
        }
    }

    /// Creates an entry for a job from a list.
    fn listed(job: Job) -> ResolvedJob {
        ResolvedJob {
            id: job.reference(),
            by_number: false,
            job: Some(Box::new(job)),
        }
    }
}

/// The result of resolving selectors.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Selection {
    /// The jobs, in the order of the selectors, without duplicates.
    pub jobs: Vec<ResolvedJob>,
    /// The log index that all lists reflect, if any list was requested.
    pub index: Option<u64>,
}

impl FromIterator<JobRef> for Selection {
    /// Selects jobs by their IDs.
    fn from_iter<T: IntoIterator<Item = JobRef>>(ids: T) -> Selection {
        Selection {
            jobs: ids.into_iter().map(ResolvedJob::by_number).collect(),
            index: None,
        }
    }
}

/// Resolves selectors.
///
/// # Errors
/// Returns an error if a name or tag matches no job, or the selectors match too many.
pub async fn jobs(
    client: &Client,
    selectors: &[Selector],
    scope: &Scope,
) -> Result<Selection, CliError> {
    let mut selection = Selection::default();
    let is_distinct = matches!(selectors, [Selector::Tasks(..)]);
    let mut known = HashSet::new();
    for selector in selectors {
        let (found, index) = find(client, selector, scope).await?;
        let fresh = found
            .into_iter()
            .filter(|selected| is_distinct || known.insert(selected.id));
        selection.jobs.extend(fresh);
        selection.index = selection.index.into_iter().chain(index).min();
        if selection.jobs.len() > SELECTED_JOBS_MAX {
            return Err(too_many());
        }
    }
    Ok(selection)
}

/// Returns the active jobs of a user, at most [`SELECTED_JOBS_MAX`].
///
/// # Errors
/// Returns the error of the server.
pub async fn active_jobs_of(client: &Client, user: &str) -> Result<Vec<ResolvedJob>, CliError> {
    let query = JobQuery {
        user: Some(user.to_owned()),
        ..JobQuery::default()
    };
    let listed = list(client, query, SELECTED_JOBS_MAX).await?;
    Ok(listed.jobs.into_iter().map(ResolvedJob::listed).collect())
}

/// Resolves a selector to a single job.
///
/// # Errors
/// Returns an error if the selector matches no job or several.
pub async fn one(client: &Client, selector: &Selector) -> Result<JobRef, CliError> {
    match &find(client, selector, &Scope::all()).await?.0[..] {
        [only] => Ok(only.id),
        [] => {
            Err(CliError::new(ErrorKind::NotFound, "no job matches").hint("your jobs: goctl ps -a"))
        }
        [first, second, ..] => {
            let message = "several jobs match, but only one is allowed";
            let hint = format!("use a job ID: {}, {} …", first.id, second.id);
            Err(CliError::usage(message).field("JOB").hint(hint))
        }
    }
}

/// Replaces `last`, `name:NAME` and `STUDY/STEP` in the values of `--results-of` by IDs. The
/// `names` of the jobs of a batch take precedence.
///
/// # Errors
/// As [`one`].
pub async fn producers(
    client: &Client,
    request: &mut JobRequest,
    names: &[String],
) -> Result<(), CliError> {
    for input in &mut request.results_of {
        if let Some((selector, rest)) = split_producer(input, names) {
            request.allow_outdated_results |= selector.names_version();
            let id = one(client, &selector)
                .await
                .map_err(|error| error.field("--results-of"))?;
            *input = format!("{}{rest}", id.job);
        }
    }
    Ok(())
}

/// The selector with which a value of `--results-of` begins, and its task and paths.
fn split_producer<'a>(input: &'a str, names: &[String]) -> Option<(Selector, &'a str)> {
    let (source, after) = input.split_once(':')?;
    let step = source.rsplit_once("_{").map_or(source, |(step, _)| step);
    if let Some(name) = StepName::parse(step)
        && !names
            .iter()
            .any(|name| source.starts_with(name) && name.contains('/'))
    {
        return Some((Selector::Step(name), &input[step.len()..]));
    }
    let is_task = |task: &str| task.starts_with('{') || task == "*" || task.parse::<u32>().is_ok();
    let word = match source.split_once('_') {
        Some((word, task)) if is_task(task) => word,
        Some(_) | None => source,
    };
    if word != "last" && source != "name" || names.iter().any(|name| name == source || name == word)
    {
        return None;
    }
    if word == "last" {
        return Some((Selector::Last(1), &input[word.len()..]));
    }
    // An index would be a part of the name.
    let (name, _) = after.split_once(':')?;
    let name = match name.rsplit_once("_{") {
        Some((name, task)) if task == "task}" || task.starts_with("row.") => name,
        Some(_) | None => name,
    };
    Some((Selector::Name(name.into()), &after[name.len()..]))
}

/// Resolves a selector; also returns the log index of the list, if one was requested.
async fn find(
    client: &Client,
    selector: &Selector,
    scope: &Scope,
) -> Result<(Vec<ResolvedJob>, Option<u64>), CliError> {
    let by_number =
        selector.is_single_id() || matches!(selector, Selector::Stdin | Selector::Step(_));
    let numbers = match selector {
        Selector::Range(first, last) if last - first >= SELECTED_JOBS_MAX as u64 => {
            return Err(too_many());
        }
        Selector::Range(first, last) => (*first..=*last).map(JobRef::from).collect(),
        Selector::Task(job, index) => vec![JobRef {
            job: *job,
            task: Some(*index),
        }],
        Selector::Tasks(job, indices) => tasks(client, *job, indices).await?,
        Selector::Stdin => numbers(&mut std::io::stdin().lock())?,
        Selector::Step(name) => vec![steps::job(client, name).await?.into()],
        Selector::Last(count) => last::jobs(client, *count).await?,
        Selector::Name(_) | Selector::Tag(_) | Selector::All => {
            return matching(client, selector, scope).await;
        }
    };
    let selected = numbers.into_iter().map(|id| ResolvedJob {
        id,
        by_number,
        job: None,
    });
    Ok((selected.collect(), None))
}

/// Resolves a name, a tag or `all` to jobs of the user.
async fn matching(
    client: &Client,
    selector: &Selector,
    scope: &Scope,
) -> Result<(Vec<ResolvedJob>, Option<u64>), CliError> {
    let mut query = JobQuery::default();
    let mut pattern = "*";
    match selector {
        Selector::Name(name) => {
            let part = literal(name);
            query.name = (!part.is_empty()).then(|| part.to_owned());
            pattern = name;
        }
        Selector::Tag(tag) => query.tag = Some(tag.clone()),
        _ => {}
    }
    let finished = JobQuery {
        state: Some(finished_states()),
        since: scope.since.clone(),
        ..query.clone()
    };
    let (mut found, mut index) = (Vec::new(), None);
    for query in [
        scope.active.then_some(query),
        scope.finished.then_some(finished.clone()),
    ] {
        let Some(query) = query else { continue };
        let listed = list(client, query, SELECTED_JOBS_MAX + 1).await?;
        if listed.more {
            return Err(too_many());
        }
        index = index.into_iter().chain(listed.index).min();
        found.extend(listed.jobs);
    }
    found.retain(|job| matches(pattern, &job.name));
    if found.is_empty() && *selector != Selector::All {
        check_ever_matched(client, selector, finished, pattern).await?;
    }
    let selected = found.into_iter().map(ResolvedJob::listed);
    Ok((selected.collect(), index))
}

/// Returns an error if no job, in scope or not, ever matched the name or tag.
async fn check_ever_matched(
    client: &Client,
    selector: &Selector,
    query: JobQuery,
    pattern: &str,
) -> Result<(), CliError> {
    let ever = JobQuery {
        state: None,
        include_finished: Some(true),
        since: None,
        ..query
    };
    let listed = list(client, ever, SELECTED_JOBS_MAX).await?;
    if listed.jobs.iter().any(|job| matches(pattern, &job.name)) {
        return Ok(());
    }
    let message = match selector {
        Selector::Tag(tag) => format!("no job of yours has the tag `{tag}`"),
        _ => format!("no job of yours has a name that matches `{pattern}`"),
    };
    Err(CliError::new(ErrorKind::NotFound, message)
        .field("JOB")
        .hint("to see names and tags, run goctl ps -a -o wide"))
}

/// Reads the current state of the selected jobs. Jobs that were not selected by ID may be missing,
/// but not all of them.
///
/// # Errors
/// Returns an error if a job selected by ID does not exist, or no job of a range exists.
pub async fn read(
    client: &Client,
    selection: Selection,
    detail: Detail,
) -> Result<(Vec<Job>, Option<u64>), CliError> {
    let mut jobs = Vec::new();
    let mut add = |job| {
        jobs.push(job);
        Ok(())
    };
    let Reading { index, purged } = read_each(client, selection, detail, &mut add).await?;
    purged.into_iter().next().map_or(Ok((jobs, index)), Err)
}

fn too_many() -> CliError {
    CliError::usage(format!("more than {SELECTED_JOBS_MAX} jobs selected"))
        .hint("select fewer jobs")
}

/// Reads job IDs separated by white space.
fn numbers(from: &mut dyn Read) -> Result<Vec<JobRef>, CliError> {
    let max = SELECTED_JOBS_MAX as u64 * 24;
    let mut text = String::new();
    from.take(max + 1).read_to_string(&mut text)?;
    // The last ID of a truncated text could be cut off and select another job.
    if text.len() as u64 > max {
        return Err(too_many());
    }
    let number = |word: &str| parse_reference(word).map_err(CliError::usage);
    text.split_whitespace().map(number).collect()
}

/// All finished job states, comma-separated.
pub fn finished_states() -> String {
    let finished = JobState::ALL
        .into_iter()
        .filter(|state| state.is_finished());
    let names: Vec<&str> = finished.map(JobState::as_str).collect();
    names.join(",")
}

/// A list of jobs, possibly truncated.
pub struct JobList {
    /// The jobs, in the order of the server.
    pub jobs: Vec<Job>,
    /// True if there are more jobs than requested.
    pub more: bool,
    /// Number of active jobs that match, if known.
    pub active_total: Option<u64>,
    /// The log index that all pages reflect.
    pub index: Option<u64>,
    /// Names jobs that may match the conditions too, but whose results could not be read.
    pub unread: Option<String>,
}

/// Lists at most `max` matching jobs, page by page.
///
/// # Errors
/// Returns the error of the server.
pub async fn list(client: &Client, mut query: JobQuery, max: usize) -> Result<JobList, CliError> {
    let mut listed = JobList {
        jobs: Vec::new(),
        more: false,
        active_total: None,
        index: None,
        unread: None,
    };
    loop {
        let left = max.saturating_sub(listed.jobs.len());
        let page_size = u32::try_from(left).unwrap_or(PAGE_SIZE).clamp(1, PAGE_SIZE);
        // With conditions, the limit is the number of jobs that the server examines.
        query.limit = Some(query.conditions.as_ref().map_or(page_size, |_| PAGE_SIZE));
        let request = Request::get("/jobs").query(&query)?;
        let (page, index): (JobPage, _) = client.request_json_with_index(&request).await?;
        listed.index = listed.index.into_iter().chain(index).min();
        listed.active_total = listed.active_total.or(page.active_total);
        listed.unread = listed.unread.or(page.warnings.into_iter().next());
        listed.jobs.extend(page.items);
        listed.more = page.next_cursor.is_some();
        match page.next_cursor {
            Some(next) if listed.jobs.len() < max => query.cursor = Some(next),
            Some(_) | None => break,
        }
    }
    listed.more |= listed.jobs.len() > max;
    listed.jobs.truncate(max);
    Ok(listed)
}

/// Returns a job with all its details.
///
/// # Errors
/// Returns an error if the job does not exist.
pub async fn job(client: &Client, id: JobRef) -> Result<Job, CliError> {
    client
        .request_json(&Request::get(format!("/jobs/{id}")))
        .await
}

/// Returns the log index that the responding head has applied.
///
/// # Errors
/// Returns an error if no head responds.
pub async fn applied_index(client: &Client) -> Result<u64, CliError> {
    let query = JobQuery {
        limit: Some(1),
        ..JobQuery::default()
    };
    let request = Request::get("/jobs").query(&query)?;
    let (_, index): (JobPage, _) = client.request_json_with_index(&request).await?;
    Ok(index.unwrap_or(0))
}
