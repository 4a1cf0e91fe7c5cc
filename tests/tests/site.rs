//! Runs the tests in `tests/site`: the files, engines, servers and accidents that sites have.

use std::process::Command;

const PARALLEL: [&str; 3] = [
    "test_job_control.py",
    "test_launchers.py",
    "test_several_nodes.py",
];

fn pytest(args: &[&str]) -> anyhow::Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/site/run.sh");
    let status = Command::new(script)
        .args(args)
        .args(["-m", "not long"])
        .status()?;
    anyhow::ensure!(status.success(), "{args:?} failed: see its output");
    Ok(())
}

#[test]
fn accidents() -> anyhow::Result<()> {
    pytest(&["test_accidents.py"])
}

#[test]
fn files_engines_and_servers() -> anyhow::Result<()> {
    let others = ["test_accidents.py", "test_environments.py", "test_setup.py"]
        .iter()
        .chain(&PARALLEL);
    pytest(&Vec::from_iter(others.flat_map(|file| ["--ignore", file])))
}

#[test]
fn launchers_and_requests() -> anyhow::Result<()> {
    pytest(&PARALLEL)
}

#[test]
fn environments() -> anyhow::Result<()> {
    pytest(&["test_environments.py"])
}

#[test]
fn setup() -> anyhow::Result<()> {
    pytest(&["test_setup.py"])
}
