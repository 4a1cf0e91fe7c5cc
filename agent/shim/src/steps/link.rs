//! Delivers each message once and in order, over any number of connections.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use rustix::event::PollFd;
use rustix::io::ioctl_fionbio;
use shim::message;
use shim::step::{Frame, Message};

use super::readiness::{self, Ready, readable, writable};

/// Tasks have to wait while this much of their output is not acknowledged.
const WINDOW_BYTES: usize = 1 << 20;

/// One end of the link between a client and a node.
#[derive(Default)]
pub(super) struct Link {
    /// For reading and for writing.
    connection: Option<[OwnedFd; 2]>,
    inbox: Vec<u8>,
    outbox: VecDeque<u8>,
    /// Encoded frames.
    unacknowledged: VecDeque<Vec<u8>>,
    unacknowledged_bytes: usize,
    acknowledged: u64,
    received: u64,
    /// Why the last connection could not be passed on.
    pub(super) obstacle: Option<String>,
}

impl Link {
    /// Replaces the connection.
    pub(super) fn attach(&mut self, connection: [OwnedFd; 2]) -> io::Result<()> {
        connection
            .iter()
            .try_for_each(|half| ioctl_fionbio(half, true))?;
        self.connection = Some(connection);
        self.inbox.clear();
        self.outbox = self.unacknowledged.iter().flatten().copied().collect();
        Ok(())
    }

    pub(super) fn attach_socket(&mut self, socket: UnixStream) -> io::Result<()> {
        self.attach([socket.try_clone()?.into(), socket.into()])
    }

    pub(super) fn is_attached(&self) -> bool {
        self.connection.is_some()
    }

    /// True until the other end has responded.
    pub(super) fn is_new(&self) -> bool {
        self.acknowledged == 0 && self.received == 0
    }

    pub(super) fn has_room(&self) -> bool {
        self.unacknowledged_bytes < WINDOW_BYTES
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.unacknowledged.is_empty()
    }

    pub(super) fn send(&mut self, message: Message) -> io::Result<()> {
        let number = self.acknowledged + self.unacknowledged.len() as u64;
        let frame = message::encode(&Frame::Message(number, message))?;
        self.outbox.extend(&frame);
        self.unacknowledged_bytes += frame.len();
        self.unacknowledged.push_back(frame);
        Ok(())
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = PollFd<'_>> {
        self.connection
            .iter()
            .flat_map(|[reader, writer]| {
                [
                    Some(readable(reader)),
                    (!self.outbox.is_empty()).then(|| writable(writer)),
                ]
            })
            .flatten()
    }

    /// Reads and writes what it can, and returns the new messages.
    pub(super) fn exchange(&mut self, ready: &Ready) -> io::Result<Vec<Message>> {
        if let Some([reader, _]) = &self.connection
            && ready.has(reader)
        {
            match readiness::read(reader) {
                Some(data) => self.inbox.extend(data),
                None => self.connection = None,
            }
        }
        let messages = self.decode()?;
        if let Some([_, writer]) = &self.connection
            && !self.outbox.is_empty()
        {
            // After an error, the other half may still have the reason.
            let written =
                readiness::write(writer, self.outbox.as_slices().0).unwrap_or(self.outbox.len());
            self.outbox.drain(..written);
        }
        Ok(messages)
    }

    fn decode(&mut self) -> io::Result<Vec<Message>> {
        let mut messages = Vec::new();
        let mut needs_ack = false;
        let mut rest = self.inbox.as_slice();
        while let Some((header, after)) = rest.split_first_chunk()
            && let Some((body, after)) = after.split_at_checked(message::body_length(*header)?)
        {
            rest = after;
            match message::decode(*header, body)? {
                Frame::Unavailable(reason) => self.obstacle = Some(reason),
                Frame::Refused(reason) => return Err(io::Error::other(reason)),
                Frame::Ack(count) => {
                    while self.acknowledged < count
                        && let Some(frame) = self.unacknowledged.pop_front()
                    {
                        self.unacknowledged_bytes -= frame.len();
                        self.acknowledged += 1;
                    }
                }
                Frame::Message(number, message) => {
                    needs_ack = true;
                    if number == self.received {
                        self.received += 1;
                        messages.push(message);
                    }
                }
            }
        }
        self.inbox.drain(..self.inbox.len() - rest.len());
        if needs_ack {
            self.outbox
                .extend(message::encode(&Frame::Ack(self.received))?);
        }
        Ok(messages)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn exchange(link: &mut Link) -> Vec<Message> {
        let ready = readiness::wait(link.sources().collect(), Some(Duration::ZERO)).unwrap();
        link.exchange(&ready).unwrap()
    }

    #[test]
    fn messages_arrive_once_although_connections_break_within_them() {
        let (mut sender, mut receiver) = (Link::default(), Link::default());
        let sent = Vec::from_iter((0..100).map(|byte| Message::Input(vec![byte; 30_000])));
        sent.iter()
            .for_each(|message| sender.send(message.clone()).unwrap());
        assert!(!sender.has_room());
        let mut received = Vec::new();
        for round in 0..300 {
            if round % 3 == 0 {
                let (one, other) = UnixStream::pair().unwrap();
                sender.attach_socket(one).unwrap();
                receiver.attach_socket(other).unwrap();
            }
            exchange(&mut sender);
            received.extend(exchange(&mut receiver));
        }
        assert!(received == sent && sender.is_delivered());
    }
}
