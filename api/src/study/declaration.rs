//! Turns the steps of a request into what each of their tasks would get.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::jobs::request::BatchSubmitRequest;
use api_types::studies::{StudyMode, StudyRequest, StudyStep};
use corrections::sheet_index::Holder;
use model::files::image_pin::ImagePin;
use model::files::lineage::{ResultInput, ResultTasks};
use model::files::stored_image::owner_of;
use model::files::upload::Digest;
use model::jobs::dependency::Parent;
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::jobs::study as stored;
use model::{JobId, State, Timestamp, row};
use primitives::Network;
use study::{Declaration, File, Form, Order, Recipe, Step, Taken, Task};

use super::checks::{self, check_step, invalid, network_of};
use super::files::{Changes, Paths, has_one_copy, shortened};
use super::tasks;
use crate::files::uploads::job_rows::{self, Rows};
use crate::jobs::submit::prepare;
use crate::service::blocking;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The tasks of a study, each counted again for each path and result that it has.
const WORK_MAX: u64 = 6_000_000;

/// The declaration of one study.
struct Builder<'a> {
    caller: &'a Caller,
    specs: &'a [JobSpec],
    steps: Vec<Step>,
    paths: Paths,
    work: u64,
}

/// A study as it is now.
pub(crate) struct Declared {
    pub(crate) study: Declaration,
    /// That of each step.
    pub(crate) specs: Vec<JobSpec>,
    /// How many of its files are on volumes. The uploads of rows follow them.
    pub(super) files_on_volumes: usize,
    /// The newest change of a folder above any path, in nanoseconds.
    pub(super) folders_changed_at: i64,
}

/// Describes the study `name`. An output that is changed after the time of its step in
/// `written_until` counts as edited.
pub(crate) async fn declare(
    caller: &Caller,
    state: &Arc<State>,
    name: &str,
    request: &StudyRequest,
    written_until: &std::collections::BTreeMap<String, Timestamp>,
) -> Result<Declared, Error> {
    let mut specs = specs_of(caller, state, request).await?;
    for (step, spec) in request.steps.iter().zip(&mut specs) {
        *mark_of(spec) = stored::StudyStep {
            study: name.into(),
            named_by: named_by(step, spec)?,
            watch: step.watch.clone().unwrap_or_default(),
            row_upload: row_upload(step, request.mode)?,
            ..stored::StudyStep::default()
        };
        check_step(state, step, spec)?;
        pin_stored_images(state, spec);
    }
    let mut builder = Builder {
        caller,
        specs: &specs,
        steps: Vec::new(),
        paths: Paths::default(),
        work: 0,
    };
    for (step, spec) in request.steps.iter().zip(&specs) {
        let tasks = builder.tasks(step, spec).await?;
        let taken = tasks.first().into_iter().flat_map(|task| &task.takes);
        let takes_partial = taken.clone().any(|it| builder.steps[it.step].is_partial);
        let wholes = taken.filter(|it| it.tasks.is_none()).map(|it| it.step);
        builder.paths.end_step(spec, BTreeSet::from_iter(wholes));
        builder.steps.push(Step {
            name: spec.name.clone(),
            recipe: recipe(caller, state, step, spec),
            tasks,
            is_array: is_array(spec),
            is_indexed: step.indexed && is_array(spec),
            is_partial: step.is_partial || takes_partial,
            writes_outside: writes_outside(state, spec),
            has_own_outputs: has_own_outputs(spec),
            is_kept: !spec.attachments().lineage().keep.is_empty(),
            last_job: None,
            order: order(request, step, &spec.name),
            accepts_files: request.accept_inputs.contains(&spec.name),
        });
    }
    let mut steps = builder.steps;
    let examined = Box::pin(builder.paths.examine(caller, written_until)).await?;
    for ((spec, step), changes) in specs.iter_mut().zip(&steps).zip(examined.changes) {
        mark_of(spec).is_partial = step.is_partial;
        mark_of(spec).inputs_as_of = for_all_copies(state, changes, caller.service.now());
    }
    for ((spec, step), written) in specs.iter_mut().zip(&steps).zip(examined.written) {
        let mark = mark_of(spec);
        mark.written_inputs = shortened(written.clone());
        let inputs = step.tasks.iter().flat_map(|task| &task.inputs);
        let mut paths = inputs.map(|file| &examined.files[*file].path);
        if let Some(path) = paths.find(|path| mark.is_written(path) && !written.contains(*path)) {
            let message = format!("it reads {path:.200} among many outputs of earlier steps");
            return Err(invalid(
                &step.name,
                message,
                "give these outputs a folder of their own",
            ));
        }
    }
    let mut files = examined.files;
    let files_on_volumes = files.len();
    for (given, step) in request.steps.iter().zip(&mut steps) {
        add_row_files(given, step, &mut files)?;
    }
    Ok(Declared {
        study: Declaration { steps, files },
        specs,
        files_on_volumes,
        folders_changed_at: examined.folders_changed_at,
    })
}

fn row_upload(step: &StudyStep, mode: StudyMode) -> Result<Option<Digest>, Error> {
    let hex = step
        .row_upload
        .as_ref()
        .and_then(|id| id.strip_prefix("sha256:"));
    let id = hex.and_then(Digest::from_hex);
    if mode == StudyMode::Run && id.is_some() == step.row_files.is_empty() {
        let name = step.request.name.as_deref().unwrap_or_default();
        let message = "`row_files` and the ID in `row_upload` need each other";
        return Err(invalid(name, message, "send both"));
    }
    Ok(id)
}

/// The uploads of a row count like its inputs.
fn add_row_files(given: &StudyStep, step: &mut Step, files: &mut Vec<File>) -> Result<(), Error> {
    if !given.row_files.is_empty() && (!step.is_array || given.row_files.len() != step.tasks.len())
    {
        let message = "`row_files` needs one item for each row";
        return Err(invalid(
            &step.name,
            message,
            "send them in the order of the sheet",
        ));
    }
    for (task, own) in step.tasks.iter_mut().zip(&given.row_files) {
        for (path, content) in own {
            task.inputs.push(files.len());
            files.push(File {
                path: format!("the upload {path:.200}"),
                fingerprint: Some(study::digest([path, content])),
                ..File::default()
            });
        }
    }
    Ok(())
}

async fn specs_of(
    caller: &Caller,
    state: &Arc<State>,
    request: &StudyRequest,
) -> Result<Vec<JobSpec>, Error> {
    let batch = BatchSubmitRequest {
        jobs: request.steps.iter().map(|it| it.request.clone()).collect(),
        ..BatchSubmitRequest::default()
    };
    let names = Vec::from_iter(batch.jobs.iter().filter_map(|job| job.name.clone()));
    let caller = caller.clone();
    let state = state.clone();
    let convert = move || {
        let mut jobs = batch.jobs.iter();
        jobs.try_for_each(|job| caller.check_options(job))?;
        prepare(caller.name(), None, batch, &state, caller.service.now())
    };
    let prepared = blocking::run_if(true, convert).await?;
    Ok(prepared.map_err(|error| in_step(error, &names))?.1)
}

fn mark_of(spec: &mut JobSpec) -> &mut stored::StudyStep {
    let attachments = Arc::make_mut(spec.attachments.get_or_insert_default());
    let lineage = attachments.lineage.get_or_insert_default();
    lineage.step.get_or_insert_default()
}

/// The copies of a volume on several nodes were not all made at one time, but all before now.
fn for_all_copies(state: &State, mut changes: Changes, now: Timestamp) -> Changes {
    let now = i64::try_from(now.0).map_or(i64::MAX, |millis| millis.saturating_mul(1_000_000));
    for (name, newest) in &mut changes {
        if !has_one_copy(state, name) {
            *newest = now.max(*newest);
        }
    }
    changes
}

fn writes_outside(state: &State, spec: &JobSpec) -> bool {
    let has_outputs = spec.staging.iter().any(|it| !it.outputs.is_empty());
    let mut volumes = spec.volumes.iter().filter(|mount| !mount.read_only);
    let can_write = |name| state.volume(name).is_some_and(|volume| volume.writable);
    has_outputs
        || volumes.any(|mount| can_write(&mount.name))
        || spec.image.is_empty()
        || network_of(state, spec) != Network::None
}

fn has_own_outputs(spec: &JobSpec) -> bool {
    let named_by = spec.attachments().lineage().named_by().unwrap_or_default();
    let names_row = |destination: &str| {
        let has = |column: &String| destination.contains(&format!("{{row.{column}}}"));
        !named_by.is_empty() && !destination.contains("{{") && named_by.iter().all(has)
    };
    let mut outputs = spec.staging.iter().flat_map(|staging| &staging.outputs);
    outputs.all(|output| names_row(&output.destination))
}

fn has_rows(spec: &JobSpec) -> bool {
    let has_entries = spec.array.as_ref().is_some_and(|it| !it.entries.is_empty());
    has_entries || spec.attachments().entries.is_some()
}

/// The ranks of a gang run and fail together, so it counts as one task.
fn is_array(spec: &JobSpec) -> bool {
    spec.array.is_some() && spec.placement().nodes.is_none()
}

fn order(request: &StudyRequest, step: &StudyStep, name: &String) -> Order {
    if request.force.contains(name) {
        Order::Force
    } else if step.always && request.mode != StudyMode::Status {
        Order::Always
    } else if request.accept.contains(name) {
        Order::Accept
    } else {
        Order::Update
    }
}

/// See [`stored::StudyStep::named_by`].
fn named_by(step: &StudyStep, spec: &JobSpec) -> Result<Option<Vec<String>>, Error> {
    let columns = &spec.attachments().columns;
    if let Some(unknown) = step.named_by.iter().find(|it| !columns.contains(it)) {
        let message = format!("`named_by` has {unknown:.80}, which is no column of its sheet");
        return Err(invalid(&spec.name, message, "correct the name"));
    }
    if step.indexed || !has_rows(spec) {
        return Ok(None);
    }
    let sample = columns.get(row::sample_column(columns));
    Ok(Some(match step.named_by.is_empty() {
        true => Vec::from_iter(sample.cloned()),
        false => step.named_by.clone(),
    }))
}

/// So the jobs get the versions that are in their keys, even if an image is pushed meanwhile.
fn pin_stored_images(state: &State, spec: &mut JobSpec) {
    let stored = spec.references().filter(|name| owner_of(name).is_some());
    for name in Vec::from_iter(stored.cloned()) {
        if let Some((id, _)) = state.stored_image(&name) {
            let pin = ImagePin {
                digest: Some(id),
                ..ImagePin::default()
            };
            spec.images_mut().pins.insert(name, pin);
        }
    }
}

/// The request of a step, with what its names stand for now.
fn recipe(caller: &Caller, state: &State, step: &StudyStep, spec: &JobSpec) -> Recipe {
    let mut recipe = Recipe::of(&step.request);
    let given = spec.attachments();
    let stored = Vec::from_iter(given.images().stored().map(|(_, id)| id.to_string()));
    recipe.add_program(
        "the image".into(),
        &format!("{} {}", spec.image, stored.concat()),
    );
    if let Some(id) = given.environment {
        let upload = state.uploads().get(caller.name(), id);
        let build = upload.and_then(|it| Some(it.environment()?.build));
        let value = format!("{id} {}", build.unwrap_or_default());
        recipe.add_program("the environment".into(), &value);
    }
    match &step.files {
        Some(files) => files.iter().for_each(|(name, digest)| {
            recipe.add_program(format!("the upload {name}"), digest);
        }),
        None => recipe.add_program("the upload".into(), &step.request.uploads.concat()),
    }
    let of_urls = spec.staging.iter().flat_map(|it| it.secret_names());
    for name in spec
        .secrets
        .iter()
        .map(|it| it.name.as_str())
        .chain(of_urls)
    {
        let secret = state.resolve_secret(caller.name(), &spec.project, name);
        let time = secret.map_or(0, |secret| secret.changed_at.0);
        recipe.add_option(format!("the secret {name}"), &time.to_string());
    }
    for job in given.lineage().producers() {
        let sources = state.result_sources(job, None).into_iter();
        let runs = Vec::from_iter(sources.chain(state.edited_before(job)).map(|it| it.0));
        recipe.add_option(format!("the result of job {job}"), &json(&runs));
    }
    recipe.add_option("the project".into(), &spec.project);
    recipe.add_option("the network".into(), &json(&network_of(state, spec)));
    let watched = Vec::from_iter(step.watch.iter().flatten());
    recipe.add_option("the option watch".into(), &json(&watched));
    if step.indexed {
        recipe.add_option("the option indexed".into(), "");
    }
    if !has_rows(spec) {
        let indices = spec.array.as_ref().map(|array| array.tasks().to_string());
        recipe.add_option("the option array".into(), &json(&indices));
    }
    recipe
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

impl<'a> Builder<'a> {
    fn rows(&self, spec: &'a JobSpec) -> Rows<'a> {
        Rows {
            service: &self.caller.service,
            owner: self.caller.name(),
            job: None,
            spec,
        }
    }

    fn count_work(&mut self, step: &str, work: u64) -> Result<(), Error> {
        self.work = self.work.saturating_add(work);
        if self.work <= WORK_MAX {
            return Ok(());
        }
        let message = format!("the study has more than {WORK_MAX} tasks, paths and results");
        Err(invalid(step, message, "split the study"))
    }

    async fn tasks(&mut self, step: &StudyStep, spec: &'a JobSpec) -> Result<Vec<Task>, Error> {
        let (request, results) = (&step.request, &spec.attachments().lineage().inputs);
        let paths = request.inputs.len() + request.outputs.len();
        let each = 1 + paths + results.len() + step.watch.iter().flatten().count();
        // A gang gets its indices only when it is submitted.
        let ranks = || IndexSet::from_iter(0..spec.width());
        let indices = spec
            .array
            .as_ref()
            .map_or_else(ranks, |it| it.tasks().clone());
        self.count_work(&spec.name, indices.len().saturating_mul(each as u64))?;
        let mut tasks = Vec::new();
        if has_rows(spec) {
            tasks = self.tasks_of_rows(step, spec).await?;
        } else {
            for index in indices.iter() {
                let mut task = tasks::describe(&mut self.paths, step, spec, index, "")?;
                task.name = index.to_string();
                tasks.push(task);
                tokio::task::consume_budget().await;
            }
        }
        if !is_array(spec) {
            tasks = vec![Task {
                inputs: tasks.iter().flat_map(|it| it.inputs.clone()).collect(),
                outputs: tasks.iter().flat_map(|it| it.outputs.clone()).collect(),
                ..Task::default()
            }];
        }
        for input in results {
            match input.job {
                Parent::BatchIndex(step) => {
                    self.add_taken(spec, input, step as usize, &mut tasks)
                        .await?;
                }
                Parent::Job(job) => Box::pin(self.check_outside(spec, input, job)).await?,
            }
        }
        for step in checks::awaited_steps(self.steps.len(), spec)? {
            self.count_work(&spec.name, tasks.len() as u64)?;
            let taken = Taken {
                step,
                tasks: None,
                form: Form::Awaited,
            };
            tasks.iter_mut().for_each(|it| it.takes.push(taken.clone()));
        }
        Ok(tasks)
    }

    /// A row would be matched with a job without rows by its index, which is not in its key.
    async fn check_outside(
        &self,
        spec: &JobSpec,
        input: &ResultInput,
        job: JobId,
    ) -> Result<(), Error> {
        if input.tasks != ResultTasks::Own || !has_rows(spec) {
            return Ok(());
        }
        let snapshot = self.caller.service.local_snapshot();
        if job_rows::sheet(self.caller, &snapshot, job)
            .await?
            .row_count()
            > 0
        {
            return Ok(());
        }
        let message =
            format!("job {job} has no sheet, so {{task}} would depend on the order of rows");
        Err(invalid(
            &spec.name,
            message,
            "make that job a step of the study",
        ))
    }

    async fn tasks_of_rows(
        &mut self,
        step: &StudyStep,
        spec: &'a JobSpec,
    ) -> Result<Vec<Task>, Error> {
        let mut tasks = Vec::new();
        let mut names = tasks::Names::new(step, spec);
        let mut indices = 0..;
        let rows = self.rows(spec);
        let add = |entry: &str| {
            let index: u32 = indices.next().unwrap_or_default();
            if u64::from(index) >= spec.task_count() {
                return Err(not_all_rows(spec));
            }
            let mut task = tasks::describe(&mut self.paths, step, spec, index, entry)?;
            names.assign(&mut task, entry)?;
            tasks.push(task);
            Ok(())
        };
        if !rows.visit(add).await? {
            return Err(invalid(
                &spec.name,
                "its sheet has expired",
                "send it again",
            ));
        }
        let rows = IndexSet::from_iter(tasks.iter().map(|task| task.index));
        if !is_array(spec) || spec.array.as_ref().is_none_or(|it| *it.tasks() != rows) {
            return Err(not_all_rows(spec));
        }
        Ok(tasks)
    }

    /// Matches the rows as the head does that delivers the results.
    async fn add_taken(
        &mut self,
        spec: &'a JobSpec,
        input: &ResultInput,
        step: usize,
        tasks: &mut [Task],
    ) -> Result<(), Error> {
        let refuse = |cause: &str| {
            let message = format!("`{:.200}` in results_of {cause}", input.path);
            invalid(
                &spec.name,
                message,
                "correct the step, or one of the sheets",
            )
        };
        if step >= self.steps.len() {
            return Err(refuse("names no step before this one"));
        }
        let producer = &self.specs[step];
        let others = &self.steps[step].tasks;
        let same_for_all = match input.tasks {
            ResultTasks::All => Some(None),
            ResultTasks::One(_) if producer.width() > 1 => Some(None),
            ResultTasks::One(index) if is_array(producer) => {
                let found = others.binary_search_by_key(&index, |it| it.index);
                Some(Some(vec![found.map_err(|_| refuse("names no task"))?]))
            }
            _ if is_array(producer) && is_array(spec) => None,
            _ => return Err(refuse("names single tasks, but a step is no array")),
        };
        let form = match input.tasks {
            ResultTasks::All | ResultTasks::Group(_) => Form::Folders,
            ResultTasks::One(_) | ResultTasks::Own => Form::Single,
        };
        if let Some(taken) = same_for_all.map(|tasks| Taken { step, tasks, form }) {
            tasks.iter_mut().for_each(|it| it.takes.push(taken.clone()));
            return Ok(());
        }
        self.count_work(&spec.name, others.len() as u64)?;
        let index_of = async |rows: Rows<'_>| match input.column() {
            Some(column) => rows.index_by(column).await,
            None => rows.index().await,
        };
        let own = index_of(self.rows(spec)).await?;
        let sheets = own.zip(index_of(self.rows(producer)).await?);
        let (own, theirs) = sheets.ok_or_else(|| refuse("names a column that a sheet lacks"))?;
        let all = IndexSet::from_iter(self.steps[step].tasks.iter().map(|task| task.index));
        let holders = [Holder {
            rows: &theirs,
            tasks: &all,
            succeeded: &all,
        }];
        for task in tasks {
            let indices = match input.tasks {
                ResultTasks::Group(_) => own.group(task.index, &holders).iter().collect(),
                _ => Vec::from_iter(own.find_among([&*theirs], task.index)),
            };
            self.count_work(&spec.name, indices.len() as u64)?;
            let others = &self.steps[step].tasks;
            let position = |index: &u32| others.binary_search_by_key(index, |it| it.index).ok();
            let found = Option::<Vec<_>>::from_iter(indices.iter().map(position));
            if found.as_ref().is_none_or(Vec::is_empty) {
                let (name, own) = (&producer.name, &task.name);
                return Err(refuse(&format!(
                    "finds no row of {name} for {own}, or several"
                )));
            }
            task.takes.push(Taken {
                step,
                tasks: found,
                form,
            });
            tokio::task::consume_budget().await;
        }
        Ok(())
    }
}

fn not_all_rows(spec: &JobSpec) -> Error {
    let message = "in a study, a sheet has one task for each row";
    invalid(&spec.name, message, "remove `array` or `nodes`")
}

/// Names the step of an error in place of its position among these.
pub(super) fn in_step(error: Error, names: &[String]) -> Error {
    let rename = |(position, name)| {
        let field = error
            .field
            .as_ref()?
            .strip_prefix(&crate::jobs::submit::prefix(position))?;
        Some(format!("step {name}: {field}"))
    };
    match names.iter().enumerate().find_map(rename) {
        Some(field) => error.with_field(field),
        None => error,
    }
}
