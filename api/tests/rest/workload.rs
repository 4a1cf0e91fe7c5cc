//! A head at cluster version 2, on which tests decide where tasks run and how they end.

use model::command::{Command, CommitPlan, Placement, UpdateAttempts};
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{Outcome, StartInfo};
use model::store::ReplicatedStore;
use model::{Bytes, JobId, NodeId, TaskId};
use serde_json::Value;

use crate::multi_tenancy::submit;
use crate::support::TestHead;

pub async fn submitted(head: &TestHead, user: &str, job: Value) -> JobId {
    JobId(
        submit(head, user, job).await.expect(201)["id"]
            .as_u64()
            .unwrap(),
    )
}

pub async fn start_on(head: &TestHead, task: TaskId, node: NodeId, digest: &str) {
    let placements = vec![Placement {
        task,
        node,
        deadline: None,
    }];
    head.apply(Command::CommitPlan(CommitPlan {
        placements,
        ..CommitPlan::default()
    }))
    .await;
    report(
        head,
        task,
        AttemptEvent::Running(StartInfo {
            at: head.store.read().now(),
            image_digest: digest.into(),
            ..StartInfo::default()
        }),
    )
    .await;
}

/// Ends a task one second from now.
pub async fn end(head: &TestHead, task: TaskId, outcome: Outcome, peak_mib: u64) {
    head.store.advance(1_000);
    let mut exit = ExitReport::without_start(
        head.store.read().now().plus(model::Millis(1_000)),
        outcome,
        "",
    );
    exit.usage.memory_peak = Bytes::mebi(peak_mib);
    report(head, task, AttemptEvent::Exited(exit)).await;
}

pub async fn report(head: &TestHead, task: TaskId, event: AttemptEvent) {
    let state = head.store.read();
    let attempt = state.task(task).unwrap().1.attempt().unwrap();
    let updates = vec![(
        attempt.node,
        StatusUpdate {
            attempt: task.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
            event,
        },
    )];
    head.apply(Command::UpdateAttempts(UpdateAttempts { updates }))
        .await;
    head.store.read().check().unwrap();
}
