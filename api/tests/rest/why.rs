//! Tests of placement options, preemption, and the explanations of pending jobs.

use model::JobId;
use model::command::{Command, CommitPlan};
use model::jobs::assignment::{AttemptEvent, ExitReport};
use model::jobs::attempt::Outcome;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use serde_json::{Value, json};

use crate::multi_tenancy::{put, submit};
use crate::support::{NOW, TestHead, TestResponse};

pub async fn get(head: &TestHead, user: &str, path: &str) -> Value {
    head.request(user, "GET", path, "").await.expect(200)
}

/// Commits what the scheduler plans now.
pub async fn schedule(head: &TestHead) {
    let plan: CommitPlan = scheduler::plan(&head.store.read(), &[].into(), NOW);
    head.apply(Command::CommitPlan(plan)).await;
}

/// Selects a scheduling policy.
pub async fn set_policy(head: &TestHead, name: &str) {
    let mut policy = get(head, "admin", "/policy").await;
    policy["scheduler"]["policy"] = json!(name);
    put(head, "/policy", &policy).await;
}

async fn check(head: &TestHead, mut job: Value) -> TestResponse {
    (job["argv"], job["image"]) = (json!(["true"]), json!("debian:12"));
    let body = job.to_string();
    head.request("alice", "POST", "/jobs:check", &body).await
}

fn column(list: &Value, field: &str) -> Value {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item[field].clone()).collect()
}

/// What a node reports of an attempt that it was requested to stop.
fn stopped() -> AttemptEvent {
    AttemptEvent::Exited(ExitReport {
        start_info: None,
        exited_at: NOW,
        outcome: Outcome::Cancelled,
        status: Default::default(),
        usage: Default::default(),
        message: String::new(),
        results: None,
        not_started: None,
    })
}

/// Bob's job 1 has 3 of the 4 CPUs for an hour, and his job 2 waits for all of them.
async fn busy_head() -> TestHead {
    let head = TestHead::new().await;
    for cpu in [3, 4] {
        let job = json!({"cpu": cpu, "time_limit_seconds": 3600, "grace_period_seconds": 0});
        submit(&head, "bob", job).await.expect(201);
    }
    head.start(JobId(1)).await;
    head
}

#[tokio::test]
async fn gang_shows_its_hosts_and_can_be_submitted_again() {
    let head = TestHead::new().await;
    head.join("n2", NodeRole::Worker).await;
    let options = json!({
        "constraints": ["!ssd", "rack!=r1|r2"], "preferences": ["fast"], "exclusive": true,
        "placement": "spread", "nodes": 2,
    });
    submit(&head, "alice", options.clone()).await.expect(201);
    schedule(&head).await;
    let job = get(&head, "alice", "/jobs/1").await;
    assert_eq!(job["array"]["hosts"], json!(["n1", "n2"]));
    for (field, value) in options.as_object().unwrap() {
        assert_eq!(job["spec"][field], *value);
    }
    let task = get(&head, "alice", "/jobs/1_1").await;
    assert_eq!((&job["cpu"], &task["cpu"]), (&json!(1.0), &json!(4.0)));
    submit(&head, "alice", job["spec"].clone())
        .await
        .expect(201);
    assert_eq!(get(&head, "alice", "/jobs/2").await["spec"], job["spec"]);
    assert_eq!(job["spec"].get("array"), None);
}

#[tokio::test]
async fn invalid_placement_names_its_field() {
    let head = TestHead::new().await;
    for (job, field) in [
        (json!({"constraints": ["a&b"]}), "constraints"),
        (json!({"preferences": vec!["a"; 17]}), "preferences"),
        (json!({"placement": "tight"}), "placement"),
        (json!({"nodes": 0}), "nodes"),
        (json!({"nodes": u32::MAX}), "nodes"),
        (json!({"nodes": 2, "array": "1-5"}), "nodes"),
    ] {
        let problem = submit(&head, "alice", job).await.problem(422, "INVALID");
        assert_eq!(problem.field.as_deref(), Some(field));
    }
}

#[tokio::test]
async fn preempted_job_is_requeued_unless_it_refuses() {
    let head = TestHead::new().await;
    put(
        &head,
        "/queues/idle",
        &json!({"preemptible": true, "priority": 1}),
    )
    .await;
    submit(&head, "bob", json!({"queue": "idle"}))
        .await
        .expect(201);
    let once = json!({"queue": "idle", "requeue": false});
    submit(&head, "bob", once).await.expect(201);
    head.start(JobId(1)).await;
    head.start(JobId(2)).await;
    submit(&head, "alice", json!({"cpu": 4})).await.expect(201);
    assert_eq!(
        get(&head, "alice", "/jobs/3").await["spec"]["requeue"],
        false
    );
    schedule(&head).await;
    for (id, state) in [(1, "pending"), (2, "preempted")] {
        let job = get(&head, "bob", &format!("/jobs/{id}")).await;
        assert_eq!(job["reason"], "preempted by a queue with a higher priority");
        head.report(JobId(id), stopped()).await;
        let job = get(&head, "bob", &format!("/jobs/{id}")).await;
        assert_eq!(job["state"], state);
        assert_eq!(job["attempts"][0]["state"], "preempted");
    }
    let list = get(&head, "bob", "/jobs?state=preempted").await;
    assert_eq!(column(&list["items"], "id"), json!([2]));
}

#[tokio::test]
async fn why_names_every_blocker() {
    let head = busy_head().await;
    let job = json!({"hold": true, "begin_delay_seconds": 60, "constraints": ["ssd"]});
    submit(&head, "alice", job).await.expect(201);
    let why = get(&head, "alice", "/jobs/3/why").await;
    let codes = column(&why["blockers"], "reason_code");
    assert_eq!(codes, json!(["Held", "BeginTime", "Unsatisfiable"]));
    assert_eq!(column(&why["nodes"], "code"), json!(["label"]));
    assert_eq!((why.get("position"), why.get("start")), (None, None));
    assert_eq!(
        why["start_unknown"],
        "someone must release or resume the job"
    );
}

#[tokio::test]
async fn unsatisfiable_job_has_no_position() {
    let head = busy_head().await;
    submit(&head, "alice", json!({"constraints": ["ssd"]}))
        .await
        .expect(201);
    let why = get(&head, "alice", "/jobs/3/why").await;
    assert_eq!(
        column(&why["blockers"], "reason_code"),
        json!(["Unsatisfiable"])
    );
    assert_eq!(why.get("position"), None);
}

#[tokio::test]
async fn why_estimates_the_start_and_suggests_a_change() {
    let head = busy_head().await;
    let why = get(&head, "bob", "/jobs/2/why").await;
    assert_eq!(
        column(&why["blockers"], "reason_code"),
        json!(["Resources"])
    );
    assert_eq!(
        (&why["position"], &why["is_fallback"]),
        (&json!(1), &json!(false))
    );
    assert_eq!(why["start"]["latest"], "2025-11-24T17:00:00.000Z");
    let fewer_cpus = json!({"cpu": 1.0, "starts_now": true, "can_update": false});
    assert_eq!(why["suggestion"], fewer_cpus);

    let array = json!({"array": "3-5", "time_limit_seconds": 7200, "grace_period_seconds": 0});
    submit(&head, "bob", array).await.expect(201);
    let why = get(&head, "bob", "/jobs/3/why").await;
    assert_eq!((&why["task"], &why["position"]), (&json!(3), &json!(2)));
    assert_eq!(column(&why["nodes"], "code"), json!(["planned"]));
    let shorter = json!({"time_limit_seconds": 3600, "starts_now": true, "can_update": true});
    assert_eq!(why["suggestion"], shorter);
    set_policy(&head, "exec:/opt/policy").await;
    let why = get(&head, "bob", "/jobs/3_5/why").await;
    assert_eq!(
        (&why["task"], &why["is_fallback"]),
        (&json!(5), &json!(true))
    );
}

#[tokio::test]
async fn why_gives_the_state_of_what_is_not_pending() {
    let head = busy_head().await;
    submit(&head, "bob", json!({"array": "0-1"}))
        .await
        .expect(201);
    head.request("bob", "POST", "/jobs/3_0/cancel", "")
        .await
        .expect(200);
    head.request("bob", "POST", "/jobs/2/cancel", "")
        .await
        .expect(200);
    for (id, state) in [("1", "running"), ("2", "cancelled"), ("3_0", "cancelled")] {
        let why = get(&head, "bob", &format!("/jobs/{id}/why")).await;
        assert_eq!(
            (&why["state"], &why["pending"]),
            (&json!(state), &json!(false))
        );
    }
    let absent = head.request("bob", "GET", "/jobs/3_2/why", "").await;
    absent.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn check_answers_like_why_and_submits_nothing() {
    let head = busy_head().await;
    head.cached_token("alice").await;
    let before = (head.store.proposals(), head.store.dump());
    let small = check(&head, json!({"time_limit_seconds": 60}))
        .await
        .expect(200);
    assert_eq!(small["blockers"], json!([]));
    assert_eq!(small["start"]["expected"], small["time"]);
    let checked = check(&head, json!({"cpu": 2})).await.expect(200);
    assert_eq!((head.store.proposals(), head.store.dump()), before);
    submit(&head, "alice", json!({"cpu": 2})).await.expect(201);
    assert_eq!(get(&head, "alice", "/jobs/3/why").await, checked);

    head.request("alice", "POST", "/jobs/3/cancel", "")
        .await
        .expect(200);
    let orphan = check(&head, json!({"dependency": "afterok:3"})).await;
    assert_eq!(orphan.expect(200)["state"], "dependency_failed");
}

#[tokio::test]
async fn check_is_rejected_like_a_submission() {
    let head = busy_head().await;
    put(&head, "/projects/secret", &json!({})).await;
    put(
        &head,
        "/queues/short",
        &json!({"max_time_limit_seconds": 60}),
    )
    .await;
    for job in [
        json!({"memory_bytes": 1}),
        json!({"project": "secret"}),
        json!({"queue": "short", "time_limit_seconds": 61}),
        json!({"volumes": [{"name": "absent"}]}),
        json!({"licenses": {"matlab": 1}}),
        json!({"run_as_root": true}),
        json!({"dependency": "afterok:1"}),
    ] {
        let mut checked = check(&head, job.clone()).await.json();
        let submitted = submit(&head, "alice", job.clone()).await.json();
        assert!(submitted["status"].as_u64() >= Some(400), "{job}");
        checked["request_id"] = submitted["request_id"].clone();
        if let Some(path) = checked.get_mut("instance") {
            *path = submitted["instance"].clone();
        }
        assert_eq!(checked, submitted, "{job}");
    }
}

#[test]
fn explanations_of_one_user_do_not_block_others() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().max_blocking_threads(1).build();
    runtime.unwrap().block_on(flood_with_explanations());
}

async fn flood_with_explanations() {
    let head = busy_head().await;
    head.cached_token("op").await;
    for path in ["/jobs/2/why", "/jobs/2/priority"] {
        let why = |user| head.request(user, "GET", path, "");
        // Occupies the only blocking thread until the first response, so that the requests overlap.
        let (release, released) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || released.recv());
        let flood = (0..10 * api::limits::SIMULATIONS_PER_USER_MAX).map(|_| async {
            let response = why("bob").await;
            let _ = release.send(());
            response
        });
        let (flood, other) = tokio::join!(futures_util::future::join_all(flood), why("op"));
        other.expect(200);
        let (accepted, rejected): (Vec<_>, _) = flood.into_iter().partition(|it| it.status == 200);
        assert!(!accepted.is_empty() && !rejected.is_empty());
        for response in rejected {
            response.problem(429, "OVERLOADED");
        }
        why("bob").await.expect(200);
    }
}
