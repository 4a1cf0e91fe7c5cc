//! The process of a job session that passes its connection to the [`super::node`] of a step, which
//! it starts if necessary.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};

use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};
use shim::message;
use shim::step::{ABORT_SIGNAL, Frame, Hello};

use super::link::Link;
use super::node;
use super::readiness::{readable, wait};
use crate::{FAILED, kernel};

/// Exits when the connection or the step has ended.
pub(crate) fn run() -> io::Result<u8> {
    let signals = kernel::Signals::block_all()?;
    let mut node = match connect(receive_hello()?) {
        Ok(node) => node,
        Err(error) => {
            let frame = Frame::Refused(format!("the step is lost: {error}"));
            io::stdout().write_all(&message::encode(&frame)?)?;
            return io::stdout().flush().map(|()| FAILED);
        }
    };
    message::send(
        &node,
        &(),
        &[
            io::stdin().as_fd().try_clone_to_owned()?,
            io::stdout().as_fd().try_clone_to_owned()?,
        ],
    )?;
    loop {
        let ready = wait(vec![readable(&signals), readable(&node)], None)?;
        if ready.has(&node) {
            return Ok(0);
        }
        if ready.has(&signals) && signals.next()?.number == i32::from(ABORT_SIGNAL) {
            node.write_all(&[0])?;
        }
    }
}

/// Reads no further, which `io::stdin` would.
fn receive_hello() -> io::Result<Hello> {
    let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut header = [0; message::HEADER_BYTES];
    input.read_exact(&mut header)?;
    let mut body = vec![0; message::body_length(header)?];
    input.read_exact(&mut body)?;
    message::decode(header, &body)
}

fn connect(hello: Hello) -> io::Result<UnixStream> {
    let path = &format!("/dev/shm/.step-{:x}", hello.id);
    if hello.is_new && !fs::exists(path)? {
        let listener = UnixListener::bind(path)?;
        kernel::fork(move || {
            let served = detach().and_then(|()| node::run(Link::default(), Some(listener)));
            // After an error, the dead socket keeps the step from starting again.
            served
                .and_then(|()| fs::remove_file(path))
                .map_or(FAILED, |()| 0)
        })?;
    }
    UnixStream::connect(path)
}

fn detach() -> io::Result<()> {
    rustix::process::setsid()?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    Ok(dup2_stdin(&null)
        .and(dup2_stdout(&null))
        .and(dup2_stderr(&null))?)
}
