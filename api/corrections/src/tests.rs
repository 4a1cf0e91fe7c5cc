//! Random pipelines fail, and are edited, repaired and corrected. An order is refused, or it
//! gives the results of a fresh run; no warning excuses a difference. `SEED=N` replays one case,
//! and `CASES=N` runs more.

mod cluster;
mod runs;

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::request::JobRequest;
use fastrand::Rng;
use model::JobId;
use model::files::lineage::Lineage;
use notation::rerun::rows::{Rows, align};

use self::cluster::{BROKEN, Cluster, describe, donor};
use super::Changes;
use super::plan::local_files::LocalFiles;
use super::plan::{Kind, Order, Plan, Refusal, StudyFiles};

const CASES: u64 = 3_000;
const ACTIONS: usize = 8;

/// Each step has its name, whether it has the sheet, and its inputs.
type Step = (&'static str, bool, &'static [&'static str]);

const INDEX: Step = ("index", false, &[]);
const FIRST: Step = ("align", true, &[]);
const ALIGN: Step = ("align", true, &["index"]);
const CALL: Step = ("call", true, &["align_{task}"]);
const MERGE: Step = ("merge", false, &["align"]);
const PIPELINES: [&[Step]; 9] = [
    &[FIRST],
    &[FIRST, MERGE],
    &[FIRST, CALL, ("qc", true, &["call_{task}"])],
    &[INDEX, ALIGN, MERGE, ("plot", false, &["align", "index"])],
    &[INDEX, ALIGN, CALL, ("merge", false, &["call"])],
    &[
        FIRST,
        CALL,
        ("qc", true, &["align_{task}"]),
        ("merge", false, &["call", "qc"]),
    ],
    &[
        FIRST,
        MERGE,
        ("scale", true, &["align_{task}", "merge"]),
        ("plot", false, &["scale"]),
    ],
    &[FIRST, CALL, ("merge", false, &["align", "call"])],
    &[
        FIRST,
        ("pool", true, &["align_{row.donor}"]),
        ("merge", false, &["pool"]),
    ],
];

struct Case {
    rng: Rng,
    steps: &'static [Step],
    allows_missing: bool,
    cluster: Cluster,
    /// The file of the user.
    rows: Vec<Vec<String>>,
    /// The variable of the index, and those that repairs have given to single samples.
    genome: u32,
    qualities: BTreeMap<String, String>,
    /// The variable of the step `align`, which the user types with each correction.
    threshold: u32,
    /// The reruns of consumers that were only trials.
    trials: BTreeSet<JobId>,
    /// The job that the user knows for each step.
    jobs: BTreeMap<String, JobId>,
    reached: BTreeSet<&'static str>,
}

#[test]
fn corrected_study_equals_a_fresh_run() {
    let seeds = seeds();
    let mut reached = BTreeSet::new();
    for seed in seeds.clone() {
        let case = std::panic::catch_unwind(|| Case::new(seed).run());
        reached.extend(case.unwrap_or_else(|_| panic!("SEED={seed} replays this case")));
    }
    let all = [
        "cancelled",
        "changed input",
        "compared",
        "delegated",
        "inherited",
        "outdated",
        "refused",
        "without result",
    ];
    assert!(seeds.count() == 1 || reached == all.into(), "{reached:?}");
}

#[test]
fn added_group_makes_the_steps_after_it_outdated() {
    let row = |sample: &str| vec![sample.into(), "1".into(), donor(sample)];
    assert_ne!(donor("a"), donor("b"));
    let mut case = Case::new(0);
    case.steps = PIPELINES[8];
    case.allows_missing = false;
    case.rows = vec![row("a")];
    let mut cluster = Cluster::default();
    case.jobs = case.submit_study(&mut cluster);
    case.cluster = cluster;
    case.rows.push(row("b"));
    case.correct("align", false).unwrap();
    for name in ["pool", "merge"] {
        let found = case.cluster.study.provenance(case.jobs[name], None);
        assert!(found.is_outdated, "{name} is outdated");
    }
}

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    number("SEED").map_or(0..number("CASES").unwrap_or(CASES), |seed| seed..seed + 1)
}

impl Case {
    fn new(seed: u64) -> Case {
        let mut rng = Rng::with_seed(seed);
        let mut case = Case {
            steps: rng.choice(PIPELINES).unwrap(),
            allows_missing: rng.u8(..5) == 0,
            rng,
            cluster: Cluster::default(),
            rows: Vec::new(),
            genome: 0,
            qualities: BTreeMap::new(),
            threshold: 0,
            trials: BTreeSet::new(),
            jobs: BTreeMap::new(),
            reached: BTreeSet::new(),
        };
        for _ in 0..case.rng.usize(1..6) {
            case.add_row();
        }
        case
    }

    fn run(mut self) -> BTreeSet<&'static str> {
        self.start();
        for _ in 0..ACTIONS {
            self.choose_faults();
            match self.rng.u8(..13) {
                0..3 => self.edit_sheet(),
                3..6 => self.repair(),
                6 => self.lose_result(),
                7 => self.rebuild_index(),
                8 => self.threshold += 1,
                9 => self.replace_input(),
                10 => self.try_consumer(),
                _ => {
                    let with_consumers = self.rng.u8(..4) > 0;
                    if let Ok(plan) = self.correct("align", with_consumers) {
                        self.check_added_samples();
                        if with_consumers {
                            self.compare_with_fresh_run(&plan);
                        }
                    }
                }
            }
            self.check_outdated();
        }
        self.finish();
        self.reached
    }

    fn start(&mut self) {
        self.choose_faults();
        let mut cluster = std::mem::take(&mut self.cluster);
        self.jobs = self.submit_study(&mut cluster);
        self.cluster = cluster;
    }

    /// Without further faults, the one command leads to the results of a fresh run.
    fn finish(&mut self) {
        self.cluster.failing.clear();
        self.cluster.cancelling.clear();
        for row in self.rows.iter_mut().filter(|row| row[1] == BROKEN) {
            row[1] = "mended".into();
        }
        let mut plan = self.correct("align", true);
        if plan.is_err() || self.jobs.contains_key("index") {
            // The remedy of each refusal: the steps in turn.
            for (name, ..) in self.steps {
                self.correct(name, false).unwrap();
            }
            plan = self.correct("align", true);
        }
        let notes = plan.unwrap().notes;
        if notes.iter().any(|text| text.contains("it was cancelled")) {
            self.reached.insert("cancelled");
            for (name, ..) in self.steps {
                self.correct(name, false).unwrap();
            }
        }
        for (name, fresh) in self.fresh_results() {
            let results = texts(&self.cluster, self.jobs[&name]);
            assert_eq!(results, fresh, "{name} differs from a fresh run");
            assert!(results.iter().all(Option::is_some));
            let found = self.cluster.study.provenance(self.jobs[&name], None);
            assert_eq!(found.warnings, [""; 0], "{name} is current");
        }
        self.cluster.survey();
        let mut missing = self.cluster.study.missing.iter();
        assert!(
            !missing.any(|task| self.jobs.values().any(|job| *job == task.job)),
            "a lost result is inherited"
        );
    }

    fn submit_study(&self, cluster: &mut Cluster) -> BTreeMap<String, JobId> {
        let mut jobs = BTreeMap::<String, JobId>::new();
        for (name, has_sheet, inputs) in self.steps {
            let mut request = if *has_sheet {
                self.sheet()
            } else {
                JobRequest::default()
            };
            request.name = Some((*name).into());
            request.allow_missing_results = self.allows_missing && *name == "merge";
            if *name == "index" {
                request.env.insert("G".into(), self.genome.to_string());
            }
            if *name == "align" {
                request.env.insert("T".into(), self.threshold.to_string());
            }
            for input in *inputs {
                let producer = input.split('_').next().unwrap();
                let source = input.replace(producer, &jobs[producer].to_string());
                request.results_of.push(format!("{source}:out:{producer}"));
            }
            let lineage = Lineage {
                sheet: has_sheet.then(|| "s.csv".into()),
                ..Lineage::default()
            };
            let id = cluster.run(&request, lineage, JobId(0));
            jobs.insert((*name).into(), id);
            for (index, row) in self.rows.iter().enumerate() {
                if let Some(quality) = self.qualities.get(&row[0])
                    && *name == "align"
                {
                    request.only_tasks = Some(index.to_string());
                    request.env.insert("Q".into(), quality.clone());
                    cluster.run(
                        &request,
                        Lineage {
                            repairs: Some(id),
                            ..Lineage::default()
                        },
                        id,
                    );
                }
            }
        }
        jobs
    }

    fn fresh_results(&self) -> BTreeMap<String, Vec<Option<String>>> {
        let mut fresh = Cluster::default();
        fresh.files.clone_from(&self.cluster.files);
        let jobs = self.submit_study(&mut fresh);
        jobs.into_iter()
            .map(|(name, id)| (name, texts(&fresh, id)))
            .collect()
    }

    /// `goctl rerun --changed`. No task may compute again what its step has from the same inputs.
    fn correct(&mut self, name: &str, with_consumers: bool) -> Result<Plan, Refusal> {
        let has_sheet = self
            .steps
            .iter()
            .any(|&(step, has_sheet, _)| step == name && has_sheet);
        let mut changes = Changes::new();
        if name == "index" {
            changes.insert(
                "env".into(),
                serde_json::json!({"G": self.genome.to_string()}),
            );
        }
        if name == "align" {
            let variables = serde_json::json!({"T": self.threshold.to_string()});
            changes.insert("env".into(), variables);
        }
        let sheet = has_sheet.then(|| describe(&self.sheet()).sheet);
        let before = self.jobs.clone();
        let first = self.cluster.next_id();
        let plan = self.submit(name, Kind::Correction { changes, sheet }, with_consumers)?;
        let mut new = self.cluster.study.jobs.range(first..);
        // The plan cannot know that the sample for which a merge runs will fail again.
        if self.allows_missing && new.any(|(_, job)| job.succeeded != job.tasks) {
            return Ok(plan);
        }
        for (name, step) in &self.jobs {
            let earlier = self.cluster.results(before[name]);
            for new in self.cluster.results(*step).into_values().flatten() {
                let same = earlier.iter().find(|(index, old)| {
                    old.is_some_and(|old| {
                        old.text == new.text
                            && old.sources == new.sources
                            && !self.cluster.lost.contains(&old.run)
                    }) && !self.has_failed_since(before[name], **index)
                });
                assert!(
                    new.run.job < first || same.is_none(),
                    "{new:?} has run without need"
                );
            }
        }
        Ok(plan)
    }

    /// If all its jobs have succeeded, the steps of a plan have the results of a fresh run.
    fn compare_with_fresh_run(&mut self, plan: &Plan) {
        let fresh = self.fresh_results();
        let own = |name: &String| texts(&self.cluster, self.jobs[name]);
        let lacks_index = fresh
            .get("index")
            .is_some_and(|it| *it != own(&"index".into()));
        let mut new = self.cluster.study.jobs.values().rev().take(plan.jobs.len());
        let is_whole = plan.steps.len() + usize::from(fresh.contains_key("index")) == fresh.len();
        if lacks_index || !is_whole || new.any(|job| job.succeeded != job.tasks) {
            return;
        }
        for (name, fresh) in &fresh {
            assert_eq!(own(name), *fresh, "{name} differs from a fresh run");
        }
        self.reached.insert("compared");
    }

    fn replace_input(&mut self) {
        let sample = self.rng.choice(&self.rows).unwrap()[0].clone();
        let now = self.cluster.next_id();
        self.cluster.files.insert(sample, now);
    }

    /// `goctl rerun -e V=1 JOB`. The next plan must not take that for the study, nor repeat both.
    fn try_consumer(&mut self) {
        let (name, ..) = self.steps[self.steps.len() - 1];
        if name == "align" {
            return;
        }
        let mut request = self.cluster.requests[&self.jobs[name]].clone();
        request.env.insert("V".into(), "1".into());
        let lineage = Lineage {
            rerun_of: Some(self.cluster.study.family(self.jobs[name])),
            ..Lineage::default()
        };
        let trial = self.cluster.run(&request, lineage, JobId(0));
        let kind = || Kind::Correction {
            changes: Changes::new(),
            sheet: None,
        };
        let study = &self.cluster.study;
        let order = self.order("align", kind(), true);
        if study.steps_of(&order).contains(&self.jobs[name]) && !study.jobs[&trial].is_cancelled {
            assert!(study.plan(&order).is_err(), "job {trial} is no rival");
        }
        self.trials.insert(trial);
    }

    /// True if the last run of a task has failed.
    fn has_failed_since(&self, step: JobId, index: u32) -> bool {
        let jobs = self.cluster.study.jobs_of(step).unwrap();
        let last = jobs
            .iter()
            .find(|job| job.tasks.contains(index) && !job.cancelled.contains(index));
        last.is_some_and(|job| !job.succeeded.contains(index))
    }

    /// `goctl rerun JOB_TASK`, with the corrected sheet or only its row, and another variable.
    fn repair(&mut self) {
        let step = self.jobs["align"];
        let mut request = self.cluster.requests[&step].clone();
        let index = self
            .rng
            .choice(Vec::from_iter(self.cluster.study.jobs[&step].tasks.iter()))
            .unwrap();
        let sample = request.rows[index as usize][0].clone();
        let Some(at) = self.rows.iter().position(|row| row[0] == sample) else {
            return;
        };
        let was_current = self.is_current();
        let qualities = self.qualities.clone();
        self.rows[at][1] = self.value();
        request.only_tasks = Some(index.to_string());
        request
            .array
            .get_or_insert(format!("0-{}", request.rows.len() - 1));
        let old = Rows::take(&mut request);
        request.columns = self.sheet().columns;
        request.rows = if self.rng.bool() {
            self.rows.clone()
        } else {
            vec![self.rows[at].clone()]
        };
        if align(&old, &mut request, false).is_err() {
            self.reached.insert("refused");
            return;
        }
        self.qualities.remove(&sample);
        request.env.remove("Q");
        // The first sample keeps the request of the study, which added rows get.
        if sample != "first" && self.rng.bool() {
            request.env.insert("Q".into(), self.rng.u8(..3).to_string());
            self.qualities.insert(sample, request.env["Q"].clone());
        }
        let with_consumers = self.rng.bool();
        let only_adds = !self.cluster.study.jobs[&step].succeeded.contains(index);
        let kind = Kind::Rerun {
            job: describe(&request).into(),
            is_repair: true,
            only_adds,
        };
        match self.submit("align", kind, with_consumers) {
            Ok(plan) if was_current => self.check_named(&plan),
            Ok(_) => {}
            Err(_) => self.qualities = qualities,
        }
    }

    /// A new genome, with `--changed` or with a rerun of the whole pipeline.
    fn rebuild_index(&mut self) {
        let Some(&step) = self.jobs.get("index") else {
            return;
        };
        let was_current = self.is_current();
        self.genome += 1;
        if self.rng.bool() {
            // A refusal leaves the new genome for a later correction.
            drop(self.correct("index", true));
            return;
        }
        let mut request = self.cluster.requests[&step].clone();
        request.env.insert("G".into(), self.genome.to_string());
        let kind = Kind::Rerun {
            job: describe(&request).into(),
            is_repair: false,
            only_adds: false,
        };
        if let Ok(plan) = self.submit("index", kind, true)
            && was_current
        {
            self.check_named(&plan);
        }
    }

    fn order(&self, name: &str, kind: Kind, with_consumers: bool) -> Order {
        let mut order = Order {
            job: self.jobs[name],
            kind,
            with_consumers,
            accepts: false,
            without: BTreeSet::new(),
            files: StudyFiles::default(),
            local: LocalFiles::default(),
        };
        let study = &self.cluster.study;
        let steps = study.steps_of(&order);
        let is_rival = |trial: &&JobId| {
            steps
                .iter()
                .any(|it| study.family(*it) == study.family(**trial))
        };
        order.without = self.trials.iter().filter(is_rival).copied().collect();
        order
    }

    fn submit(&mut self, name: &str, kind: Kind, with_consumers: bool) -> Result<Plan, Refusal> {
        self.cluster.survey();
        let plan = self
            .cluster
            .study
            .plan(&self.order(name, kind, with_consumers));
        let plan = plan.inspect_err(|_| self.reached.extend(["refused"]))?;
        for (id, job) in self.cluster.run_plan(&plan).into_iter().zip(&plan.jobs) {
            if job.repairs.is_none() && job.planned.part_number.is_none() {
                self.jobs.insert(job.request.name.clone().unwrap(), id);
            }
            self.reached
                .extend((!job.planned.delegated.is_empty()).then_some("delegated"));
            self.reached
                .extend((!job.planned.inherited.is_empty()).then_some("inherited"));
            let reasons = ["without result", "changed input"].into_iter();
            self.reached
                .extend(reasons.filter(|reason| job.summary.contains(reason)));
        }
        Ok(plan)
    }

    /// False also if a failure hides that the user has not typed the new threshold yet.
    fn is_current(&self) -> bool {
        let typed = &self.cluster.requests[&self.jobs["align"]].env["T"];
        *typed == self.threshold.to_string() && self.differences().is_empty()
    }

    /// The steps that differ from a fresh run.
    fn differences(&self) -> Vec<String> {
        let mut fresh = self.fresh_results();
        fresh.retain(|name, results| texts(&self.cluster, self.jobs[name]) != *results);
        fresh.into_keys().collect()
    }

    /// After a rerun of a current study, each difference is a failure or is known to be outdated.
    fn check_named(&self, plan: &Plan) {
        let study = &self.cluster.study;
        let mut new = study.jobs.values().rev().take(plan.jobs.len());
        if new.any(|job| job.succeeded != job.tasks) {
            return;
        }
        for name in self.differences() {
            let has_failed = texts(&self.cluster, self.jobs[&name]).contains(&None);
            let is_outdated = study.provenance(self.jobs[&name], None).is_outdated;
            assert!(has_failed || is_outdated, "{name} passes for current");
        }
    }

    /// A result that has read a run which is no longer current is called outdated.
    fn check_outdated(&mut self) {
        let study = &self.cluster.study;
        let mut current = BTreeSet::new();
        for (name, ..) in self.steps {
            let step = self.jobs[*name];
            let mut is_outdated = false;
            for output in self.cluster.results(step).into_values().flatten() {
                if output.sources.iter().all(|run| current.contains(run)) {
                    current.insert(output.run);
                } else {
                    is_outdated = true;
                }
            }
            if is_outdated {
                assert!(
                    study.provenance(step, None).is_outdated,
                    "{name} is outdated"
                );
                self.reached.insert("outdated");
            }
        }
    }

    /// A step that has succeeded without a sample of the corrected sheet is called outdated.
    fn check_added_samples(&self) {
        for (name, step) in &self.jobs {
            let texts: Option<String> = texts(&self.cluster, *step).into_iter().collect();
            let lacks = texts.is_some_and(|all| self.rows.iter().any(|row| !all.contains(&row[0])));
            if lacks && name != "index" && !self.allows_missing {
                let found = self.cluster.study.provenance(*step, None);
                assert!(found.is_outdated, "{name} is outdated");
            }
        }
    }

    fn choose_faults(&mut self) {
        self.cluster.failing.clear();
        self.cluster.cancelling.clear();
        let (name, has_sheet, _) = *self.rng.choice(self.steps).unwrap();
        let row = self.rng.choice(&self.rows).unwrap();
        let sample = if has_sheet {
            row[0].clone()
        } else {
            String::new()
        };
        match self.rng.u8(..10) {
            0..3 => self.cluster.failing.extend([(name.into(), sample)]),
            3 if name != "align" => self.cluster.cancelling.extend([name.into()]),
            _ => {}
        }
    }

    fn lose_result(&mut self) {
        let step = *self.rng.choice(self.jobs.values()).unwrap();
        let output = self
            .rng
            .choice(self.cluster.results(step).into_values())
            .flatten();
        let run = output.map(|output| output.run);
        self.cluster.lost.extend(run);
    }

    fn edit_sheet(&mut self) {
        let at = self.rng.usize(..self.rows.len());
        match self.rng.u8(..4) {
            0 => self.add_row(),
            1 if self.rows[at][0] != "first" => drop(self.rows.remove(at)),
            2 => self.rng.shuffle(&mut self.rows),
            _ => self.rows[at][1] = self.value(),
        }
    }

    fn add_row(&mut self) {
        let mut sample = format!("s{}", self.rng.u32(..));
        if self.rows.is_empty() {
            sample = "first".into();
        }
        let row = vec![sample.clone(), self.value(), donor(&sample)];
        self.rows.insert(self.rng.usize(..=self.rows.len()), row);
    }

    /// Values recur, so that a correction can restore an earlier row.
    fn value(&mut self) -> String {
        self.rng
            .choice([BROKEN, "1", "2", "3", "4", "5"])
            .unwrap()
            .into()
    }

    fn sheet(&self) -> JobRequest {
        JobRequest {
            columns: vec!["sample".into(), "n".into(), "donor".into()],
            rows: self.rows.clone(),
            ..JobRequest::default()
        }
    }
}

fn texts(cluster: &Cluster, step: JobId) -> Vec<Option<String>> {
    let results = cluster.results(step).into_values();
    results.map(|output| Some(output?.text.clone())).collect()
}
