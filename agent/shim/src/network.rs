//! Network namespaces of sandboxes that have only a loopback interface.
//!
//! Creating and deleting one takes a third of the time of a short task, and most tasks never use
//! it. So a namespace that has carried no packet and has no socket is passed on to a later attempt
//! of the same user. A job has no privileges to change anything else in it.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixDatagram;

use rustix::net::sockopt::set_socket_send_buffer_size;
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use shim::message::{receive_with_files, send_with_files};

use crate::kernel;

/// Limits the spare namespaces to about 80: the kernel doubles it, and charges 768 bytes for each.
const QUEUE_BYTES: usize = 32 << 10;
/// More than the counters of a namespace with only a loopback interface.
const COUNTERS_BYTES: usize = 4 << 10;

/// Unused network namespaces, as messages in a socket that all shims of a fork server share.
pub(crate) struct SpareNetworks {
    sender: UnixDatagram,
    receiver: UnixDatagram,
}

impl SpareNetworks {
    pub(crate) fn new() -> io::Result<SpareNetworks> {
        let (sender, receiver) = UnixDatagram::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        set_socket_send_buffer_size(&sender, QUEUE_BYTES)?;
        Ok(SpareNetworks { sender, receiver })
    }

    /// Moves this process into a spare namespace of this user, or into a new one.
    pub(crate) fn enter(&self, uid: u32) -> io::Result<()> {
        let mut owner = [0; size_of::<u32>()];
        // A namespace that another user has left is closed, not entered.
        if let Ok((_, namespaces)) = receive_with_files(self.receiver.as_fd(), &mut owner)
            && let Some(namespace) = namespaces.first().filter(|_| owner == uid.to_le_bytes())
        {
            let kind = Some(LinkNameSpaceType::Network);
            return Ok(move_into_link_name_space(namespace.as_fd(), kind)?);
        }
        kernel::unshare(UnshareFlags::NEWNET)?;
        kernel::loopback_up()
    }

    /// Offers the namespace of this process, if it is unused, after the job has exited.
    pub(crate) fn offer(&self, uid: u32) -> io::Result<()> {
        if Counters::open()?.are_zero() {
            let namespace = File::open("/proc/self/ns/net")?;
            send_with_files(self.sender.as_fd(), &uid.to_le_bytes(), &[namespace.into()])?;
        }
        Ok(())
    }
}

/// The files with the sockets and the packets of a network namespace.
pub(crate) struct Counters {
    sockets: File,
    devices: File,
}

impl Counters {
    /// Opens those of this process.
    pub(crate) fn open() -> io::Result<Counters> {
        Ok(Counters {
            sockets: File::open("/proc/self/net/sockstat")?,
            devices: File::open("/proc/self/net/dev")?,
        })
    }

    /// True if the namespace has no socket, and has carried no packet.
    pub(crate) fn are_zero(&self) -> bool {
        let read = |file: &File| {
            let mut buffer = [0; COUNTERS_BYTES];
            let length = file.read_at(&mut buffer, 0).ok()?;
            String::from_utf8(buffer[..length].into()).ok()
        };
        let (Some(sockets), Some(devices)) = (read(&self.sockets), read(&self.devices)) else {
            return false;
        };
        let mut devices = devices.lines().filter_map(|line| line.split_once(':'));
        sockets.starts_with("sockets: used 0\n")
            && devices.all(|(_, counters)| counters.split_whitespace().all(|count| count == "0"))
    }
}
