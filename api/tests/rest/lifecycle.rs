//! Tests of when jobs end and start again: gangs, lost nodes, `--no-requeue` and quotas.

use model::command::{CommitPlan, UpdateNodeStatus};
use model::jobs::assignment::AttemptEvent;
use model::jobs::attempt::Outcome::{Cancelled, Failed, OutOfMemory, Succeeded};
use model::nodes::{NodeRole, NodeStatus};
use model::store::ReplicatedStore;
use model::{Command, JobId, NodeId};
use serde_json::{Value, json};

use crate::multi_tenancy::{put, submit};
use crate::support::TestHead;
use crate::why::get;
use crate::workload::{end, report, start_on, submitted};

const MIB: u64 = 1 << 20;

async fn show(head: &TestHead, id: impl std::fmt::Display) -> Value {
    get(head, "admin", &format!("/jobs/{id}")).await
}

/// Makes two plans: dependents and prefetched tasks need the result of the first.
async fn schedule(head: &TestHead) {
    for _ in 0..2 {
        let state = head.store.read();
        let mut plan = scheduler::plan(&state, &[].into(), state.now());
        plan.prefetches = scheduler::prefetch::plan(&state, state.now());
        head.apply(Command::CommitPlan(plan)).await;
    }
}

async fn mark_down(head: &TestHead, node: NodeId) {
    let nodes = vec![(node, NodeStatus::Down)];
    head.apply(Command::UpdateNodeStatus(UpdateNodeStatus { nodes }))
        .await;
}

async fn post(head: &TestHead, id: JobId, action: &str) {
    let response = head
        .request("op", "POST", &format!("/jobs/{id}/{action}"), "{}")
        .await;
    assert!(response.status.is_success(), "{}", response.json());
}

/// Starts a gang of two ranks, and returns it with a job that waits for its failure.
async fn running_gang(head: &TestHead, first_node_only: bool) -> (JobId, JobId) {
    head.join("n2", NodeRole::Worker).await;
    let gang = submitted(
        head,
        "alice",
        json!({"nodes": 2, "first_node_only": first_node_only}),
    )
    .await;
    let next = submitted(
        head,
        "alice",
        json!({"dependency": format!("afternotok:{gang}")}),
    )
    .await;
    schedule(head).await;
    for rank in 0..2 {
        report(
            head,
            gang.task_at(rank),
            AttemptEvent::Running(Default::default()),
        )
        .await;
    }
    (gang, next)
}

fn node_of(head: &TestHead, gang: JobId, rank: u32) -> NodeId {
    let state = head.store.read();
    state
        .task(gang.task_at(rank))
        .unwrap()
        .1
        .attempt()
        .unwrap()
        .node
}

#[tokio::test]
async fn gang_ends_only_when_its_lost_node_has_confirmed_the_stop_or_is_marked_lost() {
    for (lost, returns) in [(0, true), (0, false), (1, true), (1, false)] {
        let head = TestHead::new().await;
        let (gang, next) = running_gang(&head, true).await;
        mark_down(&head, node_of(&head, gang, lost)).await;
        assert_eq!(
            show(&head, gang.task_at(1 - lost)).await["state"],
            "stopping"
        );
        end(&head, gang.task_at(1 - lost), Cancelled, 1).await;
        schedule(&head).await;
        assert_eq!(
            show(&head, gang).await["state"],
            "unknown",
            "rank {lost} may still run"
        );
        assert_eq!(show(&head, next).await["reason_code"], "Dependency");
        if returns {
            end(&head, gang.task_at(lost), Cancelled, 1).await;
        } else {
            post(&head, gang, "mark-lost").await;
        }
        assert_eq!(show(&head, gang).await["state"], "node_failed");
        schedule(&head).await;
        assert_eq!(show(&head, next).await["state"], "starting");
    }
}

#[tokio::test]
async fn gang_that_was_cancelled_or_has_succeeded_waits_for_its_lost_node_too() {
    for (outcome, expected) in [(Cancelled, "cancelled"), (Succeeded, "succeeded")] {
        let head = TestHead::new().await;
        let (gang, _) = running_gang(&head, true).await;
        if outcome == Cancelled {
            post(&head, gang, "cancel").await;
        }
        end(&head, gang.task_at(0), outcome, 1).await;
        mark_down(&head, node_of(&head, gang, 1)).await;
        assert_eq!(show(&head, gang).await["state"], "unknown");
        post(&head, gang, "mark-lost").await;
        assert_eq!(show(&head, gang).await["state"], expected);
    }
}

#[tokio::test]
async fn gang_ends_without_its_node_while_heads_of_version_2_may_apply_the_log() {
    let head = TestHead::of_version(2).await;
    let (gang, _) = running_gang(&head, true).await;
    mark_down(&head, node_of(&head, gang, 0)).await;
    end(&head, gang.task_at(1), Cancelled, 1).await;
    assert_eq!(show(&head, gang).await["state"], "node_failed");
}

#[tokio::test]
async fn killed_rank_stops_the_others_and_gives_the_gang_its_state() {
    for first_node_only in [false, true] {
        let head = TestHead::new().await;
        let (gang, next) = running_gang(&head, first_node_only).await;
        end(&head, gang.task_at(1), OutOfMemory, 1).await;
        assert_eq!(show(&head, gang.task_at(0)).await["state"], "stopping");
        assert_eq!(show(&head, next).await["reason_code"], "Dependency");
        end(&head, gang.task_at(0), Cancelled, 1).await;
        assert_eq!(show(&head, gang).await["state"], "out_of_memory");
    }
}

#[tokio::test]
async fn no_requeue_keeps_automatic_memory_from_starting_a_task_twice() {
    for (requeue, expected) in [(None, "pending"), (Some(false), "out_of_memory")] {
        let head = TestHead::new().await;
        let earlier = submitted(&head, "alice", json!({})).await.task();
        start_on(&head, earlier, head.node, "").await;
        end(&head, earlier, Succeeded, 100).await;
        let job = json!({"auto_memory": true, "memory_bytes": 4096 * MIB, "requeue": requeue});
        let response = submit(&head, "alice", job).await.expect(201);
        assert_eq!(response["auto_memory"] == true, requeue.is_none());
        let task = JobId(response["id"].as_u64().unwrap()).task();
        start_on(&head, task, head.node, "").await;
        assert_eq!(show(&head, task).await["memory_bytes"], 480 * MIB);
        end(&head, task, OutOfMemory, 500).await;
        let shown = show(&head, task).await;
        assert_eq!(shown["state"], expected, "{requeue:?}");
        assert_eq!(shown["spec"]["requeue"], false, "as in 0.2.0");
        assert_eq!(
            shown["message"].to_string().contains("--no-requeue"),
            requeue == Some(false)
        );
    }
}

#[tokio::test]
async fn automatic_memory_waits_for_a_quota_that_fails_other_jobs() {
    let head = TestHead::new().await;
    let mut policy = get(&head, "admin", "/policy").await;
    policy["jobs"]["on_quota_exceeded"] = json!("fail");
    put(&head, "/policy", &policy).await;
    put(
        &head,
        "/users/alice/quota",
        &json!({"memory_bytes": 700 * MIB}),
    )
    .await;
    let job = json!({"memory_bytes": 400 * MIB, "auto_memory": true, "array": "0-1"});
    let auto = submitted(&head, "alice", job).await;
    schedule(&head).await;
    let fixed = submitted(&head, "alice", json!({"memory_bytes": 500 * MIB})).await;
    schedule(&head).await;
    // The plan of a class names all its jobs.
    let plan = CommitPlan {
        over_quota: vec![auto],
        ..CommitPlan::default()
    };
    head.apply(Command::CommitPlan(plan)).await;
    assert_eq!(show(&head, fixed).await["state"], "quota_exceeded");
    assert_eq!(show(&head, auto.task_at(1)).await["reason_code"], "Quota");
}

#[tokio::test]
async fn lost_node_counts_with_its_prefetched_tasks_and_is_the_first_suspect() {
    let head = TestHead::new().await;
    let array = submitted(&head, "alice", json!({"cpu": 4, "array": "0-299"})).await;
    let prefetched = || head.store.read().job(array).unwrap().prefetched_count();
    let mut done = 0;
    loop {
        schedule(&head).await;
        if prefetched() > 0 {
            break;
        }
        let outcome = if done == 0 { Failed } else { Succeeded };
        end(&head, array.task_at(done), outcome, 1).await;
        done += 1;
    }
    let (lost, waiting) = (1 + prefetched(), array.task_at(done + 1));
    let why = get(&head, "admin", &format!("/jobs/{waiting}/why")).await;
    assert_eq!(
        why["blockers"][0]["reason"],
        show(&head, waiting).await["reason"]
    );
    assert!(
        why["start_unknown"]
            .as_str()
            .unwrap()
            .contains("tasks before it")
    );

    mark_down(&head, head.node).await;
    let listed = get(&head, "alice", "/jobs").await["items"][0].clone();
    for job in [show(&head, array).await, listed] {
        let groups = job["array"]["states"].as_array().unwrap();
        let unknown = groups.iter().find(|group| group["state"] == "unknown");
        assert_eq!(unknown.unwrap()["count"], lost, "unknown tasks");
        assert!(
            job["reason"]
                .as_str()
                .unwrap()
                .starts_with("the node is down (n1)")
        );
    }
    assert_eq!(show(&head, waiting).await["state"], "unknown");
    assert_eq!(
        get(&head, "admin", &format!("/jobs/{waiting}/why")).await["pending"],
        false
    );

    post(&head, array, "mark-lost").await;
    let diagnosis = get(&head, "alice", &format!("/jobs/{array}/diagnosis")).await;
    let message = format!(
        "n1 was lost with {lost} of {} failed tasks; it had reported no start for {lost} of them",
        lost + 1
    );
    assert_eq!(
        diagnosis["suspects"],
        json!([{"code": "node", "message": message}])
    );
}
