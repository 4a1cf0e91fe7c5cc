//! A cluster whose tasks compute texts. It shares no rule with the planner: a task finds its inputs
//! by the name of its sample, and its result quotes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::jobs::request::JobRequest;
use model::files::lineage::{Lineage, ResultInput, ResultTasks};
use model::jobs::dependency::Parent;
use model::jobs::index_set::IndexSet;
use model::{JobId, TaskId, Timestamp};

use crate::plan::Plan;
use crate::sheet_index::SheetBuilder;
use crate::{Sheet, Study, StudyJob};

/// The value of a row with which a task fails.
pub(super) const BROKEN: &str = "broken";

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) study: Study,
    pub(super) requests: BTreeMap<JobId, JobRequest>,
    outputs: BTreeMap<TaskId, Output>,
    /// The runs whose node has lost their files.
    pub(super) lost: BTreeSet<TaskId>,
    /// The tasks that fail for no reason of their own, by the name of their job and their sample.
    pub(super) failing: BTreeSet<(String, String)>,
    /// The jobs with these names are cancelled before they start.
    pub(super) cancelling: BTreeSet<String>,
    /// The input of each sample of the step `align`: the first job after its last change.
    pub(super) files: BTreeMap<String, JobId>,
}

#[derive(Clone, Debug)]
pub(super) struct Output {
    pub(super) text: String,
    pub(super) sample: String,
    pub(super) run: TaskId,
    /// The runs that it has read.
    pub(super) sources: Vec<TaskId>,
}

impl Cluster {
    /// Runs a job to its end.
    pub(super) fn run(
        &mut self,
        request: &JobRequest,
        mut lineage: Lineage,
        first: JobId,
    ) -> JobId {
        let id = self.next_id();
        lineage.records_readings = true;
        lineage.allows_missing = request.allow_missing_results;
        let mut request = JobRequest {
            dependency: None,
            ..request.clone()
        };
        for text in &mut request.results_of {
            let mut input: ResultInput = text.parse().unwrap();
            if let Parent::BatchIndex(position) = input.job {
                input.job = Parent::Job(JobId(first.0 + u64::from(position)));
            }
            *text = input.to_string();
            lineage.inputs.push(input);
        }
        let mut job = StudyJob {
            id,
            is_own: true,
            lineage,
            finished_at: Some(Timestamp(1)),
            ..describe(&request)
        };
        job.is_cancelled = self.cancelling.contains(request.name.as_ref().unwrap());
        for index in job.tasks.clone().iter() {
            let output = match job.lineage.source_of(index) {
                Some(source) => Some(self.outputs[&source].clone()),
                None if job.is_cancelled => {
                    job.cancelled.extend(&index.into());
                    None
                }
                None if job.run_of(index).job != id => None,
                None => self.compute(&request, &job.lineage.inputs, id.task_at(index)),
            };
            if let Some(output) = output {
                job.succeeded.extend(&index.into());
                self.outputs.insert(id.task_at(index), output);
            }
        }
        if let Some(main) = job.lineage.main_job(id) {
            Arc::make_mut(self.study.jobs.get_mut(&main).unwrap())
                .succeeded
                .extend(&job.succeeded);
        }
        self.link(&job);
        self.study.jobs.insert(id, job.into());
        self.requests.insert(id, request);
        id
    }

    /// Runs the jobs of a plan, and returns them.
    pub(super) fn run_plan(&mut self, plan: &Plan) -> Vec<JobId> {
        let first = self.next_id();
        let mut ids = Vec::new();
        for job in &plan.jobs {
            let main = job
                .planned
                .part_number
                .map(|number| JobId(self.next_id().0 - u64::from(number)));
            let lineage = Lineage {
                rerun_of: Some(job.family),
                repairs: job.repairs.or(main),
                planned: Some(job.planned.clone().into()),
                sheet: job.files.sheet.clone(),
                ..Lineage::default()
            };
            ids.push(self.run(&job.request, lineage, first));
        }
        ids
    }

    /// The newest success of each task of a step, by index.
    pub(super) fn results(&self, step: JobId) -> BTreeMap<u32, Option<&Output>> {
        let mut all = BTreeMap::new();
        for job in self.study.jobs.values() {
            if job.lineage.repairs.unwrap_or(job.id) != step {
                continue;
            }
            for index in job.tasks.iter() {
                let known = all.entry(index).or_insert(None);
                *known = self.outputs.get(&job.id.task_at(index)).or(*known);
            }
        }
        all
    }

    /// What the API learns from the nodes before it plans.
    pub(super) fn survey(&mut self) {
        let mut missing = BTreeSet::new();
        let mut changed_inputs = BTreeSet::new();
        for step in self.study.jobs.keys() {
            for (index, output) in self.results(*step) {
                if output.is_some_and(|output| self.lost.contains(&output.run)) {
                    missing.insert(step.task_at(index));
                }
                let is_changed = |output: &Output| {
                    let has_input = output.text.starts_with("align");
                    has_input && self.files.get(&output.sample) > Some(&output.run.job)
                };
                if output.is_some_and(is_changed) {
                    changed_inputs.insert(step.task_at(index));
                }
            }
        }
        self.study.missing = missing;
        self.study.changed_inputs = changed_inputs;
        self.study.other_runs = self.study.jobs.clone();
    }

    pub(super) fn next_id(&self) -> JobId {
        JobId(self.study.jobs.len() as u64 + 1)
    }

    fn link(&mut self, job: &StudyJob) {
        let all = &mut self.study.relatives;
        let corrects = job.lineage.planned.as_ref().and_then(|own| own.corrects);
        let own = all.entry(job.id).or_default();
        own.original = job.lineage.repairs;
        own.corrects = corrects;
        if let Some(original) = job.lineage.repairs {
            all.entry(original).or_default().repairs.push(job.id);
        }
        if let Some(first) = job.lineage.rerun_of
            && job.lineage.repairs.is_none()
            && corrects.is_none()
        {
            all.entry(first).or_default().reruns.push(job.id);
        }
        if let Some(earlier) = corrects {
            let before = all.entry(earlier).or_default().corrected_by.replace(job.id);
            assert_eq!(before, None, "job {earlier} is corrected twice");
        }
    }

    fn compute(&self, request: &JobRequest, inputs: &[ResultInput], run: TaskId) -> Option<Output> {
        let name = request.name.clone()?;
        let row = request
            .rows
            .get(run.index as usize)
            .cloned()
            .unwrap_or_default();
        let sample = row.first().cloned().unwrap_or_default();
        if row.contains(&BROKEN.into()) || self.failing.contains(&(name.clone(), sample.clone())) {
            return None;
        }
        let mut text = format!(
            "{name}({}{:?}",
            row.join(" "),
            Vec::from_iter(request.env.values())
        );
        if name == "align" {
            text += &format!("{:?}", self.files.get(&sample));
        }
        let mut sources = Vec::new();
        for input in inputs {
            let mut taken = self.results(input.producer()?);
            if input.tasks == ResultTasks::Own {
                let own = taken
                    .into_values()
                    .flatten()
                    .find(|one| one.sample == sample);
                taken = [(0, own)].into();
            }
            if input.column().is_some() {
                let lanes = self.requests[&input.producer()?].rows.clone();
                taken.retain(|index, _| donor(&lanes[*index as usize][0]) == donor(&sample));
                if taken.is_empty() {
                    return None;
                }
            }
            for (index, output) in taken {
                match output {
                    None if request.allow_missing_results => {}
                    Some(output) if !self.lost.contains(&output.run) => {
                        text += &format!(" {index}:{}", output.text);
                        sources.push(output.run);
                    }
                    Some(_) | None => return None,
                }
            }
        }
        Some(Output {
            text: text + ")",
            sample,
            run,
            sources,
        })
    }
}

/// The options, the sheet and the tasks of a request.
pub(super) fn describe(request: &JobRequest) -> StudyJob {
    let mut rows = SheetBuilder::new(&request.columns);
    for row in &request.rows {
        rows.push(&row.join("\u{1f}"));
    }
    let mut options = request.clone();
    let mut sheet = Sheet::take(&mut options);
    sheet.index = Some(rows.finish());
    if let Some(mut rows) = SheetBuilder::by_column(&request.columns, "donor") {
        for row in &request.rows {
            rows.push(&row.join("\u{1f}"));
        }
        sheet.by_column.insert("donor".into(), rows.finish());
    }
    let only = request
        .only_tasks
        .as_ref()
        .map(|list| list.parse().unwrap());
    StudyJob {
        tasks: only.or(sheet.indices.clone()).unwrap_or(IndexSet::from(0)),
        options,
        sheet: Arc::new(sheet),
        ..StudyJob::default()
    }
}

/// The column by which samples form groups.
pub(super) fn donor(sample: &str) -> String {
    (sample.bytes().map(usize::from).sum::<usize>() % 2).to_string()
}
