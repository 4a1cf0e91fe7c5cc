//! The cluster policy, image rules, volumes and the audit log.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::Home;

fn policy() -> Value {
    json!({
        "timeouts": {"heartbeat_ms": 250, "suspect_after_ms": 2_000, "lease_ms": 60_000,
            "lease_margin_ms": 15_000},
        "jobs": {
            "user_quota": {"running_jobs": 10, "core_hours": 100.0}, "usage_window_days": 30,
            "on_quota_exceeded": "wait", "default_network": "none",
            "bridge_access": {"everyone": false, "users": ["ada"], "projects": ["lab"]},
            "host_network_access": {"everyone": false, "users": ["ada"]},
            "root_access": {"everyone": true}, "root_volumes": "read_only",
            "image_rules": [{"allow": true, "pattern": "docker.io/*"},
                {"allow": false, "pattern": "*"}],
            "output_limit_bytes": 1_073_741_824, "disk_limit_bytes": 10_737_418_240_u64,
            "publish_access": {"everyone": false, "projects": ["lab"]},
            "suspend_keeps_cpu": true, "max_suspend_seconds": 3600, "max_extension_seconds": 600,
            "idle_warning_seconds": 1800, "idle_timeout_seconds": 0,
        },
        "history": {"max_age_seconds": 34_560_000, "segment_bytes": 2_097_152},
    })
}

/// Returns the body of a PUT request, or the current policy.
fn cluster(_: usize, request: &ReceivedRequest) -> Response {
    match request.method.as_str() {
        "PUT" => Response::json(200, &request.json()),
        _ => Response::json(200, &policy()),
    }
}

#[test]
fn policy_is_printed() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
user limits        10 running, 100 core-hours
window             30 days, including today
on-quota-exceeded  wait: the job stays pending
network            none
bridge             users ada; projects lab
host-network       users ada
root               everyone
root-volumes       read-only
images             2 rules: goctl admin policy images
output-limit       1G
disk-limit         10G
publish            projects lab
suspend-keeps-cpu  yes
max-suspend-time   1:00:00
max-extension      10:00
idle-warning       30:00
idle-timeout       never
heartbeat          250ms
suspect-after      2s
lease              60s
lease-margin       15s
history-max-age    400d
history-max-size   -
history-segment    2M
";
    assert_eq!(home.run(&["admin", "policy", "show"]).success(), expected);
    assert_eq!(home.run(&["admin", "policy"]).success(), expected);
}

#[test]
fn omitted_policy_options_stay_unchanged() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let line = "admin policy set --user-running-jobs none --user-mem 64G --usage-window-days 7 \
        --on-quota-exceeded fail --default-network bridge --bridge-projects none --root-users ada \
        --root-volumes denied --output-limit none --disk-limit 1G --publish-users ada \
        --user-disk 5G --host-network-users bob";
    let args: Vec<&str> = line.split_whitespace().collect();
    home.run(&args).success();
    let mut expected = policy();
    expected.as_object_mut().unwrap().remove("timeouts");
    expected.as_object_mut().unwrap().remove("history");
    let rules = &mut expected["jobs"];
    rules["user_quota"] = json!({"memory_bytes": 68_719_476_736_u64, "core_hours": 100.0,
        "disk_bytes": 5_368_709_120_u64});
    rules["disk_limit_bytes"] = json!(1_073_741_824);
    rules["publish_access"] = json!({"everyone": false, "users": ["ada"], "projects": ["lab"]});
    rules["usage_window_days"] = json!(7);
    rules["on_quota_exceeded"] = json!("fail");
    rules["default_network"] = json!("bridge");
    rules["bridge_access"] = json!({"everyone": false, "users": ["ada"]});
    rules["host_network_access"] = json!({"everyone": false, "users": ["bob"]});
    rules["root_access"] = json!({"everyone": false, "users": ["ada"]});
    rules["root_volumes"] = json!("denied");
    rules.as_object_mut().unwrap().remove("output_limit_bytes");
    assert_eq!(head.requests()[1].json(), expected);
    home.run(&["admin", "policy", "set", "--user-cpu", "4"])
        .success();
    let mut jobs = policy()["jobs"].clone();
    jobs["user_quota"]["cpu"] = json!(4.0);
    assert_eq!(head.requests()[3].json(), json!({ "jobs": jobs }));
    home.run(&["admin", "policy", "set", "--lease", "2m"])
        .success();
    let mut timeouts = policy()["timeouts"].clone();
    timeouts["lease_ms"] = json!(120_000);
    assert_eq!(head.requests()[5].json(), json!({ "timeouts": timeouts }));
    home.run(&["admin", "policy", "set", "--history-max-size", "1G"])
        .success();
    let mut history = policy()["history"].clone();
    history["max_bytes"] = json!(1 << 30);
    assert_eq!(head.requests()[7].json(), json!({ "history": history }));
}

#[test]
fn concurrent_changes_conflict() {
    let head = FakeHead::new(|before, request| match (request.method.as_str(), before) {
        ("GET", _) => cluster(before, request).with("ETag", "\"v1\""),
        // The response to the first PUT request is lost.
        (_, 1) => Response::Close,
        (_, 2) => cluster(before, request),
        _ => Response::problem(412, "PRECONDITION_FAILED", "the object has changed"),
    });
    let home = Home::with_heads(&[&head.url()]);
    let set = ["admin", "policy", "set", "--user-cpu", "4"];
    home.run(&set).success();
    home.run(&set).assert_exit(9, &["the object has changed"]);
    let requests = head.requests();
    let conditions: Vec<_> = requests
        .iter()
        .map(|request| request.header("If-Match"))
        .collect();
    let version = Some("\"v1\"");
    assert_eq!(conditions, [None, version, None, None, version]);
}

#[test]
fn image_rules_are_read_and_printed_as_lines() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let shown = home.run(&["admin", "policy", "images"]);
    assert_eq!(shown.success(), "allow docker.io/*\ndeny *\n");
    home.write("images.txt", "# ours\nallow quay.io/bio/*\n\ndeny *\n");
    let set = home.run(&["admin", "policy", "images", "--file", "images.txt"]);
    assert_eq!(set.success(), "allow quay.io/bio/*\ndeny *\n");
    home.run_with_stdin(
        &["admin", "policy", "images", "--file", "-"],
        shown.success(),
    )
    .success();
    let clear = home.run(&["admin", "policy", "images", "--clear"]);
    assert_eq!(clear.success(), "");
    assert_eq!(clear.stderr, "no rules: all images are allowed\n");
    let puts: Vec<Value> = head
        .requests()
        .iter()
        .filter(|request| request.method == "PUT")
        .map(|request| request.json()["jobs"]["image_rules"].clone())
        .collect();
    let ours =
        json!([{"allow": true, "pattern": "quay.io/bio/*"}, {"allow": false, "pattern": "*"}]);
    assert_eq!(
        puts,
        [ours, policy()["jobs"]["image_rules"].clone(), Value::Null]
    );
}

#[test]
fn image_rule_file_must_not_be_empty() {
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    home.write("wrong.txt", "allow *\npermit x\n");
    let cases = [
        ("", "--clear"),
        ("# nothing\n", "contains no rules"),
        ("allow *\npermit x\n", "rules.txt:2: `permit x`"),
        ("allow\n", "allow PATTERN"),
    ];
    for (text, message) in cases {
        home.write("rules.txt", text);
        let output = home.run(&["admin", "policy", "images", "--file", "rules.txt"]);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (2, ""),
            "{text:?}: {output:?}"
        );
        assert!(output.stderr.contains(message), "{text:?}: {output:?}");
    }
}

#[test]
fn missing_job_policy_is_not_overwritten() {
    let head = FakeHead::new(|_, _| Response::json(200, &json!({})));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["admin", "policy", "set", "--user-cpu", "4"]);
    assert_eq!((output.code, head.calls().len()), (1, 1), "{output:?}");
}

fn volumes(_: usize, request: &ReceivedRequest) -> Response {
    match request.route().as_str() {
        "GET /volumes/data" => Response::json(
            200,
            &json!({"name": "data", "host_path": "/srv/data", "mount_path": "/data",
                "writable": true, "access": {"everyone": false, "users": ["ada"]}}),
        ),
        "GET /volumes/new" => Response::problem(404, "NOT_FOUND", "no volume new"),
        _ => {
            let mut volume = request.json();
            volume["name"] = json!("data");
            Response::json(200, &volume)
        }
    }
}

#[test]
fn omitted_volume_options_stay_unchanged() {
    let head = FakeHead::new(volumes);
    let home = Home::with_heads(&[&head.url()]);
    let set = |line: &str| {
        let args = format!("admin volume set {line}");
        home.run(&args.split(' ').collect::<Vec<_>>())
    };
    let summary = "jobs of users ada; projects lab may read and write data at /data\n";
    assert_eq!(set("data --projects lab").success(), summary);
    assert_eq!(
        set("data --ro --everyone").success(),
        "jobs may read data at /data\n"
    );
    assert_eq!(
        set("new --path /srv/$USER --mount /u").success(),
        "jobs may read data at /u\n"
    );
    let puts: Vec<Value> = head
        .requests()
        .iter()
        .filter(|request| request.method == "PUT")
        .map(ReceivedRequest::json)
        .collect();
    let expected = [
        json!({"host_path": "/srv/data", "mount_path": "/data", "writable": true,
            "access": {"everyone": false, "users": ["ada"], "projects": ["lab"]}}),
        json!({"host_path": "/srv/data", "mount_path": "/data", "writable": false,
            "access": {"everyone": true}}),
        json!({"host_path": "/srv/$USER", "mount_path": "/u", "writable": false,
            "access": {"everyone": true}}),
    ];
    assert_eq!(puts, expected);
    for (line, message) in [
        ("new", "--path is required"),
        ("new --path /a", "--mount is required"),
    ] {
        let output = set(line);
        assert_eq!(output.code, 2, "{output:?}");
        assert!(output.stderr.contains(message), "{output:?}");
    }
}

#[test]
fn volumes_have_no_empty_columns_for_users() {
    let head = FakeHead::new(|_, _| {
        let volume = json!({"name": "data", "mount_path": "/data", "writable": false});
        Response::json(200, &json!({ "items": [volume] }))
    });
    let home = Home::with_heads(&[&head.url()]);
    let expected = "VOLUME  WRITABLE  MOUNT\ndata    no        /data\n";
    assert_eq!(home.run(&["volumes"]).success(), expected);
}

#[test]
fn audit_log_is_paginated() {
    let head = FakeHead::new(|_, _| {
        let lines = json!([
            {"index": 9, "time": "2026-11-01T10:00:00Z", "user": "ada", "token": "t1",
                "source_ip": "10.0.0.1", "request": "PUT /users/bob", "result": "done"},
            {"index": 8, "time": "2026-11-01T09:00:00Z", "user": "", "source_ip": "10.0.0.2",
                "request": "POST /login", "result": "denied", "reason": "wrong password",
                "count": 3},
        ]);
        Response::json(200, &json!({"items": lines, "next_cursor": "8"}))
    });
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
INDEX  TIME                  USER  SOURCE    RESULT  COUNT  REQUEST         REASON
    9  2026-11-01T10:00:00Z  ada   10.0.0.1  done        -  PUT /users/bob
    8  2026-11-01T09:00:00Z  -     10.0.0.2  denied      3  POST /login     wrong password
";
    let output = home.run(&["admin", "audit", "--utc"]);
    assert_eq!(output.success(), expected);
    assert_eq!(
        output.stderr,
        "older entries: goctl admin audit --cursor 8\n"
    );
    let args = [
        "admin", "audit", "--user", "ada", "--limit", "5", "--cursor", "7", "-o", "jsonl",
    ];
    assert_eq!(home.run(&args).success().lines().count(), 2);
    assert_eq!(head.requests()[0].path, "/audit");
    let request = &head.requests()[1].path;
    for part in ["user=ada", "limit=5", "cursor=7"] {
        assert!(request.contains(part), "{part}: {request}");
    }
}
