//! Starts a step on its nodes, and passes on its signals, input and output until it has ended.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitOptions, waitpid};
use shim::request::ProcessExit;
use shim::step::{Channel, Hello, Input, Message, NodeStep};

use super::hosts::Hosts;
use super::link::Link;
use super::output::Output;
use super::pmi::Pmi;
use super::readiness::{self, Ready, readable};
use super::{TERMINATE_OTHER_NODES, node};
use crate::context::Context;
use crate::variables::variable;
use crate::{FAILED, kernel};

/// Interval at which connections are opened again, and timers are checked.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// After this many failed calls, the user is told why a node is awaited.
const SILENT_FAILURES_MAX: u32 = 6;
/// Time between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The exits of the tasks by rank.
pub(crate) type Exits = BTreeMap<usize, ProcessExit>;

/// When a step is stopped.
#[derive(Clone, Copy, Default)]
pub(crate) struct Limits {
    /// As soon as a task fails.
    pub(crate) on_failure: bool,
    /// This long after its start.
    pub(crate) time: Option<Duration>,
    /// This long after its first task has exited.
    pub(crate) after_first_exit: Option<Duration>,
}

struct Client<'a> {
    /// The nodes that are not done, by their position in the job.
    peers: BTreeMap<usize, Peer<'a>>,
    id: u64,
    output: Output,
    pmi: Pmi,
    limits: Limits,
    /// The next signal that stops the step.
    stop: Option<(Instant, i32)>,
    reads_input: bool,
    exits: Exits,
}

struct Peer<'a> {
    name: &'a str,
    link: Link,
    /// The process that runs the tasks of this node.
    local: Option<Pid>,
    connect_at: Instant,
    failures: u32,
    wants_input: bool,
}

/// Runs a step. `parts` has the position in the job of each node.
pub(crate) fn run(
    hosts: &Hosts,
    parts: Vec<(usize, NodeStep)>,
    output: Output,
    limits: Limits,
    signals: &kernel::Signals,
) -> io::Result<Exits> {
    let is_remote = parts.iter().any(|(position, _)| *position != hosts.own);
    if is_remote && hosts.own != 0 && variable(shim::EACH_NODE_VARIABLE).is_some() {
        return Err(io::Error::other(
            "each node runs the program, and ends with it: submit the job with --first-node-only",
        ));
    }
    let mut client = Client {
        peers: BTreeMap::new(),
        id: RandomState::new().hash_one(()),
        output,
        pmi: Pmi::new(&parts),
        limits,
        stop: None,
        reads_input: parts
            .iter()
            .flat_map(|(_, step)| &step.tasks)
            .any(|task| task.input == Input::Forwarded),
        exits: Exits::new(),
    };
    for (position, step) in parts {
        let mut link = Link::default();
        link.send(Message::Start(Box::new(step)))?;
        let local = (position == hosts.own)
            .then(|| start_local(&mut link))
            .transpose()?;
        client.peers.insert(
            position,
            Peer {
                name: &hosts.all[position].name,
                link,
                local,
                connect_at: Instant::now(),
                failures: 0,
                wants_input: true,
            },
        );
    }
    client.stop_after(limits.time);
    while !client.peers.is_empty() {
        client.turn(signals)?;
    }
    client.output.flush()?;
    Ok(client.exits)
}

/// The highest exit code.
pub(crate) fn exit_code(exits: &Exits) -> u8 {
    exits.values().map(|exit| exit.code).max().unwrap_or(FAILED)
}

fn start_local(link: &mut Link) -> io::Result<Pid> {
    let (own, other) = UnixStream::pair()?;
    link.attach_socket(own)?;
    kernel::fork(|| {
        // Closes the copy of the client's end, so that its exit is noticed.
        *link = Link::default();
        let result = link
            .attach_socket(other)
            .and_then(|()| node::run(std::mem::take(link), None));
        result
            .inspect_err(|error| drop(writeln!(io::stderr(), "srun: error: {error}")))
            .map_or(FAILED, |()| 0)
    })
}

impl Client<'_> {
    fn turn(&mut self, signals: &kernel::Signals) -> io::Result<()> {
        for (position, peer) in &mut self.peers {
            peer.connect(*position, self.id).context(peer.name)?;
        }
        let ready = self.wait(signals)?;
        if ready.has(signals) {
            self.forward(signals.next()?.number)?;
        }
        if ready.has(io::stdin()) {
            self.copy_input()?;
        }
        let mut messages = Vec::new();
        for (position, peer) in &mut self.peers {
            messages.extend(
                peer.link
                    .exchange(&ready)
                    .context(peer.name)?
                    .into_iter()
                    .map(|message| (*position, message)),
            );
        }
        for (position, message) in messages {
            self.handle(position, message)?;
        }
        if let Some((_, signal)) = self.stop.filter(|(at, _)| *at <= Instant::now()) {
            self.stop = Some((Instant::now() + GRACE_PERIOD, libc::SIGKILL));
            self.broadcast(&Message::Signal(signal))?;
        }
        Ok(())
    }

    fn wait(&self, signals: &kernel::Signals) -> io::Result<Ready> {
        let stdin = io::stdin();
        let mut sources = Vec::from_iter(self.peers.values().flat_map(|peer| peer.link.sources()));
        sources.push(readable(signals));
        if self.reads_input && self.peers.values().all(|peer| peer.wants_input) {
            sources.push(readable(&stdin));
        }
        let has_timer =
            self.stop.is_some() || self.peers.values().any(|peer| !peer.link.is_attached());
        readiness::wait(sources, has_timer.then_some(RETRY_INTERVAL))
    }

    fn forward(&mut self, signal: i32) -> io::Result<()> {
        match signal {
            libc::SIGCHLD | libc::SIGPIPE => Ok(()),
            libc::SIGINT | libc::SIGTERM
                if self
                    .peers
                    .values()
                    .all(|peer| peer.link.is_new() && peer.failures > 0) =>
            {
                Err(io::ErrorKind::Interrupted.into())
            }
            TERMINATE_OTHER_NODES => self
                .peers
                .values_mut()
                .filter(|peer| peer.local.is_none())
                .try_for_each(|peer| peer.link.send(Message::Signal(libc::SIGTERM))),
            _ => self.broadcast(&Message::Signal(signal)),
        }
    }

    fn copy_input(&mut self) -> io::Result<()> {
        let data = readiness::read(io::stdin());
        if data.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        self.reads_input = data.is_some();
        self.peers
            .values_mut()
            .for_each(|peer| peer.wants_input = false);
        self.broadcast(&Message::Input(data.unwrap_or_default()))
    }

    fn handle(&mut self, position: usize, message: Message) -> io::Result<()> {
        match message {
            Message::Data(rank, Channel::Pmi, data) => {
                for (position, response) in self.pmi.receive(rank, &data) {
                    if let Some(peer) = self.peers.get_mut(&position) {
                        peer.link.send(response)?;
                    }
                }
                self.stop_after(self.pmi.is_aborted.then_some(Duration::ZERO));
            }
            Message::Data(rank, channel, data) => self.output.write(rank, channel, &data)?,
            Message::Exited(rank, exit) => {
                self.exits.insert(rank, exit);
                // The other tasks of an MPI program would wait for it for ever.
                let is_fatal = self.pmi.on_exit(rank, exit.code != 0)
                    || exit.code != 0 && self.limits.on_failure;
                self.stop_after(
                    is_fatal
                        .then_some(Duration::ZERO)
                        .or(self.limits.after_first_exit),
                );
            }
            Message::WantsInput => {
                self.peers
                    .entry(position)
                    .and_modify(|peer| peer.wants_input = true);
            }
            Message::Done => {
                if let Some(pid) = self.peers.remove(&position).and_then(|peer| peer.local) {
                    waitpid(Some(pid), WaitOptions::empty())?;
                }
            }
            Message::Start(_) | Message::Signal(_) | Message::Input(_) => {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        Ok(())
    }

    fn stop_after(&mut self, delay: Option<Duration>) {
        if let Some(at) = delay.and_then(|delay| Instant::now().checked_add(delay))
            && self
                .stop
                .is_none_or(|(planned, signal)| signal == libc::SIGTERM && at < planned)
        {
            self.stop = Some((at, libc::SIGTERM));
        }
    }

    fn broadcast(&mut self, message: &Message) -> io::Result<()> {
        self.peers
            .values_mut()
            .try_for_each(|peer| peer.link.send(message.clone()))
    }
}

impl Peer<'_> {
    /// Opens a connection if there is none and it is time to.
    fn connect(&mut self, position: usize, id: u64) -> io::Result<()> {
        if self.link.is_attached() || Instant::now() < self.connect_at {
            return Ok(());
        }
        if self.local.is_some() {
            return Err(io::Error::other("the step is lost"));
        }
        if let Some(reason) = self.link.obstacle.take() {
            self.failures += 1;
            if self.failures == SILENT_FAILURES_MAX {
                let _ = writeln!(io::stderr(), "srun: waiting for {}: {reason}", self.name);
            }
        }
        self.connect_at = Instant::now() + RETRY_INTERVAL;
        let rank = u32::try_from(position).map_err(io::Error::other)?;
        let hello = shim::message::encode(&Hello {
            id,
            is_new: self.link.is_new(),
        })?;
        let path = variable(shim::STEPS_VARIABLE).unwrap_or_default();
        match UnixStream::connect(&path).and_then(|mut socket| {
            socket
                .write_all(&[&rank.to_le_bytes()[..], &hello].concat())
                .map(|()| socket)
        }) {
            Ok(socket) => self.link.attach_socket(socket),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(error).context(path),
            // `goagent` is being restarted.
            Err(_) => Ok(()),
        }
    }
}
