//! The form of a run is edited at random. After each correction, the report equals that of a fresh
//! run, and no unchanged sample has run again.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::run::{RunRequest, UploadedFile, place_of};
use api_types::analyses::{Form, SampleTable};
use api_types::jobs::request::JobRequest;
use fastrand::Rng;
use model::JobId;
use model::files::lineage::Lineage;
use notation::rerun::{changes, remove_sheet};
use serde_json::json;

use super::cluster::{BROKEN, Cluster, describe};
use super::texts;
use crate::plan::StepCorrection;
use results::analysis::StepMark;
use results::analysis::form::{VolumeFile, fill};
use results::analysis::given::{Earlier, Given};

const CASES: u64 = 300;
const CORRECTIONS: usize = 6;
/// The name of each step, whether it runs for each sample, and what it takes.
const STEPS: [(&str, bool, &[&str]); 5] = [
    ("index", false, &[]),
    ("align", true, &["@0:out"]),
    ("qc", true, &[]),
    ("call", true, &["@1_{task}:out"]),
    ("report", false, &["@2:out", "@3:out"]),
];

/// What a user has, and wants to run.
#[derive(Default)]
struct User {
    minimum: u32,
    samples: Vec<Sample>,
    /// The places of the files in each upload.
    uploads: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Clone, PartialEq, Debug)]
struct Sample {
    name: String,
    state: &'static str,
    file_version: u64,
    is_in_volume: bool,
}

fn form() -> Form {
    let form = json!({
        "title": "QC",
        "report": "report",
        "fields": [{"name": "MIN", "type": "number"}],
        "samples": [{"name": "reads", "type": "file"}, {"name": "state"}],
    });
    serde_json::from_value(form).unwrap()
}

fn mark(each_sample: bool) -> StepMark {
    StepMark {
        each_sample,
        ..StepMark::default()
    }
}

#[test]
fn corrected_run_equals_a_fresh_one() {
    let only = std::env::var("SEED").ok().map(|seed| seed.parse().unwrap());
    for seed in only.map_or(0..CASES, |seed| seed..seed + 1) {
        let rng = &mut Rng::with_seed(seed);
        let mut user = User::default();
        (0..3).for_each(|_| user.add_sample(rng));
        let mut cluster = user.start();
        for _ in 0..CORRECTIONS {
            let old_minimum = user.minimum;
            let old_samples = user.samples.clone();
            user.edit(rng);
            let first_new = cluster.next_id();
            user.correct(&mut cluster, rng);
            let report = |cluster: &Cluster| texts(cluster, cluster.study.newest(JobId(5)));
            assert_eq!(report(&cluster), report(&user.start()), "SEED={seed}");
            let qc = cluster.results(cluster.study.newest(JobId(3)));
            for (sample, output) in user.samples.iter().zip(qc.values()) {
                let is_unchanged = old_minimum == user.minimum && old_samples.contains(sample);
                let has_run = output.is_some_and(|output| output.run.job >= first_new);
                assert!(!(is_unchanged && has_run), "SEED={seed}: {sample:?}");
            }
        }
    }
}

impl User {
    fn add_sample(&mut self, rng: &mut Rng) {
        let state = if rng.u8(..4) == 0 { BROKEN } else { "good" };
        self.samples.push(Sample {
            name: format!("s{}", rng.u64(..)),
            state,
            file_version: 0,
            is_in_volume: rng.bool(),
        });
    }

    fn edit(&mut self, rng: &mut Rng) {
        let at = rng.usize(..self.samples.len());
        match rng.u8(..8) {
            0 => self.minimum += 1,
            1 => self.add_sample(rng),
            2 if self.samples.len() > 1 => drop(self.samples.remove(at)),
            3 => rng.shuffle(&mut self.samples),
            4 => self.samples[at].is_in_volume ^= true,
            5 => self.samples.iter_mut().for_each(|own| own.state = "good"),
            _ => self.samples[at].file_version += 1,
        }
    }

    /// Uploads the files that `earlier` lacks, and with `sends_all` the others too.
    fn give(&mut self, earlier: &Earlier, sends_all: bool) -> Given {
        let upload = format!("upload {}", self.uploads.len());
        let places = self.uploads.entry(upload.clone()).or_default();
        let mut request = RunRequest::default();
        request
            .values
            .insert("MIN".into(), self.minimum.to_string());
        request.table.columns = ["sample", "reads", "state"].map(String::from).into();
        let mut versions = BTreeMap::new();
        for sample in &self.samples {
            let mut name = format!("{}.fq", sample.name);
            let digest = format!("{:016x}", sample.file_version);
            let place = place_of(&digest, &name);
            if sample.is_in_volume {
                let file = VolumeFile {
                    volume: "nas".into(),
                    path: name.clone(),
                };
                versions.insert(file, sample.file_version);
                name = format!("nas:{name}");
            } else if sends_all || earlier.files.get(&name) != Some(&place) {
                places.insert(place);
                request.files.push(UploadedFile {
                    name: name.clone(),
                    upload: upload.clone(),
                    digest,
                });
            }
            let row = vec![sample.name.clone(), name, sample.state.into()];
            request.table.rows.push(row);
        }
        Given::new(
            &form(),
            &fill(&form(), &request, earlier).unwrap(),
            &versions,
        )
    }

    fn start(&mut self) -> Cluster {
        let given = self.give(&Earlier::default(), true);
        let mut cluster = Cluster::default();
        for (name, each_sample, inputs) in STEPS {
            let mut request = JobRequest {
                name: Some(name.into()),
                results_of: inputs.iter().map(|input| (*input).into()).collect(),
                ..rows(&given, each_sample)
            };
            given.apply(&mark(each_sample), &BTreeSet::new(), &mut request);
            cluster.run(&request, Lineage::default(), JobId(1));
        }
        cluster
    }

    fn correct(&mut self, cluster: &mut Cluster, rng: &mut Rng) {
        let steps = Vec::from_iter((1..=5).map(|job| cluster.study.newest(JobId(job))));
        let align = &cluster.requests[&steps[1]];
        let table = SampleTable {
            columns: align.columns.clone(),
            rows: align.rows.clone(),
        };
        let given = self.give(&Earlier::read(&form(), align, &table), rng.bool());
        let uploads = steps.iter().flat_map(|it| &cluster.requests[it].uploads);
        let uploads = uploads.cloned().collect();
        let mut corrections = Vec::new();
        for (step, (_, each_sample, _)) in steps.into_iter().zip(STEPS) {
            let mut old = cluster.requests[&step].clone();
            remove_sheet(&mut old);
            let mut new = old.clone();
            given.apply(&mark(each_sample), &uploads, &mut new);
            corrections.push(StepCorrection {
                step,
                changes: changes::between(&json!(old), &json!(new), &json!({})),
                uploads: new.uploads,
                inputs: new.inputs,
                sheet: each_sample.then(|| describe(&rows(&given, true)).sheet),
            });
        }
        let plan = cluster.study.clone().plan_run(corrections).unwrap();
        assert_eq!(plan.warnings, [""; 0]);
        for job in plan.jobs.iter().map(|job| &job.request) {
            for row in job.rows.iter().filter(|row| row[3].is_empty()) {
                let mut own = job.uploads.iter().map(|id| &self.uploads[id]);
                assert!(own.any(|places| places.contains(&row[1])), "{row:?}");
            }
        }
        cluster.run_plan(&plan);
    }
}

fn rows(given: &Given, each_sample: bool) -> JobRequest {
    let mut request = JobRequest::default();
    if each_sample {
        request.columns.clone_from(&given.table.columns);
        request.rows.clone_from(&given.table.rows);
    }
    request
}
