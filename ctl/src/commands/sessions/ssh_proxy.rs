//! `ssh-proxy`: connects standard input and output to the SSH gateway of a head that responds, and
//! names the job as [`api_types::sessions::ssh`] describes.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};

use api_types::jobs::JobRef;
use api_types::sessions::ssh::{identification, target_line};
use reqwest::Url;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::enter;
use super::ssh_config::cluster_with_gateway;
use crate::args::ssh::SshProxy;
use crate::client::tunnel;
use crate::error::{self, CliError};
use crate::limits::SSH_GATEWAY_TIMEOUT;
use crate::output::{format, write_stdout};
use crate::parse::selector::parse_reference;
use crate::session::Session;

/// Size of the buffer of each direction.
const BUFFER_BYTES: usize = 64 << 10;

/// `goctl ssh-proxy`.
///
/// # Errors
/// Returns an error if the host name is not that of a job, or no gateway responds.
pub async fn run(session: &Session, args: &SshProxy) -> Result<(), CliError> {
    let id = parse_reference(args.host.split('.').next().unwrap_or_default());
    let id = id.map_err(|error| CliError::usage(error).hint("use a host such as 42.go"))?;
    let mut heads = cluster_with_gateway(session).await?.heads;
    // The gateway gives no reason. Other errors are ignored, because only the key must be valid.
    if let Err(error) = enter::check(session.client()?, id).await
        && matches!(
            error.kind,
            error::ErrorKind::Conflict | error::ErrorKind::NotFound
        )
    {
        return Err(error);
    }
    let responding = session.client()?.head();
    heads.sort_by_key(|head| head.url != responding);
    let mut failures = Vec::new();
    for address in heads.into_iter().filter_map(|head| head.ssh_addr) {
        let connecting = connect(&address, session.client()?.proxy(), id);
        let connected = tokio::time::timeout(SSH_GATEWAY_TIMEOUT, connecting).await;
        match connected.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
            Ok((stream, line)) => return relay(stream, &line),
            Err(error) => failures.push(format!("{}: {error}", format::sanitize(&address))),
        }
    }
    let message = format!("no SSH gateway responds: {}", failures.join("; "));
    Err(CliError::new(error::ErrorKind::Unreachable, message)
        .hint("check that the firewall allows the port, or use goctl exec"))
}

/// Names the job to a gateway. Returns the connection, and the line that was read from it.
async fn connect(
    address: &str,
    proxy: Option<&Url>,
    id: JobRef,
) -> io::Result<(TcpStream, String)> {
    let mut stream = tunnel::connect(address, proxy).await?;
    stream.set_nodelay(true)?;
    stream.write_all(target_line(id).as_bytes()).await?;
    let expected = format!("{}\r\n", identification(id));
    for byte in expected.bytes() {
        if stream.read_u8().await? != byte {
            return Err(io::Error::other(format!("not a gateway to job {id}")));
        }
    }
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    Ok((stream, expected))
}

/// Copies in both directions until the gateway closes the connection. The thread that reads
/// standard input ends with the process.
fn relay(stream: TcpStream, first_line: &str) -> Result<(), CliError> {
    write_stdout(first_line.as_bytes())?;
    let mut sender = stream.try_clone()?;
    std::thread::spawn(move || {
        // A failed connection also ends the other direction.
        let _ = copy(io::stdin(), |data| Ok(sender.write_all(data)?));
        let _ = sender.shutdown(Shutdown::Write);
    });
    copy(stream, write_stdout)
}

/// Unlike `io::copy`, it does not use `splice`, which locks a pipe while it waits for the socket.
fn copy(
    mut source: impl Read,
    mut write: impl FnMut(&[u8]) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        match source.read(&mut buffer)? {
            0 => return Ok(()),
            length => write(&buffer[..length])?,
        }
    }
}
