//! Samples of uploads, and of the records and commands that refer to them.

use model::command::{ChangeUpload, UploadChange};
use model::files::upload::{
    Attachments, Blob, Content, Digest, Environment, Installed, Part, SoftwarePolicy, Upload,
};
use model::{Command, JobId, Timestamp};

use crate::harness::Samples;
use crate::{fixtures, form};

pub(crate) const ID: Digest = Digest([0; 32]);
const PART: Part = Part {
    blob: Blob {
        digest: Digest([7; 32]),
        size: 70_000,
    },
    entries: 300,
};

fn installed() -> Installed {
    Installed {
        architecture: "x86_64".into(),
        packages: "six==1.16.0".into(),
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let create = |content| UploadChange::Create {
        name: "proj".into(),
        content,
        parts: vec![PART],
    };
    let changes = [
        create(Content::Files),
        create(Content::Entries),
        UploadChange::Complete,
        UploadChange::Remove,
        UploadChange::Build {
            name: "uv.lock".into(),
            spec: fixtures::spec().into(),
        },
        UploadChange::Built {
            build: JobId(300),
            installed: installed(),
            parts: vec![PART],
        },
        UploadChange::SetLost {
            is_lost: true,
            build: Some(JobId(300)),
        },
    ];
    let changes = changes.map(|change| {
        Command::ChangeUpload(Box::new(ChangeUpload {
            user: "alice".into(),
            id: ID,
            change,
        }))
    });
    let policy = SoftwarePolicy {
        default_image: Some("debian:12".into()),
        build_volume: Some("tools".into()),
        ..SoftwarePolicy::default()
    };
    changes
        .into_iter()
        .chain([
            Command::SetSoftwarePolicy(policy.into()),
            Command::ExpireBy(Timestamp(1_500_000_000_000)),
        ])
        .collect()
}

pub(crate) fn records(samples: &mut Samples, name: &str) {
    let environment = Environment {
        build: JobId(300),
        image: "debian:12".into(),
        installed: installed(),
    };
    let upload = Upload {
        name: "uv.lock".into(),
        content: Content::Environment(environment.into()),
        parts: vec![PART].into(),
        is_complete: true,
        used_at: Timestamp(1_500_000_000_000),
        lost_at: None,
    };
    samples.put(name, &upload, &form());
    let lost = Upload {
        is_complete: false,
        lost_at: Some(Timestamp(1_600_000_000_000)),
        ..upload
    };
    samples.put("upload.lost", &lost, &form());
    let mut spec = fixtures::spec();
    spec.attachments = Some(
        Attachments {
            files: vec![ID],
            entries: Some(Digest([1; 32])),
            columns: vec!["sample".into()],
            environment: Some(Digest([2; 32])),
            build: Some(JobId(300)),
            is_build: true,
            lineage: None,
            images: None,
        }
        .into(),
    );
    samples.put("spec.attachments", &spec, &form());
    let mut template = fixtures::template();
    template.uploads.push(ID);
    samples.put("template.uploads", &template, &form());
}

pub(crate) fn lineage(samples: &mut Samples, name: &str) {
    use model::files::lineage::{Lineage, Relatives};
    let relatives = Relatives {
        original: Some(JobId(7)),
        repairs: vec![JobId(300)],
        consumers: vec![JobId(301)],
        edited_before: Some(JobId(302)),
        ..Relatives::default()
    };
    samples.put(name, &relatives, &form());
    let lineage = Lineage {
        rerun_of: Some(JobId(6)),
        repairs: Some(JobId(7)),
        sheet: Some("s.csv".into()),
        script: Some("qc.py".into()),
        script_digest: None,
        folder: None,
        planned: None,
        records_readings: false,
        inputs: ["3:out", "3_1:a:b", "@0_{task}:c"]
            .map(|text| text.parse().unwrap())
            .into(),
        allows_missing: true,
        keep: vec!["out".into()],
        ..Lineage::default()
    };
    let attachments = Attachments {
        lineage: Some(lineage.into()),
        ..Attachments::default()
    };
    samples.put("attachments.lineage", &attachments, &form());
    let lenient = Lineage {
        allows_failed: true,
        allows_empty: true,
        passes_on: true,
        ..Lineage::default()
    };
    samples.put("lineage.passes_on", &lenient, &form());
    let group: model::files::lineage::ResultInput = "7_{row.sample}:out".parse().unwrap();
    samples.put("result_input.group", &group, &form());
    let mut staging = model::files::staging::Staging::default();
    staging.names_rows = true;
    samples.put("staging.names_rows", &staging, &form());
    crate::image_fixtures::records(samples);
    crate::published_fixtures::records(samples);
    crate::availability_fixtures::records(samples);
    corrections(samples);
    analyses(samples);
}

fn analyses(samples: &mut Samples) {
    use model::files::lineage::Relatives;
    use model::files::staging::Input;
    let mut template = fixtures::template();
    template.offer = Some(model::jobs::template::Offer {
        projects: ["lab".into()].into(),
    });
    samples.put("template.offer", &template, &form());
    let relatives = Relatives {
        title: Some("Livers".into()),
        ..Relatives::default()
    };
    samples.put("relatives.title", &relatives, &form());
    let change = model::command::ResultsChange::SetTitle("Livers".into());
    samples.put("results.set_title", &change, &form());
    let input = Input {
        source: "nas/{row.mate}".into(),
        optional: true,
        only_file: true,
        ..Input::default()
    };
    samples.put("input.optional", &input, &form());
}

fn corrections(samples: &mut Samples) {
    use model::files::lineage::{Lineage, Relatives};
    let relatives = Relatives {
        corrects: Some(JobId(5)),
        corrected_by: Some(JobId(303)),
        inherits_from: [JobId(6)].into(),
        heirs: vec![JobId(304)],
        readings: vec![reading()],
        has_lost_readings: true,
        reruns: vec![JobId(9)],
        ..Relatives::default()
    };
    samples.put("relatives.corrected", &relatives, &form());
    let mut planned = model::files::repetition::Planned {
        accepts: false,
        horizon: JobId(9),
        corrects: Some(JobId(5)),
        part_number: Some(1),
        delegated: vec![4.into()],
        inherited: Vec::new(),
    };
    planned.inherit(2, JobId(6).task_at(3));
    let lineage = Lineage {
        sheet_format: Some(r#"{"kind":"lines"}"#.into()),
        script_digest: Some(Digest([7; 32])),
        folder: Some("9f".into()),
        planned: Some(planned.into()),
        records_readings: true,
        ..Lineage::default()
    };
    samples.put("lineage.planned", &lineage, &form());
}

pub(crate) fn reading() -> model::files::repetition::Reading {
    model::files::repetition::Reading {
        input: 1,
        tasks: 2.into(),
        sources: Some(vec![JobId(8)]),
    }
}
