//! Frames on a bidirectional stream of a connection.
//!
//! The receiver can tell the end of a stream from an abort: only [`FrameSender::finish`] ends it.
//! Dropping the sender before that resets the stream.

use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Connection;
use crate::authz::Authorize;
use crate::codec::{self, Decoder, Frame};
use crate::error::TransportError;

/// Stream error code of a sender that was dropped before it finished.
const RESET: u32 = 1;
/// Close reason of a connection whose peer sent a message that its role may not send.
const PERMISSION_DENIED: &str = "the peer is not allowed to send this message";

/// A bidirectional stream of frames.
pub struct Stream {
    /// Sends frames to the peer.
    pub sender: FrameSender,
    /// Receives frames from the peer.
    pub receiver: FrameReceiver,
}

/// The sending half of a stream.
///
/// Dropping it without [`FrameSender::finish`] resets the stream: the peer gets an error instead of
/// the end, and may not receive the last frames.
pub struct FrameSender {
    quic: quinn::SendStream,
    connection: Connection,
    limit: usize,
    finished: bool,
    _open: Arc<()>,
}

/// The receiving half of a stream. Dropping it tells the peer to stop sending.
pub struct FrameReceiver {
    quic: quinn::RecvStream,
    connection: Connection,
    decoder: Decoder,
    _open: Arc<()>,
}

impl Stream {
    pub(super) fn new(
        connection: &Connection,
        send: quinn::SendStream,
        receive: quinn::RecvStream,
    ) -> Stream {
        let limit = connection.protocol().frame_max();
        Stream {
            sender: FrameSender {
                quic: send,
                connection: connection.clone(),
                limit,
                finished: false,
                _open: connection.0.streams.clone(),
            },
            receiver: FrameReceiver {
                quic: receive,
                connection: connection.clone(),
                decoder: Decoder::new(limit),
                _open: connection.0.streams.clone(),
            },
        }
    }
}

impl FrameSender {
    /// Sends a message. Waits while the flow control window is full. Not cancel safe: if the future
    /// is dropped, part of the frame may be sent, and the sender is unusable.
    ///
    /// # Errors
    /// [`TransportError::TooLarge`] or [`TransportError::PeerOutdated`] if nothing was sent;
    /// otherwise as [`Connection::closed`].
    pub async fn send<T: Serialize>(&mut self, message: &T) -> Result<(), TransportError> {
        let frame = codec::encode(self.version(), message)?;
        self.send_frame(frame.version, &frame.body).await
    }

    /// See [`Connection::version`].
    pub fn version(&self) -> u8 {
        self.connection.version()
    }

    /// Sends a frame with the given body. Otherwise as [`FrameSender::send`].
    ///
    /// # Errors
    /// As [`FrameSender::send`].
    pub async fn send_bytes(&mut self, body: &[u8]) -> Result<(), TransportError> {
        self.send_frame(versioned::FIRST, body).await
    }

    /// As [`FrameSender::send_bytes`], without a copy of the body.
    ///
    /// # Errors
    /// As [`FrameSender::send`].
    pub async fn send_owned(&mut self, body: Bytes) -> Result<(), TransportError> {
        let header = codec::header(versioned::FIRST, body.len(), self.limit)?;
        self.write(&mut [Bytes::copy_from_slice(&header), body])
            .await
    }

    async fn send_frame(&mut self, version: u8, body: &[u8]) -> Result<(), TransportError> {
        let frame = codec::frame(version, body, self.limit)?;
        self.write(&mut [frame]).await
    }

    async fn write(&mut self, chunks: &mut [Bytes]) -> Result<(), TransportError> {
        let written = self.quic.write_all_chunks(chunks).await;
        written.map_err(|error| match error {
            quinn::WriteError::ConnectionLost(error) => self.connection.close_error(error),
            quinn::WriteError::Stopped(_) => {
                TransportError::Closed("the peer stopped reading".into())
            }
            quinn::WriteError::ClosedStream | quinn::WriteError::ZeroRttRejected => {
                TransportError::Closed("the stream is already finished".into())
            }
        })
    }

    /// Ends the stream after the frames sent so far.
    ///
    /// # Errors
    /// [`TransportError::Closed`] if the peer stopped reading or the stream is already finished.
    pub fn finish(&mut self) -> Result<(), TransportError> {
        self.finished = true;
        let finished = self.quic.finish();
        finished.map_err(|error| TransportError::Closed(error.to_string()))
    }

    /// Waits until the peer stops reading, has received everything after [`FrameSender::finish`],
    /// or is disconnected.
    pub async fn stopped(&mut self) {
        // The caller does not distinguish the three outcomes.
        let _ = self.quic.stopped().await;
    }

    /// Sets the priority. Streams with a higher number are sent first; the default is 0.
    ///
    /// # Errors
    /// [`TransportError::Closed`] if the stream is closed.
    pub fn set_priority(&mut self, priority: i32) -> Result<(), TransportError> {
        let set = self.quic.set_priority(priority);
        set.map_err(|error| TransportError::Closed(error.to_string()))
    }
}

impl Drop for FrameSender {
    fn drop(&mut self) {
        if !self.finished {
            // An error means that the stream is already closed.
            let _ = self.quic.reset(RESET.into());
        }
    }
}

impl FrameReceiver {
    /// Sets the maximum bytes of the following frames. A larger one is rejected at its header.
    pub fn set_limit(&mut self, limit: usize) {
        self.decoder.set_limit(limit);
    }

    /// Receives the next message and checks that the peer may send it. `None` when the peer has
    /// finished. Otherwise as [`FrameReceiver::receive`].
    ///
    /// # Errors
    /// [`TransportError::Forbidden`] if the peer's role may not send the message
    /// ([`crate::authz`]): the connection is closed. Otherwise as [`FrameReceiver::receive`].
    pub async fn receive_authorized<T: DeserializeOwned + Authorize>(
        &mut self,
    ) -> Result<Option<T>, TransportError> {
        let message = self.receive::<T>().await?;
        let peer = (self.connection.protocol(), self.connection.peer_role());
        let allowed = |message: &T| (message.protocol(), message.sender()) == peer;
        if !message.as_ref().is_none_or(allowed) {
            self.connection.forbid(PERMISSION_DENIED);
            return Err(TransportError::Forbidden(PERMISSION_DENIED.into()));
        }
        Ok(message)
    }

    /// Receives the next message without an authorization check: a response, or a message that
    /// follows an authorized one. `None` when the peer has finished. Cancel safe.
    ///
    /// # Errors
    /// [`TransportError::Malformed`], [`TransportError::TooLarge`]: the stream is unusable.
    /// [`TransportError::Closed`] if the peer reset the stream. Otherwise as
    /// [`Connection::closed`].
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<Option<T>, TransportError> {
        match self.receive_frame().await? {
            Some(frame) => codec::decode(&frame).map(Some),
            None => Ok(None),
        }
    }

    /// Receives the body of the next frame. Otherwise as [`FrameReceiver::receive`].
    ///
    /// # Errors
    /// As [`FrameReceiver::receive`].
    pub async fn receive_bytes(&mut self) -> Result<Option<Bytes>, TransportError> {
        Ok(self.receive_frame().await?.map(|frame| frame.body))
    }

    async fn receive_frame(&mut self) -> Result<Option<Frame>, TransportError> {
        loop {
            if let Some(frame) = self.decoder.next_frame()? {
                return Ok(Some(frame));
            }
            let read = self.quic.read_chunk(usize::MAX, true).await;
            match read.map_err(|error| self.read_error(error))? {
                Some(chunk) => self.decoder.push(&chunk.bytes),
                None => return self.decoder.finish().map(|()| None),
            }
        }
    }

    fn read_error(&self, error: quinn::ReadError) -> TransportError {
        match error {
            quinn::ReadError::ConnectionLost(error) => self.connection.close_error(error),
            quinn::ReadError::Reset(_) => {
                TransportError::Closed("the peer reset the stream".into())
            }
            quinn::ReadError::ClosedStream
            | quinn::ReadError::IllegalOrderedRead
            | quinn::ReadError::ZeroRttRejected => TransportError::Closed(error.to_string()),
        }
    }
}
