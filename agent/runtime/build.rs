//! Compiles `goshim` to a static executable, and the package `preload`. `goagent` embeds both.

#![allow(
    clippy::print_stdout,
    reason = "cargo reads instructions from standard output"
)]

use std::env;
use std::path::PathBuf;
use std::process::Command;

/// Runs a second cargo, because a package cannot have its own linker options for the C library.
fn main() {
    for input in [
        "../preload/src",
        "../shim/src",
        "../shim/Cargo.toml",
        "../../raft/versioned/src",
        "../../Cargo.lock",
    ] {
        println!("cargo::rerun-if-changed={input}");
    }
    println!("cargo::rerun-if-env-changed=GODOCKER_SHIM_PROFILE");
    let profile = env::var("GODOCKER_SHIM_PROFILE").unwrap_or_else(|_| "shim".into());
    build(
        "build --package=shim",
        &profile,
        "-Ctarget-feature=+crt-static",
        "goshim",
    );
    build(
        "rustc --package=preload --crate-type=cdylib",
        "shim",
        "-Ctarget-feature=-crt-static",
        "libpreload.so",
    );
}

fn build(arguments: &str, profile: &str, flags: &str, file: &str) {
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    // OUT_DIR is TARGET_DIR/PROFILE/build/PACKAGE/out. All profiles share one build of the shim.
    let target_dir = out_dir.ancestors().nth(4).unwrap_or(&out_dir).join("shim");
    let target = env::var("TARGET").unwrap_or_default();
    let status = Command::new(env::var_os("CARGO").unwrap_or_default())
        .args(arguments.split(' '))
        .args(["--locked", "--profile", profile])
        // With an explicit target, the flags do not apply to procedural macros.
        .args(["--target", &target, "--target-dir"])
        .arg(&target_dir)
        .env("CARGO_ENCODED_RUSTFLAGS", flags)
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .stdout(std::io::stderr())
        .status();
    assert!(
        status.as_ref().is_ok_and(std::process::ExitStatus::success),
        "cannot build {file} ({status:?}). If linking has failed, install \
         the static C library (Debian: libc6-dev, Fedora: glibc-static)"
    );
    let built = target_dir.join(target).join(profile).join(file);
    let copied = std::fs::copy(&built, out_dir.join(file));
    assert!(copied.is_ok(), "{}: {copied:?}", built.display());
}
