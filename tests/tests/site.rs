//! Runs the tests in `tests/site`: one case for each subject, with an engine of its own.

use std::process::Command;

const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/site");

fn file_name(module: &str) -> String {
    format!("test_{module}.py")
}

fn pytest(modules: &[&str]) -> anyhow::Result<()> {
    let status = Command::new(format!("{DIR}/run.sh"))
        .args(modules.iter().copied().map(file_name))
        .args(["-m", "not long"])
        .status()?;
    anyhow::ensure!(status.success(), "{modules:?} failed: see the output");
    Ok(())
}

macro_rules! subjects {
    ($($subject:ident: $($module:ident),+;)*) => {
        const MODULES: &[&str] = &[$($(stringify!($module)),+),*];
        $(
            #[test]
            fn $subject() -> anyhow::Result<()> {
                pytest(&[$(stringify!($module)),+])
            }
        )*
    };
}

subjects! {
    accidents: accidents;
    analyses: analyses;
    checkpoints: checkpoints, saved_states;
    corrections: corrections;
    deletion: deletion;
    environments: environments;
    examples: examples;
    images: images, registry;
    jobs: jobs, schedules, sizing;
    kept: kept;
    kept_on_volumes: destinations, keep_on;
    kept_stores: kept_stores;
    launchers_and_requests: job_control, launchers, several_nodes;
    memory_kills: memory_kills;
    node_resources: devices, node_resources, workstations;
    results: folders, results;
    resumption: resumption;
    shared_copies: shared_copies;
    rows: rows;
    safety: safety;
    stored: stored;
    studies: studies;
    setup: certificates, downloads, proxies, setup;
    short_tasks: power_loss, series, short_tasks;
    slurm: beside_slurm, chosen_image, nextflow, site_software, slurm_reports;
    uploads: files, input_layers, transfers, uploads;
    volumes: hanging_volume, local_volumes, root_squash;
}

#[test]
fn every_file_has_one_subject() -> anyhow::Result<()> {
    for entry in std::fs::read_dir(DIR)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.starts_with("test_") && name.ends_with(".py") {
            let listed = MODULES.iter().filter(|module| file_name(module) == name);
            anyhow::ensure!(listed.count() == 1, "list {name} once in {}", file!());
        }
    }
    Ok(())
}
