//! The transfers of the Python package, beside those of `goctl`. Python times its own call, so the
//! start of the interpreter does not count.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use tests::cluster::{Cluster, binary};

use super::RUNS;
use crate::command::{self, start_cluster};
use crate::report::{Report, print_line};

/// Each fills the current folder with new bytes, which the cluster does not have.
const FOLDERS: [(&str, &str); 2] = [
    ("500mb", "head -c 500000000 /dev/urandom > file"),
    (
        "small_files",
        "head -c 40000000 /dev/urandom | split -b 2000 -a 4",
    ),
];
const SUBMIT: &str = "$GOCTL submit --mem 64M --upload sent";
const PYTHON_SUBMIT: &str = "cluster.submit(argv=['true'], uploads='sent', hold=True)";

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path();
    let cluster = start_cluster(3)?;
    let run = |line: &str| Ok::<_, anyhow::Error>(command::measure(&cluster, dir, line)?.seconds);
    for (name, fill) in FOLDERS {
        let fill = format!("rm -rf sent; mkdir sent; cd sent; {fill}");
        let mut uploads = [f64::MAX; 2];
        let mut downloads = [f64::MAX; 2];
        for _ in 0..RUNS {
            run(&fill)?;
            uploads[0] = uploads[0].min(run(&format!("{SUBMIT} --hold -- true"))?);
            run(&fill)?;
            uploads[1] = uploads[1].min(python(&cluster, dir, PYTHON_SUBMIT)?);
        }
        run(&format!("{SUBMIT} -q --wait --wrap 'cp -r sent made'"))?;
        let job = fs::read_to_string(dir.join("stdout"))?.trim().to_owned();
        let check = "diff -r -x '.goctl*' sent back; rm -rf back .goctl-results";
        for _ in 0..RUNS {
            let get = format!("$GOCTL files get {job} work/made back");
            downloads[0] = downloads[0].min(run(&get)?);
            run(check)?;
            let call = format!("cluster.job({job}).download('work/made', 'back')");
            downloads[1] = downloads[1].min(python(&cluster, dir, &call)?);
            run(check)?;
        }
        for (what, [goctl, python]) in [("upload", uploads), ("download", downloads)] {
            print_line(&format!(
                "{what} of {name}: goctl {goctl:.2} s, Python {python:.2} s"
            ));
            report.add_ratio(&format!("python_{what}_{name}_to_goctl"), goctl / python);
        }
    }
    Ok(())
}

/// The seconds of one call.
fn python(cluster: &Cluster, dir: &Path, call: &str) -> anyhow::Result<f64> {
    let program = format!("import time; t = time.monotonic(); {call}; print(time.monotonic() - t)");
    let launcher = "import os, sys; from support.packages import python_argv; \
                    os.execvp('env', python_argv(sys.argv[1]))";
    nix::unistd::sync();
    let done = Command::new("python3")
        .args(["-B", "-c", launcher, &program])
        .env(
            "PYTHONPATH",
            concat!(env!("CARGO_MANIFEST_DIR"), "/clients"),
        )
        .env("GODOCKER_BIN_DIR", binary("goctl")?.with_file_name(""))
        .env("GOCTL_CONFIG", cluster.path().join("goctl.toml"))
        .current_dir(dir)
        .output()?;
    ensure!(
        done.status.success(),
        "{call}: {}",
        String::from_utf8_lossy(&done.stderr)
    );
    Ok(String::from_utf8(done.stdout)?.trim().parse()?)
}
