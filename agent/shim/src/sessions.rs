//! Serves the requests of `goagent`: signals, sessions and sockets.
//!
//! The shim passes descriptors and copies no data, so a stalled session cannot delay it.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, socket_with};
use rustix::process::Pid;
use shim::launch::SlurmJob;
use shim::message;
use shim::request::{CONNECTIONS_MAX, CONNECTIONS_RESERVED, Exec, ProcessExit, Request, Response};

use crate::oom_kills::OomKills;
use crate::processes::process_ids;
use crate::spawn::Spawner;
use crate::{kernel, slurm};

/// Timeout for the rest of a message, in case `goagent` is frozen in the middle of it.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The connections of `goagent`.
pub(crate) struct Sessions {
    listener: UnixListener,
    connections: Vec<Connection>,
    spawner: Spawner,
    program: Pid,
    /// The master of the job's terminal.
    terminal: Option<OwnedFd>,
    slurm: Option<SlurmJob>,
    /// See [`shim::launch::Launch::attempt`].
    attempt: Option<String>,
    /// `goagent` has requested SIGTERM or SIGKILL.
    pub(crate) is_stop_requested: bool,
    /// A session has started a process.
    pub(crate) has_started_any: bool,
    /// Set once signals go to all processes of the job, with the leaders of those that are spared.
    spared: Option<Vec<Pid>>,
}

struct Connection {
    stream: UnixStream,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// It may be meant for an earlier task of the slot.
    Unnamed,
    Idle,
    Attached,
    /// It has started this process, which is not reaped yet.
    Running(Pid),
    /// Its process has exited. A late signal must not go to the job's program.
    Exited,
    Closed,
}

impl Sessions {
    pub(crate) fn new(
        listener: OwnedFd,
        spawner: Spawner,
        program: Pid,
        terminal: Option<OwnedFd>,
        slurm: Option<SlurmJob>,
        attempt: Option<String>,
    ) -> Sessions {
        Sessions {
            listener: listener.into(),
            connections: Vec::new(),
            is_stop_requested: false,
            has_started_any: false,
            spared: None,
            spawner,
            program,
            terminal,
            slurm,
            attempt,
        }
    }

    /// Closes all connections.
    pub(crate) fn into_listener(self) -> UnixListener {
        self.listener
    }

    /// The descriptors to wait for: the listener, then the connections.
    pub(crate) fn sources(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let connections = self.connections.iter().map(|it| it.stream.as_fd());
        std::iter::once(self.listener.as_fd()).chain(connections)
    }

    /// Handles those of [`Sessions::sources`] that are ready.
    pub(crate) fn serve(&mut self, ready: &[bool], oom_kills: &OomKills) -> io::Result<()> {
        for index in (0..self.connections.len()).filter(|index| ready[index + 1]) {
            if self.handle(index, oom_kills).is_err() {
                let state = &mut self.connections[index].state;
                if let State::Running(pid) = std::mem::replace(state, State::Closed) {
                    signal_group(pid, libc::SIGHUP);
                    signal_group(pid, libc::SIGCONT);
                }
            }
        }
        self.connections.retain(|it| it.state != State::Closed);
        match ready[0] {
            true => self.accept(),
            false => Ok(()),
        }
    }

    /// Reports the exit of a process, if it belongs to a session.
    pub(crate) fn on_exit(&mut self, pid: Pid, exit: ProcessExit) {
        let mut connections = self.connections.iter_mut();
        if let Some(connection) = connections.find(|it| it.state == State::Running(pid)) {
            connection.state = State::Exited;
            let _ = message::send(&connection.stream, &Response::Exited(exit), &[]);
        }
    }

    /// Tells attached clients that there is new output. One that does not read misses nothing,
    /// because earlier bytes are still waiting for it.
    pub(crate) fn on_output(&self) {
        for connection in self.attached() {
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            let _ = rustix::net::send(&connection.stream, &[0], flags);
        }
    }

    pub(crate) fn has_attached_client(&self) -> bool {
        self.attached().next().is_some()
    }

    /// False while `goagent` waits for the exit.
    pub(crate) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    fn attached(&self) -> impl Iterator<Item = &Connection> {
        let connections = self.connections.iter();
        connections.filter(|connection| connection.state == State::Attached)
    }

    fn accept(&mut self) -> io::Result<()> {
        let stream = match self.listener.accept() {
            Ok((stream, _)) => stream,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error),
        };
        if self.connections.len() < CONNECTIONS_MAX {
            stream.set_read_timeout(Some(MESSAGE_TIMEOUT))?;
            stream.set_write_timeout(Some(MESSAGE_TIMEOUT))?;
            let state = match self.attempt {
                Some(_) => State::Unnamed,
                None => State::Idle,
            };
            self.connections.push(Connection { stream, state });
        }
        Ok(())
    }

    /// From now on, signals go to all processes of the job, except the `copiers` of its output.
    pub(crate) fn stop_all_processes(&mut self, copiers: Vec<Pid>) {
        self.spared.get_or_insert(copiers);
    }

    /// The processes that get the stop signal after [`Sessions::stop_all_processes`]. Those of job
    /// sessions do not: an interactive shell ignores it, and would use up the grace period.
    pub(crate) fn stopping_processes(&self) -> Vec<i32> {
        let Some(spared) = &self.spared else {
            return Vec::new();
        };
        let is_spared = |leader: Pid| {
            let mut states = self.connections.iter().map(|it| it.state);
            spared.contains(&leader) || states.any(|state| state == State::Running(leader))
        };
        let is_of_job = |pid: &i32| {
            *pid != 1 && !rustix::process::getsid(Pid::from_raw(*pid)).is_ok_and(is_spared)
        };
        process_ids().filter(is_of_job).collect()
    }

    /// Sends a signal of the cluster to the job's program, or to all its processes.
    pub(crate) fn signal_job(&self, signal: i32) {
        let stop_signal = self.spawner.image.stop_signal;
        let signal = stop_signal
            .filter(|_| signal == libc::SIGTERM)
            .unwrap_or(signal);
        match &self.slurm {
            Some(job) => slurm::signal_job(job, self.program, signal),
            None if self.spared.is_some() => {
                for pid in self.stopping_processes() {
                    kernel::kill(pid, signal);
                    kernel::kill(pid, libc::SIGCONT);
                }
            }
            None => kernel::kill(self.program.as_raw_pid(), signal),
        }
        // A stopped program would not handle it.
        kernel::kill(self.program.as_raw_pid(), libc::SIGCONT);
    }

    /// Handles one request. An error closes the connection.
    fn handle(&mut self, index: usize, oom_kills: &OomKills) -> io::Result<()> {
        let connection = &self.connections[index];
        let (request, _) = message::receive(&connection.stream)?;
        let result = match (request, connection.state) {
            (Request::Attempt(name), State::Unnamed) if self.attempt.as_ref() == Some(&name) => {
                self.connections[index].state = State::Idle;
                return Ok(());
            }
            (Request::Signal(signal), State::Running(pid)) => {
                signal_group(pid, signal);
                return Ok(());
            }
            (Request::Signal(_), State::Exited) => return Ok(()),
            (request, State::Idle) => {
                self.is_stop_requested |=
                    matches!(request, Request::Kill | Request::Signal(libc::SIGTERM));
                self.has_started_any |= matches!(request, Request::Exec(_));
                self.execute(request, oom_kills)
            }
            (_, _) => return Err(ErrorKind::InvalidData.into()),
        };
        let connection = &mut self.connections[index];
        match result {
            Ok((state, files)) => {
                connection.state = state;
                message::send(&connection.stream, &Response::Ok, &files)
            }
            Err(error) => {
                let response = Response::Failed(error.to_string());
                message::send(&connection.stream, &response, &[])
            }
        }
    }

    /// Returns the new state of the connection, and the descriptors of the response.
    fn execute(&self, request: Request, oom_kills: &OomKills) -> io::Result<(State, Vec<OwnedFd>)> {
        let limit = CONNECTIONS_MAX - CONNECTIONS_RESERVED;
        match request {
            Request::Signal(signal) => self.signal_job(signal),
            Request::Kill => kernel::kill_job(),
            Request::Attempt(_) => return Err(ErrorKind::InvalidData.into()),
            Request::CheckOomKills if oom_kills.has_any() && !oom_kills.only_of_sessions() => {
                return Err(ErrorKind::OutOfMemory.into());
            }
            Request::CheckOomKills => {}
            _ if self.connections.len() > limit => {
                let reason = format!("the job has {limit} sessions already: close one");
                return Err(io::Error::other(reason));
            }
            Request::Exec(exec) => return self.exec(exec),
            Request::Attach => {
                let terminal = self.terminal.iter().map(OwnedFd::try_clone);
                return Ok((State::Attached, terminal.collect::<io::Result<_>>()?));
            }
            Request::Socket { ipv6 } => return Ok((State::Idle, vec![self.socket(ipv6)?])),
        }
        Ok((State::Idle, Vec::new()))
    }

    fn exec(&self, exec: Exec) -> io::Result<(State, Vec<OwnedFd>)> {
        let (streams, files) = match exec.terminal {
            Some(size) => {
                let (streams, master) = self.spawner.terminal(size)?;
                (streams, vec![master])
            }
            None => {
                let (streams, pipes) = self.spawner.pipes()?;
                (streams, pipes.into())
            }
        };
        let pid = self.spawner.start_session(exec, streams)?;
        Ok((State::Running(pid), files))
    }

    fn socket(&self, ipv6: bool) -> io::Result<OwnedFd> {
        let family = match ipv6 {
            true => AddressFamily::INET6,
            false => AddressFamily::INET,
        };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        self.spawner
            .as_user(|| Ok(socket_with(family, SocketType::STREAM, flags, None)?))
    }
}

/// Signals the process group of a session, or its process if it has not created the group yet.
fn signal_group(leader: Pid, signal: i32) {
    match rustix::process::getpgid(Some(leader)) {
        Ok(group) if group == leader => kernel::kill(-leader.as_raw_pid(), signal),
        Ok(_) | Err(_) => kernel::kill(leader.as_raw_pid(), signal),
    }
}
