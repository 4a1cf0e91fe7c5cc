//! `goctl usage report` and `goctl eff`.

use crate::cluster::{Cluster, task};
use crate::home::assert_contains;

#[test]
fn report_total_is_omitted_in_csv() {
    let cluster = Cluster::new();
    cluster.admin("project set lab --open-to-all");
    for (options, code) in [("--project lab --cpu 2", 0), ("--cpu 1", 1)] {
        let job = cluster.submit(options);
        cluster.advance(900);
        cluster.start(job);
        cluster.advance(3_600);
        cluster.exit_with(job, code, |report| report.usage.cpu_micros = 3_600_000_000);
    }
    cluster.advance(1);
    let report = |options| cluster.ok(&format!("usage report --by project --utc {options}"));
    let table = report("");
    let groups = table.lines().filter_map(|line| line.split(' ').next());
    assert_eq!(Vec::from_iter(groups), ["GROUP", "lab", "default", "total"]);
    assert_contains(&table, "50%");
    let expected = "\
group,attempts,failed,core_hours,core_hours_used,memory_gib_hours,gpu_hours,memory_peak_bytes,\
wait_hours,elapsed_hours,io_read_bytes,io_written_bytes,core_hours_unused,memory_gib_hours_unused,\
gpu_hours_unused
lab,1,0,2,1,2,0,268435456,0.25,1,1048576,10,1,1.75,
default,1,1,1,1,2,0,268435456,0.25,1,1048576,10,0,1.75,
";
    assert_eq!(report("-o csv"), expected);
    assert_eq!(report("--project lab -o name"), "lab\n");
    assert_eq!(report("--since 2025-11-24T18:00 -o name"), "default\n");
    assert_eq!(cluster.json("usage report")[0]["core_hours"], 3.0);
    assert_eq!(cluster.run("usage report --by colour").code, 2);
}

#[test]
fn eff_suggests_smaller_requests() {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit("--cpu 4 --mem 1G"), 0);
    assert_contains(&cluster.ok("eff 1"), "--cpu 2 --mem 320M");
    assert_eq!(cluster.run("eff 2").code, 3);
}

#[test]
fn manager_sees_who_wastes_memory_in_managed_projects_only() {
    let cluster = Cluster::new();
    cluster.admin("project set lab --open-to-all");
    cluster
        .run_as("admin", "project members add lab alice --manager")
        .success();
    let jobs = [
        ("bob", "lab", "4G"),
        ("bob", "default", "2G"),
        ("alice", "lab", "512M"),
        ("alice", "default", "512M"),
    ];
    for (job, (user, project, memory)) in (1..).zip(jobs) {
        cluster
            .run_as(
                user,
                &format!("submit --project {project} --mem {memory} -- true"),
            )
            .success();
        cluster.start(task(job, 0));
        cluster.advance(3_600);
        cluster.exit(task(job, 0), 0);
    }
    let report = "usage report --month 2025-11 --no-headers --columns group,attempts,unused-gib-h";
    let output = cluster.run(report);
    output.assert_exit(0, &["projects that you manage: lab"]);
    assert_eq!(
        output.stdout,
        "alice  2  0.50 (50%)\nbob    1  3.75 (94%)\ntotal  3  4.25 (85%)\n"
    );
    assert_eq!(
        cluster.ok(&format!("{report} -u bob")),
        "bob  1  3.75 (94%)\n"
    );
    assert_eq!(
        cluster.run_as("bob", report).success(),
        "bob  2  5.50 (92%)\n"
    );
    assert_contains(
        &cluster.run_as("bob", "usage report -u alice").stderr,
        "only operators",
    );
    let released = cluster
        .runtime
        .block_on(cluster.head.request("alice", "GET", "/usage", ""));
    assert_eq!(released.json()["total"]["attempts"], 2);

    let eff = |options| cluster.run(&format!("eff --month 2025-11 -o name {options}"));
    eff("").assert_output(
        "1\n3\n4\n",
        "unused GiB-hours by user: bob 3.75, alice 0.50\n",
    );
    assert_eq!(eff("--project lab").success(), "1\n3\n");
    assert_eq!(eff("-u bob").success(), "1\n");
    cluster
        .run("usage report --project lab --month 2025-10")
        .assert_exit(0, &["no records before 2025-11-01"]);
    cluster
        .run("usage report --month 2025-13")
        .assert_rejected(&["not a month", "last"]);
}

#[test]
fn eff_of_an_array_fits_its_largest_task() {
    let cluster = Cluster::new();
    cluster.submit("--array 1-2 --cpu 4 --mem 4G");
    cluster.complete(task(1, 1), 0);
    cluster.start(task(1, 2));
    cluster.advance(190);
    cluster.exit_with(task(1, 2), 0, |report| {
        report.usage.memory_peak.0 = 1 << 30;
        report.usage.cpu_micros *= 3;
    });
    assert_eq!(
        cluster.ok("eff 1 --no-headers --columns used,peak,suggested"),
        "50%  25%  --mem 1280M\n"
    );
}

#[test]
fn short_job_uses_at_most_its_cpus() {
    let cluster = Cluster::new();
    cluster.start(cluster.submit(""));
    cluster.advance(1);
    cluster.exit(task(1, 0), 0);
    assert_eq!(cluster.json("eff 1")[0]["cpu_used_ratio"], 1.0);
    assert_contains(&cluster.ok("usage report"), " 100% ");
}
