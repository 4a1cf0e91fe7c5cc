//! `ps` with `--sort`, columns such as `row.lr` and `result.auc`, or with `--where` on a row.
//!
//! Heads give each task its fields. The selection can have several jobs, so it is sorted here.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use api_types::files::results::ResultFilter;
use api_types::files::results::fields::{
    self, FieldNames, Order, RESULT_NAMES_MAX, ROW_PREFIX, SORTED_TASKS_MAX,
};
use api_types::files::results::unread::{UnreadResults, unfinished_warning};
use api_types::jobs::tasks::{TASK_PAGE_MAX, TaskQuery};
use api_types::jobs::{Job, JobPage, JobRef, JobState};

use crate::args::jobs::Ps;
use crate::client::{Client, Request};
use crate::error::{CliError, ErrorKind};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, Output, format, warn_once};
use crate::provenance;
use crate::resolve::{self, Scope};
use crate::session::Session;

/// The columns of the rows that a table shows by default, and as many of the results.
const DEFAULT_FIELDS_MAX: usize = 10;
/// Indices that a request lists. For more, it has their range.
const LISTED_INDICES_MAX: usize = 200;
/// Columns that make room for the fields, unless they are asked for.
const WIDE_COLUMNS: [&str; 4] = ["cpu", "mem", "node", "result"];

/// What is selected of one job.
#[derive(Default)]
struct Wanted {
    is_whole: bool,
    indices: BTreeSet<u32>,
    /// True if it is an error that the job does not exist.
    by_number: bool,
}

/// The tasks that have been read.
struct Sweep<'a> {
    args: &'a Ps,
    filter: Option<&'a ResultFilter>,
    /// Those that pass the filters.
    tasks: Vec<Job>,
    /// The fields of all selected tasks.
    names: FieldNames,
    /// A job and its repair, if both are selected, yield the same tasks.
    known: HashSet<JobRef>,
    /// Those of which it is unknown whether they pass the filters, or where they belong.
    unread: UnreadResults,
    /// Those whose results may still change the order.
    unfinished: HashSet<JobRef>,
}

/// True if the options need the fields of tasks.
pub(super) fn is_requested(args: &Ps, filter: Option<&ResultFilter>, output: &Output) -> bool {
    args.sort.is_some()
        || compared_fields(args, filter).any(fields::is_of_row)
        || named_fields(output).next().is_some()
}

/// Lists the tasks of the selected jobs. `columns` are those of any list of jobs.
pub(super) async fn list(
    session: &Session,
    args: &Ps,
    filter: Option<&ResultFilter>,
    columns: Vec<Column<Job>>,
) -> Result<(), CliError> {
    if args.jobs.is_empty() || args.tree {
        let message = "--sort, row.NAME and the columns result.NAME need selected jobs";
        let hint = "name an array or several jobs, without --tree: goctl ps 42 --sort -result.auc, \
                    goctl ps tag:sweep --sort -result.auc";
        return Err(CliError::usage(message).field("JOB").hint(hint));
    }
    let mut sweep = Sweep {
        args,
        filter,
        tasks: Vec::new(),
        names: FieldNames::default(),
        known: HashSet::new(),
        unread: UnreadResults::default(),
        unfinished: HashSet::new(),
    };
    Box::pin(sweep.read(session.client()?)).await?;
    let order = args.sort.as_ref();
    super::refuse_unread(sweep.unread.message(), args)?;
    check_names(&sweep.names, compared_fields(args, filter), &session.output)?;
    let mut tasks = sweep.tasks;
    if let Some(order) = order {
        if let Some(warning) = unfinished_warning(sweep.unfinished.len()) {
            warn_once(&warning);
        }
        let mut keyed = Vec::from_iter(tasks.into_iter().map(|task| (order.key(&task), task)));
        keyed.sort_by(|(one, _), (other, _)| order.compare(one, other));
        tasks = keyed.into_iter().map(|(_, task)| task).collect();
        if tasks.first().is_some_and(|best| order.puts_last(best))
            && args.state.is_empty()
            && !shows_state(&session.output)
        {
            let message =
                "none of the tasks to rank has succeeded, and the output would not say so";
            let hint = "show the column `state`, or name the states to rank with --state";
            return Err(CliError::failed(message).hint(hint));
        }
    }
    if let Some(limit) = args.limit.filter(|limit| *limit > 0) {
        tasks.truncate(limit);
    }
    for task in &tasks {
        refuse_hidden_failure(task, args, filter, &session.output)?;
    }
    let names = sweep.names.to_vec();
    let output = Output {
        columns: expand(&session.output.columns, &names),
        ..session.output.clone()
    };
    let columns = with_fields(columns, &tasks, &names, order, &output);
    output.list(&tasks, &columns)?;
    if tasks.is_empty() && !output.is_document() {
        output.status("no job matches");
    }
    Ok(())
}

impl Sweep<'_> {
    async fn read(&mut self, client: &Client) -> Result<(), CliError> {
        let selection = resolve::jobs(client, &self.args.jobs.concat(), &Scope::all()).await?;
        let mut jobs = BTreeMap::<u64, Wanted>::new();
        for selected in selection.jobs {
            let wanted = jobs.entry(selected.id.job).or_default();
            wanted.is_whole |= selected.id.task.is_none();
            wanted.indices.extend(selected.id.task);
            wanted.by_number |= selected.by_number;
        }
        for (id, wanted) in jobs {
            let job = match resolve::job(client, id.into()).await {
                Err(error) if error.kind == ErrorKind::NotFound && !wanted.by_number => continue,
                job => job?,
            };
            self.read_tasks(client, id, &wanted).await?;
            let found = provenance::of(client, &job, id.into(), wanted.list()).await;
            found.warnings.iter().for_each(|text| warn_once(text));
        }
        Ok(())
    }

    async fn read_tasks(
        &mut self,
        client: &Client,
        job: u64,
        wanted: &Wanted,
    ) -> Result<(), CliError> {
        let mut query = TaskQuery {
            tasks: wanted.list(),
            limit: Some(TASK_PAGE_MAX),
            fields: Some(true),
            ..TaskQuery::default()
        };
        loop {
            let request = Request::get(format!("/jobs/{job}/tasks")).query(&query)?;
            let page: JobPage = client.request_json(&request).await?;
            page.warnings.iter().for_each(|text| warn_once(text));
            self.require_rows(job, &page)?;
            self.names.add_names(&page.fields);
            for task in page.items {
                if wanted.is_whole || wanted.indices.contains(&task.task.unwrap_or(0)) {
                    self.add(task)?;
                }
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// Fails if rows are compared, and the head could not read them.
    fn require_rows(&self, job: u64, page: &JobPage) -> Result<(), CliError> {
        let has_sheet = page.fields.iter().any(|name| fields::is_of_row(name));
        if has_sheet
            && page.items.iter().any(|task| task.entry.is_none())
            && compared_fields(self.args, self.filter).any(fields::is_of_row)
        {
            let message = format!("cannot compare the rows of job {job} without its sheet");
            return Err(CliError::failed(message).hint("compare result.NAME, or sort by task"));
        }
        Ok(())
    }

    fn add(&mut self, task: Job) -> Result<(), CliError> {
        self.names.add_task(&task);
        let order = self.args.sort.as_ref();
        if self.args.state.is_empty() && order.is_some_and(|order| order.awaits(&task)) {
            self.unfinished.insert(task.reference());
        }
        if super::passes_filters(&task, self.args, self.filter, &mut self.unread)
            && self.known.insert(task.reference())
        {
            if order.is_some_and(|order| order.is_undecided(&task)) {
                self.unread.add(&task);
            }
            self.tasks.push(task);
        }
        if self.tasks.len() > SORTED_TASKS_MAX {
            let message = format!("more than {SORTED_TASKS_MAX} tasks selected");
            return Err(CliError::usage(message).hint("select fewer: by index, --state or --where"));
        }
        Ok(())
    }
}

impl Wanted {
    /// A list of indices that includes the selected ones; `None` for all.
    fn list(&self) -> Option<String> {
        if self.is_whole {
            return None;
        }
        if self.indices.len() > LISTED_INDICES_MAX {
            let first = self.indices.first()?;
            let last = self.indices.last()?;
            return Some(format!("{first}-{last}"));
        }
        Some(Vec::from_iter(self.indices.iter().map(u32::to_string)).join(","))
    }
}

/// The fields in `--columns`.
fn named_fields(output: &Output) -> impl Iterator<Item = &str> {
    let names = output.columns.iter();
    let names = names.map(|name| name.trim_start_matches('+'));
    names.filter(|name| fields::is_field(name))
}

/// The names in `--sort` and `--where`.
fn compared_fields<'a>(
    args: &'a Ps,
    filter: Option<&'a ResultFilter>,
) -> impl Iterator<Item = &'a str> {
    let sorted = args.sort.iter().map(|order| order.name.as_str());
    sorted.chain(filter.into_iter().flat_map(ResultFilter::names))
}

/// False if `--columns` replaces them.
fn has_default_columns(output: &Output) -> bool {
    output.columns.is_empty() || output.columns.iter().any(|name| name.starts_with('+'))
}

/// Fails if the result of an unsuccessful task matches, and neither the output nor its order would
/// tell it from the others.
pub(super) fn refuse_hidden_failure(
    task: &Job,
    args: &Ps,
    filter: Option<&ResultFilter>,
    output: &Output,
) -> Result<(), CliError> {
    let mut names = filter.into_iter().flat_map(ResultFilter::names);
    let has_failed = task.state.is_finished() && task.state != JobState::Succeeded;
    let comes_last = args
        .sort
        .as_ref()
        .is_some_and(|order| order.puts_last(task));
    let is_told = comes_last || !args.state.is_empty() || shows_state(output);
    if !has_failed || is_told || names.all(fields::is_of_row) {
        return Ok(());
    }
    let id = task.reference();
    let message = format!("{id} matches but has not succeeded, and the output would not say so");
    Err(CliError::failed(message).hint("add --state succeeded, or show the column `state`"))
}

fn shows_state(output: &Output) -> bool {
    let is_named = output.columns.iter().any(|name| name == "state");
    output.format != Format::Name
        && (output.is_document() || has_default_columns(output) || is_named)
}

/// Fails for a field that no task has, or warns if an unfinished task may still write it. Also
/// fails if the output should have all results, and they have too many names.
fn check_names<'a>(
    names: &FieldNames,
    compared: impl Iterator<Item = &'a str>,
    output: &'a Output,
) -> Result<(), CliError> {
    let is_wide = matches!(output.format, Format::Wide | Format::Csv);
    let has_pattern = |name: &str| name.ends_with('*') && !fields::is_of_row(name);
    if names.is_truncated()
        && (is_wide && has_default_columns(output) || named_fields(output).any(has_pattern))
    {
        let message = format!("the results have more than {RESULT_NAMES_MAX} names");
        let hint = "name each field in --columns, select fewer tasks, or use -o json";
        return Err(CliError::usage(message).hint(hint));
    }
    let columns = named_fields(output).filter(|name| !name.ends_with('*'));
    for name in columns.chain(compared) {
        match names.unknown(name) {
            Some(unknown) if unknown.may_appear => {
                warn_once(&format!("{}; {}", unknown.message, unknown.hint));
            }
            Some(unknown) => {
                return Err(CliError::usage(unknown.message).hint(format::sanitize(&unknown.hint)));
            }
            None => {}
        }
    }
    Ok(())
}

/// Replaces a column such as `result.*` by all fields that begin like it.
fn expand(columns: &[String], names: &[String]) -> Vec<String> {
    let mut expanded = Vec::new();
    for column in columns {
        let name = column.trim_start_matches('+');
        let prefix = match name.strip_suffix('*') {
            Some(prefix) if fields::is_field(name) => prefix,
            Some(_) | None => {
                expanded.push(column.clone());
                continue;
            }
        };
        let sign = if column.starts_with('+') { "+" } else { "" };
        let matching = names.iter().filter(|name| name.starts_with(prefix));
        expanded.extend(matching.map(|name| format!("{sign}{name}")));
    }
    expanded
}

/// Adds the sample, and a column for each field that tasks have or that the user has named.
fn with_fields(
    mut columns: Vec<Column<Job>>,
    tasks: &[Job],
    names: &[String],
    order: Option<&Order>,
    output: &Output,
) -> Vec<Column<Job>> {
    let is_one_name = tasks.iter().all(|task| task.name == tasks[0].name);
    for column in &mut columns {
        if WIDE_COLUMNS.contains(&&*column.name) || column.name == "name" && is_one_name {
            column.priority = ColumnPriority::Wide;
        }
    }
    let is_sorted_by = |name: &str| order.is_some_and(|order| order.name == name);
    let rows = names.partition_point(|name| name.starts_with(ROW_PREFIX));
    let mut sample = super::sample_column();
    if is_sorted_by("sample") || rows == 0 && tasks.iter().any(|task| task.entry.is_some()) {
        sample.priority = ColumnPriority::Always;
    }
    columns.push(sample);
    let named = named_fields(output).chain(order.map(|order| order.name.as_str()));
    let absent = named.filter(|name| fields::is_field(name) && !names.iter().any(|it| it == name));
    let all = names.iter().map(String::as_str);
    for (position, name) in all.chain(BTreeSet::from_iter(absent)).enumerate() {
        let priority = if is_sorted_by(name) || named_fields(output).any(|named| named == name) {
            ColumnPriority::Always
        } else if position.checked_sub(rows).unwrap_or(position) < DEFAULT_FIELDS_MAX {
            ColumnPriority::Low
        } else {
            ColumnPriority::Wide
        };
        let mut column = Column::named(name.into(), priority, cell);
        column.right = fields::is_numeric(tasks, name);
        columns.push(column);
    }
    columns
}

fn cell(task: &Job, name: &str) -> String {
    let text = format::sanitize(&fields::text(fields::value(task, name)));
    // Spreadsheets may skip white space before a formula.
    text.trim_start().into()
}
