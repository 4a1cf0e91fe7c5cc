//! Tests of templates: who sees them, and their limits.

use model::limits::{TEMPLATE_BYTES_MAX, TEMPLATES_PER_USER_MAX};
use serde_json::json;

use crate::support::TestHead;

#[tokio::test]
async fn only_the_owner_sees_and_deletes_a_template() {
    let head = TestHead::new().await;
    let call = async |user, method, body| head.request(user, method, "/templates/a", body).await;
    call("alice", "PUT", r#"{"cpu":1.0}"#).await.expect(201);
    call("alice", "PUT", r#"{"cpu":2.0}"#).await.expect(200);
    for other in ["bob", "admin"] {
        call(other, "GET", "").await.problem(404, "NOT_FOUND");
        call(other, "DELETE", "").await.problem(404, "NOT_FOUND");
        let list = head.request(other, "GET", "/templates", "").await;
        assert_eq!(list.expect(200), json!({"items": []}));
    }
    let template = call("alice", "GET", "").await.expect(200);
    assert_eq!(template["spec"], json!({"cpu": 2.0}));
    call("alice", "DELETE", "").await.expect_status(204);
    call("alice", "GET", "").await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn templates_are_limited_in_size_and_number() {
    let head = TestHead::new().await;
    let put = async |user, name: usize, body: &str| {
        let path = format!("/templates/t{name}");
        head.request(user, "PUT", &path, body).await
    };
    let large = json!({"script": "x".repeat(TEMPLATE_BYTES_MAX)}).to_string();
    put("alice", 0, &large).await.problem(413, "TOO_LARGE");
    for name in 0..TEMPLATES_PER_USER_MAX {
        put("alice", name, "{}").await.expect(201);
    }
    let rejected = put("alice", TEMPLATES_PER_USER_MAX, "{}").await;
    assert_eq!(rejected.json()["code"], "LIMIT_REACHED");
    put("alice", 0, "{}").await.expect(200);
    put("bob", 0, "{}").await.expect(201);
}
