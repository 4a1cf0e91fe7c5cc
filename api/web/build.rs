//! Installs the third-party browser files with npm, and embeds them and `assets/`.

#![allow(
    clippy::print_stdout,
    reason = "cargo reads instructions from standard output"
)]

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};

/// Name of the asset, and its path in `node_modules`.
const THIRD_PARTY: [(&str, &str); 7] = [
    ("htmx.js", "htmx.org/dist/htmx.min.js"),
    ("idiomorph.js", "idiomorph/dist/idiomorph.min.js"),
    ("uplot.js", "uplot/dist/uPlot.iife.min.js"),
    ("uplot.css", "uplot/dist/uPlot.min.css"),
    ("xterm.js", "@xterm/xterm/lib/xterm.mjs"),
    ("xterm.css", "@xterm/xterm/css/xterm.css"),
    ("xterm-fit.js", "@xterm/addon-fit/lib/addon-fit.mjs"),
];

fn main() -> io::Result<()> {
    for input in ["assets", "package-lock.json"] {
        println!("cargo::rerun-if-changed={input}");
    }
    // A release build embeds the handbook, and the compiler does not notice a new page.
    if env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        println!("cargo::rerun-if-changed=../../docs/src");
    }
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let modules = install(&out_dir)?;
    let mut assets = Vec::new();
    for (name, path) in THIRD_PARTY {
        assets.push((name.to_owned(), fs::read(modules.join(path))?));
    }
    let styles = read_files("assets/css")?.into_iter();
    let style = styles.flat_map(|(_, bytes)| bytes).collect();
    assets.push(("style.css".into(), style));
    assets.extend(read_files("assets/js")?);
    assets.extend(read_files("assets")?);
    let mut code = compress(&out_dir, &assets)?;
    let licenses = licenses(&modules);
    let _ = writeln!(
        code,
        "pub(crate) const LICENSES: &[(&str, &str)] = &[{licenses}];"
    );
    fs::write(out_dir.join("assets.rs"), code)
}

/// Runs `npm ci` in `dir`, unless it has run for this lock file. Returns its `node_modules`.
fn install(dir: &Path) -> io::Result<PathBuf> {
    let lock = fs::read("package-lock.json")?;
    let installed = dir.join("installed.json");
    if fs::read(&installed).ok().as_ref() != Some(&lock) {
        for file in ["package.json", "package-lock.json"] {
            fs::copy(file, dir.join(file))?;
        }
        let status = Command::new("npm")
            .args(["ci", "--ignore-scripts", "--no-audit", "--prefer-offline"])
            .current_dir(dir)
            .stdout(io::stderr())
            .status();
        assert!(
            status.as_ref().is_ok_and(std::process::ExitStatus::success),
            "`npm ci` failed ({status:?}). The web UI needs npm and its registry at build time: \
             run `make setup`"
        );
        fs::write(installed, lock)?;
    }
    Ok(dir.join("node_modules"))
}

/// The files directly in `dir`, sorted by name.
fn read_files(dir: &str) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            let name = entry.file_name().to_string_lossy().into_owned();
            files.push((name, fs::read(entry.path())?));
        }
    }
    files.sort();
    Ok(files)
}

/// Rows of Rust with the name and the license of each third-party package.
fn licenses(modules: &Path) -> String {
    let packages = THIRD_PARTY.iter().filter_map(|(_, path)| {
        let mut dirs = Path::new(path).ancestors();
        dirs.find(|dir| modules.join(dir).join("LICENSE").exists())
    });
    let row = |package: &Path| {
        let path = modules.join(package).join("LICENSE");
        format!("({package:?}, include_str!({path:?})),")
    };
    let rows: std::collections::BTreeSet<_> = packages.map(row).collect();
    rows.into_iter().collect()
}

/// Writes the compressed assets to `dir`. Returns the Rust code that includes them.
fn compress(dir: &Path, assets: &[(String, Vec<u8>)]) -> io::Result<String> {
    let (mut hash, mut rows) = (Sha256::new(), String::new());
    for (name, bytes) in assets {
        hash.update(bytes);
        let path = dir.join(format!("{name}.gz"));
        let mut encoder = GzEncoder::new(fs::File::create(&path)?, Compression::default());
        encoder.write_all(bytes)?;
        encoder.finish()?;
        let _ = write!(rows, "({name:?}, include_bytes!({path:?})),");
    }
    let version = String::from_iter(
        hash.finalize()[..6]
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );
    Ok(format!(
        "const VERSION: &str = {version:?};\nconst FILES: &[(&str, &[u8])] = &[{rows}];\n"
    ))
}
