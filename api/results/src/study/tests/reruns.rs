//! Consumers run again on their own, with another variable. The next order with consumers must lead
//! to the results of a fresh run that has these variables.

use api_types::jobs::request::JobRequest;
use model::JobId;
use model::files::lineage::Lineage;

use super::cluster::{BROKEN, describe};
use super::{Case, seeds, texts};
use crate::study::plan::Kind;

#[test]
fn study_with_reruns_of_consumers_equals_a_fresh_run() {
    for seed in seeds() {
        let case = std::panic::catch_unwind(|| Case::new(seed).run_with_reruns());
        assert!(case.is_ok(), "SEED={seed} replays this case");
    }
}

impl Case {
    fn run_with_reruns(mut self) {
        for row in self.rows.iter_mut().filter(|row| row[1] == BROKEN) {
            row[1] = "mended".into();
        }
        self.start();
        let mut consumers = self.steps.to_vec();
        consumers.retain(|(name, ..)| !["index", "align"].contains(name));
        // An order for the first array mends neither its index nor a cancelled consumer.
        let lacks_index = self.cluster.failing.iter().any(|(name, _)| name == "index");
        if consumers.is_empty() || lacks_index || !self.cluster.cancelling.is_empty() {
            return;
        }
        for round in 0..3 {
            for number in 0..self.rng.u8(1..3) {
                let (name, has_sheet, _) = *self.rng.choice(&consumers).unwrap();
                if has_sheet && self.rows.len() > 1 && self.rng.u8(..4) == 0 {
                    self.rerun_first_task(name);
                } else {
                    self.rerun_alone(name, format!("{round}.{number}"));
                }
            }
            self.cluster.failing.clear();
            self.repeat_with_consumers();
            for (name, fresh) in self.fresh_results() {
                let results = texts(&self.cluster, self.jobs[&name]);
                assert_eq!(results, fresh, "{name} differs from a fresh run");
            }
        }
    }

    /// `goctl rerun -e V=VALUE JOB`.
    fn rerun_alone(&mut self, name: &str, value: String) {
        let mut request = self.cluster.requests[&self.jobs[name]].clone();
        request.env.insert("V".into(), value.clone());
        self.variables.insert(name.into(), value);
        let id = self.run_unplanned(name, &request);
        self.jobs.insert(name.into(), id);
    }

    /// `goctl rerun --exact JOB_0`, where that is no repair.
    fn rerun_first_task(&mut self, name: &str) {
        let mut request = self.cluster.requests[&self.jobs[name]].clone();
        request.only_tasks = Some("0".into());
        self.run_unplanned(name, &request);
    }

    fn run_unplanned(&mut self, name: &str, request: &JobRequest) -> JobId {
        let lineage = Lineage {
            rerun_of: Some(self.cluster.study.family(self.jobs[name])),
            ..Lineage::default()
        };
        self.cluster.run(request, lineage, JobId(0))
    }

    /// A correction, a repair or a whole rerun of the first array.
    fn repeat_with_consumers(&mut self) {
        let step = self.jobs["align"];
        let failed = self.cluster.study.without_result(step, true);
        let mut request = self.cluster.requests[&step].clone();
        let kind = if self.rng.u8(..3) == 0 {
            Kind::Correction {
                changes: Default::default(),
                sheet: None,
            }
        } else {
            let is_repair = !failed.is_empty();
            request.only_tasks = is_repair.then(|| failed.to_string());
            Kind::Rerun {
                job: describe(&request).into(),
                is_repair,
                only_adds: is_repair,
            }
        };
        self.submit("align", kind, true);
    }
}
