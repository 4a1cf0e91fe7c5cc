//! Sets the linker options of `goagent`.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=CXX");
    // Groups code that runs only at the start or rarely, so that fewer pages of the program are
    // resident. GNU ld does this by default and ignores the option.
    println!("cargo::rustc-link-arg-bins=-Wl,-z,keep-text-section-prefix");
    link_cxx_library_statically()
}

/// Links only the parts of the C++ library that RocksDB uses, if the compiler has the archive.
/// The program then runs on distributions with an older version of that library.
///
/// RocksDB's crate always asks for `-lstdc++`, so the archive is put first on the search path.
fn link_cxx_library_statically() -> io::Result<()> {
    const ARCHIVE: &str = "libstdc++.a";
    let compiler = env::var("CXX").unwrap_or_else(|_| "c++".into());
    let query = format!("-print-file-name={ARCHIVE}");
    let Ok(output) = Command::new(compiler).arg(query).output() else {
        return Ok(());
    };
    let archive = PathBuf::from(String::from_utf8_lossy(&output.stdout).trim());
    let is_native = env::var("HOST") == env::var("TARGET");
    if is_native && archive.is_absolute() {
        let dir = PathBuf::from(env::var("OUT_DIR").map_err(io::Error::other)?);
        fs::copy(archive, dir.join(ARCHIVE))?;
        println!("cargo::rustc-link-search=native={}", dir.display());
    }
    Ok(())
}
