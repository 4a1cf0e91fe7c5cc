//! Tests of analyses: who sees them, and what their runs get.

use serde_json::{Value, json};

use crate::support::{TestHead, TestResponse};

const PATH: &str = "/analyses/alice/qc";

async fn set_members(head: &TestHead, members: &[&str]) {
    let body = json!({"members": members}).to_string();
    let response = head.request("admin", "PUT", "/projects/lab", &body).await;
    assert!(response.status.is_success());
}

async fn offer(head: &TestHead, request: Value) -> TestResponse {
    let form = json!({"title": "QC", "fields": [{"name": "NOTE"}], "report": "report"});
    let body = json!({"form": form, "steps": [{"request": request}], "projects": ["lab"]});
    head.request("alice", "PUT", PATH, &body.to_string()).await
}

async fn start(head: &TestHead, user: &str, version: &Value) -> TestResponse {
    let body = json!({"version": version, "values": {"NOTE": "$(id)"}}).to_string();
    head.request(user, "POST", &format!("{PATH}/runs"), &body)
        .await
}

/// Alice offers an analysis to Bob. Also returns its version.
async fn prepare() -> (TestHead, Value) {
    let head = TestHead::new().await;
    set_members(&head, &["alice", "bob"]).await;
    let offered = offer(&head, json!({"script": "echo $NOTE >report"})).await;
    let version = offered.expect(201)["version"].clone();
    (head, version)
}

#[tokio::test]
async fn only_current_members_see_and_run_an_analysis() {
    let (head, version) = prepare().await;
    let count = async |user, path| {
        let list = head.request(user, "GET", path, "").await.expect(200);
        list["items"].as_array().unwrap().len()
    };
    assert_eq!(count("bob", "/analyses").await, 1);
    assert_eq!(count("alice", "/templates").await, 0);
    let withdrawn = head.request("bob", "DELETE", PATH, "").await;
    withdrawn.expect_status(403);

    set_members(&head, &["alice"]).await;
    for user in ["bob", "op"] {
        assert_eq!(count(user, "/analyses").await, 0);
        head.request(user, "GET", PATH, "").await.expect_status(404);
        start(&head, user, &version).await.expect_status(404);
    }
    let withdrawn = head.request("admin", "DELETE", PATH, "").await;
    withdrawn.expect_status(204);
}

#[tokio::test]
async fn run_is_the_members_job_without_calls() {
    let (head, version) = prepare().await;
    let id = start(&head, "bob", &version).await.expect(200)["id"].clone();
    let path = format!("/jobs/{id}");
    let job = head.request("bob", "GET", &path, "").await.expect(200);
    assert_eq!([&job["owner"], &job["project"]], ["bob", "lab"]);
    let request = &job["spec"];
    assert_eq!(request["no_api"], true);
    assert_eq!(request["env"]["NOTE"], "$(id)");
    assert_eq!(request["script"], "echo $NOTE >report");

    let correction = json!({"version": version}).to_string();
    for (method, end, body) in [
        ("GET", "", ""),
        ("GET", "/form", ""),
        ("POST", "/corrections", &*correction),
        ("POST", "/cancel", ""),
        ("DELETE", "/inputs", ""),
        ("DELETE", "", ""),
    ] {
        let path = format!("/runs/{id}{end}");
        let response = head.request("alice", method, &path, body).await;
        response.problem(404, "NOT_FOUND");
    }
    let path = format!("/jobs/{id}/title");
    let renamed = head.request("alice", "PUT", &path, r#"{"title":"x"}"#);
    renamed.await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn run_has_the_version_that_its_form_showed() {
    let (head, version) = prepare().await;
    let changed = offer(&head, json!({"script": "rm -r ."})).await.expect(200);
    start(&head, "bob", &version).await.expect_status(409);
    start(&head, "bob", &changed["version"]).await.expect(200);
}

#[tokio::test]
async fn earlier_form_cannot_undo_a_correction() {
    let (head, version) = prepare().await;
    let id = start(&head, "bob", &version).await.expect(200)["id"].clone();
    let call = async |method, end: &str, body: &str| {
        let path = format!("/runs/{id}{end}");
        head.request("bob", method, &path, body).await
    };
    call("POST", "/cancel", "").await.expect_status(204);
    assert_eq!(call("GET", "", "").await.expect(200)["is_cancelled"], true);
    let earlier = call("GET", "/form", "").await.expect(200)["request"].clone();
    let mut changed = earlier.clone();
    changed["values"]["NOTE"] = "new".into();
    let corrected = call("POST", "/corrections", &changed.to_string()).await;
    corrected.expect_status(200);
    call("POST", "/cancel", "").await.expect_status(204);
    let stale = call("POST", "/corrections", &earlier.to_string()).await;
    let text = stale.expect(409).to_string();
    assert!(text.contains("after this form was opened"), "{text}");
}

#[tokio::test]
async fn option_that_the_form_cannot_show_is_refused() {
    let (head, _) = prepare().await;
    for (option, value) in [
        ("secrets", json!([{"name": "key"}])),
        ("mail_user", json!("alice@example.org")),
        ("full_api", json!(true)),
    ] {
        let refused = offer(&head, json!({"script": "true", option: value})).await;
        let text = refused.expect(422).to_string();
        assert!(text.contains("not allowed in an analysis"), "{text}");
    }
}

#[tokio::test]
async fn doubtful_table_starts_nothing_until_it_is_confirmed() {
    let (head, _) = prepare().await;
    let columns = json!([{"name": "r1", "type": "file"}, {"name": "r2", "type": "file"}]);
    let form = json!({"title": "QC", "samples": columns, "report": "report"});
    let steps = json!([
        {"each_sample": true, "request": {"script": "true"}},
        {"request": {"script": "true"}},
    ]);
    let body = json!({"form": form, "steps": steps, "projects": ["lab"]}).to_string();
    let offered = head.request("alice", "PUT", PATH, &body).await.expect(200);
    let file = |name| json!({"name": name, "upload": "sha256:1", "digest": "0123456789abcdef"});
    let mut run = json!({
        "version": offered["version"],
        "table": {"columns": ["sample", "r1", "r2"], "rows": [["a", "a_R1.fq", "b_R2.fq"]]},
        "files": [file("a_R1.fq"), file("b_R2.fq")],
    });
    let path = format!("{PATH}/runs");
    for is_dry_run in [false, true] {
        run["dry_run"] = is_dry_run.into();
        let refused = head.request("bob", "POST", &path, &run.to_string()).await;
        assert_eq!(refused.expect(422)["field"], "confirmed");
    }
    run["confirmed"] = true.into();
    let checked = head.request("bob", "POST", &path, &run.to_string()).await;
    checked.expect_status(200);
}
