//! Runs the comparisons with earlier releases in `tests/releases`.

use std::process::Command;

fn pytest(file: &str) -> anyhow::Result<()> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/releases/run.sh");
    let status = Command::new(script).args(["pytest", file]).status()?;
    anyhow::ensure!(status.success(), "{file} failed: see its output");
    Ok(())
}

#[test]
fn interfaces_are_not_narrowed() -> anyhow::Result<()> {
    pytest("test_interfaces.py")
}

#[test]
fn plugins_and_python_programs_keep_working() -> anyhow::Result<()> {
    pytest("test_extensions.py")
}

#[test]
fn stored_data_opens_in_place() -> anyhow::Result<()> {
    pytest("test_data.py::test_data_directories_and_status_file_open")
}

#[test]
fn stored_data_opens_after_a_purge() -> anyhow::Result<()> {
    pytest("test_data.py::test_records_that_are_set_aside_open")
}

#[test]
fn stored_data_opens_from_backups() -> anyhow::Result<()> {
    pytest("test_data.py::test_backup_is_restored")
}

#[test]
fn stored_data_is_repaired() -> anyhow::Result<()> {
    pytest("test_data.py::test_kept_copy_of_version_3_is_repaired")
}
