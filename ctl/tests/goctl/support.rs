//! Runs `goctl` with an empty home directory and a clean environment.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

/// A home directory for one test.
pub(crate) struct Home(TempDir);

/// Exit code and output of `goctl`.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Home {
    pub(crate) fn new() -> Home {
        Home(tempfile::tempdir().unwrap())
    }

    /// Creates a home directory whose only context has these unencrypted heads.
    pub(crate) fn with_heads(heads: &[&str]) -> Home {
        let home = Home::new();
        let mut text = String::from("current = \"lab\"\n[context.lab]\nheads = [");
        for head in heads {
            write!(text, "\"{head}\",").unwrap();
        }
        home.write("config.toml", &format!("{text}]\n"));
        home.write("credentials.toml", "[lab]\ntoken = \"god_test_token\"\n");
        home
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Prepares a `goctl` command with this home directory.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_goctl"));
        command.args(args).current_dir(self.0.path()).env_clear();
        command.env("HOME", self.0.path()).env("TZ", "UTC");
        command.env("GOCTL_CONFIG", self.path("config.toml"));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Runs `goctl` without input.
    pub(crate) fn run(&self, args: &[&str]) -> Output {
        finish(self.command(args), "")
    }

    /// Runs `goctl` with this standard input.
    pub(crate) fn run_with_stdin(&self, args: &[&str], input: &str) -> Output {
        finish(self.command(args), input)
    }
}

/// Runs a prepared command until it exits.
pub(crate) fn finish(mut command: Command, input: &str) -> Output {
    let mut child = command.spawn().unwrap();
    // The process may have exited without reading its input.
    drop(child.stdin.take().unwrap().write_all(input.as_bytes()));
    let output = child.wait_with_output().unwrap();
    Output {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

impl Output {
    /// Asserts success and returns the standard output.
    #[track_caller]
    pub(crate) fn success(&self) -> &str {
        assert_eq!(self.code, 0, "{self:?}");
        &self.stdout
    }

    /// Asserts the exit code and that standard error contains these texts.
    #[track_caller]
    pub(crate) fn assert_exit(&self, code: i32, words: &[&str]) {
        assert_eq!(self.code, code, "{self:?}");
        for words in words {
            assert!(
                self.stderr.contains(words),
                "no `{words}` in {}",
                self.stderr
            );
        }
    }

    /// Returns the JSON error from standard error.
    #[track_caller]
    pub(crate) fn error(&self) -> Value {
        let last = self.stderr.lines().last().unwrap_or_default();
        let value: Value = serde_json::from_str(last).unwrap_or_else(|e| panic!("{e}: {self:?}"));
        value["error"].clone()
    }
}

/// A job as returned by the API.
pub(crate) fn job(id: u64, state: &str, extra: &Value) -> Value {
    let mut job = json!({
        "id": id, "name": "align", "owner": "ada", "state": state, "image": "debian:12",
        "cpu": 0.5, "memory_bytes": 2_147_483_648_u64, "submitted_at": "2026-11-01T10:00:00Z",
    });
    for (name, value) in extra.as_object().unwrap() {
        job[name] = value.clone();
    }
    job
}

/// A finished job that ran on node-3 for 03:10.
pub(crate) fn finished_job(id: u64, state: &str, code: i32) -> Value {
    let extra = json!({
        "started_at": "2026-11-01T10:00:10Z", "finished_at": "2026-11-01T10:03:20Z",
        "node": "node-3", "attempt": format!("{id}_0#1"), "exit_code": code,
        "attempts": [{
            "id": format!("{id}_0#1"), "number": 1, "node": "node-3", "state": state,
            "assigned_at": "2026-11-01T10:00:05Z", "started_at": "2026-11-01T10:00:10Z",
            "finished_at": "2026-11-01T10:03:20Z", "exit_code": code,
        }],
    });
    job(id, state, &extra)
}
