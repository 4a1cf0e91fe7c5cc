//! Tests of what a job reaches through the API, under both policies.

use std::collections::BTreeSet;

use api::JobPeer;
use axum::body::Body;
use axum::http::Request;
use model::files::upload::Digest;
use model::id::AttemptRef;
use model::store::ReplicatedStore;
use model::users::Scope;
use model::{Command, JobId, Timestamp};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::schedules;
use crate::support::{TestHead, TestResponse, request};

/// A head with this policy. Everybody may use all networks, root, ports and three volumes.
async fn head(job_api: &str) -> TestHead {
    let head = TestHead::new().await;
    let all = json!({"everyone": true});
    let jobs = json!({
        "job_api": job_api, "default_network": "bridge", "root_volumes": "read_only",
        "host_network_access": all, "root_access": all, "publish_access": all,
        "slurm_volumes": ["home", "data"], "slurm_network": "host",
    });
    admin(&head, "/policy", json!({"jobs": jobs})).await;
    for (name, path) in [("home", "$USER"), ("data", "data"), ("lab", "$PROJECT")] {
        let (host_path, mount_path) = (format!("/srv/{path}"), format!("/mnt/{name}"));
        let volume = json!({"host_path": host_path, "mount_path": mount_path, "writable": true});
        admin(&head, &format!("/volumes/{name}"), volume).await;
    }
    admin(&head, "/projects/other", json!({"open_to_all": true})).await;
    for path in ["/secrets/s3", "/secrets/db"] {
        let response = head.request("alice", "PUT", path, r#"{"value":"x"}"#).await;
        assert!(response.status.is_success(), "{response:?}");
    }
    head
}

async fn admin(head: &TestHead, path: &str, body: Value) {
    let response = head.request("admin", "PUT", path, &body.to_string()).await;
    assert!(response.status.is_success(), "{}", response.json());
}

/// A small job without a network, with these further fields.
fn job(fields: &Value) -> String {
    let mut job = json!({
        "argv": ["true"], "image": "debian:12", "cpu": 0.1, "memory_bytes": 1 << 26,
        "network": "none",
    });
    for (name, value) in fields.as_object().unwrap() {
        job[name] = value.clone();
    }
    job.to_string()
}

/// Starts the job of a submission, and returns its attempt.
async fn start(head: &TestHead, submitted: TestResponse) -> AttemptRef {
    let id = JobId(submitted.expect(201)["id"].as_u64().unwrap());
    start_id(head, id).await
}

async fn start_id(head: &TestHead, id: JobId) -> AttemptRef {
    head.start(id).await;
    let state = head.store.read();
    let task = &state.job(id).unwrap().tasks[&0];
    AttemptRef {
        attempt: task.attempt_id().unwrap(),
        fencing_token: task.attempt().unwrap().fencing_token,
    }
}

async fn running(head: &TestHead, fields: Value) -> AttemptRef {
    start(
        head,
        head.request("alice", "POST", "/jobs", &job(&fields)).await,
    )
    .await
}

fn id(job: AttemptRef) -> u64 {
    job.attempt.task.job.0
}

/// Sends a request as a node passes it on for a job.
async fn send_as(head: &TestHead, attempt: AttemptRef, mut request: Request<Body>) -> TestResponse {
    let address = ([127, 0, 0, 1], 1).into();
    request
        .extensions_mut()
        .insert(JobPeer { attempt, address });
    head.send(request).await
}

/// `line` is the method and the path.
async fn call(head: &TestHead, attempt: AttemptRef, line: &str, body: &str) -> TestResponse {
    let (method, path) = line.split_once(' ').unwrap();
    let request = request(method, path).header("Content-Type", "application/json");
    send_as(head, attempt, request.body(body.to_owned().into()).unwrap()).await
}

#[track_caller]
fn assert_confined(response: &TestResponse, what: &str) {
    let detail = response.problem(403, "FORBIDDEN").detail;
    assert!(detail.contains("is confined"), "{detail}");
    assert!(detail.contains(what), "{detail} lacks {what}");
}

#[tokio::test]
async fn child_gets_nothing_that_its_parent_lacks() {
    let head = head("confined").await;
    let own = json!({
        "volumes": [
            {"name": "data", "read_only": true}, {"name": "home", "sub_path": "a"}, {"name": "lab"},
        ],
        "secrets": [{"name": "db"}],
    });
    let parent = running(&head, own.clone()).await;
    let output = |to: &str| json!({"outputs": [{"path": "f", "destination": to}]});
    for (fields, what) in [
        (json!({"volumes": [{"name": "data"}]}), "write access"),
        (json!({"volumes": [{"name": "home"}]}), "home beyond a"),
        (
            json!({"volumes": [{"name": "home", "sub_path": "a/link"}]}),
            "home beyond a",
        ),
        (
            json!({"volumes": [{"name": "lab"}], "project": "other"}),
            "of project other",
        ),
        (json!({"inputs": [{"source": "home/key"}]}), "home beyond a"),
        (output("data/f"), "write access"),
        (output("https://example.org/f"), "URLs"),
        (json!({"secrets": [{"name": "s3"}]}), "secret s3"),
        (json!({"network": "bridge"}), "network bridge"),
        (json!({"network": "host"}), "network host"),
        (json!({"network": null, "ports": [80]}), "ports"),
        (json!({"run_as_root": true}), "--root"),
        (json!({"image": null}), "without an image"),
        (json!({"full_api": true}), "full_api"),
        (json!({"web_port": 80}), "web_port"),
    ] {
        let batch = format!(r#"{{"jobs":[{},{}]}}"#, job(&own), job(&fields));
        assert_confined(
            &call(&head, parent, "POST /jobs", &job(&fields)).await,
            what,
        );
        assert_confined(&call(&head, parent, "POST /jobs:batch", &batch).await, what);
    }
    assert_eq!(head.store.read().active_jobs(), 1);

    // The default network is more than the parent has.
    let mut same = own;
    same["network"] = Value::Null;
    let child = start(&head, call(&head, parent, "POST /jobs", &job(&same)).await).await;
    let shown = call(&head, parent, &format!("GET /jobs/{}", id(child)), "").await;
    assert_eq!(shown.expect(200)["spec"]["network"], "none");
    let narrower = start(
        &head,
        call(&head, child, "POST /jobs", &job(&json!({}))).await,
    )
    .await;
    assert_confined(
        &call(&head, narrower, "POST /jobs", &job(&same)).await,
        "volume",
    );

    let defaults = call(&head, parent, "GET /policy", "").await.expect(200);
    assert!(
        defaults["jobs"]["slurm_volumes"].is_null() && defaults["jobs"]["slurm_network"].is_null()
    );
}

#[tokio::test]
async fn job_with_a_network_passes_on_no_secret_of_its_user() {
    let head = head("confined").await;
    let parent = running(&head, json!({"network": "bridge"})).await;
    let input = |url: &str| job(&json!({"inputs": [{"source": url}]}));
    let response = call(&head, parent, "POST /jobs", &input("s3://b/k?secret=s3")).await;
    assert_confined(&response, "secret s3");
    let response = call(&head, parent, "POST /jobs", &input("https://example.org/k")).await;
    response.expect_status(201);
}

#[tokio::test]
async fn confined_job_sees_only_the_status_of_an_unrelated_job() {
    let head = head("confined").await;
    let private = json!({"env": {"KEY": "hidden"}, "argv": ["true", "hidden"]});
    let other = id(running(&head, private).await);
    let entries = job(&json!({"entries": ["hidden"], "compat": "slurm", "env": {"A": "hidden"}}));
    let rows = job(&json!({"columns": ["hidden"], "rows": [["hidden"]]}));
    for array in [entries, rows] {
        let response = head.request("alice", "POST", "/jobs", &array).await;
        response.expect(201);
    }
    let own = running(&head, json!({})).await;
    for path in [
        "/jobs",
        "/jobs/1",
        "/jobs/1/wait?timeout=0",
        "/jobs/2",
        "/jobs/2_0",
    ]
    .into_iter()
    .chain(["/jobs/2/tasks?full=true&last_line=true", "/jobs?ids=1,2_0"])
    .chain(["/jobs/2/tasks?sort=sample", "/jobs/3/tasks?fields=true"])
    {
        let text = call(&head, own, &format!("GET {path}"), "")
            .await
            .expect(200)
            .to_string();
        assert!(text.contains("state") && !text.contains("hidden"), "{text}");
    }
    for line in [
        "GET /jobs/1/logs",
        "GET /jobs/1/files",
        "GET /jobs/1/files/content?path=work/f",
        "GET /jobs/1/files/archive",
        "GET /jobs/1/tasks/files",
        "GET /jobs/1/tasks/archive",
        "GET /jobs/1/image",
        "POST /jobs/1/kept",
        "GET /jobs/1/diagnosis",
        "GET /jobs/1/summary",
        "PUT /jobs/1/files/content?path=work/f",
        "DELETE /jobs/1/files/content?path=work/f",
    ] {
        assert_confined(&call(&head, own, line, "").await, "job 1");
    }
    let ids = json!({"ids": [other]}).to_string();
    for line in [
        "POST /jobs:requeue",
        "POST /jobs:suspend",
        "POST /jobs:update",
    ] {
        let body = ids.replace(
            '}',
            if line.ends_with("update") {
                r#","nice":1}"#
            } else {
                "}"
            },
        );
        assert_confined(&call(&head, own, line, &body).await, "job 1");
    }
    let cancelled = call(&head, own, "POST /jobs:cancel", &ids)
        .await
        .expect(200);
    assert_eq!(cancelled["items"][0]["result"], "stopping");
}

#[tokio::test]
async fn confined_job_reaches_its_descendants_and_not_its_parent() {
    let head = head("confined").await;
    let parent = running(&head, json!({})).await;
    let child = start(
        &head,
        call(&head, parent, "POST /jobs", &job(&json!({}))).await,
    )
    .await;
    let last = start(
        &head,
        call(&head, child, "POST /jobs", &job(&json!({}))).await,
    )
    .await;
    head.report_exit(JobId(id(last)), 0).await;
    for job in [parent, child, last] {
        let line = format!("PUT /jobs/{}/files/content?path=work/f", id(job));
        call(&head, parent, &line, "text").await.expect(200);
    }
    assert_confined(&call(&head, child, "GET /jobs/1/files", "").await, "job 1");
    let requeued = call(&head, parent, "POST /jobs:requeue", r#"{"ids":[1,2]}"#).await;
    assert_eq!(requeued.expect(200)["items"][0]["result"], "updated");
}

#[tokio::test]
async fn confined_job_has_only_listed_operations_and_its_own_volumes() {
    let head = head("confined").await;
    let own = running(
        &head,
        json!({"volumes": [{"name": "data", "read_only": true}]}),
    )
    .await;
    for line in [
        "GET /analyses",
        "POST /analyses/alice/qc/runs",
        "GET /results",
        "GET /templates",
        "PUT /templates/t",
        "GET /schedules",
        "PUT /schedules/s",
        "GET /secrets",
        "GET /uploads",
        "GET /tokens",
        "GET /top",
        "POST /login",
        "GET /no-such-route",
    ] {
        assert_confined(&call(&head, own, line, "{}").await, "this operation");
    }
    let tes = Request::get("/ga4gh/tes/v1/tasks")
        .body(Body::empty())
        .unwrap();
    send_as(&head, own, tes).await.expect_status(403);
    let refused = call(&head, own, "GET /volumes/home/files/content?path=key", "").await;
    assert_confined(&refused, "volume home");
    let refused = call(&head, own, "PUT /volumes/data/files/content", "").await;
    assert_confined(&refused, "write access");
    call(&head, own, "GET /volumes/data/files", "")
        .await
        .expect(200);
}

#[tokio::test]
async fn confined_job_passes_on_only_uploads_that_it_has_had() {
    let head = head("confined").await;
    let digest = Digest(Sha256::digest("x").into()).to_string();
    let part = json!({"digest": digest, "size_bytes": 1});
    let upload = json!({"name": "x", "kind": "files", "parts": [part]}).to_string();
    head.request("alice", "POST", "/uploads", &upload)
        .await
        .expect(200);
    let path = format!("/upload-parts/{digest}");
    head.request("alice", "PUT", &path, "x").await.expect(204);
    let of_user = head
        .request("alice", "POST", "/uploads", &upload)
        .await
        .expect(200);
    let with = |upload: &Value| json!({"uploads": [upload["id"]]});

    let without = running(&head, json!({})).await;
    let refused = call(&head, without, "POST /jobs", &job(&with(&of_user))).await;
    assert_confined(&refused, "upload sha256:");
    let of_job = call(&head, without, "POST /uploads", &upload)
        .await
        .expect(200);
    call(&head, without, "POST /jobs", &job(&with(&of_job)))
        .await
        .expect(201);

    let given = running(&head, with(&of_user)).await;
    call(&head, given, "POST /jobs", &job(&with(&of_user)))
        .await
        .expect(201);
    assert_confined(
        &call(&head, given, "POST /jobs", &job(&with(&of_job))).await,
        "upload",
    );
}

#[tokio::test]
async fn confined_job_neither_takes_nor_changes_an_environment() {
    let head = head("confined").await;
    let software = json!({"build_network": "bridge"});
    admin(&head, "/policy/software", software).await;
    let file = r#"{"name":"requirements.txt","content":"six","image":"debian:12"}"#;
    let (offline, online) = (json!({}), json!({"network": "bridge"}));
    let (offline, online) = (running(&head, offline).await, running(&head, online).await);
    let built = call(&head, online, "POST /environments", file).await;
    let built = built.expect(200);

    let show = format!("GET /uploads/{}", built["id"].as_str().unwrap());
    let child = job(&json!({"environment": built["id"]}));
    for (line, body) in [
        ("POST /environments", file),
        (&show, ""),
        ("POST /jobs", &child),
    ] {
        assert_confined(&call(&head, offline, line, body).await, "environment");
        assert!(call(&head, online, line, body).await.status.is_success());
    }

    let build = start_id(&head, JobId(built["build"].as_u64().unwrap())).await;
    let write = format!("PUT /jobs/{}/files/content?path=work/x", id(build));
    let refused = call(&head, online, &write, "x").await;
    let detail = refused.problem(403, "FORBIDDEN").detail;
    assert!(detail.contains("builds an environment"), "{detail}");
}

#[tokio::test]
async fn full_api_reaches_all_but_the_directory_of_an_unrelated_running_job() {
    for (policy, full_api) in [("full", false), ("confined", true)] {
        let head = head(policy).await;
        let other = running(&head, json!({"env": {"A": "b"}})).await;
        let own = running(&head, json!({"full_api": full_api})).await;
        let more = job(&json!({"secrets": [{"name": "s3"}], "full_api": full_api}));
        let child = start(&head, call(&head, own, "POST /jobs", &more).await).await;
        call(&head, own, "PUT /templates/t", "{}").await.expect(201);
        call(&head, own, "GET /volumes/home/files", "")
            .await
            .expect(200);
        let shown = call(&head, own, "GET /jobs/1", "").await.expect(200);
        assert_eq!(shown["spec"]["env"]["A"], "b");
        call(&head, child, "PUT /jobs/2/files/content?path=work/f", "x")
            .await
            .expect(200);
        for method in ["PUT", "DELETE"] {
            let line = format!("{method} /jobs/1/files/content?path=work/f");
            let problem = call(&head, own, &line, "").await.problem(403, "FORBIDDEN");
            assert!(problem.detail.contains("unrelated"), "{problem:?}");
        }
        head.report_exit(JobId(id(other)), 0).await;
        call(&head, own, "PUT /jobs/1/files/content?path=work/f", "x")
            .await
            .expect(200);
    }
}

#[tokio::test]
async fn job_has_no_scope_beyond_its_submitter() {
    let head = head("full").await;
    let (text, mut token) = api::credentials::new_token("alice".into(), "", Timestamp(u64::MAX));
    token.scopes = BTreeSet::from([Scope::Jobs]);
    head.apply(Command::CreateToken(token)).await;
    let narrow = async |method, path, body: String| {
        let request = request(method, path)
            .header("Authorization", format!("Bearer {text}"))
            .header("Content-Type", "application/json");
        head.send(request.body(body.into()).unwrap()).await
    };
    let parent = start(&head, narrow("POST", "/jobs", job(&json!({}))).await).await;
    let child = start(
        &head,
        call(&head, parent, "POST /jobs", &job(&json!({}))).await,
    )
    .await;
    // The schedule is the user's, and the narrow token replaces its template.
    schedules::create(&head, "alice", "0 2 * * *", "UTC", "allow").await;
    narrow("PUT", "/templates/t", job(&json!({})))
        .await
        .expect(200);
    assert_eq!(schedules::tick(&head, "2025-11-25T02:00Z").await, 1);
    let scheduled = start_id(&head, JobId(3)).await;
    for job in [parent, child, scheduled] {
        let problem = call(&head, job, "GET /jobs/1/logs", "")
            .await
            .problem(403, "FORBIDDEN");
        assert!(problem.detail.contains("scope `read`"), "{problem:?}");
    }

    // A token that the job has found does not count, at any front end.
    let found = format!("Bearer {}", head.token("admin").await);
    for path in [
        "/api/v1/jobs",
        "/ga4gh/tes/v1/tasks",
        "/api/1.0/task/active",
    ] {
        let request = Request::get(path).header("Authorization", &found);
        let response = send_as(&head, parent, request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status, 403, "{path}");
    }
}

#[tokio::test]
async fn job_and_site_can_switch_the_api_off() {
    let head = head("full").await;
    let closed = running(&head, json!({"no_api": true, "full_api": true})).await;
    call(&head, closed, "GET /whoami", "")
        .await
        .expect_status(401);
    let open = running(&head, json!({})).await;
    call(&head, open, "GET /whoami", "").await.expect(200);
    admin(&head, "/policy", json!({"jobs": {"deny_job_api": true}})).await;
    call(&head, open, "GET /whoami", "")
        .await
        .expect_status(401);
}

#[tokio::test]
async fn front_ends_keep_restrictions() {
    let head = head("full").await;
    let token = format!("Bearer {}", head.token("alice").await);
    let submit = async |path: &str, body: Value| {
        let request = Request::post(path)
            .header("Authorization", &token)
            .header("Content-Type", "application/json");
        let response = head
            .send(request.body(body.to_string().into()).unwrap())
            .await;
        response.expect_status(200);
        let state = head.store.read();
        state.jobs().max_by_key(|job| job.id).unwrap().spec.clone()
    };
    let task = |no_api: &str| {
        let resources = json!({"backend_parameters": {"no_api": no_api}, "preemptible": true});
        json!({"executors": [{"image": "debian:12", "command": ["true"]}], "resources": resources})
    };
    assert!(submit("/v1/tasks", task("false")).await.may_call_api());
    assert!(!submit("/v1/tasks", task("true")).await.may_call_api());
    let template = json!({
        "no_api": true, "disk_limit_bytes": 1 << 30, "excluded_nodes": ["n1"], "requeue": false,
    });
    let saved = head
        .request("alice", "PUT", "/templates/tes", &template.to_string())
        .await;
    saved.expect(201);
    let spec = submit("/v1/tasks", task("false")).await;
    assert!(!spec.may_call_api() && !spec.requeue && spec.disk_limit.is_some());
    assert_eq!(spec.placement().excluded_nodes.len(), 1);
    let container = json!({"image": "debian:12", "no_api": true});
    let original = json!({"container": container, "command": {"cmd": "true"}});
    assert!(!submit("/api/1.0/task", original).await.may_call_api());
}

#[tokio::test]
async fn only_a_cluster_that_had_version_2_keeps_the_full_api_and_is_advised() {
    for (versions, job_api, advice) in [(&[4][..], "confined", 0), (&[2, 4], "full", 1)] {
        let head = TestHead::of_version(1).await;
        for version in versions {
            head.apply(Command::SetClusterVersion(*version)).await;
        }
        // A client that does not know the setting does not remove it.
        let mut old = head
            .request("admin", "GET", "/policy", "")
            .await
            .expect(200);
        assert_eq!(old["jobs"]["job_api"].take(), job_api);
        admin(&head, "/policy", json!({"jobs": old["jobs"]})).await;
        assert_eq!(json!(head.store.read().policy().jobs.job_api), job_api);
        let health = head
            .request("admin", "GET", "/health", "")
            .await
            .expect(200);
        assert_eq!(
            health["advice"].to_string().matches("job_api").count(),
            advice
        );
        assert!(!health["findings"].to_string().contains("job_api"));
    }
}

#[tokio::test]
async fn administrators_list_and_stop_the_schedules_of_others() {
    let head = head("full").await;
    schedules::create(&head, "alice", "0 2 * * *", "UTC", "allow").await;
    let operations = [
        ("GET", "/schedules?all_users=true", 200),
        ("GET", "/schedules/s?user=alice", 200),
        ("PUT", "/schedules/s/pause?user=alice", 200),
        ("DELETE", "/schedules/s?user=alice", 204),
    ];
    for (method, path, status) in operations {
        for user in ["bob", "op"] {
            head.request(user, method, path, "")
                .await
                .expect_status(403);
        }
        let response = head.request("admin", method, path, "").await.expect(status);
        assert!(status == 204 || response.to_string().contains(r#""owner":"alice""#));
        if method == "PUT" {
            assert_eq!(schedules::tick(&head, "2025-11-25T02:00Z").await, 0);
            admin(&head, "/users/alice", json!({"disabled": true})).await;
        }
    }
    assert_eq!(head.store.read().schedules().count(), 0);
}

#[tokio::test]
async fn job_takes_and_repairs_no_results_of_an_unrelated_job() {
    let head = head("confined").await;
    let (other, own) = (
        id(running(&head, json!({})).await),
        running(&head, json!({})).await,
    );
    let consumer = |producer: u64| job(&json!({"results_of": [format!("{producer}:out")]}));
    for line in ["POST /jobs", "POST /jobs:check"] {
        assert_confined(
            &call(&head, own, line, &consumer(other)).await,
            "the results",
        );
    }
    let repair = format!("POST /jobs?rerun_of={other}&repair=true");
    let child = call(&head, own, &repair, &job(&json!({})))
        .await
        .expect(201)["id"]
        .as_u64()
        .unwrap();
    assert_eq!(head.store.read().relatives_of(JobId(other)), None);
    call(&head, own, "POST /jobs", &consumer(child))
        .await
        .expect(201);
}

#[tokio::test]
async fn job_passes_on_only_those_results_of_a_sibling_that_it_was_given() {
    let head = head("confined").await;
    let parent = running(&head, json!({})).await;
    let submitted = call(&head, parent, "POST /jobs", &job(&json!({}))).await;
    let sibling = id(start(&head, submitted).await);
    head.report_exit(JobId(sibling), 0).await;
    let consumer = |producer, path| job(&json!({"results_of": [format!("{producer}:{path}")]}));
    let submitted = call(&head, parent, "POST /jobs", &consumer(sibling, "out/qc")).await;
    let own = start(&head, submitted).await;

    for path in ["out/qc", "out/qc/a.txt:renamed"] {
        let response = call(&head, own, "POST /jobs", &consumer(sibling, path)).await;
        response.expect(201);
    }
    for (producer, path) in [
        (sibling, "conf"),
        (sibling, "conf:out/qc"),
        (sibling, "out"),
        (sibling, "out/qc2"),
        (id(parent), "out/qc"),
    ] {
        let response = call(&head, own, "POST /jobs", &consumer(producer, path)).await;
        assert_confined(&response, &format!("the results {producer}:{path}"));
    }
    let above = consumer(sibling, "out/qc/../../conf:x");
    call(&head, own, "POST /jobs", &above)
        .await
        .expect_status(422);
}
