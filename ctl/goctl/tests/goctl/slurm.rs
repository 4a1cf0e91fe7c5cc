//! Slurm's commands, as far as they need no running program.

use crate::cluster::{Cluster, task};

fn words(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[test]
fn sinfo_names_time_and_user_of_a_drain() {
    let cluster = Cluster::new();
    assert_eq!(
        words(&cluster.ok("slurm sinfo -R")),
        "REASON TIMESTAMP NODELIST"
    );
    let reasons = || words(&cluster.ok("slurm sinfo -R -o '%E %u %H %N'"));
    let header = "REASON USER TIMESTAMP NODELIST";
    cluster.advance(3_600);
    cluster.admin("node drain n1 --reason fans");
    cluster.advance(3_600);
    assert_eq!(
        reasons(),
        format!("{header} fans admin 2025-11-24T17:00:00 n1")
    );
    cluster.admin("node undrain n1");
    assert_eq!(reasons(), header);
    assert_eq!(
        cluster.ok("slurm sinfo -h -n n1 -o %u,%H"),
        "Unknown,Unknown\n"
    );
}

#[test]
fn sacct_prints_no_job_in_place_of_a_step() {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit(""), 0);
    cluster.submit("--array 0-1");
    (0..2).for_each(|index| cluster.complete(task(2, index), 0));
    let sacct = |ids| cluster.run(&format!("slurm sacct -nP -o JobID -j {ids}"));
    for (ids, rows) in [
        ("1", "1 1.batch"),
        ("1.batch", "1.batch"),
        ("2_0.batch,2_1", "2_0.batch 2_1 2_1.batch"),
    ] {
        assert_eq!(words(sacct(ids).success()), rows, "{ids}");
    }
    let failure = api::backend::BackendError::Unreachable("it is off".into());
    *cluster.head.backend.files.files.lock().unwrap() = Err(failure);
    for ids in ["1.0", "1.extern", "1,2_1.3"] {
        let output = sacct(ids);
        output.assert_exit(1, &["steps of srun are unknown"]);
        assert_eq!(output.stdout, "");
    }
}

#[test]
fn salloc_runs_its_program_or_keeps_the_allocation() {
    let cluster = Cluster::new();
    cluster.set_logs("n1\n", "");
    let fail = cluster.on_submission(|job| cluster.complete(job, 3));
    let program = cluster.intercept("slurm salloc -c 2 hostname -s", fail);
    program.assert_exit(3, &["salloc: Pending job allocation 1", "exit code 3"]);
    assert_eq!(program.stdout, "n1\n");
    let job = cluster.json("show 1");
    assert_eq!(job["cpu"], 2.0);
    assert_eq!(job["spec"]["args"], serde_json::json!(["hostname", "-s"]));

    let start = cluster.on_submission(|job| cluster.start(job));
    let idle = cluster.intercept("slurm salloc --no-shell", start);
    idle.assert_exit(0, &["salloc: Granted job allocation 2"]);
    assert_eq!(cluster.state_of(2), "running");

    let fail = cluster.on_submission(|job| cluster.fail_image_pull(job));
    let failed = cluster.intercept("slurm salloc --no-shell", fail);
    failed.assert_exit(1, &["failed to pull its image"]);
    let both = cluster.run("slurm salloc --no-shell hostname");
    both.assert_exit(1, &["--no-shell runs no program"]);
}
