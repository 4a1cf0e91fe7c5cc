//! Removals that would lose results, paths that cannot be kept, and full nodes.

use model::Command;
use model::nodes::availability::Observation;
use model::store::ReplicatedStore;
use serde_json::json;

use crate::support::TestHead;

/// A head on which job 1 of Alice has written `out` and `tmp`.
async fn with_results() -> TestHead {
    let head = TestHead::new().await;
    head.apply(Command::SetClusterVersion(5)).await;
    head.run(head.submit("alice").await, 0).await;
    let files = ["work/out", "work/tmp"].map(|path| (path.to_owned(), b"1".to_vec()));
    *head.backend.files.files.lock().unwrap() = Ok(files.into());
    head
}

#[tokio::test]
async fn node_with_the_only_results_needs_an_option() {
    let head = with_results().await;
    let refused = head.request("admin", "DELETE", "/nodes/n1", "").await;
    let detail = refused.problem(409, "CONFLICT").detail;
    assert!(detail.contains("job 1 of alice"), "{detail}");
    assert!(head.store.read().nodes().all(|node| node.drained.is_none()));
    let path = "/nodes/n1?lose_results=true";
    let removed = head.request("admin", "DELETE", path, "").await;
    removed.expect_status(204);
}

#[tokio::test]
async fn job_that_ends_during_the_check_keeps_its_node() {
    for is_drained in [false, true] {
        let head = TestHead::new().await;
        head.apply(Command::SetClusterVersion(5)).await;
        let drain = async |method| {
            let response = head.request("op", method, "/nodes/n1/drain", "").await;
            response.expect(200);
        };
        if is_drained {
            drain("POST").await;
        }
        // The first request of a user proposes a token, which the job must not overtake instead.
        head.request("admin", "GET", "/nodes", "").await.expect(200);
        let job = head.store.overtake(async {
            if is_drained {
                drain("DELETE").await;
            }
            head.run(head.submit("alice").await, 0).await;
        });
        let removal = head.request("admin", "DELETE", "/nodes/n1", "");
        let (refused, ()) = tokio::join!(removal, job);
        let detail = refused.problem(409, "CONFLICT").detail;
        assert!(detail.contains("job 1 of alice"), "{detail}");
    }
}

#[tokio::test]
async fn only_the_path_that_a_consumer_takes_needs_an_option() {
    let head = with_results().await;
    let job = json!({"argv": ["true"], "image": "debian:12", "results_of": ["1:out"]});
    let submitted = head
        .request("alice", "POST", "/jobs", &job.to_string())
        .await;
    submitted.expect(201);
    for (query, status) in [("out", 409), ("tmp", 204), ("out&lose_results=true", 204)] {
        let path = format!("/jobs/1/files/content?path=work/{query}");
        let response = head.request("alice", "DELETE", &path, "").await;
        response.expect_status(status);
    }
}

#[tokio::test]
async fn refused_path_or_title_keeps_nothing() {
    let head = with_results().await;
    for (body, status) in [
        (json!({"paths": ["out", "work/out"], "title": "mine"}), 404),
        (json!({"paths": ["out"], "title": "x".repeat(500)}), 422),
    ] {
        let body = body.to_string();
        let response = head.request("alice", "POST", "/jobs/1/kept", &body).await;
        response.expect(status);
    }
    let state = head.store.read();
    assert_eq!(state.kept_job(model::JobId(1)), None);
    assert_eq!(state.title_of(model::JobId(1)), None);
}

#[tokio::test]
async fn resource_label_without_a_count_is_refused() {
    let head = TestHead::new().await;
    for (count, status) in [("two", 422), ("70000", 422), ("2", 200)] {
        let body = json!({"set": {"resource.fpga": count}}).to_string();
        let response = head.request("op", "POST", "/nodes/n1/labels", &body).await;
        response.expect(status);
    }
}

#[tokio::test]
async fn full_node_mails_each_user_with_results_once() {
    let head = with_results().await;
    let policy = json!({"notifications": {"smtp": {"host": "mx", "from": "jobs@lab"}}});
    let policy = policy.to_string();
    let set = head.request("admin", "PUT", "/policy", &policy).await;
    set.expect(200);
    let mail = json!({"mail": "alice@lab"}).to_string();
    let set = head.request("admin", "PUT", "/users/alice", &mail).await;
    set.expect(200);
    let alice = model::users::UserName("alice".into());
    let subject = model::projects::quota::QuotaSubject::User(alice.clone());
    let by_subject = [(subject, model::Bytes(3 << 20))].into();
    head.apply(Command::ReportDiskUsage(model::command::ReportDiskUsage {
        node: head.node,
        usage: model::files::disk_usage::DiskUsage { by_subject },
    }))
    .await;
    for _ in 0..2 {
        let full = Observation::Full(true).into();
        head.apply(Command::Observe(head.node, full)).await;
    }
    let state = head.store.read();
    let outbox = state.outboxes_of(&alice).next().unwrap();
    let messages = Vec::from_iter(outbox.next.items.iter().map(|item| &item.message));
    assert_eq!(messages, ["results of alice take 3M"]);
}
