//! Data-driven tests of the state machine: text files of commands, each with its whole expected
//! trace.
//!
//! A block is one or more command lines, a line `----`, and the expected trace up to the next
//! empty line. Lines that begin with `#` are comments. `UPDATE=1` in the environment rewrites the
//! traces, and reviewers read the diff. Every entry is also checked by [`simulation::invariants`],
//! whatever trace is expected.

mod args;
mod commands;
mod notifications;
mod print;
mod scheduling;
mod view;
mod world;

use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result, bail};
use world::World;

/// Separates the commands of a block from their trace.
const SEPARATOR: &str = "----";

/// Runs one script.
///
/// # Errors
/// The first block that cannot run or whose trace differs, with its line number.
pub fn check(path: &Path, update: bool) -> Result<()> {
    let text = std::fs::read_to_string(path)?;
    let (actual, difference) = run(&text).with_context(|| path.display().to_string())?;
    if update {
        if actual != text {
            std::fs::write(path, actual)?;
        }
        return Ok(());
    }
    match difference {
        Some(difference) => bail!(
            "{}: {difference}\nto accept the new trace, run: UPDATE=1 cargo nextest run -p tests \
             --test scripts",
            path.display()
        ),
        None => Ok(()),
    }
}

/// Runs the text of a script. Returns the text with the actual traces, and the first difference
/// from the expected ones.
///
/// # Errors
/// The first command that cannot run, or that violates an invariant.
pub fn run(text: &str) -> Result<(String, Option<String>)> {
    let mut world = World::default();
    let (mut out, mut difference) = (String::new(), None);
    let mut lines = text.lines().enumerate().peekable();
    while let Some((at, line)) = lines.next() {
        writeln!(out, "{line}")?;
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let mut commands = vec![(at, line)];
        loop {
            let (at, line) = lines
                .next()
                .with_context(|| format!("line {}: missing {SEPARATOR}", at + 1))?;
            writeln!(out, "{line}")?;
            if line == SEPARATOR {
                break;
            }
            commands.push((at, line));
        }
        let mut actual = String::new();
        for (at, line) in commands {
            let location = || format!("line {}: {line}", at + 1);
            actual += &world.run(line).with_context(location)?;
        }
        let mut expected = String::new();
        while let Some((_, line)) = lines.next_if(|(_, line)| !line.is_empty()) {
            writeln!(expected, "{line}")?;
        }
        if actual != expected && difference.is_none() {
            difference = Some(format!(
                "line {}: {line}\nexpected:\n{expected}actual:\n{actual}",
                at + 1
            ));
        }
        out += &actual;
    }
    Ok((out, difference))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_trace_is_reported_and_rewritten() {
        let script = "# Claim.\n\ncluster\n----\nnonsense\n\nclock 5s\n----\n+5s\n";
        let (actual, difference) = run(script).unwrap();
        let corrected = script.replace("nonsense", "root, ops, ada and bob; node 1 is h1");
        assert_eq!(actual, corrected);
        assert!(difference.unwrap().starts_with("line 3: cluster"));
        assert_eq!(run(&corrected).unwrap(), (corrected, None));
    }

    #[test]
    fn unknown_command_is_rejected() {
        assert!(run("frobnicate\n----\n").is_err());
        assert!(run("cluster colour=red\n----\n").is_err());
        assert!(run("cluster\n").is_err());
    }
}
