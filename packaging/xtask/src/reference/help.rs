//! Pages of programs: the help texts of all commands.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use super::NOTICE;

/// Heading of the options that all commands of `goctl` accept. They are listed only once, in the
/// help of `goctl` itself.
const GLOBAL_OPTIONS: &str = "Global options:";

/// Returns the page of a program in this directory.
pub(super) fn page(dir: &Path, program: &str) -> anyhow::Result<String> {
    let mut page = format!(
        "# {program}\n\n{NOTICE}\n\n\
         This is the output of `{program} help`, and of `{program} help COMMAND` for each command. \
         The options\nof `{program}` itself are accepted by all commands.\n"
    );
    add_command(&dir.join(program), program, &[], &mut page)?;
    Ok(page)
}

/// Adds a command and its subcommands. `words` are the words after the name of the program.
fn add_command(
    path: &Path,
    program: &str,
    words: &[&str],
    page: &mut String,
) -> anyhow::Result<()> {
    let help = help_text(path, words)?;
    let short_help = shorten(&help);
    let (description, usage) = short_help
        .split_once("\n\n")
        .with_context(|| format!("{program} {}: no usage in its help", words.join(" ")))?;
    if !words.is_empty() {
        let level = if words.len() == 1 { "##" } else { "###" };
        page.push_str(&format!("\n{level} {program} {}\n", words.join(" ")));
    }
    let description = description.replace('\n', " ");
    let usage = usage.trim();
    page.push_str(&format!("\n{description}.\n\n```text\n{usage}\n```\n"));
    for name in subcommands(&help) {
        let words = [words, &[name]].concat();
        add_command(path, program, &words, page)?;
    }
    Ok(())
}

/// Runs the program with `--help`. A terminal or environment variables would change the text.
fn help_text(path: &Path, words: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(path);
    command.args(words).arg("--help").env_clear();
    let output = command
        .output()
        .with_context(|| format!("{}: build the programs first", path.display()))?;
    ensure!(output.status.success(), "{command:?}: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Removes global options, repeated blank lines, and the empty values of environment variables.
fn shorten(help: &str) -> String {
    let mut short_help = String::new();
    let mut in_global_options = false;
    for line in help.lines().map(str::trim_end) {
        if line == GLOBAL_OPTIONS {
            in_global_options = true;
        } else if !line.is_empty() && !line.starts_with(' ') {
            in_global_options = false;
        }
        let is_repeated = line.is_empty() && short_help.ends_with("\n\n");
        if !in_global_options && !is_repeated {
            short_help.push_str(line);
            short_help.push('\n');
        }
    }
    short_help.replace("=]", "]")
}

/// Returns the names of the subcommands that a help text lists.
fn subcommands(help: &str) -> Vec<&str> {
    let lines = help.lines().take_while(|line| *line != "Options:");
    let names = lines.filter_map(|line| {
        let (name, about) = line.strip_prefix("  ")?.split_once(' ')?;
        let has_about = about.trim_start().starts_with(char::is_uppercase);
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        (is_name && has_about && name != "help").then_some(name)
    });
    names.collect()
}
