//! Plans a correction: each step runs the tasks whose results a fresh run would not have, and
//! inherits the others.

mod consumers;
pub(super) mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::files::staging::Output;
use model::JobId;
use model::files::lineage::ResultTasks;
use model::files::staging::rows::{ROW_PREFIX, braced_names};
use notation::sheet::formats;

use super::draft::{Draft, Fate, NewTask, Relation, Variant, holders, usual_first};
use super::shared_inputs::Versions;
use super::{COMPARISONS_MAX, Order, Planner, Refusal, StudyFiles, position_of, rows};
use crate::study::options::differences;
use crate::study::reads::Reads;
use crate::study::sheet::Names;
use crate::study::{Changes, Sheet, Study, StudyJob, Task, patched};

/// What changes for one step.
#[derive(Default)]
struct Edit {
    changes: Changes,
    /// Unpacked over the uploads that each job has.
    added_uploads: Vec<String>,
    sheet: Option<Arc<Sheet>>,
    files: StudyFiles,
    /// True if the tasks of an array run again too when their request has changed.
    repeats_changed: bool,
}

/// What the consumers get of the first step.
struct Corrected<'a> {
    versions: Versions<'a>,
    /// The sheets that its tasks have now, and their uploads.
    sheets: Vec<Arc<Sheet>>,
    uploads: BTreeSet<Vec<String>>,
    /// The changes that the user has given. They also replace those of the repairs of consumers.
    edit: Edit,
}

impl Planner {
    pub(super) fn correct(
        &mut self,
        study: &Study,
        order: &Order,
        changes: &Changes,
        sheet: Option<&Arc<Sheet>>,
        consumers: &[JobId],
    ) -> Result<(), Refusal> {
        let root = study.newest(order.job);
        if root != study.step_of(order.job) {
            let note = format!(
                "continuing from job {root}, the newest correction of job {}",
                order.job
            );
            self.plan.notes.push(note);
        }
        if let Some(sheet) = sheet {
            self.check_sheet(study.known(root)?, sheet)?;
        }
        let mut changes = changes.clone();
        let edit = Edit {
            added_uploads: take_added_uploads(&mut changes, &study.known(root)?.options.uploads),
            changes,
            sheet: sheet.cloned(),
            files: order.files.clone(),
            repeats_changed: false,
        };
        let draft = self.correct_step(study, root, &edit, true)?;
        require_task_for_script(study.known(root)?, &draft)?;
        self.warn_of_later_runs(study, root);
        if !edit.added_uploads.is_empty() {
            self.warn(
                "the new files are added to the earlier ones, so any that you have deleted or \
                 renamed are still there; to replace all, remove the earlier upload"
                    .into(),
            );
        }
        if sheet.is_none() {
            self.warn_of_earlier_sheet(study, study.known(root)?);
        }
        if !draft.variants.iter().any(Variant::has_new_uploads) {
            self.warn_of_earlier_files(study, study.known(root)?);
        }
        if sheet.is_none() && draft.variants.iter().any(Variant::has_new_uploads) {
            self.warn_of_old_rows(study, [root].iter().chain(consumers));
        }
        let corrected = Corrected {
            versions: Versions::of(study, root),
            uploads: draft
                .variants
                .iter()
                .map(|one| one.options.uploads.clone())
                .collect(),
            sheets: draft.sheets,
            edit,
        };
        let mut producers = producers_of(&draft.variants);
        for &step in consumers {
            let jobs = holders(&study.finished_tasks(step)?);
            let mut edit = Edit::default();
            self.pass_sheet(&corrected, &jobs, &mut edit)?;
            self.pass_files(&corrected, &jobs, &mut edit);
            self.warn_of_uploaded_sheet(study.known(root)?, &corrected.edit, &jobs);
            if let (Some(changed), Some(job)) = (draft.variants.first(), jobs.first()) {
                self.warn_of_old_options(changed, job);
            }
            let draft = self.correct_step(study, step, &edit, false)?;
            producers.extend(producers_of(&draft.variants));
        }
        producers.retain(|step| *step != root && !consumers.contains(step));
        for job in producers.iter().filter_map(|step| study.job(*step)) {
            self.warn_of_producer(&corrected, job);
        }
        let mut steps = consumers
            .iter()
            .chain([&root])
            .filter_map(|step| study.job(*step));
        if steps.any(|job| !job.options.inputs.is_empty() || !job.options.volumes.is_empty()) {
            let note = "the files of --input and --volume are not compared; if one has changed, \
                        repeat its task with goctl rerun --with-consumers";
            self.plan.notes.push(note.into());
        }
        if self.plan.jobs.is_empty() {
            self.plan
                .notes
                .push("this correction changes no task, so nothing runs".into());
        }
        Ok(())
    }

    /// Fails unless `sheet` can replace that of `job`, and names the columns that it lacks.
    fn check_sheet(&mut self, job: &StudyJob, sheet: &Sheet) -> Result<(), Refusal> {
        if !job.sheet.has_rows() {
            let message = format!("job {} has no rows or entries to correct", job.id);
            let hint = "name the first job that has the sheet";
            return Err(Refusal::new(message, hint));
        }
        if let Some(mismatch) = formats::mismatch(job.id.0, job.sheet.file(), sheet.file()) {
            return Err(Refusal::new(mismatch.cause, mismatch.remedy));
        }
        let lacking = job.sheet.columns_not_in(sheet).join(", $");
        if !lacking.is_empty() {
            self.warn(format!(
                "the corrected sheet lacks columns of {}, so its tasks run without ${lacking:.200}",
                job.title()
            ));
        }
        Ok(())
    }

    /// Plans the correction of one step. An array that the user has named (`is_named`) gets a new
    /// job for any changed option.
    fn correct_step<'a>(
        &mut self,
        study: &'a Study,
        step: JobId,
        edit: &Edit,
        is_named: bool,
    ) -> Result<Draft<'a>, Refusal> {
        let main = study.known(step)?;
        let tasks = study.finished_tasks(step)?;
        let mut draft = Draft {
            files: edit.files.clone(),
            ..Draft::default()
        };
        for job in usual_first(main, &tasks) {
            if job.sheet.index.is_none() {
                self.warn(format!(
                    "the sheet of job {} has expired, so all its rows run",
                    job.id
                ));
            }
            let mut options = job.options.clone();
            options.keep.clear();
            options.uploads.extend(edit.added_uploads.clone());
            let mut options = patched(&options, &edit.changes)
                .map_err(|error| Refusal::new(error, "correct the changes"))?;
            options.keep.extend(main.kept_paths.clone());
            options.keep.sort();
            options.keep.dedup();
            draft.add_variant(self.connect(job, options)?);
        }
        for producer in producers_of(&draft.variants) {
            if study.jobs_of(producer).is_some() {
                study.require_finished(producer)?;
            }
        }
        let earlier = place_tasks(&mut draft, main, &tasks, edit.sheet.as_ref());
        self.count_comparisons(&draft)?;
        let mut reads = Reads::new(&self.study);
        let mut is_changed = !draft.omitted.is_empty();
        let mut has_moved = false;
        let is_array = main.sheet.indices.is_some();
        // The user has named the image again, and its tag may have moved.
        let has_new_image = !is_array && edit.changes.contains_key("image");
        for (task, earlier) in draft.tasks.iter_mut().zip(earlier) {
            if let Some(earlier) = earlier {
                let variant = &draft.variants[task.variant];
                let sheet = &draft.sheets[task.sheet];
                task.fate = fate(study, &mut reads, earlier, variant, sheet, task.index);
                if let Fate::Inherit(run) = task.fate {
                    let has_old_image = has_new_image && study.moved_images.contains(&run.job);
                    if has_old_image
                        || (edit.repeats_changed && has_other_request(study, run.job, variant))
                    {
                        task.fate = Fate::Run("changed");
                    }
                }
                has_moved |= earlier.index != task.index;
                // A row that is restored after a failed repair must become the newest request.
                is_changed |= !earlier.newest.succeeded.contains(earlier.index);
            }
            is_changed |= has_moved || matches!(task.fate, Fate::Run(_));
        }
        draft.run_gang_together();
        self.warn_of_inherited(study, main, &draft, has_moved);
        let has_new_request = draft
            .variants
            .iter()
            .any(|variant| !differences(&variant.job.options, &variant.options).is_empty());
        let has_new_options = is_named
            && draft.variants.iter().any(|variant| {
                let own = &variant.job.options;
                patched(own, &edit.changes).is_ok_and(|new| new != *own)
            });
        let keeps_other_paths = |variant: &Variant<'_>| variant.options.keep != main.kept_paths;
        if is_changed || (is_array && (has_new_options || has_new_request)) {
            self.add(step, &draft, Relation::Correction)?;
        } else if draft.variants.iter().any(keeps_other_paths) {
            let message = format!("job {step} is current, so no new job would keep its results");
            return Err(Refusal::new(message, format!("use goctl keep {step}")));
        } else if has_new_options {
            self.warn(format!(
                "{} does not run again, since these options change no result; goctl rerun {step} \
                 runs it with them",
                main.title()
            ));
        }
        self.compare_script(study, step, &draft);
        Ok(draft)
    }

    /// Fails if the plan would compare too many results. A corrected sheet can be much longer than
    /// the old one.
    fn count_comparisons(&mut self, draft: &Draft<'_>) -> Result<(), Refusal> {
        let tasks = draft.tasks.len() as u64;
        let mut most = 0;
        for variant in &draft.variants {
            let mut count = tasks;
            for input in &variant.inputs {
                let producer = input.producer().unwrap_or_default();
                let mut size = tasks;
                if input.tasks == ResultTasks::All || input.column().is_some() {
                    size += self.study.job(producer).map_or(0, |job| job.tasks.len());
                }
                count += size * self.study.members(producer).count() as u64;
            }
            most = most.max(count);
        }
        self.add_comparisons(most)
    }

    fn add_comparisons(&mut self, count: u64) -> Result<(), Refusal> {
        self.comparisons += count;
        if self.comparisons > COMPARISONS_MAX {
            return Err(Refusal::limit(&format!(
                "{COMPARISONS_MAX} inputs of tasks"
            )));
        }
        Ok(())
    }

    /// Names the samples whose results are not those of the request of the step.
    fn warn_of_inherited(
        &mut self,
        study: &Study,
        main: &StudyJob,
        draft: &Draft<'_>,
        has_moved: bool,
    ) {
        let Some(usual) = draft.variants.first() else {
            return;
        };
        let title = main.title();
        let mut inherited = BTreeMap::<_, Names>::new();
        let mut running = BTreeMap::<_, Names>::new();
        for task in &draft.tasks {
            let names = match task.fate {
                Fate::Inherit(source) => inherited.entry(source.job),
                Fate::Run(_) => running.entry(draft.variants[task.variant].job.id),
            };
            names
                .or_default()
                .add(&draft.sheets[task.sheet], task.index);
        }
        for (job, names) in inherited
            .iter()
            .filter_map(|(id, names)| Some((study.job(*id)?, names)))
        {
            let mut what = differences(&job.options, &usual.options);
            if study.moved_images.contains(&job.id) && !what.contains(&"image") {
                what.push("earlier image");
            }
            let what = what.join(" and ");
            if !what.is_empty() {
                self.warn(format!(
                    "{title}: the results for {names} stay those of the {what} of job {}; if the \
                     difference affects them, use goctl rerun --with-consumers NEW_JOB",
                    job.id
                ));
            }
        }
        for variant in &draft.variants {
            let what = differences(&variant.options, &usual.options).join(" and ");
            if let Some(names) = running.get(&variant.job.id)
                && !what.is_empty()
            {
                let repair = variant.job.id;
                self.warn(format!(
                    "{title}: the tasks for {names} run with the {what} of job {repair}"
                ));
            }
        }
        let options = &usual.options;
        let writes_elsewhere =
            !options.outputs.is_empty() || options.volumes.iter().any(|one| !one.read_only);
        let is_edited = |task: &NewTask| matches!(task.fate, Fate::Run("edited"));
        let names_row = |output: &Output| {
            braced_names(&output.destination).any(|name| name.starts_with(ROW_PREFIX))
        };
        let has_new_paths =
            options.outputs.iter().any(names_row) && draft.tasks.iter().any(is_edited);
        let has_moved_or_omitted = has_moved || !draft.omitted.is_empty();
        if has_new_paths || (writes_elsewhere && has_moved_or_omitted) {
            self.warn(format!(
                "{title}: what it has written to volumes or with --output stays under the earlier \
                 names, also for rows that are now moved, edited or omitted; remove that yourself"
            ));
        }
        for producer in producers_of(&draft.variants)
            .into_iter()
            .chain(main.lineage.producers())
            .chain([main.id])
        {
            let edited = study
                .relatives
                .get(&producer)
                .and_then(|own| own.edited_before);
            if edited.is_some_and(|before| inherited.keys().any(|job| *job < before)) {
                self.warn(format!(
                    "{title}: files of job {producer} were changed by hand, which repeats nothing"
                ));
            }
        }
    }
}

/// Fails if the user has given an array another script, with which no task would run.
fn require_task_for_script(job: &StudyJob, draft: &Draft<'_>) -> Result<(), Refusal> {
    let has_new_script = draft
        .variants
        .iter()
        .any(|own| own.job.id == job.id && own.options.script != job.options.script);
    let runs = |task: &NewTask| matches!(task.fate, Fate::Run(_));
    if !has_new_script || draft.tasks.iter().any(runs) {
        return Ok(());
    }
    let id = job.id;
    let hint = if draft.omitted.is_empty() {
        format!("to run all rows with it, use goctl rerun --with-consumers {id} SCRIPT")
    } else {
        "to remove rows, correct the sheet without the script; then run the other rows with it by \
         goctl rerun --with-consumers NEW_JOB SCRIPT"
            .to_owned()
    };
    let message = format!(
        "no row of job {id} is new, edited or failed, so no task would run with the new script"
    );
    Err(Refusal::new(message, hint))
}

/// If the new list of uploads only extends the old one, removes it from `changes` and returns the
/// added uploads. Replacing the list would undo the later uploads of repairs and consumers.
fn take_added_uploads(changes: &mut Changes, old: &[String]) -> Vec<String> {
    let listed = changes.get("uploads").cloned().unwrap_or_default();
    let new: Vec<String> = serde_json::from_value(listed).unwrap_or_default();
    match new.strip_prefix(old) {
        Some(added) if !old.is_empty() && !added.is_empty() => {
            changes.remove("uploads");
            added.into()
        }
        Some(_) | None => Vec::new(),
    }
}

/// Gives a draft its tasks, and returns the earlier task of each.
fn place_tasks<'a>(
    draft: &mut Draft<'_>,
    main: &StudyJob,
    tasks: &[Task<'a>],
    sheet: Option<&Arc<Sheet>>,
) -> Vec<Option<Task<'a>>> {
    let added = Fate::Run("added");
    let Some((sheet, new)) = sheet.and_then(|sheet| Some((sheet, sheet.index.as_ref()?))) else {
        draft.choose_sheet(main, tasks);
        draft.tasks = tasks
            .iter()
            .map(|task| draft.repeat(*task, added))
            .collect();
        return tasks.iter().copied().map(Some).collect();
    };
    let indices = Vec::from_iter(sheet.indices.iter().flat_map(|all| all.iter()));
    let pairs = rows::pair(tasks, new, &indices);
    for (task, is_paired) in tasks.iter().zip(pairs.is_paired) {
        if !is_paired {
            draft.omitted.add(&task.newest.sheet, task.index);
        }
    }
    let earlier = Vec::from_iter(pairs.earlier.into_iter().map(|at| Some(tasks[at?])));
    draft.sheets.push(sheet.clone());
    for (index, task) in indices.into_iter().zip(&earlier) {
        draft.tasks.push(NewTask {
            index,
            variant: task.map_or(0, |task| draft.variant_of[&task.newest.id]),
            sheet: 0,
            fate: added,
        });
    }
    earlier
}

/// Decides whether the task at `index` of a sheet can have the result of an earlier one.
fn fate(
    study: &Study,
    reads: &mut Reads<'_>,
    earlier: Task<'_>,
    variant: &Variant<'_>,
    sheet: &Sheet,
    index: u32,
) -> Fate {
    let has_row = |job: &StudyJob| match (&job.sheet.index, &sheet.index) {
        (Some(old), Some(new)) => old.exact_row(earlier.index) == new.exact_row(index),
        _ => false,
    };
    let has_failed = !earlier.newest.succeeded.contains(earlier.index);
    if has_failed && has_row(earlier.newest) {
        return Fate::Run("failed");
    }
    let Some(job) = earlier.result.filter(|job| has_row(job)) else {
        return Fate::Run("edited");
    };
    if has_failed && !differences(&job.options, &earlier.newest.options).is_empty() {
        return Fate::Run("failed");
    }
    let run = job.run_of(earlier.index);
    let task = study.step_of(job.id).task_at(earlier.index);
    if study.missing.contains(&task) || study.job(run.job).is_none() {
        return Fate::Run("without result");
    }
    if sheet.indices.is_none() && !differences(&job.options, &variant.options).is_empty() {
        return Fate::Run("changed");
    }
    if job.lineage.inputs.len() != variant.inputs.len() {
        return Fate::Run("outdated");
    }
    for (position, (old, new)) in job.lineage.inputs.iter().zip(&variant.inputs).enumerate() {
        let producer = new.producer().unwrap_or_default();
        let continues_own_run = study.newest(producer) == task.job;
        let is_hidden_and_unchanged =
            study.job(producer).is_none() && study.members(producer).all(|id| id < job.id);
        if old == new && (continues_own_run || is_hidden_and_unchanged) {
            continue;
        }
        let past = reads.past(job, position, earlier.index);
        let current = reads.current(new, variant.options.allow_failed_results, sheet, index);
        let is_equal = past
            .zip(current)
            .is_some_and(|(past, current)| past.equals(&current));
        if !is_equal || old.path != new.path || old.to != new.to {
            return Fate::Run("outdated");
        }
    }
    Fate::Inherit(run)
}

fn has_other_request(study: &Study, job: JobId, variant: &Variant<'_>) -> bool {
    let job = study.job(job);
    job.is_none_or(|job| !differences(&job.options, &variant.options).is_empty())
}

/// The steps before the plan that these requests name.
fn producers_of(variants: &[Variant<'_>]) -> BTreeSet<JobId> {
    let inputs = variants.iter().flat_map(|variant| &variant.inputs);
    let producers = inputs.filter_map(|input| input.producer());
    producers.filter(|id| position_of(*id).is_none()).collect()
}
