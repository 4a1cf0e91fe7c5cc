//! Checks of the code's own structure that no compiler makes: allowed imports, dependencies that
//! only some packages may use, sizes, names, and the paths in ARCHITECTURE.md. Each violation names
//! the file, the limit and the remedy, and all violations are reported at once.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::process::Command;

use tests::tidy::{SourceFile, Workspace, import_cycles};

/// Most lines of a file. It guards against outliers: files are split by subject.
const FILE_LINES_MAX: usize = 900;
/// Most lines of a function, from `fn` to its closing brace.
const FUNCTION_LINES_MAX: usize = 110;
/// Most characters of a line.
const LINE_CHARS_MAX: usize = 100;
/// File names that do not describe their content.
const VAGUE_NAMES: [&str; 6] = ["utils", "util", "common", "helpers", "helper", "misc"];

/// External crates, and the packages that may depend on them.
const RESTRICTED_CRATES: [(&[&str], &[&str]); 31] = [
    (&["postcard"], &["versioned"]),
    (&["openraft", "rocksdb"], &["raft"]),
    (&["turmoil"], &["raft"]),
    (&["quinn", "x509-parser"], &["transport"]),
    (&["ring"], &["transport", "checksum"]),
    // In `identity` only its tests, which are shared with `tests`.
    (&["rcgen"], &["transport", "identity", "tests"]),
    (&["libloading", "openidconnect"], &["identity"]),
    (&["tokio-rustls"], &["identity", "tests"]),
    (&["axum", "tower", "tower-http"], &["api", "web"]),
    (
        &["axum-server", "utoipa-axum", "argon2", "prometheus-client"],
        &["api"],
    ),
    (&["maud", "axum-extra", "pulldown-cmark"], &["web"]),
    (&["russh"], &["api", "tests"]),
    (&["utoipa"], &["primitives", "api", "api-types"]),
    (&["bollard", "cgroups-rs", "zbus"], &["runtime"]),
    (&["redb"], &["worker"]),
    // In `raft` only its tests.
    (
        &["nix"],
        &[
            "agent-core",
            "blobs",
            "safepath",
            "runtime",
            "worker",
            "head",
            "agent",
            "identity",
            "plugin",
            "process-group",
            "raft",
            "ctl",
            "tests",
        ],
    ),
    (&["rustix"], &["safepath", "shim", "runtime", "ctl"]),
    (
        &["tar"],
        &["safepath", "packer", "ctl", "api", "image-archive"],
    ),
    (&["zip"], &["packer", "ctl", "notation"]),
    // In `web` only its build script.
    (&["flate2"], &["packer", "web", "ctl", "image-archive"]),
    (&["clap"], &["ctl", "notation", "agent"]),
    (&["clap_complete", "clap_mangen"], &["ctl", "agent"]),
    (&["rpassword"], &["ctl"]),
    (
        &["shlex", "yaml_serde"],
        &["ctl", "slurm", "api", "notation", "web"],
    ),
    // In `head` for InfluxDB and webhooks, in `worker` for the inputs of jobs.
    (
        &["reqwest"],
        &["head", "worker", "identity", "ctl", "slurm", "tests"],
    ),
    (&["lettre", "mail-builder"], &["head"]),
    (&["plotters"], &["lab"]),
    (&["glob"], &["worker"]),
    (&["rusty-s3"], &["worker", "head"]),
    (
        &["rustls"],
        &["transport", "api", "identity", "ctl", "tests"],
    ),
    (&["anyhow"], &["agent", "xtask", "tests", "simulation"]),
];
/// Further dependencies that only the tests of a package may have.
const FOR_TESTS: [(&str, &[&str]); 5] = [
    ("corrections", &["results"]),
    ("safepath", &["flate2", "zip"]),
    ("worker", &["anyhow", "results", "simulation"]),
    (
        "goctl",
        &[
            "api",
            "api-types",
            "model",
            "notation",
            "proxy",
            "axum",
            "axum-server",
            "clap",
            "rustix",
            "rustls",
            "shlex",
            "tower",
        ],
    ),
    ("notation", &["utoipa"]),
];
/// Packages without I/O, clocks and randomness.
const PURE: [&str; 2] = ["model", "scheduler"];
/// Their only normal dependencies, besides each other.
const PURE_DEPENDENCIES: [&str; 9] = [
    "model",
    "primitives",
    "versioned",
    "hex",
    "ipnet",
    "rpds",
    // Only their macros are used.
    "async-trait",
    "strum",
    "serde",
];

fn assert_none(violations: &[String]) {
    assert!(
        violations.is_empty(),
        "{} violations:\n{}",
        violations.len(),
        violations.join("\n")
    );
}

/// The workspace without the development dependencies that [`FOR_TESTS`] allows.
fn without_test_dependencies() -> Workspace {
    let mut workspace = Workspace::read().unwrap();
    for (name, allowed) in FOR_TESTS {
        let package = workspace.packages.get_mut(name).unwrap();
        package
            .dependencies
            .retain(|other| package.needed.contains(other) || !allowed.contains(&other.as_str()));
    }
    workspace
}

#[test]
fn packages_import_only_what_the_table_allows() {
    let workspace = without_test_dependencies();
    let table = workspace.imports().unwrap();
    let mut violations = Vec::new();
    for (name, package) in &workspace.packages {
        let Some(allowed) = table.get(name) else {
            violations.push(format!(
                "{name}: add it to the table of imports in ARCHITECTURE.md"
            ));
            continue;
        };
        let internal = package
            .dependencies
            .iter()
            .filter(|other| workspace.packages.contains_key(*other));
        for other in internal {
            let imports_tests = other == "tests" && name != "tests";
            if imports_tests
                || allowed
                    .as_ref()
                    .is_some_and(|allowed| !allowed.contains(other))
            {
                violations.push(format!(
                    "{}/Cargo.toml: {name} may not import {other} (table in ARCHITECTURE.md): \
                     move what it needs into a package that both may import",
                    package.dir.display()
                ));
            }
        }
    }
    for name in table
        .keys()
        .filter(|name| !workspace.packages.contains_key(*name))
    {
        violations.push(format!("ARCHITECTURE.md: no package is named {name}"));
    }
    assert_none(&violations);
}

#[test]
fn modules_of_the_product_import_each_other_in_no_cycle() {
    let workspace = Workspace::read().unwrap();
    let dirs = workspace.packages.values().map(|package| &package.dir);
    let cycles = dirs
        .filter(|dir| !dir.starts_with("tests"))
        .flat_map(|dir| import_cycles(&dir.join("src"), &workspace.files));
    let remedy = "move what they share into a module that imports none of them";
    assert_none(&Vec::from_iter(
        cycles.map(|cycle| format!("{cycle}: {remedy}")),
    ));
}

#[test]
fn raft_imports_nothing_from_other_folders() {
    let workspace = Workspace::read().unwrap();
    let is_outside = |name: &&String| {
        let package = workspace.packages.get(*name);
        package.is_some_and(|package| !package.dir.starts_with("raft"))
    };
    for (name, package) in &workspace.packages {
        if package.dir.starts_with("raft") {
            assert_eq!(package.dependencies.iter().find(is_outside), None, "{name}");
        }
    }
}

#[test]
fn restricted_crates_are_used_only_in_allowed_packages() {
    let workspace = without_test_dependencies();
    let mut violations = Vec::new();
    for (name, package) in &workspace.packages {
        for (crates, allowed_packages) in RESTRICTED_CRATES {
            if allowed_packages.contains(&name.as_str()) {
                continue;
            }
            for crate_name in crates
                .iter()
                .filter(|crate_name| package.dependencies.contains(**crate_name))
            {
                violations.push(format!(
                    "{}/Cargo.toml: {crate_name} is allowed in {} only: provide there what {name} \
                     needs",
                    package.dir.display(),
                    allowed_packages.join(", ")
                ));
            }
        }
    }
    for crate_name in RESTRICTED_CRATES
        .iter()
        .flat_map(|(crates, _)| crates.iter())
    {
        let used = workspace
            .packages
            .values()
            .any(|package| package.dependencies.contains(*crate_name));
        if !used {
            violations.push(format!(
                "tests/tests/tidy.rs: no package depends on {crate_name}: remove it from the list"
            ));
        }
    }
    assert_none(&violations);
}

#[test]
fn pure_packages_have_no_io_clocks_or_unordered_maps() {
    let workspace = Workspace::read().unwrap();
    let mut violations = Vec::new();
    for name in PURE {
        let package = &workspace.packages[name];
        for other in package
            .needed
            .iter()
            .filter(|other| !PURE_DEPENDENCIES.contains(&other.as_str()))
        {
            violations.push(format!("{name} must be pure, but depends on {other}"));
        }
        let dir = package.dir.join("src");
        for file in workspace
            .files
            .iter()
            .filter(|file| file.path.starts_with(&dir))
        {
            let path = file.path.display();
            if file.path == dir.join("lib.rs") && !file.code.contains("#![no_std]") {
                violations.push(format!("{path}: {name} must be pure: add #![no_std]"));
            }
            // Only decisions of the scheduler are replicated, so it may use floating point.
            let floats = ["f32", "f64"].into_iter().filter(|_| name == "model");
            let words = ["std::", "extern crate std", "HashMap", "static mut"];
            for word in words.into_iter().chain(floats) {
                if let Some(line) = line_with_word(file, word) {
                    violations.push(format!("{path}:{line}: `{word}` is not allowed in {name}"));
                }
            }
            for (line, text) in (1..).zip(file.code.lines()) {
                if text.trim_start().starts_with("_ =>") {
                    violations.push(format!(
                        "{path}:{line}: `_ =>` hides new variants: list them"
                    ));
                }
            }
        }
    }
    assert_none(&violations);
}

/// The simulation calls these decisions with its own clock, disk and network.
#[test]
fn decisions_about_attempts_do_no_io() {
    let workspace = Workspace::read().unwrap();
    let dir = workspace.packages["agent-core"].dir.join("src");
    let is_decision = |file: &&SourceFile| {
        // Reads the clocks, for those who carry the decisions out.
        file.path.starts_with(&dir) && file.path != dir.join("clock.rs")
    };
    let mut violations = Vec::new();
    for file in workspace.files.iter().filter(is_decision) {
        for word in [
            "std::fs",
            "std::net",
            "std::process",
            "std::thread",
            "Instant",
            "SystemTime",
            "tokio::fs",
            "tokio::net",
            "tokio::spawn",
            "tokio::task",
            "tokio::time",
            "nix::",
            "clock::",
        ] {
            if let Some(line) = line_with_word(file, word) {
                let path = file.path.display();
                violations.push(format!(
                    "{path}:{line}: `{word}` is not allowed in agent-core: pass the value as an \
                     argument"
                ));
            }
        }
    }
    assert_none(&violations);
}

/// Returns the first line where a word begins with this text.
fn line_with_word(file: &SourceFile, word: &str) -> Option<usize> {
    let contains_word = |text: &str| {
        text.match_indices(word).any(|(at, _)| {
            let before = text[..at].chars().next_back();
            !before.is_some_and(|character| character.is_alphanumeric() || character == '_')
        })
    };
    file.code
        .lines()
        .position(contains_word)
        .map(|line| line + 1)
}

#[test]
fn files_functions_and_lines_are_small() {
    let workspace = Workspace::read().unwrap();
    assert!(
        workspace.files.len() > 100,
        "the sources were not found: {} files",
        workspace.files.len()
    );
    let mut violations = Vec::new();
    for file in &workspace.files {
        let path = file.path.display();
        let lines = file.text.lines().count();
        if lines > FILE_LINES_MAX {
            violations.push(format!(
                "{path}: {lines} lines, at most {FILE_LINES_MAX} are allowed: split it by subject"
            ));
        }
        for function in file.functions() {
            if function.lines > FUNCTION_LINES_MAX {
                violations.push(format!(
                    "{path}:{}: fn {} has {} lines, at most {FUNCTION_LINES_MAX} are allowed: \
                     split it",
                    function.line, function.name, function.lines
                ));
            }
        }
        for (number, line) in (1..).zip(file.text.lines()) {
            let chars = line.chars().count();
            if chars > LINE_CHARS_MAX {
                violations.push(format!(
                    "{path}:{number}: {chars} characters, at most {LINE_CHARS_MAX} are allowed"
                ));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn every_file_has_a_description_and_a_specific_name() {
    let workspace = Workspace::read().unwrap();
    let mut violations = Vec::new();
    for file in &workspace.files {
        let path = file.path.display();
        let first = file.text.lines().next().unwrap_or_default();
        if !first.starts_with("//! ") {
            violations.push(format!(
                "{path}: begin it with `//!` and a sentence that says what it holds"
            ));
        }
        let stem = file.path.file_stem().unwrap().to_string_lossy();
        let parent = file
            .path
            .parent()
            .and_then(Path::file_name)
            .unwrap_or_default();
        let is_vague = |name: &str| VAGUE_NAMES.contains(&name) || name.contains("manager");
        if is_vague(&stem) || is_vague(&parent.to_string_lossy()) {
            violations.push(format!("{path}: name it after its content"));
        }
        // `make test-robustness` also runs the ignored tests of its directory.
        if !file.path.starts_with("tests/tests/robustness/")
            && let Some(line) = file.code.lines().position(|line| line.contains("#[ignore"))
        {
            violations.push(format!(
                "{path}:{}: run or remove the test, #[ignore] is not allowed",
                line + 1
            ));
        }
    }
    assert_none(&violations);
}

#[test]
fn every_package_has_the_workspace_lints() {
    let workspace = Workspace::read().unwrap();
    let mut violations = Vec::new();
    for package in workspace.packages.values() {
        let manifest = package.dir.join("Cargo.toml");
        let text = std::fs::read_to_string(workspace.root.join(&manifest)).unwrap();
        if !text.contains("[lints]\nworkspace = true") {
            let path = manifest.display();
            violations.push(format!("{path}: add [lints] with workspace = true"));
        }
    }
    assert_none(&violations);
}

#[test]
fn architecture_page_matches_the_workspace() {
    let workspace = Workspace::read().unwrap();
    let mut violations = Vec::new();
    let map = workspace.map();
    for (folder, name) in &map {
        let known = workspace.packages.get(name);
        let same = known.is_some_and(|package| package.dir == Path::new(folder));
        if !same {
            violations.push(format!(
                "ARCHITECTURE.md: package {name} is not in {folder}"
            ));
        }
    }
    for name in workspace.packages.keys() {
        if !map.iter().any(|(_, mapped)| mapped == name) {
            violations.push(format!(
                "ARCHITECTURE.md: package {name} is missing in the map"
            ));
        }
    }
    let paths = workspace.named_paths();
    assert!(
        paths.len() > 10,
        "too few paths were found in ARCHITECTURE.md: {paths:?}"
    );
    for path in paths.iter().filter(|path| !workspace.has(path)) {
        violations.push(format!("ARCHITECTURE.md: {path} does not exist"));
    }
    assert_none(&violations);
}

/// The last column of the table has, for each mutant, its test and then its name in brackets.
#[test]
fn every_guarantee_names_a_test_that_a_mutant_fails() {
    let root = Workspace::read().unwrap().root;
    let read = |path: &str| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let page = read("docs/src/concepts/guarantees.md");
    let table = page.lines().skip_while(|line| !line.starts_with("|---"));
    let rows = Vec::from_iter(table.skip(1).take_while(|line| line.starts_with('|')));
    assert!(rows.len() >= 18, "only {} rows were found", rows.len());
    let mut violations = Vec::new();
    for row in rows {
        let last = row.rsplit('|').nth(1).unwrap_or_default();
        for entry in last.split(", ") {
            let names = Vec::from_iter(entry.split('`').skip(1).step_by(2));
            let is_caught = matches!(names[..], [test, mutant]
                if read(&format!("tests/mutants/{mutant}.patch"))
                    .lines()
                    .any(|line| line.starts_with("layer: ") && line.ends_with(test)));
            if !is_caught {
                violations.push(format!("{row:.60}: `{entry}` is no test with its mutant"));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn every_mutant_applies() {
    let workspace = Workspace::read().unwrap();
    let patches = std::fs::read_dir(workspace.root.join("tests/mutants")).unwrap();
    let paths = patches.map(|entry| entry.unwrap().path());
    let patches: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|end| end == "patch"))
        .collect();
    assert!(
        patches.len() >= 30,
        "only {} mutants were found",
        patches.len()
    );
    let mut violations = Vec::new();
    for path in patches {
        let mut git = Command::new("git");
        let git = git.args(["apply", "--check"]).arg(&path);
        let output = git.current_dir(&workspace.root).output().unwrap();
        if !output.status.success() {
            violations.push(format!(
                "{}: the patch does not apply ({}): update it and run `make mutants ARGS=NAME`",
                path.display(),
                String::from_utf8_lossy(&output.stderr).trim()
            ));
        }
    }
    assert_none(&violations);
}
