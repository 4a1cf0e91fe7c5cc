//! Tests of projects, queues, quotas, token scopes, SSH keys, the audit log and usage reports.

use serde_json::{Value, json};

use crate::support::{TestHead, request};

const KEY: &str = "ssh-ed25519 \
    AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqtI alice@laptop";
const FINGERPRINT: &str = "SHA256:XzEt+wm4qeFsIP3/h4KLie89/1oYH2sbBYPzSUk1U/4";

pub async fn put(head: &TestHead, path: &str, body: &Value) -> Value {
    let response = head.request("admin", "PUT", path, &body.to_string()).await;
    let status = if response.status == 201 { 201 } else { 200 };
    response.expect(status)
}

pub async fn submit(head: &TestHead, user: &str, extra: Value) -> crate::support::TestResponse {
    let mut body = json!({"argv": ["true"], "image": "debian:12", "cpu": 1.0});
    let fields = body.as_object_mut().unwrap();
    fields.extend(extra.as_object().unwrap().clone());
    head.request(user, "POST", "/jobs", &body.to_string()).await
}

#[tokio::test]
async fn project_admits_members_and_is_managed_by_its_managers() {
    let head = TestHead::new().await;
    let project = json!({"managers": ["alice"], "quota": {"cpu": 2.0, "core_hours": 1.5}});
    let created = put(&head, "/projects/lab", &project).await;
    assert_eq!(created["priority"], 50);
    assert_eq!(created["quota"], json!({"cpu": 2.0, "core_hours": 1.5}));
    let in_lab = json!({"project": "lab", "time_limit_seconds": 60});
    let rejected = submit(&head, "bob", in_lab.clone()).await;
    assert_eq!(
        rejected
            .problem(422, "REFERENCE_NOT_FOUND")
            .field
            .as_deref(),
        Some("project")
    );
    let member = "/projects/lab/members/bob";
    // To users who are not members, the project does not exist.
    head.request("bob", "PUT", member, "")
        .await
        .problem(404, "NOT_FOUND");
    head.request("alice", "PUT", member, "").await.expect(204);
    submit(&head, "bob", in_lab.clone()).await.expect(201);
    head.request("bob", "DELETE", "/projects/lab/members/alice", "")
        .await
        .problem(403, "FORBIDDEN");
    let unknown = "/projects/lab/members/nobody";
    head.request("alice", "PUT", unknown, "")
        .await
        .problem(404, "NOT_FOUND");
    // Omitted fields keep their values.
    let closed = put(&head, "/projects/lab", &json!({"closed": true})).await;
    assert_eq!(closed["members"], json!(["bob"]));
    let rejected = submit(&head, "bob", in_lab).await.problem(403, "FORBIDDEN");
    assert!(rejected.detail.contains("closed"), "{}", rejected.detail);
    head.request("admin", "DELETE", "/projects/lab", "")
        .await
        .problem(409, "CONFLICT");
    head.request("bob", "DELETE", member, "").await;
}

#[tokio::test]
async fn project_manager_can_see_and_cancel_its_jobs() {
    let head = TestHead::new().await;
    let project = json!({"managers": ["alice"], "members": ["bob"]});
    put(&head, "/projects/lab", &project).await;
    let created = submit(&head, "bob", json!({"project": "lab"}))
        .await
        .expect(201);
    let other = submit(&head, "bob", json!({})).await.expect(201);
    let path = |created: &Value| format!("/jobs/{}", created["id"]);
    head.request("alice", "GET", &path(&created), "")
        .await
        .expect(200);
    head.request("alice", "GET", &path(&other), "")
        .await
        .problem(404, "NOT_FOUND");
    let finished = head
        .request("alice", "POST", &format!("{}/cancel", path(&created)), "")
        .await
        .expect(200);
    assert_eq!(finished["items"][0]["result"], "cancelled");
    head.request("alice", "GET", &path(&created), "")
        .await
        .expect(200);
}

#[tokio::test]
async fn queue_enforces_its_access_list_and_limits() {
    let head = TestHead::new().await;
    let night = json!({"access": {"users": ["alice"]}, "max_time_limit_seconds": 7200,
        "default_time_limit_seconds": 3600, "max_cpu": 2.0, "max_pending_per_user": 2});
    put(&head, "/queues/night", &night).await;
    let queued = |extra: Value| {
        let mut body = json!({"queue": "night"});
        let fields = body.as_object_mut().unwrap();
        fields.extend(extra.as_object().unwrap().clone());
        body
    };
    let rejected = submit(&head, "bob", queued(json!({}))).await;
    assert_eq!(
        rejected
            .problem(422, "REFERENCE_NOT_FOUND")
            .field
            .as_deref(),
        Some("queue")
    );
    let too_long = submit(&head, "alice", queued(json!({"time_limit_seconds": 7201}))).await;
    assert_eq!(
        too_long.problem(422, "QUOTA_EXCEEDED").field.as_deref(),
        Some("time_limit_seconds")
    );
    let too_wide = submit(&head, "alice", queued(json!({"cpu": 3.0}))).await;
    assert_eq!(
        too_wide.problem(422, "QUOTA_EXCEEDED").field.as_deref(),
        Some("cpu")
    );
    let created = submit(&head, "alice", queued(json!({}))).await.expect(201);
    let shown = head
        .request("alice", "GET", &format!("/jobs/{}", created["id"]), "")
        .await
        .expect(200);
    assert_eq!(shown["time_limit_seconds"], 3600);
    assert_eq!(shown["queue"], "night");
    submit(&head, "alice", queued(json!({}))).await.expect(201);
    submit(&head, "alice", queued(json!({})))
        .await
        .problem(409, "LIMIT_REACHED");
    // Only operators see who may use the queue.
    let seen = head
        .request("alice", "GET", "/queues/night", "")
        .await
        .expect(200);
    assert_eq!(
        (&seen["spec"]["access"], &seen["jobs"]),
        (&Value::Null, &json!(2))
    );
    head.request("bob", "GET", "/queues/night", "")
        .await
        .problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn quota_is_shown_with_its_usage() {
    let head = TestHead::new().await;
    let default_quota = head
        .request("alice", "GET", "/users/alice/quota", "")
        .await
        .expect(200);
    assert_eq!(
        (&default_quota["is_default"], &default_quota["quota"]),
        (&json!(true), &json!({}))
    );
    let own = json!({"running_jobs": 1, "cpu": 8.5});
    put(&head, "/users/alice/quota", &own).await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let second = submit(&head, "alice", json!({"time_limit_seconds": 60})).await;
    let second = second.expect(201);
    let shown = head
        .request("alice", "GET", &format!("/jobs/{}", second["id"]), "")
        .await
        .expect(200);
    let reason = shown["reason"].as_str().unwrap();
    assert_eq!(reason, "quota of user alice: 1 of 1 jobs running");
    let quota = head
        .request("alice", "GET", "/users/alice/quota", "")
        .await
        .expect(200);
    assert_eq!(quota["quota"], own);
    assert_eq!(
        (
            &quota["used"]["running_jobs"],
            &quota["used"]["pending_jobs"]
        ),
        (&json!(1), &json!(1))
    );
    // An empty body, for example of a truncated request, does not remove the quota.
    head.request("admin", "PUT", "/users/alice/quota", "")
        .await
        .problem(400, "BAD_REQUEST");
    let cleared = head.request("admin", "DELETE", "/users/alice/quota", "");
    assert_eq!(cleared.await.expect(200)["is_default"], true);
    let wrong = json!({"core_hours": -1.0}).to_string();
    let rejected = head
        .request("admin", "PUT", "/users/alice/quota", &wrong)
        .await;
    assert_eq!(
        rejected.problem(422, "INVALID").field.as_deref(),
        Some("core_hours")
    );
}

#[tokio::test]
async fn policy_for_images_root_and_network_is_enforced() {
    let head = TestHead::new().await;
    let policy = json!({"jobs": {
        "image_rules": [{"allow": true, "pattern": "docker.io/library/*"}],
        "root_access": {"users": ["bob"]},
        "bridge_access": {"users": ["alice"]},
        "output_limit_bytes": 1_000_000,
    }});
    put(&head, "/policy", &policy).await;
    let disallowed_image = submit(&head, "alice", json!({"image": "quay.io/x/y"})).await;
    let rejected = disallowed_image.problem(403, "FORBIDDEN");
    assert!(
        rejected.detail.contains("not allowed by any rule"),
        "{}",
        rejected.detail
    );
    let root = json!({"run_as_root": true});
    submit(&head, "alice", root.clone())
        .await
        .problem(403, "FORBIDDEN");
    submit(&head, "bob", root).await.expect(201);
    let bridge = json!({"network": "bridge"});
    submit(&head, "bob", bridge.clone())
        .await
        .problem(403, "FORBIDDEN");
    let created = submit(&head, "alice", bridge).await.expect(201);
    let shown = head
        .request("alice", "GET", &format!("/jobs/{}", created["id"]), "")
        .await
        .expect(200);
    assert_eq!(shown["spec"]["network"], "bridge");
    assert_eq!(shown["spec"]["output_limit_bytes"], 1_000_000);
}

#[tokio::test]
async fn host_network_has_its_own_access_list() {
    let head = TestHead::new().await;
    let everyone = json!({"everyone": true});
    let mut policy = json!({"jobs": {
        "default_network": "bridge", "host_network_access": {"users": ["alice"]},
        "bridge_access": everyone, "root_access": everyone, "publish_access": everyone,
    }});
    put(&head, "/policy", &policy).await;
    let host = json!({"network": "host"});
    (submit(&head, "bob", host.clone()).await).problem(403, "FORBIDDEN");
    submit(&head, "alice", host).await.expect(201);
    for (field, options) in [
        ("network", json!({"network": "host", "run_as_root": true})),
        ("ports", json!({"network": "host", "ports": [80]})),
    ] {
        let rejected = submit(&head, "alice", options).await;
        let rejected = rejected.problem(422, "INVALID");
        assert_eq!(rejected.field.as_deref(), Some(field));
    }
    let shown = head.request("bob", "GET", "/policy", "").await.expect(200);
    assert!(!shown.to_string().contains("alice"), "{shown}");

    policy["jobs"]["default_network"] = json!("host");
    let body = policy.to_string();
    let rejected = head.request("admin", "PUT", "/policy", &body).await;
    let field = rejected.problem(422, "INVALID").field;
    assert_eq!(field.as_deref(), Some("jobs.default_network"));
}

#[tokio::test]
async fn token_is_limited_to_its_scopes_and_can_be_rotated() {
    let head = TestHead::new().await;
    let body = json!({"scopes": ["read"], "label": "robot"}).to_string();
    let created = head
        .request("alice", "POST", "/tokens", &body)
        .await
        .expect(201);
    let with = |token: &Value| {
        let token = token.as_str().unwrap().to_owned();
        move |method: &str, path: &str| {
            let bearer = format!("Bearer {token}");
            let request = request(method, path).header("Authorization", bearer);
            request
                .body(r#"{"argv":["true"],"image":"a"}"#.into())
                .unwrap()
        }
    };
    let old_token = with(&created["token"]);
    head.send(old_token("GET", "/jobs")).await.expect(200);
    head.send(old_token("POST", "/jobs"))
        .await
        .problem(403, "FORBIDDEN");
    let path = format!("/tokens/{}/rotate", created["id"].as_str().unwrap());
    head.request("bob", "POST", &path, "")
        .await
        .problem(404, "NOT_FOUND");
    let next = head.request("alice", "POST", &path, "").await.expect(201);
    head.send(old_token("GET", "/jobs"))
        .await
        .problem(401, "UNAUTHENTICATED");
    let new_token = with(&next["token"]);
    head.send(new_token("GET", "/jobs")).await.expect(200);
    head.send(new_token("POST", "/jobs"))
        .await
        .problem(403, "FORBIDDEN");
    let list = head
        .request("alice", "GET", "/tokens", "")
        .await
        .expect(200);
    let found = list["items"].as_array().unwrap().iter();
    let found = found.filter(|token| token["label"] == "robot");
    assert_eq!(
        found.map(|token| &token["scopes"]).collect::<Vec<_>>(),
        [&json!(["read"])]
    );
}

#[tokio::test]
async fn ssh_key_is_stored_by_fingerprint() {
    let head = TestHead::new().await;
    let body = json!({"key": KEY}).to_string();
    let created = head
        .request("alice", "POST", "/keys", &body)
        .await
        .expect(201);
    assert_eq!(
        (&created["fingerprint"], &created["label"]),
        (&json!(FINGERPRINT), &json!("alice@laptop"))
    );
    head.request("bob", "POST", "/keys", &body)
        .await
        .expect(409);
    head.request("alice", "POST", "/keys", &body)
        .await
        .expect(201);
    let list = head.request("bob", "GET", "/keys", "").await.expect(200);
    assert_eq!(list["items"], json!([]));
    let path = format!("/keys/{}", FINGERPRINT.replace('/', "%2F"));
    head.request("bob", "DELETE", &path, "")
        .await
        .problem(404, "NOT_FOUND");
    head.request("alice", "DELETE", &path, "").await.expect(204);
    head.request("bob", "POST", "/keys", &body)
        .await
        .expect(201);
    for wrong in [
        "",
        "ssh-ed25519 AAAA",
        "ssh-dss AAAAB3NzaC1kc3M=",
        "command=\"x\" ssh-ed25519 A",
    ] {
        let body = json!({"key": wrong}).to_string();
        let rejected = head.request("alice", "POST", "/keys", &body).await;
        assert_eq!(
            rejected.problem(422, "INVALID").field.as_deref(),
            Some("key")
        );
    }
}

#[tokio::test]
async fn audit_log_records_changes_and_their_results() {
    let head = TestHead::new().await;
    put(&head, "/queues/night", &json!({})).await;
    submit(&head, "alice", json!({"queue": "nowhere"}))
        .await
        .problem(422, "REFERENCE_NOT_FOUND");
    head.request("alice", "GET", "/jobs", "").await.expect(200);
    let page = head.request("admin", "GET", "/audit", "").await.expect(200);
    let events = page["items"].as_array().unwrap().iter();
    let events: Vec<_> = events
        .map(|event| {
            (
                event["user"].clone(),
                event["request"].clone(),
                event["result"].clone(),
            )
        })
        .collect();
    let event =
        |user: &str, operation: &str, result: &str| (json!(user), json!(operation), json!(result));
    assert_eq!(events[0], event("alice", "POST /jobs", "rejected"));
    assert!(events.contains(&event("admin", "PUT /queues/night", "done")));
    assert!(
        !events
            .iter()
            .any(|(_, operation, _)| operation.as_str().unwrap().starts_with("GET"))
    );
    let of_alice = head
        .request("admin", "GET", "/audit?user=alice&limit=1", "")
        .await;
    assert_eq!(of_alice.expect(200)["items"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn can_i_returns_the_permissions_of_the_caller() {
    let head = TestHead::new().await;
    for (user, query, allowed) in [
        ("alice", "method=POST&path=/jobs", true),
        ("alice", "method=put&path=/queues/night", false),
        ("op", "method=POST&path=/nodes/n1/drain", true),
        ("admin", "method=PUT&path=/queues/night", true),
    ] {
        let path = format!("/can-i?{query}");
        let response = head.request(user, "GET", &path, "").await.expect(200);
        assert_eq!(response["allowed"], allowed, "{user} {query}: {response}");
    }
    head.request("alice", "GET", "/can-i?method=GET&path=/nothing", "")
        .await
        .problem(422, "INVALID");
}

#[tokio::test]
async fn usage_report_includes_only_visible_jobs() {
    let head = TestHead::new().await;
    let project = json!({"managers": ["alice"], "members": ["bob"]});
    put(&head, "/projects/lab", &project).await;
    let created = submit(&head, "bob", json!({"project": "lab"}))
        .await
        .expect(201);
    head.run(model::JobId(created["id"].as_u64().unwrap()), 1)
        .await;
    let other = head.submit("bob").await;
    head.run(other, 0).await;
    let own = head.submit("alice").await;
    head.run(own, 0).await;
    let report = |user: &'static str, query: &'static str| {
        let head = &head;
        async move {
            let path = format!("/usage?{query}");
            head.request(user, "GET", &path, "").await
        }
    };
    let keys = |report: &Value| -> Vec<(String, u64)> {
        let rows = report["items"].as_array().unwrap().iter();
        let pair = |row: &Value| {
            (
                row["group"].as_str().unwrap().into(),
                row["attempts"].as_u64().unwrap(),
            )
        };
        let mut rows: Vec<_> = rows.map(pair).collect();
        rows.sort();
        rows
    };
    let by_user = report("op", "by=user").await.expect(200);
    assert_eq!(keys(&by_user), [("alice".into(), 1), ("bob".into(), 2)]);
    assert_eq!(
        (&by_user["total"]["attempts"], &by_user["total"]["failed"]),
        (&json!(3), &json!(1))
    );
    let of_bob = report("bob", "by=project").await.expect(200);
    assert_eq!(keys(&of_bob), [("default".into(), 1), ("lab".into(), 1)]);
    let states = report("bob", "by=state").await.expect(200);
    assert_eq!(
        keys(&states),
        [("failed".into(), 1), ("succeeded".into(), 1)]
    );
    // A manager sees all members' usage in her project.
    let of_project = report("alice", "by=user&project=lab").await.expect(200);
    assert_eq!(keys(&of_project), [("bob".into(), 1)]);
    report("alice", "user=bob").await.problem(403, "FORBIDDEN");
    let empty = report("alice", "until=1971-01-01T00:00:00Z")
        .await
        .expect(200);
    assert_eq!(empty["items"], json!([]));
    report("alice", "since=2030-01-01T00:00:00Z")
        .await
        .problem(422, "INVALID");
}
