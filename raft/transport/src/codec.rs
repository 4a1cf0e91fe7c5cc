//! Frame format: length (u32, little-endian), version byte, body.
//!
//! Pure code without I/O. No input makes it panic, and a frame above the size limit is rejected
//! before anything is allocated for it.

use bytes::{Buf, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use versioned::{DecodeError, NeedsVersion};

use crate::error::TransportError;

/// Bytes of the frame header: length and version.
const HEADER_BYTES: usize = 5;

/// An encoded message, or raw bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    /// The version of the body. Raw bytes have [`versioned::FIRST`].
    pub version: u8,
    /// The body.
    pub body: Bytes,
}

/// Splits a byte stream into frames.
#[derive(Debug)]
pub struct Decoder {
    buffer: BytesMut,
    limit: usize,
}

impl Decoder {
    /// Creates a decoder for frames with at most `limit` bytes of body.
    pub fn new(limit: usize) -> Decoder {
        Decoder {
            buffer: BytesMut::new(),
            limit,
        }
    }

    /// Changes the limit for all frames that were not returned yet.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Appends received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next complete frame, or `None` if more bytes are needed.
    ///
    /// # Errors
    /// [`TransportError::TooLarge`] or [`TransportError::Malformed`]. The stream is unusable after
    /// an error.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, TransportError> {
        let Some(header) = self.buffer.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let version = header[4];
        if !(versioned::FIRST..=versioned::NEWEST).contains(&version) {
            return Err(TransportError::Malformed("unknown version"));
        }
        if length > self.limit {
            return Err(TransportError::TooLarge {
                bytes: length,
                limit: self.limit,
            });
        }
        if self.buffer.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        let body = self.buffer.split_to(length).freeze();
        Ok(Some(Frame { version, body }))
    }

    /// Checks at the end of the stream that no partial frame is left.
    ///
    /// # Errors
    /// [`TransportError::Malformed`] if the stream ended inside a frame.
    pub fn finish(&self) -> Result<(), TransportError> {
        if self.buffer.is_empty() {
            Ok(())
        } else {
            Err(TransportError::Malformed("stream ended inside a frame"))
        }
    }
}

/// Encodes a frame with the given body.
///
/// # Errors
/// [`TransportError::TooLarge`] if the body is larger than `limit`.
pub fn frame(version: u8, body: &[u8], limit: usize) -> Result<Bytes, TransportError> {
    Ok([&header(version, body.len(), limit)?, body].concat().into())
}

/// What precedes a body of this many bytes.
pub(crate) fn header(
    version: u8,
    bytes: usize,
    limit: usize,
) -> Result<[u8; HEADER_BYTES], TransportError> {
    match u32::try_from(bytes) {
        Ok(length) if bytes <= limit => {
            let mut header = [version; HEADER_BYTES];
            header[..4].copy_from_slice(&length.to_le_bytes());
            Ok(header)
        }
        Ok(_) | Err(_) => Err(TransportError::TooLarge { bytes, limit }),
    }
}

/// Encodes a message for a peer that reads versions up to `supported`.
///
/// # Errors
/// [`TransportError::PeerOutdated`].
pub fn encode<T: Serialize>(supported: u8, message: &T) -> Result<Frame, TransportError> {
    let mut body = Vec::new();
    let version = versioned::encode_for(supported, message, &mut body)
        .map_err(|NeedsVersion(needed)| TransportError::PeerOutdated { needed, supported })?;
    let body = body.into();
    Ok(Frame { version, body })
}

/// Decodes the message of a frame.
///
/// # Errors
/// [`TransportError::Malformed`] if the body is not exactly one message.
pub fn decode<T: DeserializeOwned>(frame: &Frame) -> Result<T, TransportError> {
    versioned::decode(frame.version, &frame.body).map_err(|error| {
        TransportError::Malformed(match error {
            DecodeError::Newer(_) => "unknown version",
            DecodeError::TrailingBytes => "trailing bytes after the message",
            DecodeError::Truncated | DecodeError::Malformed => "cannot decode the message",
        })
    })
}
