//! The host side of the container init (PID 1, `init/main.rs`): its executable, its bind
//! mounts and its report.
//!
//! The job can write to these files too, until the init replaces the report at its exit. So a start
//! error counts only then ([`InitReport::start_error`]), and nothing waits for the report alone.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::{RuntimeError, first_line};
use model::spec::JobSpec;
use nix::fcntl::OFlag;

use super::accounts::ImageAccounts;
use crate::atomic_file::replace_file;
use crate::output_bytes;

/// The executable, for this host's CPU architecture.
const EXECUTABLE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/init"));
/// Path of the executable in the container.
pub(super) const PATH: &str = "/.godocker/init";
/// Signal that makes the init kill the job and copy the rest of its output: `signals::KILL_JOB`
/// there.
pub(super) const END_SIGNAL: &str = "40";
/// The init's report, a file in the attempt's directory until the container is removed. The job can
/// write to it, so it must be where its size counts towards the job's disk usage.
const REPORT: &str = "init.status";
/// Suffixes of the account files of a container.
const PASSWD: &str = "passwd";
const GROUP: &str = "group";
/// Longest report to read, in bytes.
const REPORT_BYTES_MAX: u64 = 4 << 10;

/// The directory with the executable and the account files of each container.
#[derive(Clone, Debug)]
pub(super) struct Init {
    dir: PathBuf,
}

/// The report of a container's init.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct InitReport {
    /// The init has run, so the program may have.
    pub(super) has_run: bool,
    /// The program was started.
    pub(super) started: bool,
    /// Exit code and reason if the program could not be started. See [`InitReport::start_error`].
    start_error: Option<(i32, String)>,
    /// Why some output could not be copied.
    lost: Option<String>,
    /// All output was copied, except for what `lost` reports.
    complete: bool,
    /// The exit code of the init, which is that of the program if it was started.
    pub(super) exit_code: Option<u8>,
    /// The OOM killer has killed a process of the container.
    pub(super) oom_killed: bool,
}

/// A bind mount of a file that the init needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct InitMount {
    pub(super) source: PathBuf,
    pub(super) target: &'static str,
    pub(super) read_only: bool,
}

/// The container's entrypoint, which runs the job's program.
pub(super) fn entrypoint(spec: &JobSpec) -> Vec<String> {
    vec![PATH.into(), output_bytes(spec.output_limit).to_string()]
}

impl Init {
    pub(super) fn new(dir: PathBuf) -> Init {
        Init { dir }
    }

    /// Path of the executable. Each release has its own file.
    fn executable(&self) -> PathBuf {
        let sum = crc32fast::hash(EXECUTABLE);
        self.dir.join(format!("init-{sum:08x}"))
    }

    fn path_for(&self, container: &str, suffix: &str) -> PathBuf {
        self.dir.join(format!("{container}.{suffix}"))
    }

    /// The mount of the executable, which is all that a health probe needs.
    pub(super) fn program(&self) -> InitMount {
        InitMount {
            source: self.executable(),
            target: PATH,
            read_only: true,
        }
    }

    /// Writes the executable unless it exists. Blocking.
    pub(super) fn install(&self) -> Result<(), RuntimeError> {
        // Concurrent calls would write to the same temporary file.
        static INSTALLING: Mutex<()> = Mutex::new(());
        let _guard = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.executable();
        let length = fs::metadata(&path).map_or(0, |file| file.len());
        if length == EXECUTABLE.len() as u64 {
            return Ok(());
        }
        let write = || {
            // May create the data directory, which must be private to the agent.
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&self.dir)?;
            replace_file(&path, EXECUTABLE, 0o755)
        };
        write().map_err(|error| disk(&path, error))
    }

    /// Creates the files that an attempt's container needs: empty output files owned by this user
    /// and group, and `/etc/passwd` and `/etc/group` if the image lacks the user. Returns their
    /// mounts. Blocking.
    pub(super) fn prepare(
        &self,
        container: &str,
        attempt_dir: &AttemptDir,
        ids: (u32, u32),
        accounts: Option<ImageAccounts>,
    ) -> Result<Vec<InitMount>, RuntimeError> {
        self.install()?;
        let mut binds = vec![self.program()];
        for (source, target) in [
            (attempt_dir.stdout(), "/.godocker/stdout"),
            (attempt_dir.stderr(), "/.godocker/stderr"),
            (attempt_dir.dir.join(REPORT), "/.godocker/status"),
        ] {
            create_empty(&source, ids).map_err(|error| disk(&source, error))?;
            binds.push(InitMount {
                source,
                target,
                read_only: false,
            });
        }
        let Some(ImageAccounts { passwd, group }) = accounts else {
            return Ok(binds);
        };
        for (suffix, target, text) in [
            (PASSWD, "/etc/passwd", passwd),
            (GROUP, "/etc/group", group),
        ] {
            let source = self.path_for(container, suffix);
            let written = fs::write(&source, text)
                .and_then(|()| fs::set_permissions(&source, Permissions::from_mode(0o644)));
            written.map_err(|error| disk(&source, error))?;
            binds.push(InitMount {
                source,
                target,
                read_only: true,
            });
        }
        Ok(binds)
    }

    /// Reads what the init of an attempt's container has reported so far.
    pub(super) fn report(attempt_dir: &AttemptDir) -> Result<InitReport, RuntimeError> {
        let path = attempt_dir.dir.join(REPORT);
        let mut text = Vec::new();
        // The job's user owns the file, and could block a plain open with a lease (fcntl(2)).
        let mut options = File::options();
        options.read(true).custom_flags(OFlag::O_NONBLOCK.bits());
        let file = options.open(&path);
        match file.and_then(|file| file.take(REPORT_BYTES_MAX).read_to_end(&mut text)) {
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::WouldBlock) => {
                Err(disk(&path, error))
            }
            Err(_) | Ok(_) => Ok(InitReport::parse(&String::from_utf8_lossy(&text))),
        }
    }

    /// Removes the files of a removed container.
    pub(super) fn remove(&self, container: &str, attempt_dir: &AttemptDir) {
        let [passwd, group] = [PASSWD, GROUP].map(|suffix| self.path_for(container, suffix));
        for path in [attempt_dir.dir.join(REPORT), passwd, group] {
            if let Err(error) = fs::remove_file(&path)
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove file of container");
            }
        }
    }
}

/// True if this process of the host is an init that has started its program. A job can erase that
/// from the report, but not the threads that copy its output.
pub(super) fn has_started_program(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|text| is_copying_output(&text))
}

/// Before it executes the init, the process is the OCI runtime, which has threads too.
fn is_copying_output(status: &str) -> bool {
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
    let threads = field("Threads:").and_then(|count| count.trim().parse::<u32>().ok());
    field("Name:").map(str::trim) == PATH.rsplit('/').next() && threads > Some(1)
}

impl InitReport {
    /// Why the program could not be started, if the container exited with the reported exit code.
    /// While the container is running the report proves nothing, because the job may have written
    /// it.
    pub(super) fn start_error(&self, exit_code: Option<i32>) -> Option<(i32, String)> {
        let start_error = self.start_error.clone().filter(|_| !self.started);
        start_error.filter(|(code, _)| Some(*code) == exit_code)
    }

    /// Why output of an exited container is missing, or may be.
    pub(super) fn missing_output(self) -> Option<String> {
        let incomplete = !self.complete && self.start_error.is_none();
        let killed = || "container killed before all output was copied".to_owned();
        self.lost.or_else(|| incomplete.then(killed))
    }

    fn parse(text: &str) -> InitReport {
        let mut report = InitReport::default();
        // The init may still be writing the last line.
        let complete_lines = text
            .rsplit_once('\n')
            .map_or("", |(complete_lines, _)| complete_lines);
        for line in complete_lines.lines() {
            let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
            match keyword {
                "starting" => report.has_run = true,
                "exit" => report.exit_code = rest.parse().ok(),
                "oom" => report.oom_killed = true,
                "started" => report.started = true,
                "complete" => report.complete = true,
                "lost" => report.lost = Some(first_line(rest)),
                "failed" => {
                    let (code, reason) = rest.split_once(' ').unwrap_or((rest, ""));
                    report.start_error = code.parse().ok().map(|code| (code, first_line(reason)));
                }
                _ => {}
            }
        }
        report
    }
}

fn disk(path: &Path, source: io::Error) -> RuntimeError {
    RuntimeError::Io {
        path: path.to_owned(),
        source,
    }
}

fn create_empty(path: &Path, (uid, gid): (u32, u32)) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Err(_) | Ok(()) => {}
    }
    let root = nix::unistd::geteuid().is_root();
    let file = OpenOptions::new().write(true).create_new(true).open(path)?;
    // Only root may change a file's owner.
    file.set_permissions(Permissions::from_mode(if root { 0o640 } else { 0o666 }))?;
    if root {
        fchown(&file, Some(uid), Some(gid))?;
    }
    Ok(())
}

#[cfg(test)]
#[path = "../../init/main.rs"]
#[allow(
    clippy::duplicate_mod,
    dead_code,
    reason = "a separate program; its modules are tested here"
)]
mod program;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_ignores_incomplete_and_unknown_lines() {
        assert_eq!(InitReport::parse("start"), InitReport::default());
        let started = InitReport {
            started: true,
            ..InitReport::default()
        };
        assert_eq!(InitReport::parse("started\nlost No sp"), started);
        let report = InitReport::parse("failed 127 there is no `x`\n");
        assert_eq!(report.start_error, Some((127, "there is no `x`".into())));
        assert_eq!(
            InitReport::parse("failed much\n\nnonsense\n"),
            InitReport::default()
        );
    }

    #[test]
    fn start_error_needs_matching_exit_code() {
        let failed = InitReport::parse("failed 127 there is no `x`\n");
        assert!(failed.start_error(Some(127)).is_some());
        assert_eq!(failed.start_error(None), None, "still running");
        assert_eq!(failed.start_error(Some(0)), None);
        let forged = InitReport::parse("started\nfailed 127 forged\n");
        assert_eq!(forged.start_error(Some(127)), None);
    }

    #[test]
    fn output_is_missing_without_complete_line() {
        let missing_output_of = |text: &str| InitReport::parse(text).missing_output();
        assert_eq!(missing_output_of("started\ncomplete\n"), None);
        assert_eq!(missing_output_of("failed 127 there is no `x`\n"), None);
        assert!(missing_output_of("started\n").unwrap().contains("killed"));
        let disk_full = missing_output_of("started\nlost disk full\ncomplete\n");
        assert_eq!(disk_full.unwrap(), "disk full");
    }

    #[test]
    fn only_threads_of_the_init_show_a_start() {
        let status = |name, threads| format!("Name:\t{name}\nPid:\t7\nThreads:\t{threads}\n");
        assert!(is_copying_output(&status("init", 3)));
        assert!(!is_copying_output(&status("init", 1)));
        assert!(!is_copying_output(&status("runc:[2:INIT]", 6)));
    }
}
