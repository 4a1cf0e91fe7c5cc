//! Starts the processes of a job: its program, and those of sessions.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Access, access, fchown};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, setrlimit};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};
use rustix::termios::{InputModes, OptionalActions, Winsize, tcgetattr, tcsetattr, tcsetwinsize};
use shim::launch::{ImageSettings, ProcessPaths};
use shim::request::{Exec, Program, WindowSize};
use shim::status::Record;

use crate::isolation::Isolation;
use crate::redirect::{self, Copier, Redirection};
use crate::{FAILED, exec_error, kernel, oom_kills, sftp};

/// Soft limit of open files. High enough for programs that sort with many temporary files, low
/// enough for programs that close every possible descriptor at start.
const OPEN_FILES: u64 = 65_536;
/// How long the shim waits for a program's process to open the paths of a [`Redirection`]. After
/// that the program counts as started, so that its deadlines apply.
const OPEN_TIMEOUT: Timespec = Timespec {
    tv_sec: 5,
    tv_nsec: 0,
};
/// The search path if the environment has none.
const DEFAULT_PATH: &str = "/usr/bin:/bin";
/// Shells to try after `$SHELL`.
const SHELLS: [&str; 4] = ["/bin/bash", "/usr/bin/bash", "/bin/sh", "/usr/bin/sh"];

type Environment = BTreeMap<OsString, OsString>;

/// What all processes of a job have in common.
pub(crate) struct Spawner {
    env: Environment,
    isolation: Option<Isolation>,
    pub(crate) image: ImageSettings,
}

/// The standard streams of a new process.
pub(crate) struct Streams {
    /// Its standard input, output and error.
    child: [OwnedFd; 3],
    is_terminal: bool,
}

impl Spawner {
    /// Enters the working directory, which all processes inherit. The path is resolved only now,
    /// before the job can change it, and as root, because its parents may be closed to the user.
    pub(crate) fn new(
        env: Vec<(String, String)>,
        workdir: &Path,
        isolation: Option<Isolation>,
        image: ImageSettings,
    ) -> io::Result<Spawner> {
        std::env::set_current_dir(workdir).map_err(|error| {
            io::Error::other(format!("cannot enter the job directory: {error}"))
        })?;
        let added = env.into_iter().map(|(name, it)| (name.into(), it.into()));
        // In a sandbox, the shim's own variables are those of `goagent` or systemd.
        let inherited = std::env::vars_os().filter(|_| isolation.is_none());
        Ok(Spawner {
            env: crate::variables::with_exported(inherited.chain(added)).collect(),
            isolation,
            image,
        })
    }

    /// Creates pipes, and returns their other ends: standard input, output and error.
    pub(crate) fn pipes(&self) -> io::Result<(Streams, [OwnedFd; 3])> {
        let (stdin, stdout, stderr) = (self.pipe()?, self.pipe()?, self.pipe()?);
        let streams = Streams {
            child: [stdin.0, stdout.1, stderr.1],
            is_terminal: false,
        };
        Ok((streams, [stdin.1, stdout.0, stderr.0]))
    }

    /// Like [`Spawner::pipes`], with `/dev/null` as the standard input.
    pub(crate) fn output_pipes(&self) -> io::Result<(Streams, [OwnedFd; 2])> {
        let stdin = self.as_user(|| File::open("/dev/null"))?;
        let (stdout, stderr) = (self.pipe()?, self.pipe()?);
        let streams = Streams {
            child: [stdin.into(), stdout.1, stderr.1],
            is_terminal: false,
        };
        Ok((streams, [stdout.0, stderr.0]))
    }

    fn pipe(&self) -> io::Result<(OwnedFd, OwnedFd)> {
        let (read, write) = pipe_with(PipeFlags::CLOEXEC)?;
        self.give_to_user(&read)?;
        Ok((read, write))
    }

    /// Starts a copier for each output file, and leads the program's `streams` through them.
    pub(crate) fn redirect(
        &self,
        paths: ProcessPaths,
        streams: &mut Streams,
    ) -> io::Result<Redirection> {
        let [_, stdout, stderr] = &mut streams.child;
        let mut copiers = Vec::new();
        if let Some(path) = &paths.stdout {
            copiers.push(self.start_copier(path, stdout)?);
        }
        match &paths.stderr {
            // One pipe preserves the order of the lines.
            Some(_) if paths.stderr == paths.stdout => *stderr = stdout.try_clone()?,
            Some(path) => copiers.push(self.start_copier(path, stderr)?),
            None => {}
        }
        Ok(Redirection { paths, copiers })
    }

    /// Gives `output` to a new copier, and replaces it by the copier's input.
    fn start_copier(&self, path: &Path, output: &mut OwnedFd) -> io::Result<Copier> {
        let ((read, write), (socket, its_socket)) = (self.pipe()?, UnixStream::pair()?);
        let streams = Streams {
            child: [read, std::mem::replace(output, write), its_socket.into()],
            is_terminal: false,
        };
        let pid = kernel::fork(move || {
            let copied = self.prepare(streams, false).and_then(|()| {
                kernel::close_other_files();
                redirect::copier::run()
            });
            copied.unwrap_or(FAILED)
        })?;
        let path = path.into();
        Ok(Copier { pid, socket, path })
    }

    /// Creates a terminal, and returns its master.
    pub(crate) fn terminal(&self, size: WindowSize) -> io::Result<(Streams, OwnedFd)> {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let master = self.as_user(|| openpt(flags))?;
        unlockpt(&master)?;
        let slave = ioctl_tiocgptpeer(&master, flags)?;
        self.give_to_user(&slave)?;
        let size = Winsize {
            ws_row: size.rows,
            ws_col: size.columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&master, size)?;
        let mut modes = tcgetattr(&slave)?;
        modes.input_modes |= InputModes::IUTF8;
        tcsetattr(&slave, OptionalActions::Now, &modes)?;
        let streams = Streams {
            child: [slave.try_clone()?, slave.try_clone()?, slave],
            is_terminal: true,
        };
        Ok((streams, master))
    }

    /// Programs may open their streams by name, such as `/dev/stdout`.
    fn give_to_user(&self, file: &OwnedFd) -> io::Result<()> {
        if let Some((uid, gid)) = self.isolation.as_ref().map(Isolation::owner) {
            fchown(file, Some(uid), Some(gid))?;
        }
        Ok(())
    }

    /// Opens something with the permissions of the job's user. A socket then belongs to that user,
    /// which matters to firewalls and servers on the host network.
    pub(crate) fn as_user<T>(&self, create: impl FnOnce() -> T) -> T {
        match self.isolation.as_ref().map(Isolation::owner) {
            Some((uid, gid)) => kernel::with_file_system_ids(uid, gid, create),
            None => create(),
        }
    }

    /// Starts the job's program and waits until it is executed. An empty `argv` starts the shell.
    /// Returns the record of the failure otherwise.
    pub(crate) fn start_program(
        &self,
        argv: &[String],
        streams: Streams,
        redirection: Option<&Redirection>,
    ) -> Result<Pid, Record> {
        let (parent, child) = UnixStream::pair()?;
        let cgroup = self
            .isolation
            .as_ref()
            .and_then(|isolation| isolation.cgroup.take());
        let pid = kernel::fork_into(cgroup, move |is_in_cgroup| {
            let record = match self.prepare(streams, is_in_cgroup) {
                Ok(()) => {
                    let (code, reason) = match redirection.map_or(Ok(()), |it| it.apply(&child)) {
                        Ok(()) => self.execute_program(argv),
                        Err(reason) => (FAILED, reason),
                    };
                    Record::StartFailed { code, reason }
                }
                Err(error) => error.into(),
            };
            let is_reported = shim::message::send(&child, &record, &[]).is_ok();
            match record {
                Record::StartFailed { code, reason } if !is_reported => {
                    let _ = writeln!(io::stderr(), "{reason}");
                    code
                }
                _ => FAILED,
            }
        })?;
        if redirection.is_some() {
            // An interruption only shortens the wait.
            let _ = poll(
                &mut [PollFd::new(&parent, PollFlags::IN)],
                Some(&OPEN_TIMEOUT),
            );
            parent.shutdown(Shutdown::Read)?;
        }
        // The connection is closed without a message when the program is executed.
        match shim::message::receive(&parent) {
            Ok((record, _)) => Err(record),
            Err(_) => Ok(pid),
        }
    }

    fn execute_program(&self, argv: &[String]) -> (u8, String) {
        let image = &self.image;
        if argv.is_empty() {
            return execute(&image.entrypoint, &Program::Shell, &self.env);
        }
        let has_any = |dir: &Path| {
            image
                .needed_files
                .iter()
                .any(|file| dir.join(file).is_file())
        };
        if !has_any(Path::new(".")) && has_any(&image.workdir) {
            if std::fs::read_dir(".").is_ok_and(|mut inputs| inputs.next().is_some()) {
                let dir = image.workdir.display();
                let files = "the files of the job are in $GO_JOBDIR";
                let _ = writeln!(io::stderr(), "starting in {dir} of the image; {files}");
            }
            // Otherwise the program reports its missing file.
            let _ = std::env::set_current_dir(&image.workdir);
        }
        execute(&[], &Program::Argv(argv.to_vec()), &self.env)
    }

    /// Starts the process of a session. Does not wait for it, because it may be frozen as soon as
    /// it has joined the job's cgroup.
    pub(crate) fn start_session(&self, exec: Exec, streams: Streams) -> io::Result<Pid> {
        kernel::fork(move || {
            let result = self.prepare(streams, false).and_then(|()| {
                kernel::close_other_files();
                if exec.program == Program::Sftp {
                    return sftp::serve().map(|()| (0, String::new()));
                }
                if exec.program == Program::Step {
                    let socket = self
                        .env
                        .get(OsStr::new(shim::STEPS_VARIABLE))
                        .ok_or(io::ErrorKind::Unsupported)?;
                    let program = Path::new(socket).with_file_name(shim::EXECUTABLE);
                    return Err(Command::new(program)
                        .arg(shim::MODE_STEP)
                        .env_clear()
                        .envs(&self.env)
                        .exec());
                }
                // Otherwise a kill in this session counts for the job.
                let _ = oom_kills::become_first_victim();
                let mut env = self.env.clone();
                let added = exec.env.into_iter();
                env.extend(added.map(|(name, value)| (name.into(), value.into())));
                Ok(execute(&self.image.entrypoint, &exec.program, &env))
            });
            let (code, reason) = result.unwrap_or_else(|error| (FAILED, error.to_string()));
            if !reason.is_empty() {
                let _ = writeln!(io::stderr(), "{reason}");
            }
            code
        })
    }

    /// Turns a child of the shim into a process of the job.
    fn prepare(&self, streams: Streams, is_in_cgroup: bool) -> io::Result<()> {
        // In its own session, a signal that it sends to its process group does not reach the shim,
        // which would forward it back.
        rustix::process::setsid()?;
        let [stdin, stdout, stderr] = streams.child;
        if streams.is_terminal {
            rustix::process::ioctl_tiocsctty(&stdin)?;
        }
        dup2_stdin(stdin)?;
        dup2_stdout(stdout)?;
        dup2_stderr(stderr)?;
        if let Some(isolation) = &self.isolation {
            isolation.restrict(is_in_cgroup)?;
        }
        let maximum = getrlimit(Resource::Nofile).maximum;
        let current = Some(maximum.map_or(OPEN_FILES, |maximum| maximum.min(OPEN_FILES)));
        setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
        kernel::unblock_signals()
    }
}

impl Streams {
    /// Another descriptor of the standard output.
    pub(crate) fn clone_output(&self) -> io::Result<OwnedFd> {
        self.child[1].try_clone()
    }
}

/// Replaces this process by the program. Returns an exit code and the reason if that fails.
fn execute(entrypoint: &[String], program: &Program, env: &Environment) -> (u8, String) {
    let shell_with = |args: &[&str]| {
        let args = args.iter().map(OsString::from);
        find_shell(env).map(|shell| std::iter::once(shell).chain(args).collect())
    };
    let argv: Option<Vec<OsString>> = match program {
        Program::Argv(argv) => Some(argv.iter().map(OsString::from).collect()),
        Program::CommandLine(line) => shell_with(&["-c", line]),
        Program::Shell | Program::Sftp | Program::Step => shell_with(&[]),
    };
    let entrypoint = entrypoint.iter().map(OsString::from);
    let argv = argv.map(|argv| Vec::from_iter(entrypoint.chain(argv)));
    let activation = match crate::environment::activation(env, argv.iter().flatten().next()) {
        Ok(activation) => activation,
        Err(reason) => return (FAILED, reason),
    };
    let argv = argv.map(|argv| Vec::from_iter(activation.into_iter().chain(argv)));
    let Some((program, args)) = argv.as_ref().and_then(|argv| argv.split_first()) else {
        let reason = "the image has no shell (bash or sh): name a program to run instead";
        return (exec_error::NOT_FOUND, reason.into());
    };
    let error = Command::new(program)
        .args(args)
        .env_clear()
        .envs(env)
        .exec();
    let path = env.get(OsStr::new("PATH"));
    exec_error::of(program, &error, path.map_or(DEFAULT_PATH.as_ref(), |it| it))
}

fn find_shell(env: &Environment) -> Option<OsString> {
    let preferred = env.get(OsStr::new("SHELL")).map(Path::new);
    let mut shells = preferred.into_iter().chain(SHELLS.map(Path::new));
    let shell = shells.find(|shell| shell.is_file() && access(*shell, Access::EXEC_OK).is_ok());
    shell.map(Into::into)
}
