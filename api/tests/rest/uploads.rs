//! Tests of uploads: who sees them, how long they stay, and the jobs that use them.

use model::command::{ChangeUpload, SetRaftRole, UploadChange};
use model::files::upload::Digest;
use model::nodes::{DesiredRaftRole, NodeRole};
use model::store::ReplicatedStore;
use model::{Command, JobId};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::support::{TestHead, TestResponse};

const DAY_MILLIS: u64 = 86_400_000;

fn digest(content: &str) -> String {
    Digest(Sha256::digest(content).into()).to_string()
}

/// Announces an upload of one part, named like its content. With NUL, it has entries.
async fn create(head: &TestHead, user: &str, content: &str) -> TestResponse {
    let entries = content.matches('\0').count();
    let kind = if entries == 0 { "files" } else { "entries" };
    let part = json!({"digest": digest(content), "size_bytes": content.len(), "entries": entries});
    let body = json!({"name": content, "kind": kind, "parts": [part]});
    head.request(user, "POST", "/uploads", &body.to_string())
        .await
}

async fn send_part(head: &TestHead, user: &str, content: &str) -> TestResponse {
    head.request(
        user,
        "PUT",
        &format!("/upload-parts/{}", digest(content)),
        content,
    )
    .await
}

/// Completes an upload of alice, and returns its ID.
async fn upload(head: &TestHead, content: &str) -> String {
    head.store.advance(1);
    create(head, "alice", content).await.expect(200);
    send_part(head, "alice", content).await.expect(204);
    let response = create(head, "alice", content).await.expect(200);
    assert_eq!(response["missing"], json!([]));
    response["id"].as_str().unwrap().into()
}

fn job(upload: &str) -> String {
    json!({"argv": ["true"], "uploads": [upload]}).to_string()
}

fn column(list: &Value, field: &str) -> Vec<Value> {
    list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item[field].clone())
        .collect()
}

async fn names(head: &TestHead, user: &str) -> Vec<Value> {
    column(
        &head.request(user, "GET", "/uploads", "").await.expect(200),
        "name",
    )
}

#[tokio::test]
async fn other_user_cannot_see_use_or_detect_an_upload() {
    let head = TestHead::new().await;
    let id = upload(&head, "secret").await;
    let path = format!("/uploads/{id}");
    for other in ["bob", "admin"] {
        assert!(names(&head, other).await.is_empty());
        for method in ["GET", "DELETE"] {
            head.request(other, method, &path, "")
                .await
                .problem(404, "NOT_FOUND");
        }
        head.request(other, "POST", "/jobs", &job(&id))
            .await
            .expect(422);
        head.request(other, "PUT", "/templates/t", &job(&id))
            .await
            .expect(422);
        let known = send_part(&head, other, "secret").await.expect(404);
        let unknown = send_part(&head, other, "absent").await.expect(404);
        assert_eq!(known["detail"], unknown["detail"]);
        let same = create(&head, other, "secret").await.expect(200);
        assert_eq!(same["missing"], json!([digest("secret")]));
        head.request(other, "POST", "/jobs", &job(&id))
            .await
            .expect(422);
    }
    head.request("alice", "GET", &path, "").await.expect(200);
    head.request("alice", "DELETE", &path, "").await.expect(204);
    assert!(names(&head, "alice").await.is_empty());
    assert_eq!(names(&head, "bob").await, ["secret"]);
}

#[tokio::test]
async fn job_needs_a_complete_upload() {
    let head = TestHead::new().await;
    let created = create(&head, "alice", "data").await.expect(200);
    let body = job(created["id"].as_str().unwrap());
    let refused = head
        .request("alice", "POST", "/jobs", &body)
        .await
        .expect(422);
    assert!(refused["detail"].to_string().contains("not complete"));
    upload(&head, "data").await;
    head.request("alice", "POST", "/jobs", &body)
        .await
        .expect(201);
}

#[tokio::test]
async fn quota_evicts_the_oldest_upload_that_nothing_needs() {
    let head = TestHead::new().await;
    head.request(
        "admin",
        "PUT",
        "/policy/software",
        r#"{"upload_quota_bytes":300000}"#,
    )
    .await
    .expect(200);
    let content = |letter: &str| letter.repeat(100_000);
    let needed = upload(&head, &content("a")).await;
    head.request("alice", "POST", "/jobs", &job(&needed))
        .await
        .expect(201);
    upload(&head, &content("b")).await;
    let newer = upload(&head, &content("c")).await;
    let newest = upload(&head, &content("d")).await;
    create(&head, "alice", &content("big"))
        .await
        .problem(422, "QUOTA_EXCEEDED");
    let list = head
        .request("alice", "GET", "/uploads", "")
        .await
        .expect(200);
    assert_eq!(column(&list, "id"), [newest, newer, needed]);
    create(&head, "bob", &content("big")).await.expect(200);
}

#[tokio::test]
async fn upload_expires_once_no_job_and_no_template_needs_it() {
    let head = TestHead::new().await;
    let of_job = upload(&head, "job").await;
    let of_template = upload(&head, "template").await;
    upload(&head, "unused").await;
    head.request("alice", "POST", "/jobs", &job(&of_job))
        .await
        .expect(201);
    head.request("alice", "PUT", "/templates/t", &job(&of_template))
        .await
        .expect(201);
    for id in [of_job, of_template] {
        head.request("alice", "DELETE", &format!("/uploads/{id}"), "")
            .await
            .problem(409, "CONFLICT");
    }
    let after_days = async |days: u64| {
        head.store.advance(days * DAY_MILLIS);
        let state = head.store.read();
        let is_due = state.has_expired(state.now().plus(model::Millis(days * DAY_MILLIS)));
        assert_eq!(
            head.apply(Command::Expire).await != model::Reply::Expired(0),
            is_due
        );
        names(&head, "alice").await
    };
    assert_eq!(after_days(6).await, ["unused", "template", "job"]);
    assert_eq!(after_days(2).await, ["template", "job"]);
    head.run(JobId(1), 0).await;
    assert_eq!(after_days(6).await, ["job", "template"]);
    assert_eq!(after_days(2).await, ["template"]);
    head.request("alice", "DELETE", "/templates/t", "")
        .await
        .expect(204);
    assert!(after_days(8).await.is_empty());
}

#[tokio::test]
async fn upload_outlives_a_clock_that_jumps() {
    let head = TestHead::new().await;
    upload(&head, "data").await;
    let before = head.store.read().now();
    head.store.advance(365 * DAY_MILLIS);
    let reply = head.apply(Command::ExpireBy(before)).await;
    assert_eq!(reply, model::Reply::Expired(0));
    head.apply(Command::ExpireBy(model::Timestamp::MAX)).await;
    assert_eq!(head.store.read().uploads().all().count(), 0);
}

#[tokio::test]
async fn lost_upload_is_reported_and_refused_until_it_is_sent_again() {
    let head = TestHead::new().await;
    let id = upload(&head, "data").await;
    head.backend.files.blobs.lock().unwrap().clear();
    head.apply(Command::ChangeUpload(Box::new(ChangeUpload {
        user: "alice".into(),
        id: Digest::parse(&id).unwrap(),
        change: UploadChange::SetLost {
            is_lost: true,
            build: None,
        },
    })))
    .await;
    let is_reported = async || {
        let health = head.request("op", "GET", "/health", "").await.expect(200);
        let list = head
            .request("alice", "GET", "/uploads", "")
            .await
            .expect(200);
        let is_lost = list["items"][0]["lost_at"].is_string();
        assert_eq!(list["items"][0]["complete"], !is_lost);
        assert_eq!(
            health.to_string().contains("any more: 1, of alice"),
            is_lost
        );
        is_lost
    };
    assert!(is_reported().await);
    let refused = head
        .request("alice", "POST", "/jobs", &job(&id))
        .await
        .expect(422);
    assert!(refused["detail"].to_string().contains("`data` is lost"));

    assert_eq!(upload(&head, "data").await, id);
    assert!(!is_reported().await);
    head.request("alice", "POST", "/jobs", &job(&id))
        .await
        .expect(201);
}

#[tokio::test]
async fn last_holder_of_an_upload_leaves_only_with_a_confirmation() {
    let head = TestHead::new().await;
    let node = head.join("head2", NodeRole::Head).await;
    let raft_role = DesiredRaftRole::Voter;
    head.apply(Command::SetRaftRole(SetRaftRole { node, raft_role }))
        .await;
    upload(&head, "data").await;
    for (method, path, body, status) in [
        (
            "PUT",
            "/raft/members/head1",
            r#"{"raft_role":"learner"}"#,
            200,
        ),
        ("PUT", "/raft/members/head1", r#"{"raft_role":"none"}"#, 200),
        ("DELETE", "/nodes/head1", "", 204),
    ] {
        let denied = head.request("op", method, path, body).await.expect(403);
        assert!(!denied.to_string().contains("alice"));
        let refused = head.request("admin", method, path, body).await;
        let detail = refused.problem(409, "CONFLICT").detail;
        assert!(detail.contains("only copy of 1 upload") && detail.contains("`data` of alice"));
        let confirmed = format!("{path}?lose_uploads=true");
        head.request("admin", method, &confirmed, body)
            .await
            .expect(status);
    }
}

#[tokio::test]
async fn spec_is_the_whole_request() {
    let head = TestHead::new().await;
    let id = upload(&head, "data").await;
    let body = json!({"argv": ["true"], "uploads": [id], "columns": ["a"], "rows": [["1"]]});
    head.request("alice", "POST", "/jobs", &body.to_string())
        .await
        .expect(201);
    head.request("alice", "PUT", "/templates/t", &body.to_string())
        .await
        .expect(201);
    for path in ["/jobs/1", "/templates/t"] {
        let shown = head.request("alice", "GET", path, "").await.expect(200);
        for field in ["argv", "uploads", "columns", "rows"] {
            assert_eq!(shown["spec"][field], body[field], "{path}");
        }
    }
    let shown = head.request("alice", "GET", "/jobs/1", "").await;
    let copy = shown.expect(200)["spec"].to_string();
    head.request("alice", "POST", "/jobs", &copy)
        .await
        .expect(201);
}

#[tokio::test]
async fn tasks_are_listed_in_pages_with_their_uploaded_entries() {
    let head = TestHead::new().await;
    let id = upload(&head, "a\0b\0c\0d\0e\0f\0").await;
    let body = json!({"argv": ["true"], "entries_upload": id, "array": "0-2,4-5"});
    head.request("alice", "POST", "/jobs", &body.to_string())
        .await
        .expect(201);
    head.request("alice", "POST", "/jobs/1_1/cancel", "").await;
    let get = async |query: &str| {
        head.request("alice", "GET", &format!("/jobs/1/tasks?{query}"), "")
            .await
    };
    for (query, entries, next) in [
        ("limit=3", &["a", "b", "c"][..], Some("4")),
        ("limit=2&cursor=4", &["e", "f"], None),
        ("limit=2&state=pending", &["a", "c"], Some("4")),
        ("state=cancelled", &["b"], None),
        ("tasks=2,5", &["c", "f"], None),
    ] {
        let page = get(query).await.expect(200);
        assert_eq!(column(&page, "entry"), entries, "{query}");
        assert_eq!(page["next_cursor"].as_str(), next, "{query}");
    }
    for query in ["limit=0", "limit=5001", "cursor=x", "state=x"] {
        get(query).await.expect(422);
    }
}
