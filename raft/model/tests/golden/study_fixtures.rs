//! Samples of studies, and of all that carries them.

use model::JobId;
use model::cluster::policy::Volume;
use model::command::SubmitJobs;
use model::files::checkpoint::CheckpointSpec;
use model::files::lineage::Lineage;
use model::files::repetition::Planned;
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
        sources: vec![JobId(3)],
        adopted: vec![JobId(2)],
    };
    samples.put(name, &study, &form());
    let mut volume = Volume::default();
    volume.nodes.trusts_times = true;
    samples.put(&format!("{name}/TrustedVolume"), &volume, &form());
    let change = StudyChange {
        name: "cohort".into(),
        replaces: Some(study.keys),
        keys: Some(Digest([4; 32])),
        steps: vec![("align".into(), Parent::Job(JobId(7)))],
        uploads: study.uploads,
        sources: study.sources,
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
            written_inputs: vec!["raw/index".into()],
            is_partial: true,
            watch: vec!["raw/{row.file}".into()],
            row_upload: Some(Digest([4; 32])),
        }),
        allows_outdated: true,
        batch_file: Some(("study.yaml".into(), Digest([3; 32]))),
        ..Lineage::default()
    };
    samples.put("study.step", &lineage, &form());
    let relatives = model::files::lineage::Relatives {
        edited_tasks: [(3, JobId(9))].into(),
        ..Default::default()
    };
    samples.put("study.edited_tasks", &relatives, &form());
    let step = Some(model::jobs::study::StepName {
        study: "cohort".into(),
        step: "report".into(),
    });
    let share = model::files::share::Share {
        step: step.clone(),
        ..Default::default()
    };
    samples.put("study.share", &share, &form());
    let change = model::command::ResultsChange::Share {
        guest: "bob".into(),
        name: "report".into(),
        step,
    };
    samples.put("study.share_step", &change, &form());
    let change = model::command::ResultsChange::EditTask(3);
    samples.put("study.edit_task", &change, &form());
    let results = model::files::results::Results {
        inputs: Some(model::files::fingerprint::InputsDigest::default().then([5; 16])),
        output_marks: vec![6],
        ..Default::default()
    };
    samples.put("study.inputs_digest", &results, &form());
    let planned = Planned {
        accepts: true,
        ..Planned::default()
    };
    samples.put("study.accepts", &planned, &form());
    let checkpoint = CheckpointSpec {
        path: "state".into(),
        copy_time: model::Millis(1_000),
        resumes: Some(JobId(7)),
        resumed_tasks: [(1, 2)].into(),
    };
    samples.put("study.resumed_tasks", &checkpoint, &form());
}
