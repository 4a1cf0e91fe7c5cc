//! Runs the tasks of a step on one node, and connects them to its client.

use std::collections::VecDeque;
use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitOptions, getpgid, getpid, set_child_subreaper, wait};
use shim::step::{Channel, Message, NodeStep};

use super::link::Link;
use super::memory::MemoryLimit;
use super::readiness::{self, READ_BYTES, Ready, readable, writable};
use super::task;
use crate::kernel;
use crate::processes::{process_exit, processes};

/// Its process name.
pub(super) const NAME: &CStr = c"goshim-step";
/// How long output of the tasks' children is awaited after the last task.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// By how much a task may lag behind in its input before the others wait for it. Often only the
/// first task reads it.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// The interval at which [`LINGER_TIMEOUT`] is checked.
const TIMER_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Node {
    link: Link,
    /// Where further connections arrive. `None` on the node of the client.
    listener: Option<UnixListener>,
    /// To the [`super::relay`] of the current connection.
    relay: Option<UnixStream>,
    running: Vec<(usize, Pid)>,
    channels: Vec<(usize, Channel, OwnedFd)>,
    input: Backlog,
    /// When the last task has exited.
    exited_at: Option<Instant>,
    is_done: bool,
    /// A signal has asked the tasks to end, so their children must end too.
    is_stopped: bool,
    /// `None` also after an excess was reported.
    memory: Option<MemoryLimit>,
    /// A task had more than that limit for a moment, or in mapped files.
    excess_bytes: Option<u64>,
}

/// The input that not all tasks have taken yet.
#[derive(Default)]
struct Backlog {
    data: VecDeque<u8>,
    /// How much has come before `data`.
    start: usize,
    readers: Vec<Reader>,
    has_ended: bool,
    /// The client waits for [`Message::WantsInput`].
    is_awaited: bool,
}

struct Reader {
    pipe: OwnedFd,
    written: usize,
}

/// Returns when the client has all output, or has exited. In that case it kills the tasks.
pub(super) fn run(link: Link, listener: Option<UnixListener>) -> io::Result<()> {
    rustix::thread::set_name(NAME)?;
    set_child_subreaper(Some(getpid()))?;
    let mut node = Node {
        link,
        listener,
        ..Node::default()
    };
    let result = node.serve(&kernel::Signals::block_all()?);
    if !node.is_done || node.is_stopped {
        kill_descendants();
    }
    result
}

impl Node {
    fn serve(&mut self, signals: &kernel::Signals) -> io::Result<()> {
        while !(self.is_done && self.link.is_delivered()) {
            let ready = self.wait(signals)?;
            self.copy_output(&ready)?;
            if ready.has(signals) && signals.next()?.number == libc::SIGCHLD {
                self.reap()?;
            }
            for message in self.link.exchange(&ready)? {
                self.handle(message)?;
            }
            if self.has_client_exited(&ready) {
                break;
            }
            self.accept(&ready)?;
            self.copy_input()?;
            self.enforce_memory_limit()?;
            if !self.is_done
                && self
                    .exited_at
                    .is_some_and(|at| self.channels.is_empty() || at.elapsed() > LINGER_TIMEOUT)
            {
                self.finish()?;
            }
        }
        Ok(())
    }

    fn wait(&self, signals: &kernel::Signals) -> io::Result<Ready> {
        let mut sources = Vec::from_iter(self.link.sources().chain([readable(signals)]));
        sources.extend(
            self.listener
                .iter()
                .map(readable)
                .chain(self.relay.iter().map(readable)),
        );
        if self.link.has_room() {
            sources.extend(self.channels.iter().map(|(_, _, file)| readable(file)));
        }
        let end = self.input.start + self.input.data.len();
        sources.extend(
            self.input
                .readers
                .iter()
                .filter(|reader| reader.written < end)
                .map(|reader| writable(&reader.pipe)),
        );
        let pause = self.memory.as_ref().map(MemoryLimit::pause);
        let timers = pause
            .into_iter()
            .chain(self.exited_at.map(|_| TIMER_INTERVAL));
        readiness::wait(sources, timers.min())
    }

    fn enforce_memory_limit(&mut self) -> io::Result<()> {
        let has_tasks = !self.running.is_empty();
        let Some(limit) = self
            .memory
            .take_if(|limit| !has_tasks || limit.is_exceeded())
        else {
            return Ok(());
        };
        let allowed = limit.bytes >> 20;
        let line = match self.excess_bytes {
            _ if has_tasks => format!(
                "srun: error: out of memory: the step has used more than its {allowed}M on a node: \
                 raise --mem or --mem-per-cpu\n"
            ),
            Some(bytes) => format!(
                "srun: warning: the step's limit of {allowed}M was not enforced: a task had {}M \
                 for a moment, or in mapped files\n",
                bytes.div_ceil(1 << 20)
            ),
            None => return Ok(()),
        };
        self.is_stopped |= has_tasks;
        for (_, pid) in &self.running {
            signal_task(*pid, libc::SIGKILL);
        }
        self.link
            .send(Message::Data(limit.rank, Channel::Stderr, line.into()))
    }

    fn has_client_exited(&mut self, ready: &Ready) -> bool {
        if self
            .relay
            .take_if(|relay| ready.has(relay))
            .and_then(readiness::read)
            .is_some()
        {
            return true;
        }
        self.relay.take_if(|_| !self.link.is_attached());
        !self.link.is_attached() && self.listener.is_none()
    }

    fn accept(&mut self, ready: &Ready) -> io::Result<()> {
        if let Some(listener) = self
            .listener
            .as_ref()
            .filter(|listener| ready.has(listener))
        {
            let (relay, _) = listener.accept()?;
            if let Ok(((), files)) = shim::message::receive(&relay)
                && let Ok(connection) = files.try_into()
            {
                self.link.attach(connection)?;
                self.relay = Some(relay);
            }
        }
        Ok(())
    }

    fn handle(&mut self, message: Message) -> io::Result<()> {
        match message {
            Message::Start(step) => self.start(&step)?,
            Message::Signal(signal) => {
                self.is_stopped |= ends_task(signal);
                self.running
                    .iter()
                    .for_each(|(_, pid)| signal_task(*pid, signal));
            }
            Message::Input(data) => {
                self.input.has_ended = data.is_empty();
                self.input.data.extend(data);
                self.input.is_awaited = true;
            }
            Message::Data(rank, channel, data) => {
                // A task waits for each response, so its socket has room.
                if let Some((_, _, socket)) = self
                    .channels
                    .iter()
                    .find(|own| (own.0, own.1) == (rank, channel))
                {
                    readiness::write(socket, &data);
                }
            }
            Message::WantsInput | Message::Exited(..) | Message::Done => {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        Ok(())
    }

    fn start(&mut self, step: &NodeStep) -> io::Result<()> {
        self.memory = MemoryLimit::of(step);
        for task in &step.tasks {
            let (rank, started) = (task.rank, task::start(step, task)?);
            self.running.push((rank, started.pid));
            self.channels.extend(
                started
                    .channels
                    .into_iter()
                    .map(|(channel, file)| (rank, channel, file)),
            );
            self.input
                .readers
                .extend(started.input.map(|pipe| Reader { pipe, written: 0 }));
        }
        Ok(())
    }

    fn copy_output(&mut self, ready: &Ready) -> io::Result<()> {
        for (rank, channel, file) in std::mem::take(&mut self.channels) {
            if ready.has(&file) {
                let Some(data) = readiness::read(&file) else {
                    continue;
                };
                self.link.send(Message::Data(rank, channel, data))?;
            }
            self.channels.push((rank, channel, file));
        }
        Ok(())
    }

    fn copy_input(&mut self) -> io::Result<()> {
        let input = &mut self.input;
        input.write();
        if input.data.len() < BACKLOG_BYTES_MAX && std::mem::take(&mut input.is_awaited) {
            self.link.send(Message::WantsInput)?;
        }
        Ok(())
    }

    fn reap(&mut self) -> io::Result<()> {
        while let Some((pid, status, usage)) = kernel::reap(WaitOptions::NOHANG) {
            let peak = usage.resident_peak_bytes;
            if self.memory.as_ref().is_some_and(|limit| peak > limit.bytes) {
                self.excess_bytes = self.excess_bytes.max(Some(peak));
            }
            if let Some(index) = self.running.iter().position(|(_, own)| *own == pid) {
                let (rank, _) = self.running.remove(index);
                self.link
                    .send(Message::Exited(rank, process_exit(status)))?;
                self.exited_at = self.running.is_empty().then(Instant::now);
            }
        }
        Ok(())
    }

    /// Sends what the pipes still hold.
    fn finish(&mut self) -> io::Result<()> {
        for (rank, channel, file) in std::mem::take(&mut self.channels) {
            for _ in 0..rustix::io::ioctl_fionread(&file)?.div_ceil(READ_BYTES as u64) {
                self.link.send(Message::Data(
                    rank,
                    channel,
                    readiness::read(&file).unwrap_or_default(),
                ))?;
            }
        }
        self.is_done = true;
        self.link.send(Message::Done)
    }
}

impl Backlog {
    fn write(&mut self) {
        let end = self.start + self.data.len();
        let (front, back) = self.data.as_slices();
        self.readers.retain_mut(|reader| {
            if reader.written < end {
                let offset = reader.written - self.start;
                let next = if offset < front.len() {
                    &front[offset..]
                } else {
                    &back[offset - front.len()..]
                };
                let Some(count) = readiness::write(&reader.pipe, next) else {
                    return false;
                };
                reader.written += count;
            }
            reader.written < end || !self.has_ended
        });
        let slowest = self
            .readers
            .iter()
            .map(|reader| reader.written)
            .min()
            .unwrap_or(end);
        self.data.drain(..slowest - self.start);
        self.start = slowest;
    }
}

/// A signal that ends a task also goes to its children, and continues those that are stopped.
fn signal_task(pid: Pid, signal: i32) {
    let to_group = ends_task(signal) && getpgid(Some(pid)) == Ok(pid);
    let target = pid.as_raw_pid() * if to_group { -1 } else { 1 };
    kernel::kill(target, signal);
    if ends_task(signal) {
        kernel::kill(target, libc::SIGCONT);
    }
}

/// The children of a killed child become children of this process.
fn kill_descendants() {
    let own = getpid().as_raw_pid();
    loop {
        processes()
            .filter(|process| process.parent == own)
            .for_each(|child| kernel::kill(child.pid, libc::SIGKILL));
        if wait(WaitOptions::empty()).is_err() {
            return;
        }
    }
}

fn ends_task(signal: i32) -> bool {
    matches!(signal, libc::SIGINT | libc::SIGTERM | libc::SIGKILL)
}
