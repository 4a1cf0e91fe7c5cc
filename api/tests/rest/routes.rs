//! Tests of the routes for nodes, volumes, accounts, join tokens, Raft and policy.

use axum::body::Body;
use model::JobId;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use serde_json::{Value, json};

use crate::support::{PASSWORD, TestHead, request};

#[tokio::test]
async fn node_can_be_shown_drained_and_removed() {
    let head = TestHead::new().await;
    let list = head.request("alice", "GET", "/nodes", "").await.expect(200);
    let names: Vec<_> = list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| &item["name"])
        .collect();
    assert_eq!(names, ["head1", "n1"]);
    let job = head.submit("alice").await;
    head.start(job).await;
    let node = head
        .request("alice", "GET", "/nodes/n1", "")
        .await
        .expect(200);
    assert_eq!(
        node["capacity"],
        json!({"cpu": 4.0, "gpus": 0, "memory_bytes": 8_u64 << 30})
    );
    assert_eq!(
        node["allocated"],
        json!({"cpu": 1.0, "gpus": 0, "memory_bytes": 1 << 30})
    );
    assert_eq!(
        (&node["jobs"], &node["schedulable"]),
        (&json!(1), &json!(true))
    );
    let by_id = head
        .request("alice", "GET", &format!("/nodes/{}", node["id"]), "")
        .await;
    assert_eq!(by_id.expect(200), node);
    let body = r#"{"reason":"new disk"}"#;
    let drained = head
        .request("op", "POST", "/nodes/n1/drain", body)
        .await
        .expect(200);
    assert_eq!(
        (&drained["drain_reason"], &drained["schedulable"]),
        (&json!("new disk"), &json!(false))
    );
    let drained = head
        .request("op", "POST", "/nodes/n1/drain", "")
        .await
        .expect(200);
    assert_eq!(drained["drain_reason"], "drained by op");
    let resumed = head
        .request("op", "DELETE", "/nodes/n1/drain", "")
        .await
        .expect(200);
    assert_eq!(
        (&resumed["drain_reason"], &resumed["schedulable"]),
        (&Value::Null, &json!(true))
    );
    head.report_exit(job, 0).await;
    head.request("admin", "DELETE", "/nodes/n1?lose_results=true", "")
        .await
        .expect(204);
    head.request("admin", "GET", "/nodes/n1", "")
        .await
        .problem(404, "NOT_FOUND");
    assert!(head.store.read().was_issued(JobId(1)));
}

#[tokio::test]
async fn volume_can_be_created_used_and_removed() {
    let head = TestHead::new().await;
    let body = r#"{"host_path":"/srv/reads","mount_path":"/reads","writable":true}"#;
    let created = head
        .request("admin", "PUT", "/volumes/reads", body)
        .await
        .expect(201);
    assert_eq!(created["host_path"], "/srv/reads");
    let shown = head
        .request("alice", "GET", "/volumes/reads", "")
        .await
        .expect(200);
    assert_eq!(shown["mount_path"], "/reads");
    assert_eq!(
        shown["host_path"],
        Value::Null,
        "only administrators may see the host path"
    );
    let list = head
        .request("alice", "GET", "/volumes", "")
        .await
        .expect(200);
    assert_eq!(list["items"], json!([shown]));
    let body = r#"{"argv":["ls"],"volumes":[{"name":"reads","read_only":true}]}"#;
    head.request("alice", "POST", "/jobs", body)
        .await
        .expect(201);
    let rejected = head.request("admin", "DELETE", "/volumes/reads", "").await;
    assert!(rejected.problem(409, "CONFLICT").detail.contains("job 1"));
    head.run(JobId(1), 0).await;
    head.request("admin", "DELETE", "/volumes/reads", "")
        .await
        .expect(204);
    head.request("alice", "GET", "/volumes/reads", "")
        .await
        .problem(404, "NOT_FOUND");
    let job = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(
        job["spec"]["volumes"][0],
        json!({"name": "reads", "read_only": true})
    );
}

#[tokio::test]
async fn account_can_be_created_changed_and_listed_in_pages() {
    let head = TestHead::new().await;
    let body = r#"{"role":"operator","uid":1000,"gid":100}"#;
    let created = head
        .request("admin", "PUT", "/users/carol", body)
        .await
        .expect(201);
    assert_eq!(
        (&created["role"], &created["uid"]),
        (&json!("operator"), &json!(1000))
    );
    assert_eq!(created["has_password"], false);
    let changed = head
        .request("admin", "PUT", "/users/carol", r#"{"disabled":true}"#)
        .await;
    let changed = changed.expect(200);
    assert_eq!(
        (&changed["role"], &changed["disabled"]),
        (&json!("user"), &json!(true))
    );
    let (mut names, mut path) = (Vec::new(), "/users?limit=2".to_owned());
    loop {
        let page = head.request("admin", "GET", &path, "").await.expect(200);
        names.extend(
            page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|user| user["name"].clone()),
        );
        let Some(next) = page["next_cursor"].as_str() else {
            break;
        };
        path = format!("/users?limit=2&cursor={next}");
    }
    assert_eq!(names, ["admin", "alice", "bob", "carol", "op"]);
    let own_account = head
        .request("alice", "GET", "/users/alice", "")
        .await
        .expect(200);
    assert_eq!(own_account["has_password"], true);
    let text = own_account.to_string();
    assert!(
        !text.contains("argon2") && !text.contains(PASSWORD),
        "{text}"
    );
}

#[tokio::test]
async fn join_token_can_be_created_listed_and_revoked() {
    let head = TestHead::new().await;
    let body = r#"{"role":"head","ttl_seconds":600}"#;
    let created = head
        .request("admin", "POST", "/join-tokens", body)
        .await
        .expect(201);
    assert_eq!(created["expires_at"], "2025-11-24T16:10:00.000Z");
    let (text, id) = (
        created["token"].as_str().unwrap(),
        created["id"].as_str().unwrap(),
    );
    // The secret may itself contain the separator.
    let secret = text.splitn(3, '-').nth(2).unwrap();
    assert!(
        !head.store.dump().contains(secret),
        "the secret must only be stored as a digest"
    );
    let list = head
        .request("admin", "GET", "/join-tokens", "")
        .await
        .expect(200);
    let listed = list["items"].as_array().unwrap();
    assert!(
        listed
            .iter()
            .any(|token| token["id"] == id && token["role"] == "head")
    );
    assert!(!list.to_string().contains(secret));
    let path = format!("/join-tokens/{id}");
    head.request("admin", "DELETE", &path, "").await.expect(204);
    head.request("admin", "DELETE", &path, "")
        .await
        .problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn raft_status_and_membership_can_be_shown_and_changed() {
    let head = TestHead::new().await;
    head.join("head2", NodeRole::Head).await;
    let status = head.request("op", "GET", "/raft", "").await.expect(200);
    assert_eq!(
        (&status["role"], &status["term"]),
        (&json!("leader"), &json!(3))
    );
    assert_eq!(
        (&status["name"], &status["quorum_ack_age_ms"]),
        (&json!("head1"), &json!(12))
    );
    assert_eq!(status["members"][0]["addr"], "head1.lab:8444");
    let hash = head
        .request("op", "GET", "/raft/hash", "")
        .await
        .expect(200);
    let expected = json!({"node": 1, "index": 9, "sha256": "ab".repeat(32)});
    assert_eq!(hash, expected);
    let updated = head
        .request(
            "admin",
            "PUT",
            "/raft/members/head2",
            r#"{"raft_role":"learner"}"#,
        )
        .await;
    assert_eq!(updated.expect(200)["raft_role"], "learner");
    let transfer = head
        .request("admin", "POST", "/raft/transfer", r#"{"to":"head2"}"#)
        .await;
    assert_eq!(transfer.expect(200)["node"], 1);
}

#[tokio::test]
async fn policy_can_be_shown_and_changed() {
    let head = TestHead::new().await;
    let mut policy = head
        .request("alice", "GET", "/policy", "")
        .await
        .expect(200);
    assert_eq!(policy["timeouts"]["lease_ms"], 60_000);
    policy["timeouts"]["lease_ms"] = json!(90_000);
    let changed = head
        .request("admin", "PUT", "/policy", &policy.to_string())
        .await
        .expect(200);
    // Only administrators see this part.
    assert_eq!(policy.get("notifications"), None);
    assert_eq!(changed["notifications"]["mail_interval_seconds"], 600);
    policy["notifications"] = changed["notifications"].clone();
    assert_eq!(changed, policy);
    assert_eq!(head.store.read().policy().timeouts.lease.0, 90_000);
}

#[tokio::test]
async fn cluster_info_and_probes_need_no_token() {
    let head = TestHead::new().await;
    let get = |path| request("GET", path).body(Body::empty()).unwrap();
    let cluster = head.send(get("/cluster")).await.expect(200);
    assert_eq!(
        (&cluster["name"], &cluster["api_version"]),
        (&json!("lab"), &json!("1.0"))
    );
    let expected =
        json!({"id": 1, "name": "head1", "url": "https://head1.lab:8443", "leader": true});
    assert_eq!(cluster["heads"], json!([expected]));
    assert_eq!(cluster["ca_sha256"], "ab".repeat(32));
    let ready = head.send(get("/readyz")).await.expect(200);
    assert_eq!(ready, json!({"ready": true, "reasons": []}));
    let health = head.send(get("/livez")).await;
    assert_eq!((health.status.as_u16(), &*health.body), (200, &b"ok\n"[..]));
    for path in ["/livez", "/readyz"] {
        let at_root = axum::http::Request::get(path).body(Body::empty()).unwrap();
        assert_eq!(head.send(at_root).await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn response_has_a_request_id_and_is_not_cached() {
    let head = TestHead::new().await;
    let get = request("GET", "/livez").header("X-Request-Id", "mine-1");
    let response = head.send(get.body(Body::empty()).unwrap()).await;
    assert_eq!(response.header("x-request-id"), Some("mine-1"));
    assert_eq!(response.header("cache-control"), Some("no-store"));
    assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
    let get = request("GET", "/jobs").header("X-Request-Id", "not mine\tat all");
    let response = head.send(get.body(Body::empty()).unwrap()).await;
    let id = response.problem(401, "UNAUTHENTICATED").request_id;
    assert!(
        id.len() == 16 && id.bytes().all(|b| b.is_ascii_hexdigit()),
        "{id}"
    );
}
