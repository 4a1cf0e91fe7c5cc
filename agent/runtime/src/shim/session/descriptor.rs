//! Descriptors from a shim. It may have only the job's privileges, so their types are checked: the
//! agent must not write to a file, or connect a Unix socket, on its behalf.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::sync::Arc;

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::fs::{FileType, fstat, makedev};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::{Shutdown, ipproto, sockopt};
use rustix::termios::{Winsize, tcsetwinsize};
use tokio::io::unix::AsyncFd;
use transport::limits::CHUNK_BYTES_MAX;
use transport::message::WindowSize;

/// Major and minor number of `/dev/ptmx`, which every master of a terminal has.
const PTMX: (u32, u32) = (5, 2);

/// The type of a descriptor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Pipe,
    /// The master of a pseudoterminal.
    Terminal,
    /// A TCP socket.
    Socket,
}

/// A non-blocking descriptor of a known type. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Descriptor {
    file: Arc<AsyncFd<OwnedFd>>,
    pub(super) kind: Kind,
}

impl Kind {
    /// Checks that the descriptor has this type, and makes it non-blocking.
    pub(super) fn prepare(self, file: &OwnedFd) -> io::Result<()> {
        let stat = fstat(file)?;
        let file_type = FileType::from_raw_mode(stat.st_mode);
        let is_expected = match self {
            Kind::Pipe => file_type == FileType::Fifo,
            Kind::Terminal => {
                file_type == FileType::CharacterDevice && stat.st_rdev == makedev(PTMX.0, PTMX.1)
            }
            Kind::Socket => sockopt::socket_protocol(file) == Ok(Some(ipproto::TCP)),
        };
        if !is_expected {
            return Err(unexpected());
        }
        Ok(ioctl_fionbio(file, true)?)
    }
}

impl Descriptor {
    pub(super) fn new(file: OwnedFd, kind: Kind) -> io::Result<Descriptor> {
        kind.prepare(&file)?;
        let file = Arc::new(crate::kernel::register_async(file)?);
        Ok(Descriptor { file, kind })
    }

    /// Checks that there are `N` descriptors of this type.
    pub(super) fn all<const N: usize>(
        files: Vec<OwnedFd>,
        kind: Kind,
    ) -> io::Result<[Descriptor; N]> {
        let all = files.into_iter().map(|file| Descriptor::new(file, kind));
        let all = all.collect::<io::Result<Vec<_>>>()?;
        all.try_into().map_err(|_| unexpected())
    }

    /// Reads a chunk, which is empty at the end. A terminal ends with an error. Cancel safe.
    pub(super) async fn read(&self) -> io::Result<Bytes> {
        loop {
            let mut ready = self.file.readable().await?;
            match self.try_read() {
                // A hangup stays ready, so waiting again would spin.
                Err(Errno::AGAIN) if !ready.ready().is_read_closed() => ready.clear_ready(),
                result => return Ok(result?),
            }
        }
    }

    /// Like [`Descriptor::read`], but fails instead of waiting.
    pub(super) fn try_read(&self) -> Result<Bytes, Errno> {
        let mut buffer = Vec::with_capacity(CHUNK_BYTES_MAX);
        rustix::io::read(self.file.get_ref(), spare_capacity(&mut buffer))?;
        Ok(buffer.into())
    }

    pub(super) async fn write_all(&self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let mut ready = self.file.writable().await?;
            match rustix::io::write(self.file.get_ref(), data) {
                Err(Errno::AGAIN) if !ready.ready().is_write_closed() => ready.clear_ready(),
                result => data = &data[result?..],
            }
        }
        Ok(())
    }

    /// Shuts down the sending direction of a socket.
    pub(super) fn shut_down(&self) -> io::Result<()> {
        Ok(rustix::net::shutdown(self.file.get_ref(), Shutdown::Write)?)
    }

    /// Sets the size of a terminal. The kernel sends SIGWINCH.
    pub(super) fn resize(&self, size: WindowSize) -> io::Result<()> {
        let size = Winsize {
            ws_row: size.rows,
            ws_col: size.columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        Ok(tcsetwinsize(self.file.get_ref(), size)?)
    }
}

fn unexpected() -> io::Error {
    let reason = "the shim has sent unexpected file descriptors";
    io::Error::new(ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::fs::File;
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::UnixStream;

    use rustix::pty::{OpenptFlags, openpt};

    use super::*;

    #[test]
    fn each_kind_accepts_only_its_own_descriptors() {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let files: [(OwnedFd, Option<Kind>); 7] = [
            (io::pipe().unwrap().0.into(), Some(Kind::Pipe)),
            (master, Some(Kind::Terminal)),
            (tcp.into(), Some(Kind::Socket)),
            (UdpSocket::bind("127.0.0.1:0").unwrap().into(), None),
            (UnixStream::pair().unwrap().0.into(), None),
            (File::open("/dev/null").unwrap().into(), None),
            (tempfile::tempfile().unwrap().into(), None),
        ];
        for (file, expected) in &files {
            for kind in [Kind::Pipe, Kind::Terminal, Kind::Socket] {
                let is_accepted = kind.prepare(file).is_ok();
                assert_eq!(is_accepted, *expected == Some(kind), "{file:?} {kind:?}");
            }
        }
    }
}
