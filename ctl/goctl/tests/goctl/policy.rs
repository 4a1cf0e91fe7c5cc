//! The cluster policy, image rules, volumes and the audit log.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::home::Home;
use crate::proxy::Fault;

const RULES: &str = "allow docker.io/*\ndeny *\n";
const SET: &str = "admin policy set --user-cpu 4";

/// A cluster whose policy differs from the default.
fn configured() -> Cluster {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("project set lab");
    cluster.admin(
        "policy set --user-running-jobs 10 --user-core-hours 100 --bridge-users alice \
        --bridge-projects lab --host-network-users alice --root-everyone --output-limit 1G \
        --disk-limit 10G --publish-projects lab --suspend-keeps-cpu yes --max-suspend-time 1h \
        --max-extension 10m --idle-warning 30m --heartbeat 250ms --history-max-age 400d \
        --history-segment-size 2M --history-max-size none --root-volumes read-only",
    );
    let images = cluster.run_with_stdin("admin policy images --file -", RULES);
    assert_eq!(images.success(), RULES);
    cluster
}

#[test]
fn policy_is_printed() {
    let cluster = configured();
    let expected = "\
user limits        10 running, 100 core-hours
window             30 days, including today
on-quota-exceeded  wait: the job stays pending
drain-after        3 failures in a row
network            none
bridge             users alice; projects lab
host-network       users alice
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
job-api            confined
heartbeat          250ms
suspect-after      15s
lease              60s
lease-margin       15s
history-max-age    400d
history-max-size   -
history-segment    2M
scheduler          multifactor
plugin-timeout     1s
weights            fair-share 10000, age 1000, size 100, queue 10000, project 10000
half-life          7d
max-age            7d
backfill-depth     8
max-wait           1d
assumed-time       1d
placement          pack
upload-quota       20G
upload-retention   7d
keep-quota         50G
env-retention      180d
build-network      none
package-indexes    https://pypi.org/simple
conda-channels     conda-forge, bioconda
deny-passwords     no
isolate-cookies    no
shared-uids        yes
publish-config     yes
bare-analyses      no
";
    assert_eq!(cluster.ok("admin policy show"), expected);
    assert_eq!(cluster.ok("admin policy"), expected);
}

#[test]
fn omitted_policy_options_stay_unchanged() {
    let cluster = configured();
    let mut expected = cluster.json("admin policy");
    let check = |options: &str, section: &str, expected: &Value| {
        let sent = cluster
            .run(&format!("admin policy set {options}"))
            .accepted();
        assert_eq!(Vec::from_iter(sent.as_object().unwrap().keys()), [section]);
        assert_eq!(cluster.json("admin policy"), *expected);
    };
    let options = "--user-running-jobs none --user-mem 64G --usage-window-days 7 \
        --on-quota-exceeded fail --default-network bridge --bridge-projects none --root-users bob \
        --root-volumes denied --output-limit none --disk-limit 1G --publish-users bob \
        --user-disk 5G --host-network-users bob";
    let jobs = &mut expected["jobs"];
    jobs["user_quota"] =
        json!({"memory_bytes": 64_u64 << 30, "core_hours": 100.0, "disk_bytes": 5_u64 << 30});
    jobs["disk_limit_bytes"] = json!(1 << 30);
    jobs["publish_access"]["users"] = json!(["bob"]);
    jobs["usage_window_days"] = json!(7);
    jobs["on_quota_exceeded"] = json!("fail");
    jobs["default_network"] = json!("bridge");
    jobs["bridge_access"] = json!({"everyone": false, "users": ["alice"]});
    jobs["host_network_access"]["users"] = json!(["bob"]);
    jobs["root_access"] = json!({"everyone": false, "users": ["bob"]});
    jobs["root_volumes"] = json!("denied");
    jobs.as_object_mut().unwrap().remove("output_limit_bytes");
    check(options, "jobs", &expected);
    expected["jobs"]["user_quota"]["cpu"] = json!(4.0);
    check("--user-cpu 4", "jobs", &expected);
    expected["timeouts"]["lease_ms"] = json!(120_000);
    check("--lease 2m", "timeouts", &expected);
    expected["history"]["max_bytes"] = json!(1 << 30);
    check("--history-max-size 1G", "history", &expected);
}

#[test]
fn concurrent_changes_conflict() {
    let cluster = Cluster::logged_in_as("admin");
    let output = cluster.intercept(SET, |route, _| {
        if route == "PUT /policy" {
            cluster.admin("policy set --user-cpu 8");
        }
        Fault::None
    });
    output.assert_exit(9, &["PRECONDITION_FAILED"]);
    let cpu = || cluster.json("admin policy")["jobs"]["user_quota"]["cpu"].take();
    assert_eq!(cpu(), 8.0);
    // A retry does not conflict with the change whose response was lost.
    let retried = cluster.run_with_faults(SET, [Fault::None, Fault::DropResponse]);
    retried.success();
    assert_eq!(cpu(), 4.0);
}

#[test]
fn image_rules_are_read_and_printed_as_lines() {
    let cluster = configured();
    assert_eq!(cluster.ok("admin policy images"), RULES);
    cluster.write("images.txt", "# ours\nallow quay.io/bio/*\n\ndeny *\n");
    let set = cluster.ok("admin policy images --file images.txt");
    assert_eq!(set, "allow quay.io/bio/*\ndeny *\n");
    let submit = |image| cluster.run_as("bob", &format!("submit --time 1m -i {image} -- x"));
    submit("quay.io/bio/bwa").success();
    assert_ne!(submit("debian").code, 0);
    let clear = cluster.run("admin policy images --clear");
    clear.assert_output("", "no rules: all images are allowed\n");
    submit("debian").success();
}

#[test]
fn image_rule_file_must_not_be_empty() {
    let home = Home::offline();
    for (text, message) in [
        ("", "--clear"),
        ("# nothing\n", "contains no rules"),
        ("allow *\npermit x\n", "rules.txt:2: `permit x`"),
        ("allow\n", "allow PATTERN"),
    ] {
        home.write("rules.txt", text);
        let output = home.run("admin policy images --file rules.txt");
        output.assert_rejected(&[message]);
    }
}

#[test]
fn missing_job_policy_is_not_overwritten() {
    let missing = Fault::alter(|policy| drop(policy.as_object_mut().unwrap().remove("jobs")));
    let output = Cluster::logged_in_as("admin").run_with_faults(SET, [missing]);
    assert_eq!((output.code, output.requests.len()), (1, 1), "{output:?}");
}

#[test]
fn omitted_volume_options_stay_unchanged() {
    let cluster = configured();
    let set = |options| cluster.run(&format!("admin volume set {options}"));
    set("data --path /srv/data --mount /data --rw --users alice").success();
    let summary = "jobs of users alice; projects lab may read and write data at /data\n";
    assert_eq!(set("data --projects lab").success(), summary);
    let summary = "jobs may read data at /data\n";
    assert_eq!(set("data --ro --everyone").success(), summary);
    set("new").assert_exit(2, &["--path is required"]);
    set("new --path /a").assert_exit(2, &["--mount is required"]);
    let summary = "jobs may read new at /u\n";
    assert_eq!(set("new --path /srv/$USER --mount /u").success(), summary);
    let volumes = cluster.json("volumes");
    assert_eq!(volumes[0]["host_path"], "/srv/data");
    assert_eq!(volumes[0]["access"], json!({"everyone": true}));
    assert_eq!(volumes[1]["host_path"], "/srv/$USER");
}

#[test]
fn volumes_have_no_empty_columns_for_users() {
    let cluster = Cluster::new();
    cluster.admin("volume set data --path /srv/data --mount /data");
    let expected = "VOLUME  WRITABLE  MOUNT\ndata    no        /data\n";
    assert_eq!(cluster.ok("volumes"), expected);
}

#[test]
fn audit_log_is_paginated() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("queue set short");
    cluster.run_as("bob", "submit -- true").success();
    cluster.admin("user set bob --home /bob");
    // Denials are recorded by a task of the server, which the router alone does not run.
    let denied = Fault::alter(|page| {
        let entry = &mut page["items"][1];
        entry["user"] = json!("");
        entry["result"] = json!("denied");
        entry["reason"] = json!("no token");
        entry["count"] = json!(3);
    });
    let expected = "\
INDEX  TIME                  USER   SOURCE     RESULT  COUNT  REQUEST         REASON    CHANGES
   17  2025-11-24T16:00:00Z  admin  127.0.0.1  done        -  PUT /users/bob
   16  2025-11-24T16:00:00Z  -      127.0.0.1  denied      3  POST /jobs      no token
";
    let output = cluster.run_with_faults("admin audit --utc --limit 2", [denied]);
    assert_eq!(output.success(), expected);
    let next = output.stderr.strip_prefix("older entries: goctl ").unwrap();
    assert_eq!(cluster.json(next)[0]["request"], "PUT /queues/short");
    assert_eq!(cluster.json("admin audit --user bob")[0]["user"], "bob");
}
