//! Samples of checkpoints, and of all that carries them.

use model::command::{ResultsChange, UploadChange};
use model::files::checkpoint::{Archive, CheckpointSpec, Standing, TaskCheckpoints, WriterEnd};
use model::files::results::Results;
use model::files::staging::{Staging, StagingAccess};
use model::files::upload::{Blob, Content, Digest, Part};
use model::id::AttemptRef;
use model::{FencingToken, JobId, Millis, Timestamp};

use crate::form;
use crate::harness::Samples;

pub(crate) fn put(samples: &mut Samples, name: &str) {
    let writer = AttemptRef {
        attempt: JobId(7).task_at(3).attempt(2),
        fencing_token: FencingToken(400),
    };
    let digest = Digest([5; 32]);
    let archive = |is_on_volume| {
        Ok(Archive {
            digest,
            bytes: 1_536,
            is_on_volume,
        })
    };
    let mut record = TaskCheckpoints {
        folder: "7_3".into(),
        unused_since: Some(Timestamp(9)),
        ..TaskCheckpoints::default()
    };
    record.record(writer, WriterEnd::Clean, archive(false));
    record.record(writer, WriterEnd::Killed, archive(true));
    record.record(writer, WriterEnd::Killed, Err("late".into()));
    record.offered = Some(digest);
    samples.put(name, &record, &form());

    let mut staging = Staging::default();
    staging.checkpoint = Some(CheckpointSpec {
        resumed_tasks: Default::default(),
        path: "state".into(),
        copy_time: Millis(300),
        resumes: Some(JobId(6)),
    });
    let mut handover = record.handover(|_| true);
    handover.loss = Some("late".into());
    let access = StagingAccess {
        handover: Some(handover),
        ..StagingAccess::default()
    };
    samples.put("checkpoints.assignment", &(staging, access), &form());

    let reports = [archive(true), Err("late".into())].map(|saved| Results {
        checkpoint: Some(saved),
        ..Results::default()
    });
    samples.put("checkpoints.reports", &reports, &form());

    let blob = Blob { digest, size: 9 };
    let offer = UploadChange::OfferCheckpoint(writer, vec![Part { blob, entries: 0 }]);
    samples.put("checkpoints.offer", &offer, &form());
    samples.put("checkpoints.content", &Content::Checkpoint, &form());
    samples.put(
        "checkpoints.removal",
        &ResultsChange::RemoveCheckpoints,
        &form(),
    );
    let standings = [
        Standing::Current { is_stopped: true },
        Standing::Ended(vec![writer.fencing_token]),
        Standing::Unknown,
    ];
    samples.put(
        "checkpoints.standings",
        &(Content::Checkpoint, WriterEnd::Failed, standings),
        &form(),
    );
}
