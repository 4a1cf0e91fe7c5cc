//! Tests of automatic memory and time.

use model::jobs::assignment::AttemptEvent;
use model::jobs::attempt::Outcome::{OutOfMemory, Succeeded};
use model::jobs::control::ControlEvent;
use model::store::ReplicatedStore;
use model::{Bytes, Command, TaskId};
use serde_json::{Value, json};

use crate::multi_tenancy::{put, submit};
use crate::support::TestHead;
use crate::why::get;
use crate::workload::{end, report, start_on, submitted};

const GIB: u64 = 1 << 30;

async fn show(head: &TestHead, id: impl std::fmt::Display) -> Value {
    get(head, "admin", &format!("/jobs/{id}")).await
}

async fn mib(head: &TestHead, id: impl std::fmt::Display) -> u64 {
    show(head, id).await["memory_bytes"].as_u64().unwrap() >> 20
}

async fn run(head: &TestHead, task: TaskId, peak_mib: u64) {
    start_on(head, task, head.node, "").await;
    end(head, task, Succeeded, peak_mib).await;
}

/// Returns what the task has after its request.
async fn need(head: &TestHead, task: TaskId, used_mib: u64) -> u64 {
    report(
        head,
        task,
        AttemptEvent::Control(ControlEvent::MemoryNeeded(Bytes::mebi(used_mib))),
    )
    .await;
    mib(head, task).await
}

#[tokio::test]
async fn jobs_are_sized_by_similar_ones_of_their_user_and_arrays_by_their_own_tasks() {
    let head = TestHead::new().await;
    let fixed = submitted(&head, "alice", json!({"name": "STAR (liver)"})).await;
    let mut pending = Vec::new();
    for (user, name, image, expected) in [
        ("alice", "STAR (lung)", "debian:12", 480),
        ("bob", "STAR (lung)", "debian:12", 4096),
        ("alice", "SORT (liver)", "debian:12", 4096),
        ("alice", "STAR (lung)", "debian:13", 4096),
    ] {
        let job = json!({"name": name, "image": image, "auto_memory": true,
            "memory_bytes": 4 * GIB});
        pending.push((submitted(&head, user, job).await, expected));
    }
    run(&head, fixed.task(), 100).await;
    for (id, expected) in pending {
        assert_eq!(mib(&head, id).await, expected);
        assert_eq!(show(&head, id).await["spec"]["memory_bytes"], 4 * GIB);
    }
    let job = json!({"name": "STAR", "auto_memory": true, "array": "0-9"});
    let array = submitted(&head, "alice", job).await;
    assert_eq!(show(&head, array).await["sizing"]["basis"]["job"], fixed.0);
    start_on(&head, array.task_at(9), head.node, "").await;
    for index in 0..5 {
        run(&head, array.task_at(index), 20).await;
    }
    assert_eq!(show(&head, array).await["sizing"]["basis"].get("job"), None);
    assert_eq!(mib(&head, array).await, 88);
    run(&head, array.task_at(5), 500).await;
    assert!(mib(&head, array).await > 550);
    assert_eq!(mib(&head, array.task_at(9)).await, 480);
}

#[tokio::test]
async fn task_grows_while_its_node_has_room_and_then_runs_again_up_to_its_maximum() {
    let head = TestHead::new().await;
    let other = submitted(&head, "bob", json!({"memory_bytes": 6 * GIB}))
        .await
        .task();
    let task = submitted(&head, "alice", json!({"auto_memory": true}))
        .await
        .task();
    for task in [other, task] {
        start_on(&head, task, head.node, "").await;
    }
    for (used, granted) in [(1200, 1536), (1200, 1536), (2000, 2048), (2100, 2048)] {
        assert_eq!(need(&head, task, used).await, granted);
    }
    end(&head, other, Succeeded, 1).await;
    for next in [6300, 8192] {
        end(&head, task, OutOfMemory, 2100).await;
        start_on(&head, task, head.node, "").await;
        assert_eq!(mib(&head, task).await, next);
    }
    end(&head, task, OutOfMemory, 8192).await;
    assert_eq!(
        show(&head, task).await["message"],
        "not retried: more memory would exceed what queue, quotas and nodes allow, 8G"
    );
}

#[tokio::test]
async fn growth_stays_within_the_quotas() {
    for quota in [
        json!({"memory_bytes": 3 * GIB}),
        json!({"memory_gib_hours": 3}),
    ] {
        let head = TestHead::new().await;
        put(&head, "/users/alice/quota", &quota).await;
        let job = json!({"auto_memory": true, "array": "0-1", "time_limit_seconds": 3600,
            "grace_period_seconds": 0});
        let array = submitted(&head, "alice", job).await;
        for index in 0..2 {
            start_on(&head, array.task_at(index), head.node, "").await;
        }
        assert_eq!(need(&head, array.task_at(0), 2000).await, 2048);
        assert_eq!(need(&head, array.task_at(1), 1100).await, 1024);
    }
}

#[tokio::test]
async fn queue_sizes_what_a_job_leaves_open_if_that_may_run_twice() {
    let head = TestHead::new().await;
    put(
        &head,
        "/queues/default",
        &json!({"auto_memory": true, "auto_time": true}),
    )
    .await;
    put(&head, "/queues/default", &json!({})).await;
    for (job, expected) in [
        (json!({}), [true, true]),
        (json!({"time_limit_seconds": 60}), [true, false]),
        (json!({"memory_bytes": GIB}), [false, true]),
        (json!({"requeue": false}), [false, true]),
        (json!({"nodes": 2}), [false, true]),
    ] {
        let response = submit(&head, "alice", job).await.expect(201);
        let shown = show(&head, model::JobId(response["id"].as_u64().unwrap())).await;
        let flags = [&response["auto_memory"], &shown["spec"]["auto_time"]];
        assert_eq!(flags.map(|flag| *flag == true), expected);
    }
    let refused = submit(&head, "alice", json!({"nodes": 2, "auto_memory": true})).await;
    assert_eq!(
        refused.problem(422, "INVALID").field.unwrap(),
        "memory_bytes"
    );
}

#[tokio::test]
async fn estimate_passes_a_blocked_job_but_no_reservation_and_no_promoted_job() {
    for (case, expected) in [
        ("auto", "starting"),
        ("fixed", "pending"),
        ("reserved", "pending"),
        ("promoted", "pending"),
    ] {
        let head = TestHead::new().await;
        let mut policy = get(&head, "admin", "/policy").await;
        policy["scheduler"]["policy"] = json!("fifo");
        if case == "promoted" {
            policy["scheduler"]["max_wait_seconds"] = json!(1);
        }
        put(&head, "/policy", &policy).await;
        run(&head, submitted(&head, "alice", json!({})).await.task(), 10).await;
        let running = submitted(&head, "bob", json!({"cpu": 3, "time_limit_seconds": 3600})).await;
        head.start(running).await;
        submitted(&head, "bob", json!({"cpu": 4, "time_limit_seconds": 3600})).await;
        if case == "reserved" {
            let window = json!({"all_nodes": true, "starts_at": "2025-11-25T00:00:00Z",
                "duration_seconds": 60});
            put(&head, "/reservations/r", &window).await;
        }
        let job = json!({"auto_time": case != "fixed", "time_limit_seconds": 86_400});
        head.store.advance(5_000);
        let id = submitted(&head, "alice", job).await;
        let state = head.store.read();
        head.apply(Command::CommitPlan(scheduler::plan(
            &state,
            &[].into(),
            state.now(),
        )))
        .await;
        let shown = show(&head, id).await;
        assert_eq!(shown["state"], expected, "{case}");
        assert_eq!(shown["time_limit_seconds"], 86_400);
    }
}

#[tokio::test]
async fn all_pending_jobs_are_resized_in_turn_and_within_their_quota() {
    let head = TestHead::new().await;
    put(&head, "/users/alice/quota", &json!({"memory_gib_hours": 4})).await;
    let job = json!({"argv": ["true"], "auto_memory": true, "time_limit_seconds": 3600});
    head.request(
        "alice",
        "POST",
        "/jobs:batch",
        &json!({"jobs": vec![job; 400]}).to_string(),
    )
    .await
    .expect(201);
    for id in 1..=2 {
        run(&head, model::JobId(id).task(), 2048).await;
    }
    for id in [3, 400] {
        assert!((2560..4096).contains(&mib(&head, id).await));
    }
}

/// [`report`] checks the invariants of the state.
#[tokio::test]
async fn random_growth_and_ends_never_overbook_the_node() {
    use model::jobs::attempt::Outcome::{Failed, SystemError};
    for seed in 0..5 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let head = TestHead::new().await;
        for max in [None, Some(2 * GIB), Some(6 * GIB)] {
            let job = json!({"auto_memory": true, "auto_time": true, "memory_bytes": max,
                "array": "0-19", "cpu": 0.1, "retry": "2"});
            submitted(&head, "alice", job).await;
        }
        while head.store.read().active_jobs() > 0 {
            let state = head.store.read();
            head.apply(Command::CommitPlan(scheduler::plan(
                &state,
                &[].into(),
                state.now(),
            )))
            .await;
            let placed = Vec::from_iter(
                head.store
                    .read()
                    .tasks_on(head.node)
                    .map(|(_, task)| task.id),
            );
            let task = rng
                .choice(placed)
                .unwrap_or_else(|| panic!("seed {seed}: nothing can start"));
            report(&head, task, AttemptEvent::Running(Default::default())).await;
            let used = rng.u64(50..100) << rng.u32(..4).pow(2).min(5);
            let granted = need(&head, task, used).await;
            assert!(
                head.store.read().allocated(head.node).memory.0 <= 8 * GIB,
                "seed {seed}"
            );
            let outcome = if granted < used {
                OutOfMemory
            } else {
                [Succeeded, Succeeded, Failed, SystemError][rng.usize(..4)]
            };
            end(&head, task, outcome, used).await;
        }
    }
}
