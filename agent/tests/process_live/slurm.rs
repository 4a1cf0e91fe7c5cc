//! Jobs of Slurm: the memory of steps, and `module` in `sh`.

use model::jobs::assignment::{Assignment, Mount};
use model::jobs::spec::Compat;

use crate::fixture::{Fixture, script, with_spec};

/// Keeps 40 MiB, because nothing reads its output.
const HOLD_MEMORY: &str = "dd if=/dev/zero bs=40M count=1 | sleep 30";

fn batch_job(text: &str, env: &[(&str, &str)]) -> Assignment {
    with_spec(script(1, &format!("#!/bin/sh\n{text}\n")), |spec| {
        spec.compat = Some(Compat::Slurm);
        spec.env = Vec::from_iter(
            env.iter()
                .map(|(name, value)| ((*name).into(), (*value).into())),
        );
    })
}

/// The standard output and the standard error of a script, in a job with 128 MiB.
async fn run(text: &str) -> (String, String) {
    let (_, stdout, stderr) = Fixture::new().run(&batch_job(text, &[])).await;
    (stdout, stderr)
}

#[tokio::test]
async fn job_finds_srun() {
    let ranks = run("srun --overcommit -n 2 sh -c 'echo $SLURM_PROCID' | sort").await;
    assert_eq!(ranks, ("0\n1\n".into(), String::new()));
}

#[tokio::test]
async fn step_is_killed_if_its_processes_together_exceed_its_memory() {
    let line = format!("srun --mem=60 sh -c '{HOLD_MEMORY} & {HOLD_MEMORY}'; echo $?");
    let (stdout, stderr) = run(&line).await;
    assert_eq!(stdout, "137\n", "the step is not killed: {stderr}");
    assert!(stderr.contains("more than its 60M"), "{stderr}");
}

#[tokio::test]
async fn step_counts_pages_once_that_its_processes_share() {
    let line = r#"srun --mem=60 perl -e '$a = "x"; $a x= 3e7; fork; fork; sleep 1; wait; wait'"#;
    assert_eq!(
        run(&format!("{line}; echo $?")).await,
        ("0\n".into(), String::new())
    );
}

#[tokio::test]
async fn step_cannot_request_more_memory_than_its_job_has() {
    let options = "--mem=128 --mem=0 --mem=129 --mem-per-cpu=1G --mem-per-gpu=1";
    let (stdout, stderr) = run(&format!(
        "for it in {options}; do srun $it true; echo $?; done"
    ))
    .await;
    assert_eq!(stdout, "0\n0\n1\n1\n0\n", "exit codes of steps: {stderr}");
    assert!(
        stderr.contains("needs 129M on a node, the job has 128M"),
        "{stderr}"
    );
    assert!(
        stderr.contains("--mem-per-gpu=1 is not enforced"),
        "{stderr}"
    );
}

#[tokio::test]
async fn step_reports_a_peak_between_measurements() {
    let (_, stderr) = run("srun --mem=10 dd if=/dev/zero of=/dev/null bs=20M count=1").await;
    // On a busy host, the peak lasts long enough to be measured.
    let is_reported =
        stderr.contains("limit of 10M was not enforced") || stderr.contains("its 10M");
    assert!(is_reported, "the peak is not reported: {stderr}");
}

#[tokio::test]
async fn module_is_defined_in_sh() {
    let text = r#"mkdir init; echo 'module() { TOOL=$2; }' >init/sh"#;
    let dir = tempfile::tempdir().unwrap();
    let created = std::process::Command::new("sh")
        .args(["-c", text])
        .current_dir(&dir)
        .status();
    assert!(created.unwrap().success());
    let text = "set -eu; module load 3; echo $TOOL $SLURM_NODELIST $# ${0##*/}; false; echo on";
    let mut job = batch_job(text, &[("MODULESHOME", "/mnt")]);
    std::os::unix::fs::chown(&dir, Some(65_534), None).unwrap();
    job.mounts.push(read_only(&dir, "/mnt"));
    let (exit, stdout, stderr) = Fixture::new().run(&job).await;
    assert_eq!(
        (exit.code, &*stdout),
        (Some(1), "3 n1 0 cmd.sh\n"),
        "module is undefined: {stderr}"
    );
}

#[tokio::test]
async fn wrapped_line_stops_if_module_is_missing() {
    let empty = tempfile::tempdir().unwrap();
    let run = async |text, env: &[_]| {
        let mut job = batch_job(text, env);
        job.mounts.push(read_only(&empty, "/etc/profile.d"));
        Fixture::new().run(&job).await
    };
    let (exit, stdout, stderr) = run("module load x; echo on", &[("SLURM_WRAPPED", "1")]).await;
    assert_eq!((exit.code, &*stdout), (Some(127), ""), "it goes on");
    assert!(stderr.contains("Lmod"), "{stderr}");
    for line in [
        "module load x 2>/dev/null || true; echo on",
        "if ! module load x; then echo on; fi",
        "module --force purge; echo on",
    ] {
        let (exit, stdout, _) = run(line, &[("SLURM_WRAPPED", "1")]).await;
        assert_eq!((exit.code, &*stdout), (Some(0), "on\n"), "{line}");
    }
    assert_eq!(run("command -v module || echo none", &[]).await.1, "none\n");
}

fn read_only(dir: &tempfile::TempDir, target: &str) -> Mount {
    Mount {
        host_path: dir.path().to_string_lossy().into(),
        sub_path: String::new(),
        mount_path: target.into(),
        writable: false,
    }
}
