//! Runs the browser tests in `tests/web`.

use std::process::Command;

#[test]
fn main_pages_work_in_chromium() -> anyhow::Result<()> {
    playwright("--grep=@short")
}

#[test]
fn all_other_pages_work_in_chromium() -> anyhow::Result<()> {
    playwright("--grep-invert=@short")
}

fn playwright(filter: &str) -> anyhow::Result<()> {
    let status = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/web/run.sh"))
        .arg(filter)
        .status()?;
    anyhow::ensure!(status.success(), "browser tests failed: see their output");
    Ok(())
}
