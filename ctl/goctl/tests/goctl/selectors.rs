//! Job selectors: tags, names and ranges.

use api::JobPeer;
use axum::Extension;
use axum::extract::ConnectInfo;
use model::TaskId;
use model::id::AttemptRef;
use model::store::ReplicatedStore;

use crate::cluster::{Cluster, task};
use crate::proxy::Fault;

/// A cluster with the finished jobs 1 and 2, which have the tag `nightly`.
fn nightly() -> Cluster {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit("--tag nightly"), 3);
    cluster.advance(86_400);
    cluster.complete(cluster.submit("--tag nightly"), 0);
    cluster.submit("");
    cluster
}

/// Serves the API as the socket of a running task. Returns the variables that lead `goctl` to it.
fn enter(cluster: &Cluster, id: TaskId) -> String {
    let state = cluster.head.store.read();
    let task = &state.job(id.job).unwrap().tasks[&id.index];
    let peer = JobPeer {
        attempt: AttemptRef {
            attempt: task.attempt_id().unwrap(),
            fencing_token: task.attempt().unwrap().fencing_token,
        },
        address: ([127, 0, 0, 1], 1).into(),
    };
    let routes = cluster.head.router.clone().layer(Extension(peer));
    let routes = routes.layer(Extension(ConnectInfo(peer.address)));
    let (path, _context) = (cluster.path("api.sock"), cluster.runtime.enter());
    let listener = tokio::net::UnixListener::bind(&path).unwrap();
    cluster
        .runtime
        .spawn(axum::serve(listener, routes).into_future());
    let socket = path.display();
    format!(
        "GOCTL_CONFIG=none/config.toml GO_JOB_ID={} GO_API_SOCKET={socket}",
        id.job
    )
}

#[test]
fn last_is_what_the_caller_has_submitted() {
    let cluster = Cluster::new();
    cluster.ok("schedule set often --cron '* * * * *' -- true");
    let run_schedule = || {
        cluster.advance(61);
        let due = api::run_due_schedules(cluster.head.backend.clone());
        cluster.runtime.block_on(due);
    };
    run_schedule();
    assert_eq!(cluster.json("show 1")["schedule"], "often");
    cluster.run("show last").assert_exit(3, &["yourself"]);
    cluster.complete(task(1, 0), 0);
    let parent = cluster.submit("");
    cluster.start(parent);
    let inside = enter(&cluster, parent);
    let last = |variables: &str| cluster.ok(&format!("{variables} ps -o name last"));
    assert_eq!(last(&inside), "2\n");
    cluster.ok(&format!("{inside} submit --image debian:12 -- true"));
    run_schedule();
    assert_eq!(cluster.state_of(4), "pending");
    assert_eq!([last(""), last(&inside)], ["2\n", "3\n"]);
    cluster.submit("");
    assert_eq!([last(""), last(&inside)], ["5\n", "3\n"]);
    // The jobs of others fill the first pages.
    cluster.exit(parent, 0);
    for job in [5, 3, 4] {
        cluster.complete(task(job, 0), 0);
    }
    let paged = cluster.intercept("ps -o name last:3", |route, _| {
        Fault::PageSize(1).only_if(route == "GET /jobs")
    });
    assert_eq!(paged.success(), "5\n2\n");
}

#[test]
fn finished_jobs_are_selected_by_tag() {
    let cluster = nightly();
    let output = cluster.run("wait tag:nightly");
    output.assert_exit(10, &["job 1 \"align\" failed", "job 2 \"align\" succeeded"]);
    assert_eq!(cluster.ok("ps tag:nightly -o name"), "2\n1\n");
    let recent = cluster.run("wait tag:nightly --since 2025-11-25 --utc");
    recent.assert_exit(0, &["job 2 "]);
}

#[test]
fn unknown_tags_and_names_are_errors() {
    let cluster = nightly();
    for (command, code) in [("wait", 125), ("eff", 3), ("cancel", 3), ("ps", 3)] {
        for selector in ["tag:nigthly", "name:aling*"] {
            let output = cluster.run(&format!("{command} {selector}"));
            output.assert_exit(code, &["no job of yours", "goctl ps -a"]);
        }
    }
    // A known tag without active jobs is not an error.
    let output = cluster.run("cancel tag:nightly --yes");
    output.assert_output("", "no matching jobs to cancel\n");
    let range = cluster.run("ps 40-42");
    range.assert_exit(3, &["none of these jobs exists"]);
}

#[test]
fn wait_uses_one_event_stream_for_many_jobs() {
    let cluster = Cluster::new();
    cluster.submit_many(31);
    let listed_at = cluster.head.store.newest();
    // The jobs finish between the list and the stream.
    let any = cluster.intercept("wait --any all", |route, _| {
        if route == "GET /events" {
            cluster.run_as("alice", "submit -- unrelated").success();
            cluster.complete(task(32, 0), 1);
            cluster.complete(task(1, 0), 0);
        }
        Fault::None
    });
    any.assert_exit(0, &["job 1 \"align\" succeeded"]);
    let routes = "GET /jobs, GET /whoami, GET /events, GET /jobs/1/wait";
    assert_eq!(any.routes().join(", "), routes);
    assert_eq!(any.requests[2].query["after"], listed_at.to_string());
    let all = cluster.intercept("wait all", |route, earlier| {
        if route == "GET /events" {
            assert_eq!(earlier, 0, "a second stream was opened");
            (2..=31).for_each(|job| cluster.complete(task(job, 0), 0));
        }
        Fault::None
    });
    assert_eq!((all.code, all.stderr.lines().count()), (0, 30), "{all:?}");
}

#[test]
fn cancelling_jobs_of_others_by_range_needs_confirmation() {
    let cluster = Cluster::logged_in_as("op");
    cluster.submit("");
    for _ in 2..=4 {
        cluster.run_as("bob", "submit -- true").success();
    }
    cluster.complete(task(3, 0), 0);
    let output = cluster.run("cancel 1-3");
    output.assert_exit(2, &["Cancel 1 job of bob", "--yes"]);
    assert_eq!(cluster.ok("ps -A -o name"), "4\n2\n1\n");
    cluster.ok("cancel 1-3 --yes");
    cluster.ok("cancel 4");
    assert_eq!(cluster.ok("ps -A -o name"), "");
}

#[test]
fn truncated_ids_on_stdin_are_rejected() {
    let many = "12345678901234567890123\n".repeat(100_001);
    let output = Cluster::new().run_with_stdin("cancel @-", &many);
    output.assert_rejected(&["more than 100000 jobs"]);
}

#[test]
fn all_jobs_of_a_user_can_be_cancelled() {
    let cluster = Cluster::logged_in_as("op");
    cluster.submit("");
    cluster.run_as("bob", "submit -- true").success();
    let cancel = |user| cluster.run(&format!("cancel --user {user}"));
    cancel("bob").assert_exit(2, &["Cancel 1 job of bob", "--yes"]);
    assert_eq!(cancel("bob --yes").success(), "job 2: cancelled\n");
    cancel("''").assert_rejected(&["--user"]);
    assert_eq!(cluster.ok("ps -A -o name"), "1\n");
}

#[test]
fn single_job_can_be_selected_by_tag_or_name() {
    let cluster = Cluster::new();
    cluster.submit("--tag one");
    cluster.submit("");
    assert_eq!(cluster.json("show tag:one"), cluster.json("show 1"));
    for command in ["show", "logs", "files ls"] {
        for selector in ["name:align", "last:2"] {
            let output = cluster.run(&format!("{command} {selector}"));
            output.assert_exit(2, &["several jobs match", "2, 1"]);
        }
    }
}

#[test]
fn tasks_are_read_in_pages() {
    let cluster = Cluster::new();
    cluster.submit("--array 1-6000");
    cluster.ok("cancel 1");
    for (line, rows) in [
        ("ps 1_*", 6_001),
        ("slurm sacct -j 1", 6_002),
        ("eff 1_*", 1),
    ] {
        let output = cluster.run(line);
        assert_eq!(output.success().lines().count(), rows, "{line}");
        assert!(output.requests.len() < 15, "{line}: {:?}", output.routes());
    }
    let output = cluster.run("ps 1 --where result.a=1");
    output.assert_exit(2, &["none of these tasks has the field"]);
    assert!(output.requests.len() < 30, "{:?}", output.routes());
}

#[test]
fn list_in_pages_equals_the_whole_list() {
    let cluster = Cluster::new();
    cluster.submit("--array 400-1000");
    cluster.complete(task(1, 999), 3);
    cluster.ok("cancel 1");
    // A tree is printed at once.
    for format in ["table", "wide --color always", "json", "yaml", "csv"] {
        let line = format!("ps 1_* -o {format}");
        let paged = cluster.intercept(&line, |route, _| {
            Fault::PageSize(250).only_if(route.ends_with("tasks"))
        });
        assert!(
            paged.success() == cluster.ok(&format!("{line} --tree")),
            "{format}"
        );
        assert!(paged.requests.len() < 10);
    }
    assert_eq!(
        cluster.json("ps 1_[990-1000]")[9],
        cluster.json("ps 1_999")[0]
    );
    for line in ["ps 1_*", "eff 1"] {
        let rejected = |route: &str, _| {
            Fault::Method(axum::http::Method::PUT).only_if(route.ends_with("tasks"))
        };
        let old_head = cluster.intercept(line, rejected);
        assert_eq!(old_head.success(), cluster.ok(line));
        assert!(old_head.requests.len() < 15);
    }
}

#[test]
fn tasks_that_finish_together_are_read_together() {
    for command in ["wait", "watch"] {
        let cluster = Cluster::new();
        cluster.submit("--array 1-200:2");
        let mut requests = 0;
        let output = cluster.intercept(&format!("{command} 1_*"), |_, _| {
            requests += 1;
            if requests == 3 {
                (0..100)
                    .for_each(|half| cluster.complete(task(1, 2 * half + 1), (half == 70).into()));
            }
            Fault::None
        });
        output.assert_exit(10, &["job 1_141 \"align\" failed"]);
        assert!(output.requests.len() < 10, "{:?}", output.routes());
    }
}
