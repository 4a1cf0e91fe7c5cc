//! Checks at the submission what the rows of a sheet stand for: files, and results of other jobs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use corrections::sheet_index::SheetIndex;
use model::files::lineage::{ResultInput, ResultTasks};
use model::files::staging::rows::{ROW_PREFIX, TaskRow, braced_names, names_column};
use model::files::staging::{Input, Output, Staging};
use model::jobs::dependency::Parent;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobId, row};
use sha2::{Digest, Sha256};

use crate::admission::pool::Permit;
use crate::files::uploads::job_rows::{self, Rows};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The rows of one submission, each counted for every path and result that depends on it.
const WORK_MAX: u64 = 4_000_000;
/// Long paths count as several.
const PATH_BYTES_PER_WORK: usize = 512;
/// Beyond this, a check counts among the reads of many tasks.
const SMALL_WORK_MAX: u64 = 10_000;
/// The destinations of one job, with the folders above them.
const DESTINATIONS_MAX: usize = 2_000_000;
const WARNINGS_MAX: usize = 10;
const ROW_HINT: &str = "correct that row, or the path";
/// Every job knows these names in braces.
const BUILT_IN_NAMES: [&str; 2] = ["task", "job"];

/// The checks of one submission.
struct Checks<'a> {
    caller: &'a Caller,
    owner: &'a UserName,
    specs: &'a [JobSpec],
    warnings: Vec<String>,
    work: u64,
    permit: Option<Permit>,
    /// The rows of each producer so far, by its samples or by a column.
    producers: BTreeMap<(Parent, Option<String>), Vec<Arc<SheetIndex>>>,
}

/// Which row writes to each place, by the digest of its path.
#[derive(Default)]
struct Destinations(HashMap<u128, Writer>);

#[derive(Clone, Copy)]
struct Writer {
    row: u32,
    /// False for a folder above destinations.
    is_destination: bool,
    /// For such a folder, another row that writes below it.
    other_row: Option<u32>,
}

impl Caller {
    /// Refuses rows that name no file or the same one, and results that do not match the rows.
    /// Returns warnings about the latter for a rerun, whose steps may be corrected one by one.
    pub(crate) async fn check_rows(
        &self,
        owner: &UserName,
        specs: &[JobSpec],
        prefix: fn(usize) -> String,
    ) -> Result<Vec<String>, Error> {
        let mut checks = Checks {
            caller: self,
            owner,
            specs,
            warnings: Vec::new(),
            work: 0,
            permit: None,
            producers: BTreeMap::new(),
        };
        for (position, spec) in specs.iter().enumerate() {
            if spec.attachments().columns.is_empty() && !takes_groups(spec) {
                continue;
            }
            let in_field = |error: Error| {
                let field = error.field.as_deref().unwrap_or("results_of");
                let field = format!("{}{field}", prefix(position));
                error.with_field(field)
            };
            check_names(spec).map_err(in_field)?;
            let is_required = takes_groups(spec) || !spec.placeholder_columns().is_empty();
            match checks.admit(work_for(spec)) {
                Ok(()) => {}
                Err(error) if is_required => return Err(error),
                Err(_) => continue,
            }
            Box::pin(checks.files(spec)).await.map_err(in_field)?;
            for input in &spec.attachments().lineage().inputs {
                Box::pin(checks.results(spec, input))
                    .await
                    .map_err(in_field)?;
            }
        }
        Ok(checks.warnings)
    }
}

impl<'a> Checks<'a> {
    fn rows(&self, spec: &'a JobSpec) -> Rows<'a> {
        Rows {
            service: &self.caller.service,
            owner: self.owner,
            job: None,
            spec,
        }
    }

    /// Fails unless this head can do so much more work for the submission now.
    fn admit(&mut self, work: u64) -> Result<(), Error> {
        self.work = self.work.saturating_add(work);
        if self.work > WORK_MAX {
            let message = format!("the rows name more than {WORK_MAX} paths and results");
            return Err(Error::invalid("rows", message, "split the sheet"));
        }
        if self.work > SMALL_WORK_MAX && self.permit.is_none() {
            let pool = &self.caller.service.admission.task_reads;
            self.permit = Some(self.caller.permit(pool)?);
        }
        Ok(())
    }

    /// Refuses a difference between the rows of a job and those of its producer. For a rerun it is
    /// a warning, since the other steps of its study may be corrected next.
    fn mismatch(&mut self, spec: &JobSpec, message: String, hint: &str) -> Result<(), Error> {
        if spec.attachments().lineage().rerun_of.is_none() {
            return Err(Error::invalid("results_of", message, hint));
        }
        let warning = format!("{message}; {hint}");
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
        Ok(())
    }

    /// Replaces the placeholders for each row.
    async fn files(&self, spec: &'a JobSpec) -> Result<(), Error> {
        let columns = spec.placeholder_columns();
        let (Some(staging), Some(array)) = (&spec.staging, &spec.array) else {
            return Ok(());
        };
        if columns.is_empty() {
            return Ok(());
        }
        let mut destinations = Destinations::default();
        let mut next = 0;
        let check = |entry: &str| {
            let index = next;
            next += 1;
            if !array.indices.contains(index) {
                return Ok(());
            }
            let row = TaskRow {
                task: JobId(0).task_at(index),
                columns,
                entry,
            };
            let invalid = |field: &str, problem, hint: &str| {
                let sample = row::sample(columns, entry).replace(char::is_control, " ");
                let message = if sample.is_empty() {
                    format!("task {index}: {problem}")
                } else {
                    format!("task {index} ({sample:.40}): {problem}")
                };
                Error::invalid(field, message, hint)
            };
            check_inputs(spec, staging, row)
                .map_err(|problem| invalid("inputs", problem, &hint_for_inputs(staging, row)))?;
            for output in &staging.outputs {
                let added = destinations.add(output, row);
                added.map_err(|problem| invalid("outputs", problem, ROW_HINT))?;
            }
            Ok(())
        };
        self.rows(spec).visit(check).await.map(drop)
    }

    async fn results(&mut self, spec: &'a JobSpec, input: &ResultInput) -> Result<(), Error> {
        match &input.tasks {
            ResultTasks::Group(column) => self.groups(spec, input, column).await,
            ResultTasks::Own => {
                // Such a job is accepted even if the sheets cannot be compared.
                match self.unmatched_sample(spec, input).await {
                    Ok(Some((message, hint))) => self.mismatch(spec, message, &hint),
                    Ok(None) | Err(_) => Ok(()),
                }
            }
            ResultTasks::All | ResultTasks::One(_) => Ok(()),
        }
    }

    async fn groups(
        &mut self,
        spec: &'a JobSpec,
        input: &ResultInput,
        column: &str,
    ) -> Result<(), Error> {
        let invalid = |message, hint| Error::invalid("results_of", message, hint);
        let Some(own) = self.rows(spec).index_by(column).await? else {
            let message = format!("this job has no sheet with the column {column:.80}");
            return Err(invalid(message, "name a column that both sheets have"));
        };
        let theirs = self.producer_sheets(input, Some(column)).await?;
        for index in tasks_of(spec) {
            let value = own.name(index).unwrap_or_default();
            if value.is_empty() || !theirs.iter().any(|rows| own.has_sample_in(index, rows)) {
                let message = format!(
                    "no row of {} has `{value}`, as task {index} of \"{}\" has",
                    self.title_of(input),
                    spec.name
                );
                let hint = "correct one of the sheets; to omit a sample from both, first correct \
                            the job that takes the results; to rename one, first correct the other \
                            job without --with-consumers";
                return Err(invalid(message, hint));
            }
            tokio::task::consume_budget().await;
        }
        // The first of them is the newest.
        let newest = theirs.first();
        let Some(newest) = newest.filter(|_| !spec.attachments().lineage().allows_missing) else {
            return Ok(());
        };
        let producer = self.title_of(input);
        let rows = (0..).take(newest.row_count());
        let mut left = rows.filter(|index| !newest.has_sample_in(*index, &own));
        if let Some(index) = left.next() {
            let value = newest.name(index).unwrap_or_default();
            let message = format!(
                "no task takes the results for `{value}` of {producer}, which this sheet lacks; \
                 such rows in all: {}",
                1 + left.count()
            );
            let hint = "correct one of the sheets, or use --allow-missing-results";
            self.mismatch(spec, message, hint)?;
        }
        let Some(indices) = self.indices_of(input).await? else {
            return Ok(());
        };
        let taken = BTreeSet::from_iter(tasks_of(spec).filter_map(|index| own.name(index)));
        let mut omitted = (0..).take(newest.row_count());
        let is_needed = |index: &u32| {
            !indices.contains(*index)
                && newest.name(*index).is_some_and(|name| taken.contains(name))
        };
        if let Some(index) = omitted.find(is_needed) {
            let message = format!(
                "{producer} runs only {} of its {} rows, so the results for `{}` are incomplete",
                indices.len(),
                newest.row_count(),
                newest.name(index).unwrap_or_default()
            );
            let hint = "run its other rows too, or use --allow-missing-results";
            self.mismatch(spec, message, hint)?;
        }
        Ok(())
    }

    fn title_of(&self, input: &ResultInput) -> String {
        match input.job {
            Parent::Job(job) => format!("job {job}"),
            Parent::BatchIndex(position) => {
                let spec = self.specs.get(position as usize);
                format!("\"{}\"", spec.map_or("", |spec| &spec.name))
            }
        }
    }

    /// The indices of a producer, if it is an array.
    async fn indices_of(&self, input: &ResultInput) -> Result<Option<IndexSet>, Error> {
        let indices = |spec: &JobSpec| spec.array.as_ref().map(|array| array.indices.clone());
        match input.job {
            Parent::Job(job) => {
                let snapshot = self.caller.service.local_snapshot();
                let record = self.caller.find_results(&snapshot, job.into()).await?;
                Ok(indices(record.spec()))
            }
            Parent::BatchIndex(position) => Ok(self.specs.get(position as usize).and_then(indices)),
        }
    }

    /// The cause and the remedy, if a task would not find its sample.
    async fn unmatched_sample(
        &mut self,
        spec: &'a JobSpec,
        input: &ResultInput,
    ) -> Result<Option<(String, String)>, Error> {
        // A confined job must not learn the samples of another.
        if self.caller.calling_job().is_some() {
            return Ok(None);
        }
        let own = self.rows(spec).index().await?.unwrap_or_default();
        let theirs = self.producer_sheets(input, None).await?;
        for index in tasks_of(spec) {
            if let Err(count) = own.find_among(theirs.iter().map(AsRef::as_ref), index) {
                let columns = &spec.attachments().columns;
                let column = &columns[row::sample_column(columns)];
                let remedy = match count {
                    0 => "give both jobs the same sheet".into(),
                    _ => format!("{{row.{column}}} in place of {{task}} takes all of them"),
                };
                let sample = own.name(index).unwrap_or_default();
                let message = format!(
                    "task {index} cannot run, since {count} rows of {} match `{sample}`",
                    self.title_of(input)
                );
                return Ok(Some((message, remedy)));
            }
            tokio::task::consume_budget().await;
        }
        Ok(None)
    }

    /// The rows of a producer and of its repairs, the newest first.
    async fn producer_sheets(
        &mut self,
        input: &ResultInput,
        column: Option<&str>,
    ) -> Result<Vec<Arc<SheetIndex>>, Error> {
        let key = (input.job, column.map(String::from));
        if let Some(known) = self.producers.get(&key) {
            return Ok(known.clone());
        }
        let sheets = self.read_sheets(input, column).await?;
        let rows = sheets.iter().map(|sheet| sheet.row_count() as u64);
        self.admit(rows.sum::<u64>() + self.specs.len() as u64)?;
        self.producers.insert(key, sheets.clone());
        Ok(sheets)
    }

    async fn read_sheets(
        &self,
        input: &ResultInput,
        column: Option<&str>,
    ) -> Result<Vec<Arc<SheetIndex>>, Error> {
        let job = match input.job {
            Parent::Job(job) => job,
            Parent::BatchIndex(position) => return self.batch_sheets(position, column).await,
        };
        let snapshot = self.caller.service.local_snapshot();
        let is_repair = |_, spec: &JobSpec| spec.attachments().lineage().repairs == Some(job);
        let mut all = self.new_sheets(is_repair, column).await?;
        for source in snapshot.data.result_sources(job, None) {
            all.push(match column {
                Some(column) => job_rows::of_column(self.caller, &snapshot, source, column).await?,
                None => job_rows::sheet(self.caller, &snapshot, source).await?,
            });
        }
        Ok(all)
    }

    /// Those of a job of this submission and of its parts.
    async fn batch_sheets(
        &self,
        position: u32,
        column: Option<&str>,
    ) -> Result<Vec<Arc<SheetIndex>>, Error> {
        let main = JobId(position.into());
        let is_member = |at: JobId, spec: &JobSpec| {
            at == main || spec.attachments().lineage().main_job(at) == Some(main)
        };
        self.new_sheets(is_member, column).await
    }

    /// The rows of some jobs of this submission, which `is_wanted` gets with their positions.
    async fn new_sheets(
        &self,
        is_wanted: impl Fn(JobId, &JobSpec) -> bool,
        column: Option<&str>,
    ) -> Result<Vec<Arc<SheetIndex>>, Error> {
        let mut all = Vec::new();
        for (position, spec) in (0..).zip(self.specs) {
            if !is_wanted(JobId(position), spec) {
                continue;
            }
            let rows = self.rows(spec);
            let index = match column {
                Some(column) => rows.index_by(column).await?,
                None => rows.index().await?,
            };
            all.push(index.ok_or_else(|| {
                let column = column.unwrap_or_default();
                let message = format!("job {} has no column {column:.80}", spec.name);
                Error::invalid("results_of", message, "name a column that both sheets have")
            })?);
        }
        Ok(all)
    }
}

impl Destinations {
    /// Fails if another row writes to the same place, or above or below it.
    fn add(&mut self, template: &Output, row: TaskRow<'_>) -> Result<(), String> {
        let output = row.output(template)?;
        let mut parts = template.destination_parts().into_iter();
        if !parts.any(|text| names_column(text, row.columns)) {
            return Ok(());
        }
        let location = output.location()?;
        let [path, name, pattern] = output.destination_parts();
        let path = format!("{path}{name}/{pattern}");
        let mut digest = Sha256::new_with_prefix(location.container());
        let mut names = path.split('/').filter(|name| !name.is_empty()).peekable();
        while let Some(name) = names.next() {
            digest.update([name.as_bytes(), b"/"].concat());
            let key = digest.clone().finalize().first_chunk().copied();
            let key = u128::from_le_bytes(key.unwrap_or_default());
            if let Some(other) = self.claim(key, row.task.index, names.peek().is_none()) {
                let path = path.trim_end_matches('/');
                return Err(format!(
                    "task {other} also writes to or around `{path:.200}`"
                ));
            }
        }
        if self.0.len() > DESTINATIONS_MAX {
            return Err(format!("the rows name more than {DESTINATIONS_MAX} places"));
        }
        Ok(())
    }

    /// Returns the other row that is in the way.
    fn claim(&mut self, place: u128, row: u32, is_destination: bool) -> Option<u32> {
        let known = self.0.entry(place).or_insert(Writer {
            row,
            is_destination,
            other_row: None,
        });
        known.is_destination |= is_destination;
        if known.row != row {
            known.other_row = Some(row);
        }
        let other = if known.row == row {
            known.other_row
        } else {
            Some(known.row)
        };
        if known.is_destination { other } else { None }
    }
}

/// Refuses what looks like a placeholder for a column, and is none.
fn check_names(spec: &JobSpec) -> Result<(), Error> {
    let given = spec.attachments();
    let is_column = |name: &str| given.columns.iter().any(|column| column == name);
    let paths = spec.staging.iter().flat_map(|staging| staging.paths());
    for name in paths.flat_map(|path| braced_names(path)) {
        let column = name.strip_prefix(ROW_PREFIX);
        let remedy = if is_column(name) && !BUILT_IN_NAMES.contains(&name) {
            format!("the value of that column is {{row.{name}}}")
        } else if column.is_some_and(|column| !is_column(column)) {
            format!("the columns are {:.300}", given.columns.join(", "))
        } else {
            continue;
        };
        let message = format!("{{{name:.80}}} in a path would be only text");
        let hint = format!("{remedy}; for a brace in a path, write {{{{");
        return Err(Error::invalid("rows", message, hint));
    }
    let inputs = given.lineage().inputs.iter();
    let mut paths = inputs.flat_map(|input| [&input.path, &input.to]);
    if paths.any(|path| names_column(path, &given.columns)) {
        let message = "{row.COLUMN} in its path would be only text";
        let hint = "name a folder that all tasks have, and choose the file in the script";
        return Err(Error::invalid("results_of", message, hint));
    }
    Ok(())
}

fn check_inputs(spec: &JobSpec, staging: &Staging, row: TaskRow<'_>) -> Result<(), String> {
    let inputs = Vec::from_iter(staging.inputs.iter().map(without_content));
    spec.check_task_inputs(&row.inputs(&inputs)?)
}

/// The content of an input has no placeholders, and may be long.
fn without_content(input: &Input) -> Input {
    Input {
        source: input.source.clone(),
        path: input.path.clone(),
        optional: input.optional,
        only_file: input.only_file,
        ..Input::default()
    }
}

/// Names the ways to use a row as it is, whose inputs were refused.
fn hint_for_inputs(staging: &Staging, row: TaskRow<'_>) -> String {
    let mut hint = String::from(ROW_HINT);
    let lacks_value = |input: &Input| {
        let optional = Input {
            optional: true,
            ..without_content(input)
        };
        !input.optional && row.omits(&optional)
    };
    if staging.inputs.iter().any(lacks_value) {
        hint += "; if some rows have no such file, give that input in a job file, as in \
                 `inputs: [{source: \"VOLUME/{row.COLUMN}\", optional: true}]`";
    }
    let mut values = row.entry.split(row::SEPARATOR);
    if values.any(|value| value.starts_with('/')) {
        hint += "; absolute paths work without --input if --volume mounts their volume";
    }
    hint
}

fn takes_groups(spec: &JobSpec) -> bool {
    let mut inputs = spec.attachments().lineage().inputs.iter();
    inputs.any(|input| input.column().is_some())
}

fn tasks_of(spec: &JobSpec) -> impl Iterator<Item = u32> {
    spec.array.iter().flat_map(|array| array.tasks().iter())
}

fn work_for(spec: &JobSpec) -> u64 {
    let inputs = spec.attachments().lineage().inputs.iter();
    let by_row = inputs.filter(|input| input.tasks == ResultTasks::Own || input.column().is_some());
    let mut count = by_row.count();
    if let Some(staging) = spec.staging.as_ref().filter(|staging| staging.names_rows) {
        count += staging.inputs.len() + staging.outputs.len();
        count += staging.paths().map(String::len).sum::<usize>() / PATH_BYTES_PER_WORK;
    }
    let rows = spec.array.as_ref().map_or(1, |array| array.indices.len());
    rows * count as u64
}
