//! What a client sends on a channel, until the job reads it.
//!
//! `russh` has one queue per channel, for data and other messages, and extends the window as data
//! is taken from it. A job that does not read therefore stops only its own channel. But the window
//! does not limit other messages, such as the window adjustments for the job's output, and they can
//! only be removed together with the data before them. If there are too many, the queue is emptied
//! into a backlog, which gives the client one more window. A full backlog ends the channel.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use api_types::sessions::{ClientMessage, Signal, WindowSize};
use bytes::Bytes;
use russh::{ChannelMsg, ChannelReadHalf, Sig};
use tokio_util::sync::CancellationToken;

use crate::admission::pool::Permit;
use crate::limits::ssh::{BACKLOG_BYTES_MAX, QUEUED_MESSAGES_BYTES_MAX};

/// Memory that `russh` retains for a channel, besides its queue.
pub(super) const CHANNEL_BYTES: usize = 256;
/// Memory of a message in a queue, without its content.
const MESSAGE_BYTES: usize = size_of::<ChannelMsg>();
/// Size of a terminal whose client reports none.
const DEFAULT_SIZE: WindowSize = WindowSize {
    rows: 24,
    columns: 80,
};

/// The signals of RFC 4254.
pub(super) const SIGNALS: [(&str, Signal); 13] = [
    ("HUP", Signal::Hup),
    ("INT", Signal::Int),
    ("QUIT", Signal::Quit),
    ("ILL", Signal::Ill),
    ("ABRT", Signal::Abrt),
    ("FPE", Signal::Fpe),
    ("KILL", Signal::Kill),
    ("USR1", Signal::Usr1),
    ("SEGV", Signal::Segv),
    ("USR2", Signal::Usr2),
    ("PIPE", Signal::Pipe),
    ("ALRM", Signal::Alrm),
    ("TERM", Signal::Term),
];

/// Input for the session.
pub(super) enum Event {
    Data(Bytes),
    Control(ClientMessage),
}

/// The input of one channel.
pub(super) struct Input {
    queue: Mutex<Queue>,
    /// Cancelled when the backlog is full, or the user has no memory left for queues.
    pub(super) overflow: CancellationToken,
}

struct Queue {
    /// `None` once the input is closed.
    channel: Option<ChannelReadHalf>,
    /// Size of the messages other than data since `channel` was last empty.
    queued_bytes: usize,
    queued_bytes_peak: usize,
    /// Bytes of all data that `russh` has put into `channel`, and of that taken from it. Data may
    /// be taken before it is counted as received.
    received_bytes: u64,
    taken_bytes: u64,
    backlog: VecDeque<Event>,
    backlog_bytes: usize,
    /// Bytes of the queue and of the backlog.
    memory: Permit,
    reader: Waker,
}

impl Input {
    pub(super) fn new(channel: ChannelReadHalf, memory: Permit) -> Input {
        Input {
            queue: Mutex::new(Queue {
                channel: Some(channel),
                queued_bytes: 0,
                queued_bytes_peak: 0,
                received_bytes: 0,
                taken_bytes: 0,
                backlog: VecDeque::new(),
                backlog_bytes: 0,
                memory,
                reader: Waker::noop().clone(),
            }),
            overflow: CancellationToken::new(),
        }
    }

    /// Returns the next input, or `None` once the channel is closed.
    pub(super) async fn next(&self) -> Option<Event> {
        poll_fn(|context| {
            let mut queue = self.lock();
            queue.reader.clone_from(context.waker());
            let event = match queue.backlog.pop_front() {
                Some(event) => {
                    queue.backlog_bytes -= event.size();
                    Poll::Ready(Some(event))
                }
                None => queue.poll_channel(),
            };
            queue.reserve_memory();
            event
        })
        .await
    }

    /// Counts data that `russh` has queued.
    pub(super) fn count_data(&self, bytes: usize) {
        let mut queue = self.lock();
        if queue.channel.is_some() {
            queue.received_bytes += bytes as u64;
            self.close_if_full(queue);
        }
    }

    /// Counts a message other than data that `russh` has queued, with the size of its content.
    pub(super) fn count_message(&self, bytes: usize) {
        let mut queue = self.lock();
        if queue.channel.is_none() {
            return;
        }
        queue.queued_bytes += MESSAGE_BYTES + bytes;
        queue.queued_bytes_peak = queue.queued_bytes_peak.max(queue.queued_bytes);
        if queue.queued_bytes > QUEUED_MESSAGES_BYTES_MAX {
            while let Poll::Ready(Some(event)) = queue.poll_channel() {
                queue.backlog_bytes += event.size();
                queue.backlog.push_back(event);
            }
        }
        self.close_if_full(queue);
    }

    fn close_if_full(&self, mut queue: MutexGuard<'_, Queue>) {
        if queue.backlog_bytes > BACKLOG_BYTES_MAX || !queue.reserve_memory() {
            drop(queue);
            self.overflow.cancel();
            self.close();
        }
    }

    /// Discards present and future input.
    pub(super) fn close(&self) {
        let mut queue = self.lock();
        // `russh` keeps what is left in its queue.
        while let Poll::Ready(Some(_)) = queue.poll_channel() {}
        (queue.channel, queue.backlog, queue.backlog_bytes) = (None, VecDeque::new(), 0);
        queue.reserve_memory();
    }

    /// Returns the bytes that `russh` retains for the closed channel.
    pub(super) fn into_memory(self) -> Permit {
        self.queue
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .memory
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    /// Counts the memory against the user. Returns false if that exceeds a limit.
    fn reserve_memory(&mut self) -> bool {
        // The queue of `russh` grows by doubling, and never shrinks.
        let bytes = CHANNEL_BYTES + 2 * self.queued_bytes_peak + self.backlog_bytes;
        let data = self.received_bytes.saturating_sub(self.taken_bytes);
        usize::try_from(data).is_ok_and(|data| self.memory.resize(bytes + data).is_ok())
    }

    /// Takes the next input from the queue of `russh`, which wakes the reader if it is empty.
    fn poll_channel(&mut self) -> Poll<Option<Event>> {
        let Some(channel) = &mut self.channel else {
            return Poll::Ready(None);
        };
        loop {
            let polled = pin!(channel.wait()).poll(&mut Context::from_waker(&self.reader));
            if let Poll::Ready(Some(
                ChannelMsg::Data { data } | ChannelMsg::ExtendedData { data, .. },
            )) = &polled
            {
                self.taken_bytes += data.len() as u64;
            }
            match polled.map(|message| message.map(Event::of)) {
                Poll::Ready(Some(None)) => {}
                Poll::Ready(event) => return Poll::Ready(event.flatten()),
                Poll::Pending => {
                    self.queued_bytes = 0;
                    return Poll::Pending;
                }
            }
        }
    }
}

impl Event {
    /// Converts a message. `None` if it does not concern the session.
    fn of(message: ChannelMsg) -> Option<Event> {
        let control = match message {
            ChannelMsg::Data { data } => return Some(Event::Data(data)),
            ChannelMsg::Eof => ClientMessage::Eof,
            ChannelMsg::WindowChange {
                col_width,
                row_height,
                ..
            } => ClientMessage::Resize(window_size(col_width, row_height)),
            ChannelMsg::Signal { signal } => {
                let name = match signal {
                    Sig::Custom(name) => name,
                    // `russh` names the variants as the RFC does.
                    known => format!("{known:?}"),
                };
                let (_, signal) = SIGNALS.into_iter().find(|(known, _)| *known == name)?;
                ClientMessage::Signal { signal }
            }
            _ => return None,
        };
        Some(Event::Control(control))
    }

    fn size(&self) -> usize {
        match self {
            Event::Data(data) => MESSAGE_BYTES + data.len(),
            Event::Control(_) => MESSAGE_BYTES,
        }
    }
}

/// Converts the size of a terminal. Clients without a terminal send zeros.
pub(super) fn window_size(columns: u32, rows: u32) -> WindowSize {
    let convert = |size| u16::try_from(size).ok().filter(|size| *size > 0);
    WindowSize {
        rows: convert(rows).unwrap_or(DEFAULT_SIZE.rows),
        columns: convert(columns).unwrap_or(DEFAULT_SIZE.columns),
    }
}
