//! Runs every script in `tests/scripts`. A new text file there is a new test case.
//! `SCRIPTS=gang` runs only those whose names begin with `gang`.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "scripts/requests.rs"]
mod requests;

use std::path::Path;

/// With fewer scripts, the directory is wrong.
const SCRIPTS_MIN: usize = 25;

#[test]
fn scripts_have_the_expected_trace() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    let update = std::env::var_os("UPDATE").is_some_and(|value| value == "1");
    let entries = std::fs::read_dir(&dir).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(
        update || paths.len() >= SCRIPTS_MIN,
        "{} has only {} files",
        dir.display(),
        paths.len()
    );
    let prefix = std::env::var("SCRIPTS").unwrap_or_default();
    paths.retain(|path| (path.file_name().unwrap().to_string_lossy()).starts_with(&prefix));
    assert!(!paths.is_empty(), "no script begins with `{prefix}`");
    let mut failures = Vec::new();
    for path in paths {
        assert_eq!(
            path.extension().unwrap(),
            "txt",
            "{} is not a script",
            path.display()
        );
        if let Err(error) = tests::datadriven::check(&path, update) {
            failures.push(format!("{error:#}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
