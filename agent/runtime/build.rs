//! Compiles the container init (`init/main.rs`) to a static executable that `goagent` embeds.

#![allow(
    clippy::print_stdout,
    reason = "cargo reads instructions from standard output"
)]

use std::env;
use std::path::PathBuf;
use std::process::Command;

/// Source files of the init.
const SOURCES: [&str; 3] = ["init/main.rs", "init/exec_error.rs", "src/shim/output.rs"];

fn main() {
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
    }
    let env_var = |name: &str| env::var_os(name).unwrap_or_default();
    let mut rustc = Command::new(env_var("RUSTC"));
    rustc
        .args(["--edition=2024", "--crate-name=init", "--crate-type=bin"])
        .args([
            "-Copt-level=s",
            "-Cpanic=abort",
            "-Cstrip=symbols",
            "-Ccodegen-units=1",
        ])
        .arg("-Ctarget-feature=+crt-static")
        .arg("--target")
        .arg(env_var("TARGET"))
        .arg("-o")
        .arg(PathBuf::from(env_var("OUT_DIR")).join("init"))
        .arg(SOURCES[0]);
    let linker = env_var("RUSTC_LINKER");
    if !linker.is_empty() {
        let mut option = std::ffi::OsString::from("-Clinker=");
        option.push(linker);
        rustc.arg(option);
    }
    let status = rustc.status();
    assert!(
        status.as_ref().is_ok_and(std::process::ExitStatus::success),
        "cannot build init/main.rs as a static executable ({status:?}): install the static C \
         library (Debian: libc6-dev, Fedora: glibc-static)"
    );
}
