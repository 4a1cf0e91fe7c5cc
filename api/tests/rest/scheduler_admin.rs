//! Tests of the scheduler policy, alarms, labels, drain deadlines, reservations and licenses.

use model::command::{Command, SetAlarm};
use model::nodes::NodeRole;
use model::scheduling::policy::{PolicyKind, SchedulerPolicy};
use model::store::ReplicatedStore;
use model::{JobId, Millis};
use serde_json::{Value, json};

use crate::metrics::metrics;
use crate::multi_tenancy::{put, submit};
use crate::support::{NOW, TestHead, request};

async fn get(head: &TestHead, user: &str, path: &str) -> Value {
    head.request(user, "GET", path, "").await.expect(200)
}

async fn post(head: &TestHead, path: &str, body: Value) -> Value {
    head.request("op", "POST", path, &body.to_string())
        .await
        .expect(200)
}

async fn start(head: &TestHead, user: &str, job: Value) {
    let job = submit(head, user, job).await.expect(201);
    head.start(JobId(job["id"].as_u64().unwrap())).await;
}

#[tokio::test]
async fn scheduler_policy_is_stored_and_partly_hidden_from_users() {
    let head = TestHead::new().await;
    let scheduler = json!({
        "policy": "exec:/opt/policy.py", "placement": "spread", "plugin_timeout_ms": 250,
        "weights": {"fair_share": 1, "age": 2, "size": 3, "queue": 4, "project": 5},
        "half_life_seconds": 6, "max_age_seconds": 7, "backfill_depth": 9, "max_wait_seconds": 10,
        "assumed_time_limit_seconds": 11, "user_priorities": {"alice": 80, "bob": 20},
    });
    put(&head, "/policy", &json!({"scheduler": scheduler})).await;
    put(&head, "/policy", &json!({"jobs": {}})).await;
    assert_eq!(get(&head, "op", "/policy").await["scheduler"], scheduler);
    let shown = &get(&head, "alice", "/policy").await["scheduler"];
    assert_eq!(shown["policy"], "exec");
    assert_eq!(shown["user_priorities"], json!({"alice": 80}));

    put(&head, "/policy", &json!({"scheduler": {"policy": "fifo"}})).await;
    let expected = SchedulerPolicy {
        kind: PolicyKind::Fifo,
        ..SchedulerPolicy::default()
    };
    assert_eq!(head.store.read().policy().scheduler, expected);
}

#[tokio::test]
async fn queues_and_projects_have_the_defaults_of_the_built_in_ones() {
    let head = TestHead::new().await;
    let queue = put(&head, "/queues/night", &json!({})).await;
    assert_eq!(
        queue["spec"],
        get(&head, "op", "/queues/default").await["spec"]
    );
    let low = json!({"priority": 0, "preemptible": true});
    let spec = &put(&head, "/queues/night", &low).await["spec"];
    assert_eq!(
        json!([spec["priority"], spec["preemptible"]]),
        json!([0, true])
    );
    assert_eq!(put(&head, "/projects/lab", &json!({})).await["shares"], 1);
    assert_eq!(
        put(&head, "/projects/lab", &json!({"shares": 3})).await["shares"],
        3
    );
}

#[tokio::test]
async fn alarm_is_shown_with_its_message_for_operators_only() {
    let head = TestHead::new().await;
    let (name, gauge) = (
        "scheduler_plugin",
        "godocker_alarm{alarm=\"scheduler_plugin\"}",
    );
    let set = |message: Option<&str>| {
        let (name, message) = (name.into(), message.map(String::from));
        Command::SetAlarm(SetAlarm { name, message })
    };
    head.apply(set(Some("/opt/policy.py has exited"))).await;
    let mut alarm = json!({"name": name, "since": "2025-11-24T16:00:00.000Z"});
    assert_eq!(
        get(&head, "alice", "/nodes").await["alarms"],
        json!([alarm])
    );
    alarm["message"] = json!("/opt/policy.py has exited");
    for path in ["/nodes", "/raft"] {
        assert_eq!(get(&head, "op", path).await["alarms"], json!([alarm]));
    }
    assert_eq!(metrics(&head).await.get(gauge), Some(&1.0));
    head.apply(set(None)).await;
    assert_eq!(get(&head, "op", "/nodes").await["alarms"], Value::Null);
    assert_eq!(metrics(&head).await.get(gauge), Some(&0.0));
}

#[tokio::test]
async fn labels_and_deadline_are_shown_to_users_and_audited() {
    let head = TestHead::new().await;
    let labels = "/nodes/n1/labels";
    post(
        &head,
        labels,
        json!({"set": {"rack": "r1", "ssd": "", "old": ""}}),
    )
    .await;
    post(
        &head,
        labels,
        json!({"set": {"rack": "r2"}, "remove": ["old", "absent"]}),
    )
    .await;
    let drain = json!({"reason": "", "deadline": "2025-11-24T19:00:00+01:00"});
    post(&head, "/nodes/n1/drain", drain).await;
    let node = get(&head, "alice", "/nodes/n1").await;
    assert_eq!(node["labels"], json!({"rack": "r2", "ssd": ""}));
    assert_eq!(node["drain_deadline"], "2025-11-24T18:00:00.000Z");
    let resumed = head.request("op", "DELETE", "/nodes/n1/drain", "").await;
    assert_eq!(resumed.expect(200)["drain_deadline"], Value::Null);
    let event = &get(&head, "admin", "/audit?user=op").await["items"][2];
    assert_eq!(
        json!([event["request"], event["result"]]),
        json!(["POST /nodes/n1/labels", "done"])
    );
}

#[tokio::test]
async fn reservation_keeps_the_nodes_that_its_selector_matched() {
    let head = TestHead::new().await;
    head.join("n2", NodeRole::Worker).await;
    let ssd = json!({"set": {"ssd": ""}});
    post(&head, "/nodes/n2/labels", ssd.clone()).await;
    let body = json!({"selector": ["ssd", "!old"], "duration_seconds": 3600});
    put(&head, "/reservations/disks", &body).await;
    let event = &get(&head, "admin", "/audit").await["items"][0];
    assert_eq!(event["request"], "PUT /reservations/disks");
    post(&head, "/nodes/n1/labels", ssd).await;
    let expected = json!({
        "name": "disks", "description": "", "active": true, "all_nodes": false, "nodes": ["n2"],
        "starts_at": "2025-11-24T16:00:00.000Z", "ends_at": "2025-11-24T17:00:00.000Z",
        "maintenance": true, "usable": false, "access": {"everyone": false},
    });
    assert_eq!(get(&head, "alice", "/reservations/disks").await, expected);
    let stored = head.store.read().reservation("disks").unwrap().ends_at;
    assert_eq!(stored, NOW.plus(Millis::seconds(3600)));

    let token = head.cached_token("op").await;
    let create = request("PUT", "/reservations/disks")
        .header("Authorization", format!("Bearer {token}"))
        .header("Content-Type", "application/json")
        .header("If-None-Match", "*");
    let response = head
        .send(create.body(body.to_string().into()).unwrap())
        .await;
    response.problem(412, "PRECONDITION_FAILED");
}

#[tokio::test]
async fn reservation_counts_overlapping_attempts_and_hides_other_users() {
    let head = TestHead::new().await;
    put(&head, "/projects/lab", &json!({"members": ["bob"]})).await;
    start(&head, "alice", json!({"time_limit_seconds": 60})).await;
    start(&head, "alice", json!({"time_limit_seconds": 7200})).await;
    start(&head, "alice", json!({})).await;
    start(&head, "bob", json!({"project": "lab"})).await;
    let body = json!({
        "all_nodes": true, "starts_at": "2025-11-24T17:00:00Z", "duration_seconds": 60,
        "access": {"users": ["admin"], "projects": ["lab"]},
    });
    let created = put(&head, "/reservations/course", &body).await;
    assert_eq!(created["overlapping_attempts"], 2);
    for (user, usable, access) in [
        ("alice", false, json!({"everyone": false})),
        ("bob", true, json!({"everyone": false, "projects": ["lab"]})),
        ("op", false, created["access"].clone()),
    ] {
        let it = &get(&head, user, "/reservations").await["items"][0];
        let shown = json!([it["active"], it["maintenance"], it["usable"], it["access"]]);
        assert_eq!(shown, json!([false, false, usable, access]), "{user}");
    }
}

#[tokio::test]
async fn licenses_are_listed_with_their_usage() {
    let head = TestHead::new().await;
    put(
        &head,
        "/policy",
        &json!({"jobs": {"licenses": {"matlab": 5}}}),
    )
    .await;
    start(&head, "bob", json!({"licenses": {"matlab": 2}})).await;
    let expected = json!([{"name": "matlab", "total": 5, "used": 2}]);
    assert_eq!(get(&head, "alice", "/licenses").await["items"], expected);
}
