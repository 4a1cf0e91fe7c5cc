//! Tests of creating projects, queues and volumes, and of what other users see of a project.

use serde_json::{Value, json};

use crate::multi_tenancy::{put, submit};
use crate::support::TestHead;

#[tokio::test]
async fn put_creates_with_201_and_rejects_unknown_fields() {
    let head = TestHead::new().await;
    let volume = r#"{"host_path":"/a","mount_path":"/b"}"#;
    for (path, body) in [("/queues/night", "{}"), ("/volumes/ref", volume)] {
        head.request("admin", "PUT", path, body).await.expect(201);
        head.request("admin", "PUT", path, body).await.expect(200);
    }
    // An ignored typo would create a queue without the intended limit.
    let typo = r#"{"time_limit_max_second":3600}"#;
    let rejected = head.request("admin", "PUT", "/queues/night", typo).await;
    let field = rejected.problem(422, "INVALID").field;
    assert_eq!(field.as_deref(), Some("time_limit_max_second"));
}

#[tokio::test]
async fn volume_for_some_users_is_refused_inside_an_open_one() {
    let head = TestHead::new().await;
    let few = json!({"users": ["admin"]});
    let all = json!({"everyone": true});
    for (name, path, writable, access, status) in [
        ("secret", "/a/secret", false, &few, 201),
        ("outer", "/a", false, &all, 422),
        ("outer", "/a", false, &few, 201),
        ("open", "/b", false, &all, 201),
        ("inner", "/b/inner", false, &few, 422),
        ("beside", "/bb", false, &few, 201),
        ("curated", "/b/inner", true, &few, 422),
        ("curated", "/b", true, &few, 201),
        ("open", "/b", true, &all, 422),
        ("same", "/b", false, &few, 422),
        ("home", "/c/$USER", true, &all, 201),
        ("homes", "/c", false, &all, 422),
        ("homes", "/c", false, &few, 201),
    ] {
        let mount = format!("/{name}");
        let body =
            json!({"host_path": path, "mount_path": mount, "writable": writable, "access": access});
        let (url, body) = (format!("/volumes/{name}"), body.to_string());
        let response = head.request("admin", "PUT", &url, &body).await;
        response.expect(status);
    }
}

/// Users see their own jobs of any project, and cannot find out whether another project exists.
#[tokio::test]
async fn job_list_does_not_reveal_projects() {
    let head = TestHead::new().await;
    put(&head, "/projects/secret", &json!({"members": ["bob"]})).await;
    put(&head, "/projects/open", &json!({"open_to_all": true})).await;
    let shared = json!({"members": ["alice", "bob"], "jobs_shared": true});
    put(&head, "/projects/lab", &shared).await;
    for (user, project) in [
        ("alice", "open"),
        ("bob", "open"),
        ("bob", "secret"),
        ("bob", "lab"),
    ] {
        let job = json!({"project": project});
        submit(&head, user, job).await.expect(201);
    }
    let list = async |user: &str, query: &str| {
        let response = head
            .request(user, "GET", &format!("/jobs?{query}"), "")
            .await;
        let ids = |page: Value| {
            let items = page["items"].as_array().unwrap().clone();
            items.iter().map(|job| job["id"].clone()).collect()
        };
        match response.status.as_u16() {
            200 => Ok::<Vec<Value>, String>(ids(response.json())),
            status => Err(response.problem(status, "FORBIDDEN").detail),
        }
    };
    assert_eq!(list("alice", "project=default").await, Ok(vec![]));
    assert_eq!(list("alice", "project=open").await, Ok(vec![json!(1)]));
    assert_eq!(list("alice", "project=lab").await, Ok(vec![json!(4)]));
    for filter in ["", "&user=alice", "&user=bob", "&all_users=true"] {
        let secret = list("alice", &format!("project=secret{filter}")).await;
        let absent = list("alice", &format!("project=absent{filter}")).await;
        assert_eq!(secret, absent, "{filter}");
        assert_eq!(
            secret.is_ok(),
            !filter.contains("bob") && !filter.contains("all")
        );
    }
    let all_users = list("op", "project=open").await;
    assert_eq!(all_users, Ok(vec![json!(2), json!(1)]));
    head.request("op", "GET", "/jobs?project=absent", "")
        .await
        .problem(404, "NOT_FOUND");
}
