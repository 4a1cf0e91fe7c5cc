//! Runs the tests in `tests/site`: the files, engines, servers and accidents that sites have.

use std::process::Command;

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
    pytest(&[
        "--ignore=test_accidents.py",
        "--ignore=test_environments.py",
    ])
}

#[test]
fn environments() -> anyhow::Result<()> {
    pytest(&["test_environments.py"])
}
