//! Samples of studies, and of all that carries them.

use model::JobId;
use model::command::SubmitJobs;
use model::files::lineage::Lineage;
use model::files::upload::Digest;
use model::jobs::dependency::Parent;
use model::jobs::study::{Study, StudyChange, StudyStep};

use crate::form;
use crate::harness::Samples;

pub(crate) fn put(samples: &mut Samples, name: &str) {
    let study = Study {
        version: 2,
        changed_at: model::Timestamp(1_700_000_000_000),
        steps: vec![("align".into(), JobId(7))],
        keys: Digest([5; 32]),
        uploads: vec![Digest([6; 32])],
    };
    samples.put(name, &study, &form());
    let change = StudyChange {
        name: "cohort".into(),
        replaces: Some(study.keys),
        keys: Some(Digest([4; 32])),
        steps: vec![("align".into(), Parent::Job(JobId(7)))],
        uploads: study.uploads,
    };
    let submit = SubmitJobs {
        by: "alice".into(),
        key: None,
        specs: Vec::new(),
        finished_parents: Default::default(),
        study: Some(change.into()),
    };
    samples.put("study.change", &submit, &form());
    let lineage = Lineage {
        step: Some(StudyStep {
            study: "cohort".into(),
            named_by: Some(vec!["sample".into()]),
            inputs_as_of: [("raw".into(), 300)].into(),
        }),
        ..Lineage::default()
    };
    samples.put("study.step", &lineage, &form());
}
