//! Reads the jobs that the options of `squeue`, `sacct` and `scancel` select.
//!
//! The server applies the filters that it has. A request reads a page of jobs or of an array's
//! tasks, or [`IDS_MAX`] of them by their IDs. Tasks are read only if the output needs more than
//! their states.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use api_types::jobs::tasks::TASK_PAGE_MAX;
use api_types::jobs::{Job, JobPage, JobRef, JobState, TaskGroup};
use api_types::query::{IDS_MAX, JobQuery};
use api_types::users::Role;
use jiff::{SignedDuration, Timestamp};

use super::columns::Layout;
use super::context::Context;
use super::options::{Options, invalid};
use super::row::{QOS_TAG, Row, Tasks, WCKEY_TAG};
use super::state::is_pending;
use super::values::{self, Target};
use super::{hostlist, job};
use ctl::client::Request;
use ctl::error::CliError;
use ctl::parse::indices;
use ctl::resolve::{self, Detail};

/// Time for which `squeue` and `scontrol` know a finished job: Slurm's `MinJobAge`.
pub(super) const FINISHED_AGE_MAX: SignedDuration = SignedDuration::from_secs(300);
/// Maximum number of jobs that one command reads, and of rows that it prints.
const ROWS_MAX: usize = 500_000;
/// More tasks of one array in one state share a row.
const EXPANDED_TASKS_MAX: u64 = 100_000;

/// Which jobs and tasks to read. An empty list does not restrict them.
#[derive(Default)]
pub(super) struct Selection<'a> {
    pub(super) targets: Vec<Target>,
    users: Vec<&'a str>,
    names: Vec<&'a str>,
    queues: Vec<&'a str>,
    projects: Vec<&'a str>,
    pub(super) nodes: Vec<String>,
    /// For `--qos` and `--wckeys`: the prefix of a tag, and its values.
    tags: [(&'static str, Vec<&'a str>); 2],
    /// Without users and targets: the jobs of all users if the caller may see them, not the own.
    pub(super) all_users: bool,
    /// Required: an empty list selects nothing.
    pub(super) states: Vec<JobState>,
    /// Omit jobs that finished before this time.
    pub(super) since: Option<Timestamp>,
    /// Omit jobs that were submitted after this second.
    pub(super) until: Option<Timestamp>,
    /// Give each pending task a row.
    pub(super) expands_pending: bool,
    /// Read the tasks, for their nodes, times and exit codes.
    pub(super) reads_tasks: bool,
    /// Give a row to each pending task that has had an attempt.
    pub(super) reads_requeued: bool,
}

/// Parses job IDs.
pub(super) fn targets<'a>(ids: impl IntoIterator<Item = &'a str>) -> Result<Vec<Target>, CliError> {
    let parse = |id| values::target(id).map_err(|example| invalid("jobs", id, example));
    ids.into_iter().map(parse).collect()
}

pub(super) fn active_states() -> Vec<JobState> {
    let states = JobState::ALL.into_iter();
    states.filter(|state| !state.is_finished()).collect()
}

impl<'a> Selection<'a> {
    /// The selection by the options that the commands share, with IDs also in `args`.
    pub(super) fn new(
        context: &'a Context<'_>,
        options: &'a Options,
        args: &[String],
    ) -> Result<Selection<'a>, CliError> {
        let args = args.iter().flat_map(|arg| super::options::items(arg));
        Selection::of_ids(context, options, args.chain(options.list("jobs")))
    }

    /// The same with other IDs than those of the options.
    pub(super) fn of_ids<'b>(
        context: &'a Context<'_>,
        options: &'a Options,
        ids: impl Iterator<Item = &'b str>,
    ) -> Result<Selection<'a>, CliError> {
        let users = options.list("user").into_iter();
        let me = options.has("me").then_some(context.me.user.name.as_str());
        Ok(Selection {
            targets: targets(ids)?,
            users: users.map(|user| context.account(user)).chain(me).collect(),
            names: options.list("name").into_iter().map(job::shorten).collect(),
            queues: options.list("partition"),
            projects: options.list("account"),
            nodes: (options.parsed("nodelist", hostlist::expand)?).unwrap_or_default(),
            tags: [
                (QOS_TAG, options.list("qos")),
                (WCKEY_TAG, options.list("wckeys")),
            ],
            ..Selection::default()
        })
    }

    pub(super) fn has_filters(&self) -> bool {
        let lists = [
            &self.users,
            &self.names,
            &self.queues,
            &self.projects,
            &self.tags[0].1,
        ];
        lists.iter().any(|list| !list.is_empty()) || !self.nodes.is_empty()
    }

    /// The jobs that may have selected rows, by ascending ID.
    pub(super) async fn jobs(&self, context: &Context<'_>) -> Result<Vec<Job>, CliError> {
        let mut ids: BTreeSet<JobRef> = self.targets.iter().map(|it| it.job.into()).collect();
        let mut jobs = BTreeMap::new();
        let queries = self.targets.is_empty().then(|| self.queries(context));
        for query in queries.unwrap_or_default() {
            let list = resolve::list(context.client, query, ROWS_MAX).await?;
            if list.more {
                return Err(too_many());
            }
            for job in list.jobs.into_iter().filter(|job| self.matches(job)) {
                // Only a read by ID has the indices of the tasks.
                if job.array.is_some() {
                    ids.insert(job.reference());
                } else {
                    jobs.insert(job.id, job);
                }
            }
        }
        let by_id = read(context, &Vec::from_iter(ids)).await?;
        jobs.extend(by_id.into_iter().map(|job| (job.id, job)));
        Ok(jobs.into_values().filter(|it| self.matches(it)).collect())
    }

    /// Active jobs come first, so that a job which finishes meanwhile is not missed.
    fn queries(&self, context: &Context<'_>) -> Vec<JobQuery> {
        let me = &context.me.user;
        let only = |list: &[&str]| (list.len() == 1).then(|| list[0].to_owned());
        let each = |list: &[&str]| match list {
            [] => vec![None],
            _ => list.iter().map(|item| Some((*item).to_owned())).collect(),
        };
        // A job calls without a token, and without the role of its owner.
        let is_in_job = context.me.token.is_empty();
        let sees_all = me.role != Role::User && !is_in_job;
        let users = match &self.users[..] {
            [] if self.all_users && sees_all => vec![None],
            [] => vec![Some(me.name.clone())],
            users => each(users),
        };
        let mut queries = Vec::new();
        for (states, since) in self.state_filters() {
            let states: Vec<&str> = states.into_iter().map(JobState::as_str).collect();
            for user in &users {
                queries.extend(each(&self.names).into_iter().map(|name| JobQuery {
                    state: Some(states.join(",")),
                    since: since.map(|at| at.to_string()),
                    user: user.clone(),
                    all_users: user.is_none().then_some(true),
                    project: only(&self.projects),
                    queue: only(&self.queues),
                    name,
                    ..JobQuery::default()
                }));
            }
        }
        queries
    }

    /// The states of the jobs that can have a task in a selected state: active ones, and finished
    /// ones with their earliest end.
    fn state_filters(&self) -> Vec<(Vec<JobState>, Option<Timestamp>)> {
        let is_on_node = |state: &JobState| !state.is_finished() && !is_pending(*state);
        let mut active = active_states();
        if self.states.iter().all(is_on_node) {
            active.retain(is_on_node);
        }
        let mut filters = vec![(active, None)];
        if self.states.iter().any(|state| state.is_finished()) {
            let wants_success = self.states.contains(&JobState::Succeeded);
            let finished = JobState::ALL.into_iter().filter(|it| it.is_finished());
            let finished = finished.filter(|it| wants_success || *it != JobState::Succeeded);
            filters.push((finished.collect(), self.since));
        }
        filters
    }

    fn matches(&self, job: &Job) -> bool {
        let allows = |list: &[&str], value: &str| list.is_empty() || list.contains(&value);
        let second = |text: &String| text.parse().ok().map(Timestamp::as_second);
        let end = job.finished_at.as_ref().and_then(second).zip(self.since);
        let submission = second(&job.submitted_at).zip(self.until);
        allows(&self.users, &job.owner)
            && allows(&self.names, &job.name)
            && allows(&self.queues, &job.queue)
            && allows(&self.projects, &job.project)
            && self.tags.iter().all(|(prefix, list)| {
                allows(
                    list,
                    job.tags
                        .iter()
                        .find_map(|tag| tag.strip_prefix(prefix))
                        .unwrap_or_default(),
                )
            })
            && end.is_none_or(|(end, since)| end >= since.as_second())
            && submission.is_none_or(|(at, until)| at <= until.as_second())
    }

    /// The selected rows of jobs, ordered by job and task.
    pub(super) async fn rows(
        &self,
        context: &Context<'_>,
        jobs: Vec<Job>,
    ) -> Result<Vec<Row>, CliError> {
        self.complete(context, self.expand_all(jobs)?).await
    }

    /// Prints the selected rows of jobs, each as its `lines`. Holds one page of tasks.
    pub(super) async fn print(
        &self,
        context: &Context<'_>,
        jobs: Vec<Job>,
        mut layout: Layout<Row>,
        lines: impl Fn(Row) -> Result<Vec<Row>, CliError>,
    ) -> Result<(), CliError> {
        let mut rows = self.expand_all(jobs)?.into_iter();
        let size = if layout.needs_all_rows() {
            ROWS_MAX
        } else {
            TASK_PAGE_MAX as usize
        };
        loop {
            let page = rows.by_ref().take(size).collect();
            let page = self.complete(context, page).await?;
            let page = page
                .into_iter()
                .map(&lines)
                .collect::<Result<Vec<_>, _>>()?;
            let page = Vec::from_iter(page.into_iter().flatten());
            layout.print_part(&page, context)?;
            if rows.len() == 0 {
                return Ok(());
            }
        }
    }

    fn expand_all(&self, jobs: Vec<Job>) -> Result<Vec<Row>, CliError> {
        let mut rows = Vec::new();
        for job in jobs {
            rows.extend(self.expand(&Rc::new(job)));
            if rows.len() > ROWS_MAX {
                return Err(too_many());
            }
        }
        Ok(rows)
    }

    /// Reads the tasks of rows if necessary, and keeps the rows that are selected.
    async fn complete(
        &self,
        context: &Context<'_>,
        mut rows: Vec<Row>,
    ) -> Result<Vec<Row>, CliError> {
        if self.reads_tasks || !self.nodes.is_empty() {
            read_tasks(context, &mut rows).await?;
        }
        let is_on_node = |row: &Row| row.nodes().iter().any(|node| self.nodes.contains(node));
        rows.retain(|row| self.nodes.is_empty() || is_on_node(row));
        rows.retain(|row| self.states.contains(&row.state));
        Ok(rows)
    }

    fn expand(&self, job: &Rc<Job>) -> Vec<Row> {
        let row = |tasks, state| Row {
            job: job.clone(),
            tasks,
            state,
            step: None,
            ranks: Vec::new(),
            seconds: None,
        };
        let Some(array) = job.array.as_ref().filter(|array| !array.is_gang) else {
            return vec![row(Tasks::None, job.state)];
        };
        let only = self.named_tasks(job);
        let mut rows = Vec::new();
        for group in (array.states.iter()).filter(|group| self.states.contains(&group.state)) {
            let tasks = self.tasks(job, group, only.as_deref()).into_iter();
            rows.extend(tasks.map(|tasks| row(tasks, group.state)));
        }
        rows.sort_by(|a, b| a.tasks.cmp(&b.tasks));
        rows.dedup_by(|a, b| a.tasks == b.tasks);
        rows
    }

    /// `None` if all tasks of the job are selected.
    pub(super) fn named_tasks(&self, job: &Job) -> Option<String> {
        let targets = self.targets.iter().filter(|target| target.job == job.id);
        let lists: Option<Vec<&str>> = targets.map(|target| target.tasks.as_deref()).collect();
        lists
            .filter(|lists| !lists.is_empty())
            .map(|lists| lists.join(","))
    }

    /// The tasks of one group, or those of them that are in `only`.
    fn tasks(&self, job: &Job, group: &TaskGroup, only: Option<&str>) -> Vec<Tasks> {
        let all = group.indices.clone().unwrap_or_default();
        if let Some(only) = only {
            let tasks = indices::task_indices(job, only, |state| state == group.state);
            return tasks.take(ROWS_MAX + 1).map(Tasks::One).collect();
        }
        if group.count > EXPANDED_TASKS_MAX || is_pending(group.state) && !self.expands_pending {
            let array = job
                .array
                .as_ref()
                .filter(|_| self.reads_requeued && is_pending(group.state));
            let rest = array
                .and_then(|array| array.never_started.clone())
                .unwrap_or(all);
            let requeued = array
                .into_iter()
                .flat_map(|array| &array.requeued)
                .copied()
                .map(Tasks::One);
            return requeued
                .chain((!rest.is_empty()).then_some(Tasks::Many(rest)))
                .collect();
        }
        let ranges = indices::parse(&all).unwrap_or_default().into_iter();
        let tasks = ranges.flat_map(|range| range.intersection(range));
        tasks.map(Tasks::One).collect()
    }
}

/// Replaces the array by the task in each row of a task that has had an attempt.
async fn read_tasks(context: &Context<'_>, rows: &mut [Row]) -> Result<(), CliError> {
    let ids_of = |row: &Row| {
        let requeued = row
            .job
            .array
            .as_ref()
            .map_or(&[][..], |array| &array.requeued);
        let has_run = |index: &u32| !is_pending(row.state) || requeued.contains(index);
        let indices = match (&row.tasks, row.gang()) {
            (Tasks::One(index), _) => vec![*index],
            (_, Some(gang)) => Vec::from_iter(0..u32::try_from(gang.count).unwrap_or(0)),
            (_, None) => Vec::new(),
        };
        Vec::from_iter(indices.into_iter().filter(has_run).map(|index| JobRef {
            job: row.job.id,
            task: Some(index),
        }))
    };
    let ids: Vec<JobRef> = rows.iter().flat_map(ids_of).collect();
    let mut tasks = BTreeMap::new();
    let mut add = |task: Job| {
        tasks.insert(task.reference(), Rc::new(task));
        Ok(())
    };
    // The tasks of small arrays share requests.
    let mut few = Vec::new();
    for of_array in ids.chunk_by(|a, b| a.job == b.job) {
        if of_array.len() <= IDS_MAX {
            few.extend(of_array);
        } else {
            let selection = of_array.iter().copied().collect();
            resolve::read_each(context.client, selection, Detail::Brief, &mut add).await?;
        }
    }
    read(context, &few).await?.into_iter().try_for_each(add)?;
    for row in rows {
        let found = Vec::from_iter(ids_of(row).iter().filter_map(|id| tasks.remove(id)));
        if let Some(task) = found.first().cloned() {
            if row.gang().is_none() {
                let array_end = row.job.finished_at.clone();
                (row.state, row.job) = (task.state, task);
                // The end of a task without an attempt is not recorded.
                if row.job.finished_at.is_none() {
                    Rc::make_mut(&mut row.job).finished_at = array_end;
                }
            } else {
                // Only the first task knows the restarts, and a signal that has ended the script.
                let job = Rc::make_mut(&mut row.job);
                job.attempts.clone_from(&task.attempts);
                job.omitted_attempts.clone_from(&task.omitted_attempts);
                job.time_limit_seconds = task.time_limit_seconds;
                row.ranks = found;
                if task.state == row.state {
                    (job.exit_code, job.signal) = (task.exit_code, task.signal);
                }
            }
        }
    }
    Ok(())
}

/// Reads jobs and tasks. Omits those that do not exist.
async fn read(context: &Context<'_>, ids: &[JobRef]) -> Result<Vec<Job>, CliError> {
    let mut jobs = Vec::new();
    for chunk in ids.chunks(IDS_MAX) {
        let ids: Vec<String> = chunk.iter().map(JobRef::to_string).collect();
        let query = JobQuery {
            ids: Some(ids.join(",")),
            ..JobQuery::default()
        };
        let request = Request::get("/jobs").query(&query)?;
        let page: JobPage = context.client.request_json(&request).await?;
        jobs.extend(page.items);
    }
    Ok(jobs)
}

fn too_many() -> CliError {
    CliError::failed(format!("more than {ROWS_MAX} jobs and tasks are selected"))
        .hint("select fewer by their IDs, names, states or times")
}
