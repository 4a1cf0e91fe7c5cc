//! The jobs of other users look like jobs that do not exist.

use crate::access::prepare;

/// The responses for another user's job and for an unknown job are identical.
#[tokio::test]
async fn job_of_another_user_is_not_found() {
    let head = prepare().await;
    let tested = [
        ("GET", ""),
        ("GET", "/wait?timeout=1"),
        ("GET", "/logs"),
        ("GET", "/tasks"),
        ("GET", "/tasks/files"),
        ("GET", "/tasks/archive"),
        ("GET", "/view"),
        ("GET", "/image"),
        ("POST", "/kept"),
        ("GET", "/losses"),
        ("GET", "/session"),
        ("GET", "/files"),
        ("GET", "/files/archive"),
        ("GET", "/files/content?path=stdout.log"),
        ("PUT", "/files/content?path=work/a"),
        ("DELETE", "/files/content?path=work/a"),
        ("DELETE", "/tasks/files?path=work"),
        ("GET", "/usage"),
        ("GET", "/usage/series"),
        ("GET", "/usage/stream"),
        ("GET", "/why"),
        ("GET", "/priority"),
        ("POST", "/cancel"),
    ];
    for (method, suffix) in tested {
        for (other_job, unknown) in [(3, 99), (2, 99)] {
            let user = if other_job == 3 { "alice" } else { "bob" };
            let hidden = head
                .request(user, method, &format!("/jobs/{other_job}{suffix}"), "")
                .await;
            let absent = head
                .request(user, method, &format!("/jobs/{unknown}{suffix}"), "")
                .await;
            let hidden = hidden.problem(404, "NOT_FOUND").detail;
            let absent = absent.problem(404, "NOT_FOUND").detail;
            assert_eq!(
                hidden.replace(&other_job.to_string(), "N"),
                absent.replace("99", "N")
            );
        }
    }
    let body = r#"{"ids":[1,2,3,99]}"#;
    let items = head
        .request("alice", "POST", "/jobs:cancel", body)
        .await
        .expect(200);
    let results: Vec<_> = (0..4)
        .map(|i| items["items"][i]["result"].clone())
        .collect();
    assert_eq!(
        results,
        ["cancelled", "already_finished", "not_found", "not_found"]
    );
    let other_job = head.request("bob", "GET", "/jobs/3", "").await.expect(200);
    assert_eq!(other_job["state"], "pending");
}
