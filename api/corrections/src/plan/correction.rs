//! Plans a correction: each step runs the tasks whose results a fresh run would not have, and
//! inherits the others.

pub(super) mod run;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::files::staging::Output;
use api_types::jobs::request::JobRequest;
use model::JobId;
use model::files::lineage::ResultTasks;
use model::files::staging::Location;
use model::files::staging::rows::{ROW_PREFIX, braced_names};
use study::{Difference, Digest, Key, Outcome};

use super::draft::{Draft, Fate, NewTask, Relation, Variant, holders, usual_first};
use super::sharing::{Corrected, Edit, Versions};
use super::{COMPARISONS_MAX, Order, Planner, Refusal, position_of, rows};
use crate::options::differences;
use crate::reads::Reads;
use crate::{Changes, Sheet, Study, StudyJob, Task, patched};

/// The records of a job tell only whether a part of its key is the present one, or an earlier one.
const PRESENT: Digest = [1; 16];
const EARLIER: Digest = [2; 16];

/// Decides which earlier results the tasks of one step can have.
struct Judge<'a> {
    study: &'a Study,
    reads: Reads<'a>,
    /// True if another request repeats nothing.
    accepts: bool,
    /// Whether the request of a job differs from that of a variant.
    differing: BTreeMap<(JobId, usize), bool>,
}

impl Planner {
    pub(super) fn correct(
        &mut self,
        study: &Study,
        order: &Order,
        changes: &Changes,
        sheet: Option<&Arc<Sheet>>,
        steps: &[JobId],
    ) -> Result<(), Refusal> {
        let root = study.known(steps[0])?;
        if root.id != study.step_of(order.job) {
            self.note(format!(
                "continuing from job {}, the newest correction of job {}",
                root.id, order.job
            ));
        }
        if let Some(sheet) = sheet {
            if !root.sheet.has_rows() {
                let message = format!("job {} has no rows or entries to correct", root.id);
                let hint = "name the first job that has the sheet";
                return Err(Refusal::new(message, hint));
            }
            self.check_sheet(root, sheet)?;
        } else {
            self.check_sheet_file(root)?;
        }
        let mut changes = changes.clone();
        let has_new_producers = changes.contains_key("results_of");
        let edit = Edit {
            added_uploads: take_added_uploads(&mut changes, &root.options.uploads),
            changes,
            sheet: sheet.cloned(),
            files: order.files.clone(),
        };
        let draft = self.correct_step(study, root.id, &edit, true)?;
        let usual = &draft.variants[0];
        self.check_files(usual, &edit.files)?;
        if !edit.added_uploads.is_empty() {
            self.note("the new files are added to the earlier ones".into());
        }
        let uploads = draft.variants.iter().map(|one| one.options.uploads.clone());
        let corrected = Corrected {
            versions: Versions::of(study, root.id),
            uploads: uploads.collect(),
            sheets: draft.sheets.clone(),
            edit,
        };
        for &step in &steps[1..] {
            let main = study.known(step)?;
            self.check_variables(&usual.job.options, &usual.options, main)?;
            let jobs = holders(&study.finished_tasks(step)?);
            let edit = self.edit_of_consumer(&corrected, main, &jobs)?;
            let draft = self.correct_step(study, step, &edit, false)?;
            self.check_files(&draft.variants[0], &edit.files)?;
        }
        if !has_new_producers {
            for job in study.steps_before(steps) {
                self.check_step_before(study, &corrected, root, job)?;
                self.check_files_before(study.known(study.job_with_results(job.id))?)?;
            }
            self.check_producers(study, steps)?;
            self.check_inputs(study, steps, |task| steps.contains(&task.job))?;
        }
        let mut jobs = steps.iter().filter_map(|step| study.job(*step));
        if jobs.any(|job| reads_unseen_files(&job.options)) {
            self.note("the files of --volume and of URLs are not compared".into());
        }
        if self.plan.jobs.is_empty() {
            self.note("this correction changes no task, so nothing runs".into());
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
                self.note(format!(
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
        let mut is_changed = !draft.omitted.is_empty();
        let mut has_moved = false;
        let is_array = main.sheet.indices.is_some();
        let mut judge = Judge {
            study,
            reads: Reads::new(&self.study),
            accepts: self.accepts && is_array,
            differing: BTreeMap::new(),
        };
        for (task, earlier) in draft.tasks.iter_mut().zip(earlier) {
            if let Some(earlier) = earlier {
                let variant = &draft.variants[task.variant];
                task.fate = judge.fate(earlier, task, variant, &draft.sheets[task.sheet]);
                if let Fate::Inherit(run) = task.fate {
                    let planned = earlier.result.and_then(|job| job.lineage.planned.as_ref());
                    let has_new_input = study.changed_inputs.contains(&step.task_at(earlier.index));
                    draft.accepts |= judge.differs(run.job, task.variant, variant)
                        || planned.is_some_and(|planned| planned.accepts)
                        || has_new_input;
                    // Only a new job records that the input is accepted.
                    is_changed |= has_new_input;
                }
                has_moved |= earlier.index != task.index;
                // A row that is restored after a failed repair must become the newest request.
                is_changed |= !earlier.newest.succeeded.contains(earlier.index);
            }
            is_changed |= has_moved || matches!(task.fate, Fate::Run(_));
        }
        draft.run_gang_together();
        self.note_of_outputs(main, &draft, has_moved);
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
            self.note(format!(
                "{} does not run again, since these options change no result; goctl rerun {step} \
                 runs it with them",
                main.title()
            ));
        }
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

    /// A task that is inherited does not write again.
    fn note_of_outputs(&mut self, main: &StudyJob, draft: &Draft<'_>, has_moved: bool) {
        let options = &draft.variants[0].options;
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
            self.plan.warnings.push(format!(
                "{}: what it has written to volumes or with --output stays under the earlier \
                 names, also for rows that are now moved, edited or omitted; remove that yourself",
                main.title()
            ));
        }
    }
}

fn reads_unseen_files(options: &JobRequest) -> bool {
    let mut sources = options
        .inputs
        .iter()
        .map(|input| Location::parse(&input.source));
    !options.volumes.is_empty() || sources.any(|it| it.is_ok_and(|it| it.volume().is_none()))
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
    for (task, row) in tasks.iter().zip(pairs.later) {
        if row.is_none() {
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

impl Judge<'_> {
    /// Decides whether a task with a row of `sheet` can have the result of an earlier one.
    fn fate(
        &mut self,
        earlier: Task<'_>,
        new: &NewTask,
        variant: &Variant<'_>,
        sheet: &Sheet,
    ) -> Fate {
        let study = self.study;
        let has_row = |job: &StudyJob| match (&job.sheet.index, &sheet.index) {
            (Some(old), Some(rows)) => old.exact_row(earlier.index) == rows.exact_row(new.index),
            _ => false,
        };
        let has_failed = !earlier.newest.succeeded.contains(earlier.index);
        if has_failed && has_row(earlier.newest) {
            return Fate::Run("failed");
        }
        let Some(job) = earlier.result else {
            return Fate::Run("edited");
        };
        if has_failed
            && has_row(job)
            && !differences(&job.options, &earlier.newest.options).is_empty()
        {
            return Fate::Run("failed");
        }
        let run = job.run_of(earlier.index);
        let task = study.step_of(job.id).task_at(earlier.index);
        let is_lost = study.missing.contains(&task) || study.job(run.job).is_none();
        let outcome = if is_lost {
            Outcome::Lost
        } else {
            Outcome::Succeeded
        };
        let behind = study.request_behind(job, earlier.index).unwrap_or(job);
        let taken = self.taken(job, earlier.index, new, variant, sheet);
        let now = Key {
            row: row_digest(sheet, new.index).unwrap_or(PRESENT),
            recipe: 0,
            inputs: &[PRESENT],
            taken: &vec![PRESENT; taken.len()],
        };
        let then = Key {
            row: row_digest(&job.sheet, earlier.index).unwrap_or(EARLIER),
            recipe: self.differs(behind.id, new.variant, variant).into(),
            inputs: &[as_digest(!study.changed_inputs.contains(&task))],
            taken: &taken,
        };
        let reason = |difference| match difference {
            Difference::Recipe | Difference::Input(_) if self.accepts => None,
            Difference::Row => Some("edited"),
            Difference::Recipe => Some("changed"),
            Difference::Input(_) => Some("changed input"),
            Difference::Taken(_) => Some("outdated"),
            Difference::Outcome(_) => Some("without result"),
        };
        let found = ::study::differences(now, then, outcome).find_map(reason);
        found.map_or(Fate::Inherit(run), Fate::Run)
    }

    /// True if a job had another request or image than the variant at this position has.
    fn differs(&mut self, job: JobId, position: usize, variant: &Variant<'_>) -> bool {
        let study = self.study;
        *self.differing.entry((job, position)).or_insert_with(|| {
            let is_other = |job: &StudyJob| !differences(&job.options, &variant.options).is_empty();
            study.moved_images.contains(&job) || study.job(job).is_none_or(is_other)
        })
    }

    /// For each result that a new task would take, what the task of a job at `index` has read.
    fn taken(
        &mut self,
        job: &StudyJob,
        index: u32,
        task: &NewTask,
        variant: &Variant<'_>,
        sheet: &Sheet,
    ) -> Vec<Digest> {
        let study = self.study;
        let inputs = job.lineage.inputs.iter().zip(&variant.inputs).enumerate();
        let same = inputs.map(|(position, (old, new))| {
            let producer = new.producer().unwrap_or_default();
            let continues_own_run = study.newest(producer) == study.step_of(job.id);
            let is_hidden_and_unchanged =
                study.job(producer).is_none() && study.members(producer).all(|id| id < job.id);
            if old == new && (continues_own_run || is_hidden_and_unchanged) {
                return true;
            }
            let named = old.producer().and_then(|id| study.relatives.get(&id));
            let edited_before = named.and_then(|own| own.edited_before);
            if !self.accepts && edited_before > Some(job.run_of(index).job) {
                return false;
            }
            let past = self.reads.past(job, position, index);
            let with_failed = variant.options.allow_failed_results;
            let current = self.reads.current(new, with_failed, sheet, task.index);
            let is_equal = past
                .zip(current)
                .is_some_and(|(past, now)| past.equals(&now));
            is_equal && old.path == new.path && old.to == new.to
        });
        let has_same_count = job.lineage.inputs.len() == variant.inputs.len();
        same.chain([has_same_count]).map(as_digest).collect()
    }
}

fn as_digest(is_present: bool) -> Digest {
    if is_present { PRESENT } else { EARLIER }
}

/// `None` if the sheet has expired.
fn row_digest(sheet: &Sheet, index: u32) -> Option<Digest> {
    let row = sheet.index.as_ref()?.exact_row(index);
    Some(row.map_or(Digest::default(), |(values, columns)| {
        ::study::digest([values, columns])
    }))
}

/// The steps before the plan that these requests name.
fn producers_of(variants: &[Variant<'_>]) -> BTreeSet<JobId> {
    let inputs = variants.iter().flat_map(|variant| &variant.inputs);
    let producers = inputs.filter_map(|input| input.producer());
    producers.filter(|id| position_of(*id).is_none()).collect()
}
