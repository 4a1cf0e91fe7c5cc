//! Decides for each task whether an earlier run has its result.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use primitives::fingerprint::Detail;

use crate::keys::{Record, VERSIONS_MAX};
use crate::reason::listed;
use crate::rows::{self, NewRow, OldRow};
use crate::{
    Declaration, Digest, File, Form, Keys, Order, Place, Reason, Step, Taken, Task, digest,
};
use crate::{Difference, Key, Outcome, Runs, differences};

/// The records of earlier versions that a study has. Those of the oldest are forgotten.
const EARLIER_RECORDS_MAX: usize = 500_000;
/// The text that names the changes of a recipe.
const REASON_CHARS_MAX: usize = 500;

/// The next version of a study.
pub struct Plan {
    /// One for each step of the declaration.
    pub steps: Vec<StepPlan>,
    /// Its keys; `None` if it would equal the last version.
    pub keys: Option<Keys>,
}

/// What a plan does with a step.
pub struct StepPlan {
    /// One for each task.
    pub verdicts: Vec<Verdict>,
    /// The job that has all its results in the right order. Otherwise it needs a new one.
    pub job: Option<u64>,
    /// True if the last version has just these results.
    pub is_recorded: bool,
    /// The tasks of the last version that it no longer has.
    pub dropped: Vec<String>,
    /// The changes of its program that the user accepts.
    pub accepted: BTreeSet<String>,
    /// The changed inputs and outputs that the user accepts.
    pub accepted_inputs: BTreeSet<String>,
    /// The successful runs whose place its new tasks take.
    pub repeated: Vec<Place>,
    /// The unsuccessful runs with the key of a new task, each with the index of that task.
    pub resumed: Vec<(Place, u32)>,
    /// An output that a later step reads, and that would have files of earlier runs too.
    pub mixed_folder: Option<String>,
}

/// What a plan does with a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It has the result of this run.
    Reuse(Place),
    /// It runs.
    Run(Reason),
}

/// One pass over the steps.
struct Pass<'a> {
    study: &'a Declaration,
    old: &'a Keys,
    runs: &'a dyn Runs,
    /// The lost runs that are needed.
    needed: &'a BTreeSet<u64>,
    new: Keys,
    /// For each step so far, what a task gets that takes all its results.
    wholes: Vec<Digest>,
}

/// The earlier records of one step.
struct Earlier<'a> {
    /// The newest version first.
    all: &'a [Record],
    /// For each task, the newest record of its row or name.
    paired: Vec<Option<&'a Record>>,
    /// The records of the versions before the last, by name and row.
    by_row: HashMap<(&'a str, &'a Digest), Vec<&'a Record>>,
    /// How the recipe of the step differs from each earlier one, in short.
    changes: BTreeMap<usize, Arc<str>>,
}

/// A step that has only some of its rows.
struct Pilot<'a> {
    names: HashSet<&'a str>,
    /// Of its tasks that run.
    recipes: BTreeSet<usize>,
}

/// Plans the next version of a study.
pub fn plan(study: &Declaration, old: &Keys, runs: &dyn Runs) -> Plan {
    let mut needed = BTreeSet::new();
    loop {
        let mut pass = Pass {
            study,
            old,
            runs,
            needed: &needed,
            new: Keys {
                version: old.version + 1,
                runs: old.runs,
                recipes: old.recipes.clone(),
                steps: BTreeMap::new(),
                images: old.images.clone(),
                earlier: old.earlier.clone(),
            },
            wholes: Vec::new(),
        };
        let steps = Vec::from_iter(study.steps.iter().map(|step| pass.step(step)));
        let lost = pass.needed_lost_runs(&steps);
        if lost.is_empty() {
            let keys = pass.has_changes(&steps).then(|| pass.into_keys());
            return Plan { steps, keys };
        }
        needed.extend(lost);
    }
}

impl<'a> Pass<'a> {
    fn step(&mut self, step: &Step) -> StepPlan {
        let earlier = self.earlier(step);
        let recipe = self.new.position_of(&step.recipe);
        let mut verdicts = Vec::new();
        let mut records = Vec::new();
        let mut accepted = BTreeSet::new();
        let mut accepted_inputs = BTreeSet::new();
        let mut repeated = Vec::new();
        let mut resumed = Vec::new();
        for (task, paired) in step.tasks.iter().zip(&earlier.paired) {
            let mut record = self.record(step, task, recipe);
            match self.find(step, task, &record, *paired, &earlier) {
                Ok(found) => {
                    if found.recipe != recipe {
                        accepted.insert(found.recipe);
                    }
                    self.keep_fingerprints(task, &mut record, found);
                    record.accepted_marks.clone_from(&found.accepted_marks);
                    if step.accepts_files {
                        accepted_inputs.extend(self.changed_inputs(task, &record, found));
                        let is_moved = self.has_other_folders(task, found);
                        let edited = self.outputs(task).filter(|it| it.is_edited || is_moved);
                        accepted_inputs.extend(edited.map(|file| file.path.clone()));
                        if is_moved {
                            record.accepted_marks = Some(self.study.output_marks(task));
                        }
                    }
                    record.run = found.run;
                    record.place = found.place;
                    record.is_mixed = found.is_mixed;
                    verdicts.push(Verdict::Reuse(found.place));
                }
                Err(reason) => {
                    let place = paired.map(|old| old.place);
                    if matches!(reason, Reason::Unsuccessful(_)) {
                        resumed.extend(place.map(|place| (place, task.index)));
                    } else if reason != Reason::Always {
                        repeated.extend(place.filter(|place| self.has_succeeded(*place)));
                    }
                    self.new.runs += 1;
                    record.run = self.new.runs;
                    verdicts.push(Verdict::Run(reason));
                }
            }
            records.push(record);
        }
        let mut dropped = Vec::new();
        if step.is_partial {
            // The next full run repeats these.
            let pilot = Pilot::of(step, &records);
            let forgotten = |old: &&Record| old.is_transient && !pilot.spares(old);
            repeated.extend(self.dropped(step).filter(forgotten).map(|old| old.place));
        } else {
            dropped.extend(self.dropped(step).map(|old| old.name.clone()));
        }
        let mixed_folder = self.mixed_folder(step, &mut records);
        let last_runs = self.old.current(&step.name).iter().map(|it| it.run);
        let job = match verdicts[..] {
            [Verdict::Reuse(place)] if !step.is_array => Some(place.job),
            _ if last_runs.eq(records.iter().map(|it| it.run)) => step.last_job,
            _ => None,
        };
        let is_recorded = self.is_recorded(step, &records);
        let positions = 0..records.len();
        self.wholes
            .push(self.identity(step, &records, positions, Form::Folders));
        self.new.steps.insert(step.name.clone(), records);
        let accepted = accepted
            .iter()
            .flat_map(|it| step.recipe.changes_since(&self.old.recipes[*it]));
        StepPlan {
            verdicts,
            job,
            is_recorded,
            dropped,
            accepted: accepted.collect(),
            accepted_inputs,
            repeated,
            resumed,
            mixed_folder,
        }
    }

    /// An input that is gone, or whose stamps do not count for now, keeps its fingerprint.
    fn keep_fingerprints(&self, task: &Task, new: &mut Record, old: &Record) {
        for ((own, known), file) in new.inputs.iter_mut().zip(&old.inputs).zip(&task.inputs) {
            let file = &self.study.files[*file];
            if file.fingerprint.is_none()
                || file.trusts_times && Detail::Times.is_equal(*own, *known)
            {
                *own = *known;
            }
        }
    }

    /// True if another folder has taken the place of one above the outputs of a run.
    fn has_other_folders(&self, task: &Task, old: &Record) -> bool {
        match &old.accepted_marks {
            Some(known) => !self.study.output_marks(task).is_subset(known),
            None => self.runs.has_other_folders(old.place),
        }
    }

    /// The paths of the inputs that exist, and differ from those of an earlier run.
    fn changed_inputs(&self, task: &Task, new: &Record, old: &Record) -> Vec<String> {
        let mut paths = Vec::new();
        for difference in differences(new.as_key(), old.as_key(), Outcome::Succeeded) {
            if let Difference::Input(position) = difference {
                let file = &self.study.files[task.inputs[position]];
                paths.extend(file.fingerprint.map(|_| file.path.clone()));
            }
        }
        paths
    }

    fn is_recorded(&self, step: &Step, records: &[Record]) -> bool {
        let runs = |records: &[Record]| {
            let mut runs = Vec::from_iter(records.iter().map(|record| record.run));
            if !step.is_indexed {
                runs.sort_unstable();
            }
            runs
        };
        runs(self.old.current(&step.name)) == runs(records)
    }

    /// The named tasks of the last version that a step no longer has.
    fn dropped(&self, step: &Step) -> impl Iterator<Item = &'a Record> {
        let names = HashSet::<&str>::from_iter(step.tasks.iter().map(|task| &*task.name));
        let last = self.old.current(&step.name).iter();
        last.filter(move |old| !old.name.is_empty() && !names.contains(&*old.name))
    }

    fn has_succeeded(&self, place: Place) -> bool {
        matches!(self.runs.outcome(place), Outcome::Succeeded | Outcome::Lost)
    }

    fn earlier(&self, step: &Step) -> Earlier<'a> {
        let all = self
            .old
            .steps
            .get(&step.name)
            .map_or(&[][..], Vec::as_slice);
        let last = self.old.current(&step.name);
        let before = &all[last.len()..];
        let mut newest = Vec::from_iter(last);
        let mut by_row = HashMap::<_, Vec<_>>::new();
        if !before.is_empty() {
            let mut versions = HashMap::<&str, u32>::new();
            versions.extend(last.iter().map(|record| (&*record.name, record.version)));
            for record in before {
                by_row
                    .entry((&*record.name, &record.row))
                    .or_default()
                    .push(record);
                if *versions.entry(&record.name).or_insert(record.version) == record.version {
                    newest.push(record);
                }
            }
        }
        let mut changes = BTreeMap::new();
        for record in &newest {
            changes.entry(record.recipe).or_insert_with(|| {
                let all = step.recipe.changes_since(&self.old.recipes[record.recipe]);
                format!("{:.REASON_CHARS_MAX$}", listed(&all)).into()
            });
        }
        let old = Vec::from_iter(newest.iter().map(|record| OldRow {
            succeeded: Some((&record.name, record.row)),
            newest: None,
            name: Some(&record.name),
        }));
        let new = Vec::from_iter(step.tasks.iter().map(|task| NewRow {
            row: Some((&task.name, task.row)),
            name: Some(&task.name),
        }));
        let paired = rows::pair(&old, &new).earlier.into_iter();
        Earlier {
            all,
            paired: paired.map(|at| Some(newest[at?])).collect(),
            by_row,
            changes,
        }
    }

    /// The record of a task if it runs now, without the number of that run.
    fn record(&self, step: &Step, task: &Task, recipe: usize) -> Record {
        let fingerprint = |file: &usize| self.study.files[*file].fingerprint.unwrap_or_default();
        let identity = |taken: &Taken| match &taken.tasks {
            None => self.wholes[taken.step],
            Some(tasks) => {
                let producer = &self.study.steps[taken.step];
                let records = self.records_of(taken.step);
                self.identity(producer, records, tasks.iter().copied(), taken.form)
            }
        };
        Record {
            name: task.name.clone(),
            recipe,
            row: task.row,
            inputs: task.inputs.iter().map(fingerprint).collect(),
            taken: task.takes.iter().map(identity).collect(),
            run: 0,
            place: Place {
                job: 0,
                index: task.index,
            },
            version: self.new.version,
            is_transient: step.writes_outside || step.order == Order::Always,
            is_mixed: self.outputs(task).any(|file| file.has_entries),
            accepted_marks: None,
        }
    }

    fn outputs(&self, task: &Task) -> impl Iterator<Item = &'a File> {
        task.outputs.iter().map(|file| &self.study.files[*file])
    }

    /// Returns [`StepPlan::mixed_folder`].
    fn mixed_folder(&self, step: &Step, records: &mut [Record]) -> Option<String> {
        if step
            .tasks
            .iter()
            .all(|task| self.outputs(task).all(|file| !file.has_entries))
        {
            return None;
        }
        // A row that is gone or edited may have written to the folder of any other.
        let rows = HashSet::<_>::from_iter(step.tasks.iter().map(|task| (&task.name, task.row)));
        let mut last = self.old.current(&step.name).iter();
        let is_lost = |old: &Record| !rows.contains(&(&old.name, old.row));
        let has_lost_rows = !step.is_partial && !step.has_own_outputs && last.any(is_lost);
        let mut found = None;
        for (task, record) in step.tasks.iter().zip(records) {
            for folder in self.outputs(task).filter(|file| file.has_entries) {
                record.is_mixed |= has_lost_rows;
                if record.is_mixed && folder.is_read {
                    found = found.or(Some(folder));
                }
            }
        }
        found.map(|folder| folder.path.clone())
    }

    fn records_of(&self, step: usize) -> &[Record] {
        &self.new.steps[&self.study.steps[step].name]
    }

    /// Stands for the results of the tasks at these positions of a step, in any order.
    fn identity(
        &self,
        step: &Step,
        records: &[Record],
        positions: impl Iterator<Item = usize>,
        form: Form,
    ) -> Digest {
        let digests = positions.map(|position| {
            let record = &records[position];
            let index = match step.is_indexed && form == Form::Folders {
                true => step.tasks[position].index.into(),
                false => u64::MAX,
            };
            let numbers = [record.run, self.runs.edits(record.place), index];
            u128::from_be_bytes(digest([numbers.map(u64::to_be_bytes).as_flattened()]))
        });
        digests.fold(0, u128::wrapping_add).to_be_bytes()
    }

    /// The earlier record that has the result of a task, or else what speaks against the newest.
    fn find(
        &self,
        step: &Step,
        task: &Task,
        new: &Record,
        paired: Option<&'a Record>,
        earlier: &Earlier<'a>,
    ) -> Result<&'a Record, Reason> {
        let Some(newest) = paired.or_else(|| earlier.with_row(task).first().copied()) else {
            let is_new_step = earlier.all.is_empty();
            return Err(if is_new_step {
                Reason::NewStep
            } else {
                Reason::Added
            });
        };
        match step.order {
            Order::Force => return Err(Reason::Forced),
            Order::Always => return Err(Reason::Always),
            Order::Update | Order::Accept => {}
        }
        let records = [newest]
            .into_iter()
            .chain(earlier.with_row(task).iter().copied());
        let mut equal = records.filter(|old| old.recipe == new.recipe);
        if let Some(found) = equal.find(|old| self.obstacle(step, task, new, old).is_none()) {
            return Ok(found);
        }
        let is_accepted = step.order == Order::Accept
            && step.recipe.has_options_of(&self.old.recipes[newest.recipe]);
        if newest.recipe != new.recipe && !is_accepted {
            return Err(Reason::Recipe(earlier.changes[&newest.recipe].clone()));
        }
        self.obstacle(step, task, new, newest)
            .map_or(Ok(newest), Err)
    }

    /// Why an earlier run with a fitting recipe does not have the result of a task.
    fn obstacle(&self, step: &Step, task: &Task, new: &Record, old: &Record) -> Option<Reason> {
        // Only the last version tells what a file was before it was archived or restored.
        let is_last = old.version == self.old.version;
        let is_accepted = is_last && step.accepts_files;
        let outcome = self.runs.outcome(old.place);
        let is_running = outcome == Outcome::Running;
        let reason = |difference| match difference {
            Difference::Row => Some(Reason::Row),
            Difference::Input(position) => {
                let file = &self.study.files[task.inputs[position]];
                let known = old.inputs.get(position).copied().unwrap_or_default();
                let is_equal = |detail: Detail| detail.is_equal(new.inputs[position], known);
                let is_archived = is_last && file.fingerprint.is_none();
                let may_be_restored = is_equal(Detail::Content) || known == Digest::default();
                if is_archived || (is_accepted && may_be_restored) {
                    None
                } else if is_equal(Detail::Times) {
                    (!file.trusts_times).then(|| Reason::Touched(file.path.clone()))
                } else {
                    Some(Reason::Input(file.path.clone()))
                }
            }
            Difference::Taken(position) => {
                let producer = &self.study.steps[task.takes[position].step];
                Some(Reason::Taken(producer.name.clone()))
            }
            Difference::Outcome(Outcome::Unsuccessful(state)) => Some(Reason::Unsuccessful(state)),
            Difference::Outcome(Outcome::Misread) => Some(Reason::Misread),
            Difference::Outcome(Outcome::Forgotten) => Some(Reason::Lost),
            Difference::Outcome(Outcome::Lost) => {
                self.needed.contains(&old.run).then_some(Reason::Lost)
            }
            Difference::Recipe | Difference::Outcome(Outcome::Running | Outcome::Succeeded) => None,
        };
        let found = differences(new.as_key(), old.as_key(), outcome).find_map(reason);
        if found.is_some() || is_running {
            return found;
        }
        if self.runs.edits(old.place) != 0 && self.is_final(step) {
            return Some(Reason::EditedResults);
        }
        // No plan has looked at the outputs of a row while a pilot left it out.
        let is_edited = |file: &File| {
            if is_last {
                file.is_edited && !is_accepted
            } else {
                Some(file.changed_at) > self.runs.end(old.place.job)
            }
        };
        let found = self.outputs(task).find_map(|file| match file.fingerprint {
            None => Some(Reason::Output(file.path.clone())),
            Some(_) if is_edited(file) => Some(Reason::Edited(file.path.clone())),
            Some(_) => None,
        });
        let is_moved = !is_accepted && self.has_other_folders(task, old);
        found.or(is_moved.then_some(Reason::OtherFolder))
    }

    fn is_final(&self, step: &Step) -> bool {
        let position = self.study.steps.iter().position(|it| it.name == step.name);
        position.is_some_and(|position| self.study.is_final(position))
    }

    /// The lost runs that this pass reuses although they are kept, final, or taken by a new run.
    fn needed_lost_runs(&self, plans: &[StepPlan]) -> BTreeSet<u64> {
        let steps = &self.study.steps;
        let is_wanted = |step: &usize| steps[*step].is_kept || self.study.is_final(*step);
        let mut wholes = BTreeSet::from_iter((0..steps.len()).filter(is_wanted));
        let mut wanted = Vec::new();
        for (step, plan) in steps.iter().zip(plans) {
            let tasks = step.tasks.iter().zip(&plan.verdicts);
            let running = tasks.filter(|(_, verdict)| matches!(verdict, Verdict::Run(_)));
            let taken = running.flat_map(|(task, _)| &task.takes);
            for taken in taken.filter(|taken| taken.form != Form::Awaited) {
                match &taken.tasks {
                    Some(tasks) => {
                        let records = self.records_of(taken.step);
                        wanted.extend(tasks.iter().map(|task| &records[*task]));
                    }
                    None => wholes.extend([taken.step]),
                }
            }
        }
        wanted.extend(wholes.into_iter().flat_map(|step| self.records_of(step)));
        wanted.retain(|it| it.place.job != 0 && self.runs.outcome(it.place) == Outcome::Lost);
        wanted.into_iter().map(|record| record.run).collect()
    }

    fn has_changes(&self, plans: &[StepPlan]) -> bool {
        let has_records = |name: &&String| !self.old.current(name).is_empty();
        let is_same = |(step, plan): (&Step, &StepPlan)| {
            let old = self.old.current(&step.name).iter();
            let new = self.new.steps[&step.name].iter();
            let is_equal = |(old, new): (&Record, &Record)| {
                old.run == new.run
                    && old.recipe == new.recipe
                    && old.inputs == new.inputs
                    && old.accepted_marks == new.accepted_marks
            };
            let mut outputs = step.tasks.iter().flat_map(|task| &task.outputs);
            // The time of the new version records that such an edit is accepted.
            let has_edits = outputs.any(|file| self.study.files[*file].is_edited);
            let has_same_records = old.len() == new.len() && old.zip(new).all(is_equal);
            plan.job.is_some() && has_same_records && !has_edits
        };
        self.old.steps.keys().filter(has_records).count() != plans.len()
            || !self.study.steps.iter().zip(plans).all(is_same)
    }

    /// Adds the earlier records to which a later version may go back.
    fn into_keys(mut self) -> Keys {
        let mut earlier = Vec::new();
        for (name, records) in &self.old.steps {
            let step = self.study.steps.iter().find(|step| step.name == *name);
            if step.is_some_and(|step| step.order == Order::Force) {
                continue;
            }
            let current = self.new.steps.get(name).map_or(&[][..], Vec::as_slice);
            let partial = step.filter(|step| step.is_partial);
            let pilot = partial.map(|step| Pilot::of(step, current));
            let current = BTreeSet::from_iter(current.iter().map(Record::key));
            let is_useful = |record: &&Record| {
                (!record.is_transient || pilot.iter().any(|pilot| pilot.spares(record)))
                    && record.version + VERSIONS_MAX > self.old.version
                    && !current.contains(&record.key())
                    && self.has_succeeded(record.place)
            };
            earlier.extend(records.iter().filter(is_useful).map(|it| (name, it)));
        }
        earlier.sort_by_key(|(_, record)| std::cmp::Reverse(record.version));
        for (name, record) in earlier.into_iter().take(EARLIER_RECORDS_MAX) {
            let records = self.new.steps.entry(name.clone()).or_default();
            records.push(record.clone());
        }
        self.new.drop_unused_recipes();
        self.new
    }
}

impl<'a> Pilot<'a> {
    fn of(step: &'a Step, records: &[Record]) -> Pilot<'a> {
        let new = records.iter().filter(|record| record.place.job == 0);
        Pilot {
            names: step.tasks.iter().map(|task| task.name.as_str()).collect(),
            recipes: new.map(|record| record.recipe).collect(),
        }
    }

    /// True if what a run of another row has written outside its job still counts.
    fn spares(&self, old: &Record) -> bool {
        !self.names.contains(&*old.name) && self.recipes.iter().all(|new| *new == old.recipe)
    }
}

impl<'a> Earlier<'a> {
    fn with_row<'b>(&'b self, task: &'b Task) -> &'b [&'a Record] {
        let by_row: &HashMap<(&'b str, &'b Digest), _> = &self.by_row;
        let records = by_row.get(&(task.name.as_str(), &task.row));
        records.map_or(&[], Vec::as_slice)
    }
}

impl Record {
    fn as_key(&self) -> Key<'_> {
        Key {
            row: self.row,
            recipe: self.recipe,
            inputs: &self.inputs,
            taken: &self.taken,
        }
    }

    fn key(&self) -> (&str, usize, &Digest, &[Digest], &[Digest]) {
        (
            &self.name,
            self.recipe,
            &self.row,
            &self.inputs,
            &self.taken,
        )
    }
}
