//! Network namespaces of sandboxes that have only a loopback interface.
//!
//! Creating and deleting one takes a third of the time of a short task, and most tasks never use
//! it. So a namespace that has carried no packet and has no socket is passed on to a later attempt
//! of the same user. A job has no privileges to change anything else in it.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;

use rustix::net::sockopt::set_socket_send_buffer_size;
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use shim::message::{receive_with_files, send_with_files};

use crate::kernel;

/// Limits the spare namespaces to about 80: the kernel doubles it, and charges 768 bytes for each.
const QUEUE_BYTES: usize = 32 << 10;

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
        if is_unused() {
            let namespace = File::open("/proc/self/ns/net")?;
            send_with_files(self.sender.as_fd(), &uid.to_le_bytes(), &[namespace.into()])?;
        }
        Ok(())
    }
}

/// True if the namespace of this process has no socket, and has carried no packet.
pub(crate) fn is_unused() -> bool {
    let read = |name| {
        // These files have no size, and would be read in small steps.
        let mut text = String::with_capacity(4 << 10);
        File::open(format!("/proc/self/net/{name}"))?
            .take(u64::MAX)
            .read_to_string(&mut text)
            .map(|_| text)
    };
    let (Ok(socket_counters), Ok(devices)) = (read("sockstat"), read("dev")) else {
        return false;
    };
    let mut devices = devices.lines().filter_map(|line| line.split_once(':'));
    socket_counters.starts_with("sockets: used 0\n")
        && devices.all(|(_, counters)| counters.split_whitespace().all(|count| count == "0"))
}
