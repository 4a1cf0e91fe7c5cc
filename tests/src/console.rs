//! Runs the console examples of the documentation as a user would: in a terminal, in order, in one
//! directory, and with the shell variables set by earlier commands.
//!
//! `$ ` begins a command. The lines up to the next command are its expected output:
//! - `…` matches any text;
//! - input follows its prompt on the same line, unless it is a password;
//! - `^C` is pressed once the lines above it have been printed;
//! - a command without expected output only has to succeed.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::pty::{Winsize, openpty};
use nix::sys::termios::{LocalFlags, tcgetattr};

use crate::cluster::{TIMEOUT, binary};

/// Interval at which a silent command is checked, in milliseconds.
const POLL_INTERVAL_MS: u16 = 200;
/// Terminal width: what fits on a page of the documentation.
const COLUMNS: u16 = 110;

/// One command with its expected output.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Step {
    /// The command, including a here-document.
    pub command: String,
    /// The expected output lines.
    pub expected: Vec<String>,
}

/// Splits a command line without quotes into its arguments.
pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Parses the console blocks of a page.
pub fn blocks(page: &str) -> Vec<Vec<Step>> {
    let fenced = page.split("\n```").enumerate();
    let fenced = fenced.filter(|(at, _)| at % 2 == 1).map(|(_, text)| text);
    fenced
        .filter_map(|text| text.strip_prefix("console\n"))
        .map(steps)
        .collect()
}

/// Parses one block.
fn steps(block: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut heredoc = false;
    for line in block.lines() {
        match (line.strip_prefix("$ "), steps.last_mut()) {
            (_, Some(step)) if heredoc => {
                step.command.push('\n');
                step.command.push_str(line);
                heredoc = line != "EOF";
            }
            (Some(command), _) => {
                heredoc = command.ends_with("<<'EOF'");
                steps.push(Step {
                    command: command.into(),
                    expected: Vec::new(),
                });
            }
            (None, Some(step)) => step.expected.push(line.into()),
            (None, None) => steps.push(Step {
                command: String::new(),
                expected: vec![line.into()],
            }),
        }
    }
    steps
}

/// True if a line matches the documented one, where `…` matches any text.
pub fn line_matches(expected: &str, output: &str) -> bool {
    let mut parts = expected.trim_end().split('…');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = output.trim_end().strip_prefix(first) else {
        return false;
    };
    let mut open = false;
    for part in parts {
        let Some(at) = rest.find(part) else {
            return false;
        };
        open = part.is_empty();
        rest = &rest[at + part.len()..];
    }
    open || rest.is_empty()
}

/// Checks the output of a command.
///
/// # Errors
/// If it differs, with both texts.
pub fn compare(step: &Step, output: &[String]) -> anyhow::Result<()> {
    let output = without_progress(output, &step.expected);
    let mut pairs = step.expected.iter().zip(&output);
    let matches = step.expected.len() == output.len()
        && pairs.all(|(expected, output)| line_matches(expected, output));
    ensure!(
        matches,
        "`{}` printed\n{}\nbut the page shows\n{}",
        step.command,
        output.join("\n"),
        step.expected.join("\n")
    );
    Ok(())
}

/// Removes the lines that `goctl` prints only if a job starts slowly, unless they are expected.
fn without_progress<'a>(output: &'a [String], expected: &[String]) -> Vec<&'a str> {
    let is_progress = |line: &str| {
        line_matches("job … is pending: …", line) || line_matches("job … is starting; …", line)
    };
    let relevant = output
        .iter()
        .filter(|line| !is_progress(line) || expected.contains(line));
    relevant.map(String::as_str).collect()
}

/// Input for a prompt.
#[derive(Clone, Debug)]
pub struct PromptReply {
    /// The end of the prompt.
    pub prompt: String,
    /// The text to type.
    pub text: String,
    /// The input is not echoed. It is typed only once the terminal has turned echo off.
    pub secret: bool,
}

/// Runs the examples of a page in one session.
pub struct ConsoleSession {
    /// Working directory.
    pub dir: PathBuf,
    /// Initial environment variables.
    pub variables: Vec<(String, String)>,
    /// Replacements of documented names by those of the test cluster: hosts, digests.
    pub names: Vec<(String, String)>,
    /// Input for prompts.
    pub replies: Vec<PromptReply>,
    /// Exit status of the last command.
    status: i32,
}

impl ConsoleSession {
    /// Creates a session in this directory.
    pub fn new(dir: &Path) -> ConsoleSession {
        ConsoleSession {
            dir: dir.to_path_buf(),
            variables: Vec::new(),
            names: Vec::new(),
            replies: Vec::new(),
            status: 0,
        }
    }

    /// Runs a step and checks its output.
    ///
    /// # Errors
    /// If the output differs, or if a step without expected output fails.
    pub fn run_step(&mut self, step: &Step) -> anyhow::Result<()> {
        let step = &self.with_actual_names(step);
        let output = self
            .run(&step.command, &step.expected)
            .with_context(|| format!("`{}`", step.command))?;
        if step.expected.is_empty() {
            let output = output.join("\n");
            ensure!(self.status == 0, "`{}` failed:\n{output}", step.command);
            return Ok(());
        }
        compare(step, &output)
    }

    /// Replaces the documented names in a step.
    fn with_actual_names(&self, step: &Step) -> Step {
        let rename = |text: &String| {
            let names = self.names.iter();
            names.fold(text.clone(), |text, (written, actual)| {
                text.replace(written, actual)
            })
        };
        Step {
            command: rename(&step.command),
            expected: step.expected.iter().map(rename).collect(),
        }
    }

    /// Returns a shell that continues with the variables of the last command. The binaries under
    /// test are on its path.
    fn shell(&self, command: &str) -> anyhow::Result<Command> {
        let programs = binary("goctl")?;
        let programs = programs
            .parent()
            .context("goctl has no directory")?
            .to_path_buf();
        let path = std::env::var("PATH").unwrap_or_default();
        let state = self.dir.join(".reader");
        let state = state.display();
        let script = format!(
            "set -a; [ ! -e {state} ] || . {state}; cd \"$PWD\"\n(exit {})\n{command}\nstatus=$?\n\
             declare -px >{state}; exit $status",
            self.status
        );
        let mut shell = Command::new("setsid");
        shell.args(["--ctty", "--wait", "bash", "--norc", "-c", &script]);
        shell.current_dir(&self.dir).env_clear();
        shell
            .env("PATH", format!("{}:{path}", programs.display()))
            .env("HOME", &self.dir)
            .env("TZ", "UTC")
            .env("LANG", "C.UTF-8")
            .env("TERM", "xterm")
            .env("NO_COLOR", "1")
            .envs(self.variables.iter().cloned());
        Ok(shell)
    }

    /// Runs a command in a terminal, and returns the visible lines.
    fn run(&mut self, command: &str, expected: &[String]) -> anyhow::Result<Vec<String>> {
        let size = Winsize {
            ws_row: 40,
            ws_col: COLUMNS,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let terminal = openpty(&size, None)?;
        let mut shell = self.shell(command)?;
        shell
            .stdin(Stdio::from(terminal.slave.try_clone()?))
            .stdout(Stdio::from(terminal.slave.try_clone()?))
            .stderr(Stdio::from(terminal.slave));
        let mut child = shell.spawn()?;
        // The command still holds the slave, which would keep the terminal open.
        drop(shell);
        let seen = self.drive_terminal(&mut child, File::from(terminal.master), expected);
        if seen.is_err() {
            child.kill()?;
        }
        self.status = child.wait()?.code().unwrap_or(-1);
        Ok(lines(&seen?))
    }

    /// Reads the terminal until it is closed, and types the input.
    fn drive_terminal(
        &self,
        child: &mut Child,
        mut terminal: File,
        expected: &[String],
    ) -> anyhow::Result<String> {
        let interrupt = expected.iter().position(|line| line.starts_with("^C"));
        let mut interrupt = interrupt.map(|at| &expected[..at]);
        let (mut seen, mut answered_up_to) = (Vec::new(), 0);
        let began = Instant::now();
        loop {
            let text = String::from_utf8_lossy(&seen).into_owned();
            let unanswered = text.get(answered_up_to..).unwrap_or_default();
            let hidden = tcgetattr(&terminal)
                .is_ok_and(|terminal| !terminal.local_flags.contains(LocalFlags::ECHO));
            let matches = |reply: &&PromptReply| {
                reply.secret == hidden && unanswered.ends_with(&reply.prompt)
            };
            if let Some(answer) = self.replies.iter().find(matches) {
                answered_up_to = text.len();
                terminal.write_all(format!("{}\n", answer.text).as_bytes())?;
            }
            let printed = without_progress(&lines(&text), expected).len();
            if interrupt.is_some_and(|above| printed >= above.len()) && text.ends_with('\n') {
                interrupt = None;
                terminal.write_all(b"\x03")?;
            }
            // Checked before the poll, which then sees everything that the command has written.
            let has_exited = child.try_wait()?.is_some();
            let mut ready = [PollFd::new(terminal.as_fd(), PollFlags::POLLIN)];
            if poll(&mut ready, PollTimeout::from(POLL_INTERVAL_MS))? == 0 {
                if began.elapsed() > TIMEOUT {
                    bail!("still running after {TIMEOUT:?}, with the output\n{text}");
                }
                // A background process may keep the terminal open after the command has exited.
                if has_exited {
                    return Ok(text);
                }
                continue;
            }
            let mut part = [0; 4096];
            match terminal.read(&mut part) {
                // The slave is closed.
                Ok(0) | Err(_) => return Ok(text),
                Ok(count) => seen.extend_from_slice(&part[..count]),
            }
        }
    }
}

/// Returns the visible lines: of a line that was overwritten, only the last text.
fn lines(text: &str) -> Vec<String> {
    let last = |line: &str| {
        line.rsplit("\u{1b}[K")
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let lines = text.lines().map(|line| last(line.trim_end_matches('\r')));
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ellipsis_matches_any_text() {
        for (expected, output, matches) in [
            ("a b", "a b", true),
            ("a b", "a c", false),
            ("a…", "a", true),
            ("a…c", "abbc", true),
            ("a…c", "abbcd", false),
            ("…c", "abc", true),
            ("a… d …", "abc d e", true),
            ("a", "", false),
        ] {
            assert_eq!(
                line_matches(expected, output),
                matches,
                "{expected} / {output}"
            );
        }
    }

    #[test]
    fn page_is_parsed_into_steps() {
        let page = "x\n\n```console\n$ a <<'EOF'\n$ b\nEOF\nc\n$ d\n```\n\n```sh\n$ e\n```\n";
        let step = |command: &str, expected: &[&str]| Step {
            command: command.into(),
            expected: expected.iter().map(|line| (*line).to_owned()).collect(),
        };
        assert_eq!(
            blocks(page),
            [[step("a <<'EOF'\n$ b\nEOF", &["c"]), step("d", &[])]]
        );
        assert_eq!(lines("1 %\r\u{1b}[K2 %\r\u{1b}[Kdone\r\n"), ["done"]);
    }
}
