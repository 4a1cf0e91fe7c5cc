//! Runs the tests with third-party clients in `tests/clients`: one case for each file.

use std::collections::BTreeSet;
use std::process::Command;

const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients");

fn pytest(module: &str) -> anyhow::Result<()> {
    let mut command = Command::new(format!("{DIR}/run.sh"));
    let status = command.arg(format!("{module}.py")).status()?;
    anyhow::ensure!(status.success(), "{module}.py failed: see its output");
    Ok(())
}

macro_rules! modules {
    ($($module:ident,)*) => {
        const MODULES: &[&str] = &[$(stringify!($module)),*];
        $(
            #[test]
            fn $module() -> anyhow::Result<()> {
                pytest(stringify!($module))
            }
        )*
    };
}

modules! {
    test_cromwell,
    test_files_of_tools,
    test_harness,
    test_original_api,
    test_original_cli,
    test_original_galaxy,
    test_original_import,
    test_python,
    test_python_snakemake,
    test_slurm_commands,
    test_slurm_in_job,
    test_slurm_tools,
    test_tes,
    test_tes_engines,
    test_tes_storage,
}

#[test]
fn every_file_has_a_case() -> anyhow::Result<()> {
    let mut missing = BTreeSet::new();
    for entry in std::fs::read_dir(DIR)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if let Some(module) = name.strip_suffix(".py")
            && module.starts_with("test_")
            && !MODULES.contains(&module)
        {
            missing.insert(module.to_owned());
        }
    }
    anyhow::ensure!(missing.is_empty(), "add {missing:?} to {}", file!());
    Ok(())
}
