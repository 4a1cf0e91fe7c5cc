//! `goctl usage report` and `goctl eff`.

use crate::cluster::Cluster;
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
wait_hours,elapsed_hours,io_read_bytes,io_written_bytes
lab,1,0,2,1,2,0,268435456,0.25,1,1048576,10
default,1,1,1,1,2,0,268435456,0.25,1,1048576,10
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
