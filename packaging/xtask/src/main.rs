//! Development tasks in Rust: `cargo xtask reference` generates the reference pages of the
//! documentation. Tasks that are easier in shell are scripts in `packaging/`.

mod reference;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask reference
  generates docs/src/reference from the built programs and their sources";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match args.as_slice() {
        ["reference"] => reference::write(&root()),
        _ => {
            print_stderr(USAGE);
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_stderr(&format!("xtask: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn root() -> PathBuf {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    dir.ancestors().nth(2).unwrap_or(dir).to_path_buf()
}

#[allow(clippy::print_stderr, reason = "command line output")]
fn print_stderr(line: &str) {
    eprintln!("{line}");
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::ffi::OsStr;
    use std::fs;

    use anyhow::Context;

    use super::*;

    /// Lists the documentation that the packages install, relative to the workspace root.
    fn list_docs() -> anyhow::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        let script = fs::read_to_string(root().join("packaging/package/stage.sh"))?;
        let docs = script.lines().find_map(|line| line.strip_prefix("DOCS="));
        let docs = docs.context("stage.sh has no DOCS")?.trim_matches('\'');
        let mut pending: Vec<PathBuf> = docs.split(' ').map(PathBuf::from).collect();
        while let Some(path) = pending.pop() {
            let source = root().join(&path);
            if !source.is_dir() {
                files.push(path);
                continue;
            }
            for entry in fs::read_dir(&source).with_context(|| source.display().to_string())? {
                pending.push(path.join(entry?.file_name()));
            }
        }
        Ok(files)
    }

    /// Skips CONTRIBUTING.md and ARCHITECTURE.md: they link to sources, which are not installed.
    #[test]
    fn installed_docs_link_only_to_installed_files() {
        let files = list_docs().unwrap();
        let mut links = 0;
        let manual = |file: &&PathBuf| {
            let ours = *file == Path::new("README.md") || file.starts_with("docs");
            ours && file.extension() == Some(OsStr::new("md"))
        };
        for file in files.iter().filter(manual) {
            let text = fs::read_to_string(root().join(file)).unwrap();
            for link in text.split("](").skip(1) {
                let link = link.split([')', '#']).next().unwrap();
                if link.is_empty() || link.contains("://") {
                    continue;
                }
                links += 1;
                let to = resolve_parents(&file.with_file_name(link));
                assert!(files.contains(&to), "{}: {link}", file.display());
            }
        }
        assert!(links > 100, "only {links} links found");
    }

    /// Removes `..` from a relative path.
    fn resolve_parents(path: &Path) -> PathBuf {
        let mut resolved = PathBuf::new();
        for part in path {
            if part == ".." {
                resolved.pop();
            } else {
                resolved.push(part);
            }
        }
        resolved
    }

    #[test]
    fn table_of_contents_lists_every_page() {
        let summary = fs::read_to_string(root().join("docs/src/SUMMARY.md")).unwrap();
        for file in list_docs().unwrap() {
            let Ok(page) = file.strip_prefix("docs/src") else {
                continue;
            };
            let is_picture = page
                .extension()
                .is_some_and(|it| it == "svg" || it == "png");
            let is_listed = summary.contains(&format!("]({})", page.display()));
            assert!(
                is_listed || is_picture || page == Path::new("SUMMARY.md"),
                "docs/src/SUMMARY.md does not list {}",
                page.display()
            );
        }
    }
}
