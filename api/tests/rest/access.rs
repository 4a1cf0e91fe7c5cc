//! Authorization tests: every operation, requested without a token, as user, as operator and as
//! administrator.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use model::nodes::NodeRole;

use crate::openapi::{document, operations};
use crate::support::{TestHead, request};

/// Method, path in the OpenAPI document, requested path, body, and the least privileged caller
/// allowed.
type Row = (
    &'static str,
    &'static str,
    &'static str,
    &'static str,
    Access,
);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Access {
    Public,
    Users,
    Operators,
    Admins,
}

use Access::{Admins, Operators, Public, Users};

/// Alice has the pending job 1 and the finished job 2, bob the pending jobs 3 and 4.
const ROWS: &[Row] = &[
    ("GET", "/cluster", "/cluster", "", Public),
    ("GET", "/livez", "/livez", "", Public),
    ("GET", "/readyz", "/readyz", "", Public),
    ("GET", "/openapi.json", "/openapi.json", "", Public),
    (
        "POST",
        "/login",
        "/login",
        r#"{"user":"alice","password":"open sesame"}"#,
        Public,
    ),
    ("POST", "/login-codes", "/login-codes", "", Users),
    ("GET", "/whoami", "/whoami", "", Users),
    ("GET", "/login-methods", "/login-methods", "", Public),
    (
        "POST",
        "/login:device",
        "/login:device",
        r#"{"secret":"0123456789abcdef0123456789abcdef"}"#,
        Public,
    ),
    ("GET", "/policy/web", "/policy/web", "", Users),
    ("PUT", "/policy/web", "/policy/web", "{}", Admins),
    ("GET", "/policy/safety", "/policy/safety", "", Users),
    ("PUT", "/policy/safety", "/policy/safety", "{}", Admins),
    ("GET", "/apps", "/apps", "", Users),
    ("GET", "/apps/{name}", "/apps/jupyter", "", Users),
    (
        "PUT",
        "/apps/{name}",
        "/apps/viewer",
        r#"{"title":"Viewer","request":{"argv":["serve"],"web_port":8000}}"#,
        Admins,
    ),
    ("DELETE", "/apps/{name}", "/apps/viewer", "", Admins),
    ("GET", "/jobs", "/jobs?include_finished=true", "", Users),
    ("GET", "/jobs", "/jobs?user=bob", "", Operators),
    ("GET", "/jobs", "/jobs?all_users=true", "", Operators),
    ("POST", "/jobs", "/jobs", r#"{"argv":["true"]}"#, Users),
    (
        "POST",
        "/jobs:batch",
        "/jobs:batch",
        r#"{"jobs":[{"argv":["true"]}]}"#,
        Users,
    ),
    (
        "POST",
        "/jobs:import",
        "/jobs:import",
        r#"{"last_id":0,"jobs":[]}"#,
        Admins,
    ),
    ("POST", "/jobs:cancel", "/jobs:cancel", IDS, Users),
    ("POST", "/jobs:update", "/jobs:update", IDS, Users),
    ("POST", "/jobs:requeue", "/jobs:requeue", IDS, Users),
    ("POST", "/jobs:resume", "/jobs:resume", IDS, Users),
    ("POST", "/jobs:suspend", "/jobs:suspend", IDS, Users),
    ("GET", "/jobs/{id}", "/jobs/1", "", Users),
    ("GET", "/jobs/{id}", "/jobs/3", "", Operators),
    ("GET", "/jobs/{id}/scripts", "/jobs/1/scripts", "", Users),
    (
        "GET",
        "/jobs/{id}/scripts",
        "/jobs/3/scripts",
        "",
        Operators,
    ),
    ("GET", "/jobs/{id}/why", "/jobs/1/why", "", Users),
    ("GET", "/jobs/{id}/why", "/jobs/3/why", "", Operators),
    (
        "GET",
        "/jobs/{id}/provenance",
        "/jobs/1/provenance",
        "",
        Users,
    ),
    (
        "GET",
        "/jobs/{id}/provenance",
        "/jobs/3/provenance",
        "",
        Operators,
    ),
    (
        "GET",
        "/jobs/{id}/diagnosis",
        "/jobs/1/diagnosis",
        "",
        Users,
    ),
    (
        "GET",
        "/jobs/{id}/diagnosis",
        "/jobs/3/diagnosis",
        "",
        Operators,
    ),
    (
        "POST",
        "/previews",
        "/previews",
        r#"{"kind":"reservation","name":"r","request":{"all_nodes":true,"duration_seconds":60}}"#,
        Operators,
    ),
    ("GET", "/jobs/{id}/priority", "/jobs/6/priority", "", Users),
    (
        "POST",
        "/jobs:check",
        "/jobs:check",
        r#"{"argv":["true"]}"#,
        Users,
    ),
    ("GET", "/fairshare", "/fairshare", "", Users),
    (
        "GET",
        "/fairshare",
        "/fairshare?project=secret",
        "",
        Operators,
    ),
    ("GET", "/jobs/{id}/wait", "/jobs/2/wait", "", Users),
    ("GET", "/jobs/{id}/logs", "/jobs/2/logs", "", Users),
    ("GET", "/jobs/{id}/files", "/jobs/2/files", "", Users),
    (
        "GET",
        "/jobs/{id}/files/content",
        "/jobs/2/files/content?path=stdout.log",
        "",
        Users,
    ),
    (
        "GET",
        "/jobs/{id}/files/archive",
        "/jobs/2/files/archive",
        "",
        Users,
    ),
    ("GET", "/jobs/{id}/usage", "/jobs/2/usage", "", Users),
    (
        "GET",
        "/jobs/{id}/usage/series",
        "/jobs/2/usage/series",
        "",
        Users,
    ),
    (
        "GET",
        "/jobs/{id}/usage/stream",
        "/jobs/2/usage/stream",
        "",
        Users,
    ),
    ("GET", "/job-counts/{by}", "/job-counts/name", "", Users),
    (
        "GET",
        "/job-counts/{by}",
        "/job-counts/name?user=bob",
        "",
        Operators,
    ),
    ("GET", "/overview", "/overview", "", Users),
    ("GET", "/top", "/top", "", Users),
    ("GET", "/jobs/{id}/progress", "/jobs/2/progress", "", Users),
    ("GET", "/jobs/{id}/summary", "/jobs/2/summary", "", Users),
    ("POST", "/jobs/{id}/cancel", "/jobs/4/cancel", "", Operators),
    (
        "POST",
        "/jobs/{id}/mark-lost",
        "/jobs/5/mark-lost",
        "",
        Operators,
    ),
    ("GET", "/events", "/events?after=0&follow=false", "", Users),
    ("GET", "/nodes", "/nodes", "", Users),
    ("GET", "/nodes/{node}", "/nodes/n1", "", Users),
    (
        "POST",
        "/nodes/{node}/drain",
        "/nodes/n1/drain",
        r#"{"reason":"new disk"}"#,
        Operators,
    ),
    (
        "DELETE",
        "/nodes/{node}/drain",
        "/nodes/n1/drain",
        "",
        Operators,
    ),
    (
        "POST",
        "/nodes/{node}/gpus/{gpu}/drain",
        "/nodes/gpu/gpus/0/drain",
        "",
        Operators,
    ),
    (
        "DELETE",
        "/nodes/{node}/gpus/{gpu}/drain",
        "/nodes/gpu/gpus/0/drain",
        "",
        Operators,
    ),
    (
        "POST",
        "/nodes/{node}/labels",
        "/nodes/n1/labels",
        "{}",
        Operators,
    ),
    (
        "PUT",
        "/reservations/{name}",
        "/reservations/r",
        r#"{"all_nodes":true,"duration_seconds":60}"#,
        Operators,
    ),
    ("GET", "/reservations", "/reservations", "", Users),
    ("GET", "/reservations/{name}", "/reservations/r", "", Users),
    (
        "DELETE",
        "/reservations/{name}",
        "/reservations/r",
        "",
        Operators,
    ),
    ("GET", "/licenses", "/licenses", "", Users),
    ("DELETE", "/nodes/{node}", "/nodes/n2", "", Admins),
    ("GET", "/volumes", "/volumes", "", Users),
    (
        "PUT",
        "/volumes/{name}",
        "/volumes/v",
        r#"{"host_path":"/a","mount_path":"/b","writable":true}"#,
        Admins,
    ),
    ("GET", "/volumes/{name}", "/volumes/v", "", Users),
    (
        "GET",
        "/volumes/{name}/files",
        "/volumes/v/files",
        "",
        Users,
    ),
    (
        "GET",
        "/volumes/{name}/files/content",
        "/volumes/v/files/content",
        "",
        Users,
    ),
    (
        "PUT",
        "/volumes/{name}/files/content",
        "/volumes/v/files/content?path=a",
        "tar",
        Users,
    ),
    (
        "POST",
        "/volumes/{name}/rescan",
        "/volumes/v/rescan",
        "",
        Admins,
    ),
    ("DELETE", "/volumes/{name}", "/volumes/v", "", Admins),
    ("GET", "/users", "/users", "", Admins),
    ("GET", "/users/{name}", "/users/bob", "", Admins),
    (
        "GET",
        "/users/{name}/tokens",
        "/users/bob/tokens",
        "",
        Admins,
    ),
    (
        "DELETE",
        "/users/{name}/tokens",
        "/users/carol/tokens",
        "",
        Admins,
    ),
    (
        "GET",
        "/users/{name}/belongings",
        "/users/bob/belongings",
        "",
        Admins,
    ),
    (
        "POST",
        "/users/{name}/leave",
        "/users/bob/leave",
        "{}",
        Admins,
    ),
    ("GET", "/users/{name}/keys", "/users/bob/keys", "", Admins),
    ("DELETE", "/users/{name}/keys", CAROLS_KEYS, "", Admins),
    ("PUT", "/users/{name}", "/users/carol", SHARED_ID, Admins),
    (
        "PUT",
        "/users/{name}/password",
        "/users/carol/password",
        r#"{"password":"12345678"}"#,
        Admins,
    ),
    ("GET", "/tokens", "/tokens", "", Users),
    ("POST", "/tokens", "/tokens", "", Users),
    ("GET", "/join-tokens", "/join-tokens", "", Admins),
    (
        "POST",
        "/join-tokens",
        "/join-tokens",
        r#"{"role":"worker"}"#,
        Admins,
    ),
    ("GET", "/metrics", "/metrics", "", Operators),
    ("GET", "/raft", "/raft", "", Operators),
    ("GET", "/raft/hash", "/raft/hash", "", Operators),
    (
        "PUT",
        "/raft/members/{node}",
        "/raft/members/head1",
        r#"{"raft_role":"voter"}"#,
        Admins,
    ),
    ("POST", "/raft/transfer", "/raft/transfer", "", Admins),
    ("POST", "/snapshots", "/snapshots", PASSPHRASE, Admins),
    ("GET", "/ca", "/ca", "", Operators),
    ("PUT", "/ca", "/ca", LIFETIME, Admins),
    ("POST", "/ca/rotate", "/ca/rotate", "", Admins),
    ("POST", "/ca/finish", "/ca/finish", "", Admins),
    ("GET", "/upgrade", "/upgrade", "", Operators),
    ("GET", "/health", "/health", "", Operators),
    (
        "GET",
        "/nodes/{node}/diagnostics",
        "/nodes/1/diagnostics",
        "",
        Admins,
    ),
    ("GET", "/can-i", "/can-i?method=get&path=/jobs/7", "", Users),
    ("GET", "/projects", "/projects", "", Users),
    ("GET", "/projects/{name}", "/projects/default", "", Users),
    ("GET", "/projects/{name}", "/projects/secret", "", Operators),
    ("PUT", "/projects/{name}", "/projects/fresh", "{}", Admins),
    ("DELETE", "/projects/{name}", "/projects/fresh", "", Admins),
    (
        "GET",
        "/projects/{name}/quota",
        "/projects/secret/quota",
        "",
        Operators,
    ),
    (
        "DELETE",
        "/projects/{name}/quota/usage",
        "/projects/default/quota/usage",
        "",
        Admins,
    ),
    (
        "PUT",
        "/projects/{name}/members/{user}",
        "/projects/secret/members/bob",
        "",
        Admins,
    ),
    (
        "DELETE",
        "/projects/{name}/members/{user}",
        "/projects/secret/members/bob",
        "",
        Admins,
    ),
    ("GET", "/queues", "/queues", "", Users),
    ("GET", "/queues/{name}", "/queues/default", "", Users),
    ("PUT", "/queues/{name}", "/queues/fresh", "{}", Admins),
    ("DELETE", "/queues/{name}", "/queues/fresh", "", Admins),
    (
        "GET",
        "/users/{name}/quota",
        "/users/bob/quota",
        "",
        Operators,
    ),
    (
        "PUT",
        "/users/{name}/quota",
        "/users/bob/quota",
        "{}",
        Admins,
    ),
    (
        "DELETE",
        "/users/{name}/quota",
        "/users/bob/quota",
        "",
        Admins,
    ),
    (
        "DELETE",
        "/users/{name}/quota/usage",
        "/users/bob/quota/usage",
        "",
        Admins,
    ),
    ("GET", "/keys", "/keys", "", Users),
    ("POST", "/keys", "/keys", KEY, Users),
    ("GET", "/analyses", "/analyses", "", Users),
    ("GET", "/results", "/results?kind=recent", "", Users),
    (
        "POST",
        "/samples:arrange",
        "/samples:arrange",
        r#"{"samples":[]}"#,
        Users,
    ),
    ("GET", "/studies", "/studies", "", Users),
    ("GET", "/templates", "/templates", "", Users),
    (
        "PUT",
        "/templates/{name}",
        "/templates/align",
        r#"{"argv":["true"]}"#,
        Users,
    ),
    ("PUT", "/schedules/{name}", "/schedules/s", SCHEDULE, Users),
    ("GET", "/schedules", "/schedules", "", Users),
    ("GET", "/schedules/{name}", "/schedules/s", "", Users),
    (
        "PUT",
        "/schedules/{name}/pause",
        "/schedules/s/pause",
        "",
        Users,
    ),
    (
        "DELETE",
        "/schedules/{name}/pause",
        "/schedules/s/pause",
        "",
        Users,
    ),
    ("DELETE", "/schedules/{name}", "/schedules/s", "", Users),
    ("GET", "/images", "/images", "", Users),
    ("GET", "/uploads", "/uploads", "", Users),
    ("POST", "/uploads", "/uploads", UPLOAD, Users),
    ("GET", "/policy/software", "/policy/software", "", Users),
    (
        "PUT",
        "/policy/software",
        "/policy/software",
        r#"{"build_network":"bridge"}"#,
        Admins,
    ),
    ("POST", "/environments", "/environments", ENVIRONMENT, Users),
    (
        "POST",
        "/environments:check",
        "/environments:check",
        ENVIRONMENT,
        Users,
    ),
    ("POST", "/sheets:read", "/sheets:read", "sample\na", Users),
    ("GET", "/jobs/{id}/tasks", "/jobs/2/tasks", "", Users),
    ("GET", "/jobs/{id}/tasks", "/jobs/3/tasks", "", Operators),
    (
        "GET",
        "/jobs/{id}/tasks/files",
        "/jobs/2/tasks/files",
        "",
        Users,
    ),
    (
        "GET",
        "/jobs/{id}/tasks/files",
        "/jobs/3/tasks/files",
        "",
        Operators,
    ),
    (
        "GET",
        "/jobs/{id}/tasks/archive",
        "/jobs/2/tasks/archive",
        "",
        Users,
    ),
    (
        "GET",
        "/jobs/{id}/tasks/archive",
        "/jobs/3/tasks/archive",
        "",
        Operators,
    ),
    ("GET", "/jobs/{id}/view", "/jobs/2/view", "", Users),
    ("GET", "/jobs/{id}/view", "/jobs/3/view", "", Operators),
    ("GET", "/jobs/{id}/image", "/jobs/2/image", "", Users),
    ("GET", "/jobs/{id}/image", "/jobs/3/image", "", Operators),
    ("GET", "/kept", "/kept", "", Users),
    ("GET", "/kept", "/kept?user=bob", "", Admins),
    ("GET", "/shares", "/shares", "", Users),
    ("GET", "/shares", "/shares?user=bob", "", Admins),
    ("GET", "/storage", "/storage", "", Admins),
    ("GET", "/jobs/{id}/losses", "/jobs/2/losses", "", Users),
    ("GET", "/jobs/{id}/losses", "/jobs/3/losses", "", Operators),
    ("GET", "/nodes/{node}/losses", "/nodes/1/losses", "", Users),
    (
        "GET",
        "/stored-images:losses",
        "/stored-images:losses?name=tool",
        "",
        Users,
    ),
    (
        "GET",
        "/stored-images:losses",
        "/stored-images:losses?name=godocker.internal/bob/tool",
        "",
        Admins,
    ),
    ("GET", "/stored-images", "/stored-images", "", Users),
    (
        "GET",
        "/stored-images",
        "/stored-images?user=bob",
        "",
        Admins,
    ),
    ("GET", "/secrets", "/secrets", "", Users),
    (
        "PUT",
        "/secrets/{name}",
        "/secrets/db",
        r#"{"value":"hunter2"}"#,
        Users,
    ),
    (
        "PUT",
        "/projects/{name}/secrets/{secret}",
        "/projects/secret/secrets/db",
        r#"{"value":"hunter2"}"#,
        Admins,
    ),
    (
        "DELETE",
        "/projects/{name}/secrets/{secret}",
        "/projects/secret/secrets/db",
        "",
        Admins,
    ),
    ("GET", "/audit", "/audit", "", Admins),
    ("GET", "/usage", "/usage?by=project", "", Users),
    ("GET", "/usage", "/usage?user=bob", "", Operators),
    (
        "GET",
        "/identity-providers",
        "/identity-providers",
        "",
        Admins,
    ),
    (
        "PUT",
        "/identity-providers/{name}",
        "/identity-providers/site",
        r#"{"settings":{"kind":"exec","command":["/nonexistent"]}}"#,
        Admins,
    ),
    (
        "DELETE",
        "/identity-providers/{name}",
        "/identity-providers/site",
        "",
        Admins,
    ),
    ("GET", "/policy", "/policy", "", Users),
    ("PUT", "/policy", "/policy", TIMEOUTS, Admins),
];

const SCHEDULE: &str = r#"{"template":"align","cron":"0 2 * * *","time_zone":"UTC"}"#;
const ENVIRONMENT: &str = r#"{"name":"requirements.txt","content":"six","image":"python:3"}"#;
const UPLOAD: &str = concat!(
    r#"{"parts":[{"size_bytes":1,"digest":"sha256:"#,
    r#"0707070707070707070707070707070707070707070707070707070707070707"}]}"#
);
const PASSPHRASE: &str = r#"{"passphrase":"correct horse battery"}"#;
const KEY: &str = concat!(
    r#"{"key":"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XF"#,
    r#"SqtI alice@laptop"}"#
);

const SHARED_ID: &str = r#"{"shared_uid": true}"#;
const CAROLS_KEYS: &str = "/users/carol/keys";
const TIMEOUTS: &str = concat!(
    r#"{"timeouts":{"heartbeat_ms":1000,"suspect_after_ms":15000,"#,
    r#""lease_ms":60000,"lease_margin_ms":15000}}"#
);

/// Operations that succeed only once or need other setup. They are tested elsewhere.
const ONCE: [(&str, &str); 51] = [
    ("GET", "/analyses/{author}/{name}"),
    ("PUT", "/analyses/{author}/{name}"),
    ("DELETE", "/analyses/{author}/{name}"),
    ("POST", "/analyses/{author}/{name}/runs"),
    ("GET", "/runs/{id}"),
    ("DELETE", "/runs/{id}"),
    ("DELETE", "/runs/{id}/inputs"),
    ("GET", "/runs/{id}/form"),
    ("POST", "/runs/{id}/cancel"),
    ("POST", "/runs/{id}/corrections"),
    ("PUT", "/jobs/{id}/title"),
    ("GET", "/stored-images:archive"),
    ("DELETE", "/jobs/{id}/kept/inputs"),
    ("DELETE", "/jobs/{id}/checkpoints"),
    ("POST", "/stored-images"),
    ("DELETE", "/stored-images"),
    ("POST", "/stored-images:share"),
    ("POST", "/jobs/{id}/kept"),
    ("DELETE", "/jobs/{id}/kept"),
    ("POST", "/jobs/{id}/guests"),
    ("POST", "/jobs/{id}/reruns"),
    ("GET", "/volumes/{name}/view"),
    ("PUT", "/users/{name}/default-project"),
    ("POST", "/login:begin"),
    ("POST", "/login:finish"),
    ("POST", "/login-codes:confirm"),
    ("POST", "/users/{name}/rebind"),
    ("GET", "/jobs/{id}/app"),
    ("POST", "/jobs/{id}/app/tickets"),
    ("GET", "/uploads/{id}"),
    ("DELETE", "/uploads/{id}"),
    ("PUT", "/upload-parts/{digest}"),
    ("GET", "/studies/{name}"),
    ("DELETE", "/studies/{name}"),
    ("POST", "/studies/{name}/runs"),
    ("POST", "/studies/{name}/adoption"),
    ("GET", "/jobs/{id}/steps"),
    ("GET", "/templates/{name}"),
    ("DELETE", "/templates/{name}"),
    ("POST", "/login:code"),
    ("GET", "/jobs/{id}/session"),
    ("DELETE", "/secrets/{name}"),
    ("POST", "/logout"),
    ("PUT", "/jobs/{id}/files/content"),
    ("DELETE", "/jobs/{id}/files/content"),
    ("DELETE", "/jobs/{id}/tasks/files"),
    ("DELETE", "/tokens/{id}"),
    ("POST", "/tokens/{id}/rotate"),
    ("DELETE", "/keys/{fingerprint}"),
    ("POST", "/identity-providers/{name}/test"),
    ("DELETE", "/join-tokens/{id}"),
];

pub(crate) async fn prepare() -> TestHead {
    let head = TestHead::new().await;
    head.join("n2", NodeRole::Worker).await;
    head.join("n3", NodeRole::Worker).await;
    head.apply(model::Command::SetClusterVersion(
        model::format::CLUSTER_VERSION,
    ))
    .await;
    head.request("admin", "PUT", "/projects/secret", "{}")
        .await
        .expect(201);
    let log = ("stdout.log".to_owned(), b"1".to_vec());
    *head.backend.files.files.lock().unwrap() = Ok([log].into());
    head.submit("alice").await;
    let finished = head.submit("alice").await;
    head.run(finished, 0).await;
    head.submit("bob").await;
    head.submit("bob").await;
    let lost = head.submit("bob").await;
    head.start(lost).await;
    head.mark_node_down().await;
    head.join("gpu", NodeRole::Worker).await;
    let gpu = model::nodes::gpu::Gpu {
        id: "0".into(),
        model: "t4".into(),
        memory: Default::default(),
        overhead: Default::default(),
    };
    let info = model::nodes::NodeInfo {
        capacity: Some(model::Resources {
            gpus: 1,
            ..Default::default()
        }),
        gpus: vec![gpu],
        runtime: model::nodes::RuntimeKind::Mock,
        ..Default::default()
    };
    let node = model::store::ReplicatedStore::read(&*head.store)
        .node_named("gpu")
        .unwrap()
        .id;
    head.apply(model::Command::RegisterNode(model::command::RegisterNode {
        node,
        info,
    }))
    .await;
    head
}

#[tokio::test]
async fn operation_is_allowed_for_its_roles_only() {
    let head = prepare().await;
    for &(method, _, path, body, access) in ROWS {
        for (user, allowed) in [
            ("alice", access <= Users),
            ("op", access <= Operators),
            ("admin", true),
        ] {
            head.cached_token(user).await;
            let before = head.store.proposals();
            let response = head.request(user, method, path, body).await;
            let text = String::from_utf8_lossy(&response.body);
            let rejected = matches!(
                response.status,
                StatusCode::FORBIDDEN | StatusCode::NOT_FOUND
            );
            let one_time = path.ends_with("mark-lost") || method == "DELETE";
            let already_gone =
                response.status == StatusCode::NOT_FOUND && one_time && user == "admin";
            let key_is_taken = response.status == StatusCode::CONFLICT && body == KEY;
            assert!(
                if allowed {
                    response.status.is_success() || already_gone || key_is_taken
                } else {
                    rejected
                },
                "{user}: {method} {path}: {} {text}",
                response.status
            );
            // Cancelling and managing a project are authorized when the command is applied.
            let proposed = head.store.proposals() - before;
            assert!(
                allowed
                    || proposed == 0
                    || path.ends_with("/cancel")
                    || path.contains("/members/")
                    || path.contains("/secrets/"),
                "{method} {path}"
            );
        }
    }
}

#[tokio::test]
async fn table_covers_every_operation() {
    let tested = ROWS.iter().map(|(method, path, ..)| (*method, *path));
    let tested: BTreeSet<(&str, &str)> = tested.chain(ONCE).collect();
    let document = document();
    let documented = operations(&document);
    let documented: BTreeSet<(&str, &str)> = documented
        .iter()
        .map(|(path, method, _)| (&**method, &**path))
        .collect();
    assert_eq!(tested, documented);
}

#[tokio::test]
async fn only_public_operations_work_without_a_token() {
    let head = prepare().await;
    for &(method, _, path, body, access) in ROWS {
        let request = request(method, path).body(body.into()).unwrap();
        let response = head.send(request).await;
        assert_eq!(
            response.status.is_success(),
            access == Public,
            "{method} {path}"
        );
        assert_eq!(response.status == 401, access != Public, "{method} {path}");
    }
}

/// The body of a request that sets the lifetime of certificates.
const LIFETIME: &str = r#"{"certificate_lifetime_seconds":86400}"#;
/// The body of requests about several jobs.
const IDS: &str = r#"{"ids":[1]}"#;
