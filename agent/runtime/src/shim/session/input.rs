//! The input of a job session.

use shim::request::Request;
use tokio::sync::Notify;
use transport::duplex;
use transport::message::JobInput;

use super::descriptor::{Descriptor, Kind};
use crate::shim::Connection;

/// Where input goes.
#[derive(Debug)]
pub(super) struct Input {
    /// `None` if data is discarded.
    target: Option<Descriptor>,
    /// The connection that has started the process, if there is one.
    signals: Option<Connection>,
}

impl Input {
    pub(super) fn new(target: Option<Descriptor>, signals: Option<Connection>) -> Input {
        Input { target, signals }
    }

    pub(super) fn is_terminal(&self) -> bool {
        let target = self.target.as_ref();
        target.is_some_and(|target| target.kind == Kind::Terminal)
    }

    /// Copies input until the head closes the stream. Notifies `closed` when data is no longer
    /// accepted. Errors are not reported, because the output shows how the session ends.
    pub(super) async fn copy(
        mut self,
        input: &mut duplex::Receiver<JobInput>,
        closed: &Notify,
        count: impl Fn(&[u8]),
    ) {
        while let Some(message) = input.receive().await {
            if let JobInput::Data(data) = &message {
                count(&data.0);
            }
            if !self.handle(message).await {
                self.target = None;
                closed.notify_one();
            }
        }
    }

    /// Returns false if the target must be closed.
    async fn handle(&mut self, message: JobInput) -> bool {
        let target = self.target.as_ref();
        match (message, target.map(|target| (target, target.kind))) {
            (JobInput::Data(data), Some((target, _))) => {
                return target.write_all(&data.0).await.is_ok();
            }
            (JobInput::Eof, Some((_, Kind::Pipe))) => return false,
            (JobInput::Eof, Some((socket, Kind::Socket))) => {
                let _ = socket.shut_down();
                return false;
            }
            (JobInput::Resize(size), Some((terminal, Kind::Terminal))) => {
                let _ = terminal.resize(size);
            }
            (JobInput::Signal(number), _) => {
                if let Some(connection) = &mut self.signals {
                    let _ = connection.send(&Request::Signal(number.into()), &[]).await;
                }
            }
            (JobInput::Data(_) | JobInput::Eof | JobInput::Resize(_), _) => {}
        }
        true
    }
}
