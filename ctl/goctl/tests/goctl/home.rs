//! Runs `goctl` with a home directory of its own and a clean environment.
//!
//! Command lines are split as by a shell, and may begin with variables: `NO_COLOR=1 ps -a`.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::proxy::{Event, Fault, SentRequest};

/// The URL of a head that is down: no socket can listen on port 0.
pub(crate) const UNREACHABLE: &str = "http://127.0.0.1:0";
/// A command that runs longer fails its test.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(65);

/// A home directory for one test.
pub(crate) struct Home {
    directory: TempDir,
    pub(crate) sender: Sender<Event>,
    events: Receiver<Event>,
}

/// Exit code, output and requests of `goctl`.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) requests: Vec<SentRequest>,
}

impl Home {
    pub(crate) fn new() -> Home {
        let (sender, events) = channel();
        Home {
            directory: tempfile::tempdir().unwrap(),
            sender,
            events,
        }
    }

    /// Creates a home directory that is logged in to a cluster whose only head is down.
    pub(crate) fn offline() -> Home {
        let home = Home::new();
        home.use_heads(&[UNREACHABLE]);
        home.use_token("god_test_token");
        home
    }

    pub(crate) fn use_heads(&self, urls: &[&str]) {
        let text = format!("current = \"lab\"\n[context.lab]\nheads = {urls:?}\n");
        self.write("config.toml", text);
    }

    pub(crate) fn use_token(&self, token: &str) {
        self.write("credentials.toml", format!("[lab]\ntoken = {token:?}\n"));
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), content).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Prepares a `goctl` command with this home directory.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_goctl"));
        command.current_dir(&self.directory).env_clear();
        command.env("HOME", self.directory.path()).env("TZ", "UTC");
        command.env("GOCTL_CONFIG", self.path("config.toml"));
        let words = shlex::split(line).unwrap();
        let variables = words.iter().map_while(|word| word.split_once('='));
        command.envs(variables.clone());
        command.args(&words[variables.count()..]);
        command.stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        self.run_with_stdin(line, "")
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        self.run(line).success().to_owned()
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("-o json {line}"))).unwrap()
    }

    pub(crate) fn run_with_stdin(&self, line: &str, input: &str) -> Output {
        self.execute(self.command(line), input, |_, _| Fault::None)
    }

    /// Runs a command whose first requests have these faults.
    pub(crate) fn run_with_faults<const N: usize>(&self, line: &str, faults: [Fault; N]) -> Output {
        let mut faults = faults.into_iter();
        self.intercept(line, |_, _| faults.next().unwrap_or(Fault::None))
    }

    /// Runs a command. Each request waits for `choose`, which may change the cluster. Its arguments
    /// are the route, and the number of earlier requests with that route.
    pub(crate) fn intercept(&self, line: &str, choose: impl FnMut(&str, usize) -> Fault) -> Output {
        self.execute(self.command(line), "", choose)
    }

    /// Like [`Home::intercept`], for a prepared command with standard input.
    pub(crate) fn execute(
        &self,
        mut command: Command,
        input: &str,
        mut choose: impl FnMut(&str, usize) -> Fault,
    ) -> Output {
        let mut child = command.spawn().unwrap();
        let pid = Pid::from_child(&child);
        // The process may have exited without reading its input.
        drop(child.stdin.take().unwrap().write_all(input.as_bytes()));
        let sender = self.sender.clone();
        let waiter = std::thread::spawn(move || {
            drop(sender.send(Event::Exited(child.wait_with_output().unwrap())));
        });
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        let mut requests: Vec<SentRequest> = Vec::new();
        let output = loop {
            match self.events.recv_timeout(deadline - Instant::now()) {
                Ok(Event::Exited(output)) => break output,
                Ok(Event::Request(request, reply)) => {
                    let earlier = requests.iter().filter(|sent| sent.route == request.route);
                    let fault = choose(&request.route, earlier.count());
                    if matches!(fault, Fault::Interrupt) {
                        kill_process(pid, Signal::INT).unwrap();
                    }
                    requests.push(*request);
                    // The client may have closed the connection.
                    drop(reply.send(fault));
                }
                Err(_) => {
                    kill_process(pid, Signal::KILL).unwrap();
                    panic!("goctl did not exit; last request: {:?}", requests.last());
                }
            }
        };
        waiter.join().unwrap();
        Output {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
            requests,
        }
    }
}

impl Output {
    /// Asserts success and returns the standard output.
    #[track_caller]
    pub(crate) fn success(&self) -> &str {
        self.assert_exit(0, &[]);
        &self.stdout
    }

    /// Asserts success and the whole output.
    #[track_caller]
    pub(crate) fn assert_output(&self, stdout: &str, stderr: &str) {
        assert_eq!(self.success(), stdout);
        assert_eq!(self.stderr, stderr);
    }

    /// Asserts the exit code and that standard error contains these texts.
    #[track_caller]
    pub(crate) fn assert_exit(&self, code: i32, texts: &[&str]) {
        assert_eq!(self.code, code, "exit code, after: {}", self.stderr);
        for text in texts {
            assert_contains(&self.stderr, text);
        }
    }

    /// Asserts a usage error with these texts, without standard output and without a request.
    #[track_caller]
    pub(crate) fn assert_rejected(&self, texts: &[&str]) {
        self.assert_exit(2, texts);
        assert_eq!(self.stdout, "");
        assert!(self.requests.is_empty(), "{self:?}");
    }

    /// Returns the JSON error from standard error.
    #[track_caller]
    pub(crate) fn error(&self) -> Value {
        let last = self.stderr.lines().last().unwrap_or_default();
        let value: Value = serde_json::from_str(last).unwrap_or_else(|e| panic!("{e}: {self:?}"));
        value["error"].clone()
    }

    pub(crate) fn routes(&self) -> Vec<&str> {
        self.requests.iter().map(|sent| &*sent.route).collect()
    }

    /// Returns the head of each request.
    pub(crate) fn heads(&self) -> Vec<usize> {
        self.requests.iter().map(|sent| sent.head).collect()
    }

    /// Returns this header of each request.
    pub(crate) fn headers(&self, name: &str) -> Vec<Option<&str>> {
        self.requests.iter().map(|sent| sent.header(name)).collect()
    }

    /// Returns the last JSON body that was sent, or null.
    pub(crate) fn body(&self) -> Value {
        let last = self.requests.iter().rfind(|sent| !sent.body.is_empty());
        last.map_or(Value::Null, |sent| {
            serde_json::from_slice(&sent.body).unwrap()
        })
    }

    /// Asserts success and returns the JSON body that the API accepted.
    #[track_caller]
    pub(crate) fn accepted(&self) -> Value {
        self.success();
        self.body()
    }
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no `{part}` in {text}");
}
