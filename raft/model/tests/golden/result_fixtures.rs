//! Samples of kept and shared jobs, and of the blobs of their copies.

use model::command::{ChangeResults, CopyStep, RepairStep, ResultsChange};
use model::files::kept::index::{
    CopyRoot, Entry, EntryKind, Manifest, Omission, StoredFile, TaskEntry,
};
use model::files::kept::{
    CopyLocation, CopySummary, Damage, KeepRequest, KeepStatus, KeptCopy, KeptJob, Outlook, Recipe,
    Trimmed,
};
use model::files::record::Attributes;
use model::files::share::Share;
use model::files::upload::{Blob, Content, Digest, SoftwarePolicy};
use model::history::{JobHistory, SetAside};
use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use model::jobs::task::FinishedTask;
use model::{Bytes, Command, JobId, LogIndex, NodeId, Timestamp};

use crate::harness::{Samples, variants};
use crate::{fixtures, form};

const BLOB: Blob = Blob {
    digest: Digest([7; 32]),
    size: 70_000,
};
const TRIMMED: Trimmed = Trimmed {
    files: true,
    logs: false,
};
const DRAFT: LogIndex = LogIndex(900);

fn request() -> KeepRequest {
    KeepRequest {
        on_volume: None,
        name: "qc".into(),
        paths: vec!["out".into()],
        uploads: vec![Digest([1; 32])],
    }
}

fn summary() -> CopySummary {
    CopySummary {
        published: Default::default(),
        manifest: vec![BLOB],
        size: Bytes(80_000),
        files: 3,
        empty_paths: vec!["typo".into()],
        gap: Some("down".into()),
        recipe: None,
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let changes = [
        ResultsChange::Keep(request()),
        ResultsChange::Release,
        ResultsChange::Share {
            step: None,
            guest: "bob".into(),
            name: "qc".into(),
        },
        ResultsChange::Unshare("bob".into()),
        ResultsChange::Withdraw(vec!["out".into()]),
        ResultsChange::Edit,
        ResultsChange::Trim(TRIMMED),
        ResultsChange::ReleaseInputs,
        ResultsChange::Read(crate::upload_fixtures::reading()),
    ];
    let changes = changes.map(|change| {
        Command::ChangeResults(Box::new(ChangeResults {
            user: "alice".into(),
            job: JobId(7),
            change,
        }))
    });
    let steps = [
        CopyStep::Begin { is_in_bucket: true },
        CopyStep::Batch(DRAFT, vec![BLOB]),
        CopyStep::Finish(DRAFT, summary(), vec![NodeId(4)]),
        CopyStep::OverQuota(DRAFT, Bytes(5)),
        CopyStep::Fail(DRAFT, "full".into()),
        CopyStep::Deleted(DRAFT),
    ];
    let steps = steps.map(|step| Command::RecordCopy(JobId(7), step.into()));
    [
        &changes[..],
        &steps,
        &repairs(),
        &[Command::SetAside(set_aside()), Command::DropSetAside],
        &[Command::SetDefaultProject("alice".into(), "lab".into())],
    ]
    .concat()
}

pub(crate) fn kept(samples: &mut Samples, name: &str) {
    let location = CopyLocation {
        id: DRAFT,
        is_in_bucket: true,
        batches: 2,
    };
    let kept = KeptJob {
        owner: "alice".into(),
        request: request(),
        status: KeepStatus::Done,
        copy: Some(KeptCopy {
            location,
            at: Timestamp(1_500),
            summary: summary(),
        }),
        draft: Some(location),
        discarded: vec![LogIndex(800)],
        relatives: Some(Default::default()),
        ..KeptJob::default()
    };
    samples.put(name, &kept, &form());
    version_4(samples, kept);
    samples.put(
        "kept.batch",
        &(location.batch_id(JobId(7), 1), Content::Results),
        &form(),
    );
    samples.put(
        "kept.quota",
        &SoftwarePolicy {
            keep_quota: Some(Bytes(9)),
            ..SoftwarePolicy::default()
        },
        &form(),
    );
    let all = [
        KeepStatus::Pending,
        KeepStatus::Done,
        KeepStatus::AwaitsNodes(vec![NodeId(4)]),
        KeepStatus::OverQuota(Bytes(5)),
        KeepStatus::Failed("full".into()),
        KeepStatus::Removed,
    ];
    samples.put_all(
        variants!(KeepStatus: Pending, Done, AwaitsNodes, OverQuota, Failed, Removed),
        &all,
        &form(),
    );
    samples.put(
        "kept.manifest",
        &Manifest {
            job: job(),
            data: vec![BLOB],
            entries: vec![(1, "work".into(), BLOB)],
            tasks: vec![(3, BLOB)],
        },
        &form(),
    );
    samples.put(
        "kept.tasks",
        &vec![TaskEntry {
            index: 3,
            record: None,
            attempt: 2,
            trees: vec![("work".into(), 1)],
            ..TaskEntry::default()
        }],
        &form(),
    );
    let file = StoredFile {
        start: 5,
        size: 6,
        modified_ms: 7,
        is_executable: true,
        mode: Some(0o700),
        ..StoredFile::default()
    };
    let kinds = [
        EntryKind::File(file),
        EntryKind::Directory,
        EntryKind::Link("b".into()),
        EntryKind::Unreadable("denied".into()),
    ];
    samples.put(
        "kept.entries",
        &Vec::from(kinds.map(|kind| Entry {
            is_uploaded: true,
            tree: 1,
            path: "work/a".into(),
            kind,
            attributes: None,
        })),
        &form(),
    );
}

pub(crate) fn share(samples: &mut Samples, name: &str) {
    samples.put(
        name,
        &Share {
            step: None,
            name: "qc".into(),
            guests: ["bob".into()].into(),
        },
        &form(),
    );
}

fn job() -> FinishedJob {
    FinishedJob {
        id: JobId(7),
        owner: "alice".into(),
        submitted_at: Timestamp(1),
        finished_at: Timestamp(2),
        started_at: None,
        spec: fixtures::spec().into(),
        cancel: None,
        outcome: Outcome::Succeeded,
        attempts: Vec::new(),
        message: String::new(),
        array: None,
    }
}

pub(crate) fn set_aside() -> Vec<SetAside> {
    let task = FinishedTask {
        id: JobId(7).task_at(3),
        finished_at: Timestamp(2),
        attempts: Vec::new(),
        cancel: None,
    };
    let records = [JobHistory::Job(job().into()), JobHistory::Task(task)];
    records
        .map(|record| SetAside {
            owner: "alice".into(),
            record,
        })
        .into()
}

fn root() -> CopyRoot {
    let recipe = Some(Recipe {
        paths: vec!["out".into()],
        content: Digest([2; 32]),
        has_targets: true,
    });
    CopyRoot {
        owner: "alice".into(),
        paths: vec!["out".into()],
        copy: KeptCopy {
            summary: CopySummary {
                recipe,
                ..summary()
            },
            ..KeptCopy::default()
        },
    }
}

fn repairs() -> [Command; 6] {
    let steps = [
        RepairStep::Damaged(DRAFT, "gone".into()),
        RepairStep::Intact(DRAFT),
        RepairStep::Begin { is_in_bucket: true },
        RepairStep::Finish(DRAFT, root().copy.summary),
        RepairStep::Fail(DRAFT, Damage::new("down".into())),
        RepairStep::Adopt(root().into()),
    ];
    steps.map(|step| Command::RecordRepair(JobId(7), step.into()))
}

fn version_4(samples: &mut Samples, kept: KeptJob) {
    let kept = KeptJob {
        damage: Some(Damage::new("gone".into())),
        trimmed: TRIMMED,
        has_released_inputs: true,
        ..kept
    };
    samples.put("kept.damaged", &kept, &form());
    samples.put("kept.root", &root(), &form());
    samples.put_all(
        variants!(Outlook: Repairing, Lost, NodesDiffer),
        &[Outlook::Repairing, Outlook::Lost, Outlook::NodesDiffer],
        &form(),
    );
    let omissions = [
        Omission::Script,
        Omission::Input,
        Omission::FirstInput,
        Omission::InputsBelow,
        Omission::Other,
        Omission::OthersBelow,
        Omission::Evicted,
    ];
    samples.put_all(
        variants!(Omission: Script, Input, FirstInput, InputsBelow, Other, OthersBelow, Evicted),
        &omissions,
        &form(),
    );
    let task = TaskEntry {
        outline: Some(2),
        partial: Some(vec!["work/in".into()]),
        sample: Some("liver".into()),
        ..TaskEntry::default()
    };
    samples.put("kept.tasks.outlined", &vec![task], &form());
    let file = StoredFile {
        first_digest: Some(Digest([3; 32])),
        last_digest: Some(Digest([4; 32])),
        ..StoredFile::default()
    };
    let attributes = Attributes {
        kind: primitives::FileKind::Link,
        size: 1,
        modified_ms: 2,
        mode: 3,
        uid: 4,
        gid: 5,
        target: Some("b".into()),
        version: 6,
        is_denied: true,
        leads_to_input: true,
        origin: Some(model::files::record::Origin {
            job: JobId(7),
            index: Some(8),
            is_uploaded: true,
        }),
    };
    let entries = [EntryKind::File(file), EntryKind::NotKept(Omission::Input)].map(|kind| Entry {
        tree: 1,
        path: "work/a".into(),
        kind,
        is_uploaded: false,
        attributes: Some(attributes.clone()),
    });
    samples.put("kept.entries.described", &Vec::from(entries), &form());
}
