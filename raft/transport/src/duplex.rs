//! Messages in both directions of a stream, with credit-based flow control.
//!
//! Each side may have [`DUPLEX_WINDOW_FRAMES`] messages that the other has not consumed. A task
//! reads the stream at all times, so a stalled consumer occupies none of the connection's window
//! and does not block the other direction.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::endpoint::{FrameReceiver, FrameSender, Stream};
use crate::error::TransportError;
use crate::limits::{DUPLEX_FRAME_MAX, DUPLEX_WINDOW_FRAMES};

/// A frame of a duplex stream.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Frame<T> {
    /// A message, which costs one credit.
    Message(T),
    /// A message was consumed: returns one credit.
    Credit,
}

/// The receiving half. Dropping it resets the stream, and messages in flight are lost: the side
/// that sends the last message waits until the other one drops its receiver.
pub struct Receiver<T> {
    inbox: mpsc::Receiver<T>,
    consumed: mpsc::Sender<()>,
    _driver: JoinSet<()>,
}

/// Splits a stream. The sender waits for credit, and is closed when the stream has ended.
pub fn split<Out, In>(stream: Stream) -> (mpsc::Sender<Out>, Receiver<In>)
where
    Out: Serialize + Send + Sync + 'static,
    In: DeserializeOwned + Send + 'static,
{
    let (sender, outbox) = mpsc::channel(1);
    let (received, inbox) = mpsc::channel(DUPLEX_WINDOW_FRAMES);
    let (consumed, to_return) = mpsc::channel(DUPLEX_WINDOW_FRAMES);
    let mut driver = JoinSet::new();
    driver.spawn(async move {
        let credit = Semaphore::new(DUPLEX_WINDOW_FRAMES);
        let result = tokio::select! {
            result = read(stream.receiver, received, &credit) => result,
            result = write(stream.sender, outbox, to_return, &credit) => result,
        };
        if let Err(error) = result {
            tracing::trace!(%error, "duplex stream ended");
        }
    });
    let receiver = Receiver {
        inbox,
        consumed,
        _driver: driver,
    };
    (sender, receiver)
}

impl<T> Receiver<T> {
    /// Receives the next message. `None` if the peer has left, has violated the flow control, or
    /// is disconnected. Cancel safe.
    pub async fn receive(&mut self) -> Option<T> {
        let message = self.inbox.recv().await?;
        // The channel holds a whole window, so this fails only after the end of the stream.
        let _ = self.consumed.try_send(());
        Some(message)
    }
}

async fn read<T: DeserializeOwned>(
    mut receiver: FrameReceiver,
    inbox: mpsc::Sender<T>,
    credit: &Semaphore,
) -> Result<(), TransportError> {
    receiver.set_limit(DUPLEX_FRAME_MAX);
    while let Some(frame) = receiver.receive().await? {
        let is_allowed = match frame {
            Frame::Message(message) => inbox.try_send(message).is_ok(),
            Frame::Credit => {
                credit.add_permits(1);
                credit.available_permits() <= DUPLEX_WINDOW_FRAMES
            }
        };
        if !is_allowed {
            return Err(TransportError::Malformed("flow control was violated"));
        }
    }
    Ok(())
}

async fn write<T: Serialize>(
    mut sender: FrameSender,
    mut outbox: mpsc::Receiver<T>,
    mut consumed: mpsc::Receiver<()>,
    credit: &Semaphore,
) -> Result<(), TransportError> {
    loop {
        let next = async {
            let permit = credit.acquire().await.ok()?;
            let message = outbox.recv().await?;
            permit.forget();
            Some(message)
        };
        let frame = tokio::select! {
            Some(()) = consumed.recv() => Frame::Credit,
            Some(message) = next => Frame::Message(message),
            else => return Ok(()),
        };
        sender.send(&frame).await?;
    }
}
