//! Tests of job files over the API, with a mock file backend.

use std::time::Duration;

use api::backend::BackendError;
use api::backend::files::FileError;
use model::Bytes;
use model::cluster::policy::JobPolicy;
use model::command::{Command, SetQuota};
use model::projects::quota::Quota;

use crate::support::{TestHead, TestResponse, request};

/// Returns a head with the finished job 1 of alice, which has these files.
async fn with_files(files: &[(&str, &str)]) -> TestHead {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.run(job, 0).await;
    let files = files.iter();
    let files = files.map(|(name, text)| ((*name).into(), text.as_bytes().to_vec()));
    *head.backend.files.files.lock().unwrap() = Ok(files.collect());
    head
}

async fn get(head: &TestHead, path: &str, headers: &[(&str, &str)]) -> TestResponse {
    let token = head.cached_token("alice").await;
    let mut request = request("GET", path).header("Authorization", format!("Bearer {token}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    head.send(request.body("".into()).unwrap()).await
}

/// Request headers, and the status, body and `Content-Range` of the response.
type Case<'a> = (&'a [(&'a str, &'a str)], u16, &'a str, Option<&'a str>);

#[tokio::test]
async fn directory_listing_is_paginated() {
    let head = with_files(&[("a", "1"), ("b", "22"), ("c", "333")]).await;
    let page = head
        .request("alice", "GET", "/jobs/1/files?limit=2", "")
        .await
        .expect(200);
    assert_eq!(page["items"][1]["name"], "b");
    assert_eq!(page["items"][1]["size_bytes"], 2);
    assert_eq!(page["items"][1]["mode"], "0640");
    assert_eq!(
        (&page["attempt"], &page["next_cursor"]),
        (&"1_0#1".into(), &"b".into())
    );
    let rest = "/jobs/1/files?limit=2&cursor=b&path=work";
    let page = head.request("alice", "GET", rest, "").await.expect(200);
    assert_eq!(page["items"].as_array().unwrap().len(), 1);
    assert!(page.get("next_cursor").is_none());
    let file_request = head.backend.files.requested.lock().unwrap().pop().unwrap();
    assert_eq!(
        (file_request.path.as_str(), file_request.node),
        ("work", head.node)
    );
    assert_eq!(file_request.owner.0, "alice");
}

#[tokio::test]
async fn file_download_supports_ranges_and_is_safe_in_browsers() {
    let head = with_files(&[("work/a.html", "0123456789")]).await;
    let path = "/jobs/1/files/content?path=work/a.html";
    let response = get(&head, path, &[]).await;
    response.expect_status(200);
    assert_eq!(response.body, b"0123456789");
    let header = |name| response.header(name).unwrap_or_default().to_owned();
    assert_eq!(header("content-type"), "application/octet-stream");
    assert_eq!(header("content-length"), "10");
    assert_eq!(header("x-content-type-options"), "nosniff");
    assert!(header("content-disposition").starts_with("attachment; filename=\"a.html\""));
    assert!(header("content-security-policy").starts_with("sandbox"));
    assert_eq!(header("godocker-attempt"), "1_0#1");
    let etag = header("etag");
    let cases: [Case<'_>; 5] = [
        (&[("Range", "bytes=7-")], 206, "789", Some("bytes 7-9/10")),
        (
            &[("Range", "bytes=-1"), ("If-Range", &etag)],
            206,
            "9",
            Some("bytes 9-9/10"),
        ),
        (
            &[("Range", "bytes=7-"), ("If-Range", "\"other\"")],
            200,
            "0123456789",
            None,
        ),
        (&[("Range", "bytes=1-2,4-5")], 200, "0123456789", None),
        (&[("If-None-Match", &etag)], 304, "", None),
    ];
    for (headers, status, text, range) in cases {
        let response = get(&head, path, headers).await;
        response.expect_status(status);
        assert_eq!(response.body, text.as_bytes(), "{headers:?}");
        assert_eq!(response.header("content-range"), range, "{headers:?}");
    }
    let out_of_range = get(&head, path, &[("Range", "bytes=10-")]).await;
    out_of_range.problem(416, "RANGE_NOT_SATISFIABLE");
    assert_eq!(out_of_range.header("content-range"), Some("bytes */10"));
}

#[tokio::test]
async fn archive_has_the_requested_format() {
    let head = with_files(&[]).await;
    for (query, kind, name) in [
        ("", "TarGz", "job-1-1.tar.gz"),
        ("?format=tar", "Tar", "job-1-1.tar"),
        ("?format=zip", "Zip", "job-1-1.zip"),
    ] {
        let response = get(&head, &format!("/jobs/1/files/archive{query}"), &[]).await;
        response.expect_status(200);
        assert_eq!(response.body, kind.as_bytes());
        let disposition = response.header("content-disposition").unwrap();
        assert!(disposition.contains(name), "{disposition}");
    }
}

#[tokio::test]
async fn only_the_owner_writes_and_removes_files() {
    let head = with_files(&[("work/a", "1")]).await;
    let path = "/jobs/1/files/content?path=work/b";
    for user in ["op", "admin"] {
        for method in ["PUT", "DELETE"] {
            head.request(user, method, path, "x")
                .await
                .problem(403, "FORBIDDEN");
        }
    }
    for method in ["PUT", "DELETE"] {
        head.request("bob", method, path, "x")
            .await
            .problem(404, "NOT_FOUND");
    }
    assert!(head.backend.files.requested.lock().unwrap().is_empty());
    let uploaded = head
        .request("alice", "PUT", path, "some bytes")
        .await
        .expect(200);
    assert_eq!(
        (&uploaded["bytes"], &uploaded["path"]),
        (&10.into(), &"work/b".into())
    );
    let read = get(&head, path, &[]).await;
    assert_eq!(read.body, b"some bytes");
    head.request("alice", "DELETE", path, "")
        .await
        .expect_status(204);
    head.request("alice", "DELETE", path, "")
        .await
        .problem(404, "FILE_NOT_FOUND");
}

/// Sets the disk quota of alice.
async fn set_disk_quota(head: &TestHead, disk: Bytes) {
    let quota = Some(Quota {
        disk: Some(disk),
        ..Quota::default()
    });
    let user = "alice".into();
    head.apply(Command::SetQuota(SetQuota { user, quota }))
        .await;
}

#[tokio::test]
async fn upload_is_limited_by_the_disk_quota() {
    let head = with_files(&[]).await;
    let path = "/jobs/1/files/content?path=work/b";
    for left in [0, 9] {
        set_disk_quota(&head, Bytes(left)).await;
        let rejected = head.request("alice", "PUT", path, "some bytes").await;
        let detail = rejected.problem(507, "DISK_FULL").detail;
        let expected = format!("the disk quota of user alice leaves {left} bytes");
        assert_eq!(detail, expected);
    }
    set_disk_quota(&head, Bytes(10)).await;
    head.request("alice", "PUT", path, "some bytes")
        .await
        .expect(200);

    // The disk limit of a running job is reserved: uploads to the job are part of it.
    set_disk_quota(&head, Bytes::mebi(1)).await;
    let job_policy = JobPolicy {
        disk_limit: Some(Bytes::mebi(1)),
        ..JobPolicy::default()
    };
    head.apply(Command::SetJobPolicy(job_policy)).await;
    let running = head.submit("alice").await;
    head.start(running).await;
    head.request("alice", "PUT", path, "some bytes")
        .await
        .problem(507, "DISK_FULL");
    let path = "/jobs/2/files/content?path=work/b";
    head.request("alice", "PUT", path, "some bytes")
        .await
        .expect(200);
}

#[tokio::test]
async fn file_error_has_its_status_and_a_hint() {
    let head = with_files(&[]).await;
    let cases = [
        (FileError::NoDirectory, 404, "NOT_FOUND"),
        (FileError::Missing, 404, "FILE_NOT_FOUND"),
        (FileError::InvalidPath, 422, "INVALID"),
        (FileError::IsDirectory, 409, "IS_A_DIRECTORY"),
        (FileError::NotDirectory, 409, "NOT_A_DIRECTORY"),
        (FileError::NotFile, 409, "NOT_A_FILE"),
        (FileError::Denied, 403, "FORBIDDEN"),
        (FileError::TooLarge, 413, "TOO_LARGE"),
        (FileError::NoSpace, 507, "DISK_FULL"),
        (FileError::Retry, 503, "OVERLOADED"),
        (FileError::Aborted, 400, "BAD_REQUEST"),
        (FileError::Timeout, 408, "REQUEST_TIMEOUT"),
        (FileError::Failed, 502, "NODE_FAILED"),
    ];
    for (error, status, code) in cases {
        let message = format!("node error: {error:?}");
        *head.backend.files.files.lock().unwrap() = Err(BackendError::File(error, message.clone()));
        let problem = get(&head, "/jobs/1/files", &[]).await.problem(status, code);
        assert_eq!(problem.detail, message);
        assert!(problem.hint.is_some());
        assert_ne!(problem.title, "Internal server error", "{code}");
    }
    let unreachable = BackendError::Unreachable("no session".into());
    *head.backend.files.files.lock().unwrap() = Err(unreachable);
    let problem = get(&head, "/jobs/1/files", &[])
        .await
        .problem(502, "NODE_UNREACHABLE");
    assert!(
        problem.detail.contains("n1: no session"),
        "{}",
        problem.detail
    );
}

#[tokio::test]
async fn hint_for_denied_access_fits_the_path() {
    let head = with_files(&[]).await;
    let denied = BackendError::File(FileError::Denied, "permission denied".into());
    *head.backend.files.files.lock().unwrap() = Err(denied);
    for (path, hint) in [
        ("out", "below `work`"),
        ("work/out", "lacks the permission"),
    ] {
        let path = format!("/jobs/1/files/content?path={path}");
        let problem = head.request("alice", "PUT", &path, "x").await;
        let problem = problem.problem(403, "FORBIDDEN");
        let given = problem.hint.unwrap_or_default();
        assert!(given.contains(hint), "{path}: {given}");
    }
}

/// Returns the metric of open streams.
async fn open_streams(head: &TestHead) -> String {
    let metrics = head.request("op", "GET", "/metrics", "").await;
    metrics.expect_status(200);
    let text = String::from_utf8(metrics.body).unwrap();
    let line = text
        .lines()
        .find(|line| line.starts_with("godocker_api_streams "));
    line.unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn stalled_download_is_aborted_and_a_slow_one_completes() {
    let head = with_files(&[("work/a", "0123456789")]).await;
    let path = "/jobs/1/files/content?path=work/a";
    let mut stalled = head.open("alice", path).await;
    let mut slow = head.open("alice", path).await;
    assert_eq!(stalled.chunk().await.unwrap().unwrap(), b"012");
    let mut read = slow.chunk().await.unwrap().unwrap();
    assert_eq!(open_streams(&head).await, "godocker_api_streams 2.0");
    for _ in 0..3 {
        tokio::time::sleep(api::limits::WRITE_TIMEOUT - Duration::from_secs(1)).await;
        read.append(&mut slow.chunk().await.unwrap().unwrap());
    }
    assert_eq!(read, b"0123456789", "the slow download was cut off");
    assert!(slow.chunk().await.is_none());
    assert_eq!(open_streams(&head).await, "godocker_api_streams 0.0");
    let broken = stalled.chunk().await.unwrap();
    assert!(broken.is_err(), "{broken:?}");
}

#[tokio::test]
async fn pending_job_has_no_files() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let problem = get(&head, "/jobs/1/files", &[])
        .await
        .problem(404, "NOT_FOUND");
    assert!(
        problem.detail.contains("it has not started"),
        "{}",
        problem.detail
    );
}

/// An endless upload that sends `bytes` bytes at each interval.
async fn trickle(head: &TestHead, bytes: usize, interval: Duration) -> TestResponse {
    let token = head.cached_token("alice").await;
    let chunks = futures_util::stream::unfold((), move |()| async move {
        tokio::time::sleep(interval).await;
        Some((Ok::<_, std::io::Error>(vec![b'x'; bytes]), ()))
    });
    let request = request("PUT", "/jobs/1/files/content?path=work/b")
        .header("Authorization", format!("Bearer {token}"))
        .body(axum::body::Body::from_stream(chunks));
    head.send(request.unwrap()).await
}

#[tokio::test(start_paused = true)]
async fn slow_upload_times_out() {
    let head = with_files(&[]).await;
    let response = trickle(
        &head,
        1,
        api::limits::BODY_CHUNK_TIMEOUT - Duration::from_secs(1),
    )
    .await;
    response.problem(408, "REQUEST_TIMEOUT");
    assert_eq!(open_streams(&head).await, "godocker_api_streams 0.0");
}

#[tokio::test(start_paused = true)]
async fn revoked_token_ends_the_upload() {
    let head = with_files(&[]).await;
    let upload = trickle(&head, 1 << 20, Duration::from_secs(1));
    let logout = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        head.request("alice", "POST", "/logout", "").await
    };
    let (response, _) = tokio::join!(upload, logout);
    assert!(response.status.as_u16() >= 400, "{response:?}");
}
