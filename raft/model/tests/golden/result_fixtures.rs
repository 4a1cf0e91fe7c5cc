//! Samples of kept and shared jobs, and of the blobs of their copies.

use model::command::{ChangeResults, CopyStep, ResultsChange};
use model::files::kept::index::{Entry, EntryKind, Manifest, StoredFile, TaskEntry};
use model::files::kept::{CopyLocation, CopySummary, KeepRequest, KeepStatus, KeptCopy, KeptJob};
use model::files::share::Share;
use model::files::upload::{Blob, Content, Digest, SoftwarePolicy};
use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use model::{Bytes, Command, JobId, LogIndex, NodeId, Timestamp};

use crate::harness::{Samples, variants};
use crate::{fixtures, form};

const BLOB: Blob = Blob {
    digest: Digest([7; 32]),
    size: 70_000,
};
const DRAFT: LogIndex = LogIndex(900);

fn request() -> KeepRequest {
    KeepRequest {
        name: "qc".into(),
        paths: vec!["out".into()],
        uploads: vec![Digest([1; 32])],
    }
}

fn summary() -> CopySummary {
    CopySummary {
        manifest: vec![BLOB],
        size: Bytes(80_000),
        files: 3,
        empty_paths: vec!["typo".into()],
        gap: Some("down".into()),
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let changes = [
        ResultsChange::Keep(request()),
        ResultsChange::Release,
        ResultsChange::Share {
            guest: "bob".into(),
            name: "qc".into(),
        },
        ResultsChange::Unshare("bob".into()),
        ResultsChange::Withdraw(vec!["out".into()]),
        ResultsChange::Edit,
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
    };
    samples.put(name, &kept, &form());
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
    let job = FinishedJob {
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
    };
    samples.put(
        "kept.manifest",
        &Manifest {
            job,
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
        }],
        &form(),
    );
    let file = StoredFile {
        start: 5,
        size: 6,
        modified_ms: 7,
        is_executable: true,
        mode: Some(0o700),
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
        })),
        &form(),
    );
}

pub(crate) fn share(samples: &mut Samples, name: &str) {
    samples.put(
        name,
        &Share {
            name: "qc".into(),
            guests: ["bob".into()].into(),
        },
        &form(),
    );
}
