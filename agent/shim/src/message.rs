//! Messages on a Unix stream socket: three bytes of length, the version counted from 0, and a
//! [`versioned`] body. File descriptors are attached to the first byte.
//!
//! A shim closes a connection on which it receives a newer version, and its job continues.

use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Size of the length and the version before each message.
pub const HEADER_BYTES: usize = 4;
/// Maximum size of a message. More than the kernel allows for arguments and environment.
const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// Maximum number of descriptors of a message.
const FILES_MAX: usize = 8;

/// Sends a message with descriptors. Blocks.
///
/// # Errors
/// If the peer has closed the connection, or does not read within the socket's timeout.
pub fn send<T: Serialize>(mut to: &UnixStream, message: &T, files: &[OwnedFd]) -> io::Result<()> {
    let frame = encode(message)?;
    let sent = send_with_files(to.as_fd(), &frame, files)?;
    to.write_all(&frame[sent..])
}

/// Receives a message and its descriptors. Blocks.
///
/// # Errors
/// [`ErrorKind::UnexpectedEof`] if the peer has closed the connection; [`ErrorKind::InvalidData`].
pub fn receive<T: DeserializeOwned>(mut from: &UnixStream) -> io::Result<(T, Vec<OwnedFd>)> {
    let mut header = [0; HEADER_BYTES];
    let (received, files) = receive_with_files(from.as_fd(), &mut header)?;
    from.read_exact(&mut header[received..])?;
    let mut body = vec![0; body_length(header)?];
    from.read_exact(&mut body)?;
    Ok((decode(header, &body)?, files))
}

/// Encodes a message with its header.
///
/// # Errors
/// If it is too large.
pub fn encode<T: Serialize>(message: &T) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; HEADER_BYTES];
    let version = versioned::encode(message, &mut frame);
    let [low, middle, high, ..] = check_length(frame.len() - HEADER_BYTES)?.to_le_bytes();
    frame[..HEADER_BYTES].copy_from_slice(&[low, middle, high, version - versioned::FIRST]);
    Ok(frame)
}

/// The size of the body that follows a header.
///
/// # Errors
/// [`ErrorKind::InvalidData`] if it is too large.
pub fn body_length(header: [u8; HEADER_BYTES]) -> io::Result<usize> {
    let [low, middle, high, _] = header;
    check_length(u32::from_le_bytes([low, middle, high, 0]) as usize)
}

fn check_length(length: usize) -> io::Result<usize> {
    if length > MESSAGE_BYTES_MAX {
        let reason = format!("message of {length} bytes exceeds {MESSAGE_BYTES_MAX}");
        return Err(io::Error::new(ErrorKind::InvalidData, reason));
    }
    Ok(length)
}

/// Decodes the body of a message.
///
/// # Errors
/// [`ErrorKind::InvalidData`].
pub fn decode<T: DeserializeOwned>(header: [u8; HEADER_BYTES], body: &[u8]) -> io::Result<T> {
    let version = header[3].saturating_add(versioned::FIRST);
    versioned::decode(version, body).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

/// Sends bytes and descriptors with one system call. Returns how many bytes were sent.
///
/// # Errors
/// Those of sendmsg(2).
pub fn send_with_files(to: BorrowedFd<'_>, bytes: &[u8], files: &[OwnedFd]) -> io::Result<usize> {
    let files: Vec<BorrowedFd<'_>> = files.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !control.push(SendAncillaryMessage::ScmRights(&files)) {
        return Err(io::Error::other("too many file descriptors"));
    }
    let bytes = [IoSlice::new(bytes)];
    Ok(sendmsg(to, &bytes, &mut control, SendFlags::NOSIGNAL)?)
}

/// Receives bytes and descriptors with one system call. Returns how many bytes were received.
///
/// # Errors
/// Those of recvmsg(2).
pub fn receive_with_files(
    from: BorrowedFd<'_>,
    bytes: &mut [u8],
) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut bytes = [IoSliceMut::new(bytes)];
    let received = recvmsg(from, &mut bytes, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let mut files = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            files.extend(rights);
        }
    }
    Ok((received.bytes, files))
}
