//! The UDP socket of a simulated worker. With its own sockets, quinn reserves 3 MB of receive
//! buffers for each endpoint.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::task::{Context, Poll, ready};

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use transport::Datagrams;

#[derive(Debug)]
pub(super) struct Socket {
    socket: AsyncFd<UdpSocket>,
    addr: SocketAddr,
}

impl Socket {
    #[allow(deprecated, reason = "sound with a socket that owns its descriptor")]
    pub(super) fn bind(ip: Ipv4Addr) -> io::Result<Socket> {
        let socket = UdpSocket::bind((ip, 0))?;
        socket.set_nonblocking(true)?;
        Ok(Socket {
            addr: socket.local_addr()?,
            // Not also writable: that would be one more event for each datagram sent.
            socket: AsyncFd::with_interest(socket, Interest::READABLE)?,
        })
    }
}

impl Datagrams for Socket {
    fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    fn send(&self, to: SocketAddr, bytes: &[u8]) {
        // QUIC retransmits what does not fit into the send buffer.
        let _ = self.socket.get_ref().send_to(bytes, to);
    }

    fn poll_receive(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        loop {
            let mut readable = ready!(self.socket.poll_read_ready(cx))?;
            if let Ok(result) = readable.try_io(|socket| socket.get_ref().recv_from(buffer)) {
                return Poll::Ready(result);
            }
        }
    }
}
