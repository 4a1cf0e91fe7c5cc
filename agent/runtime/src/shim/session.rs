//! Job sessions: copies data between a head and the descriptors that a shim has passed.

mod descriptor;
mod input;
mod output;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::time::Duration;

use agent_core::runtime_error::{RuntimeError, first_line};
use shim::request::{self, Exec, Request};
use tokio::net::{TcpSocket, UnixStream};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use transport::duplex;
use transport::message::{JobInput, JobOutput, JobSessionResponse, Program, WindowSize};

use super::{Connection, Shim};
use descriptor::{Descriptor, Kind};
use input::Input;
use output::Source;

pub use output::Log;

/// Timeout for connecting to a port, which expires if its backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// An open job session. Dropping it closes its descriptors, and sends SIGHUP to its process.
#[derive(Debug)]
pub struct Session {
    /// Ends with the attempt.
    connection: Connection,
    input: Input,
    source: Source,
}

impl Shim {
    /// Starts a process in the attempt.
    ///
    /// # Errors
    /// The response for the head.
    pub async fn exec(
        &self,
        program: Program,
        env: Vec<(String, String)>,
        terminal: Option<WindowSize>,
    ) -> Result<Session, JobSessionResponse> {
        let exec = Exec {
            program: match program {
                Program::Argv(argv) => request::Program::Argv(argv),
                Program::Shell => request::Program::Shell,
                Program::CommandLine(line) => request::Program::CommandLine(line),
                Program::Sftp => request::Program::Sftp,
                Program::Step => request::Program::Step,
            },
            env,
            terminal: terminal
                .map(|WindowSize { rows, columns }| request::WindowSize { rows, columns }),
        };
        let (connection, files) = self.open_session(&Request::Exec(exec)).await?;
        let session = || {
            let (stdin, outputs) = if terminal.is_some() {
                let [master] = Descriptor::all(files, Kind::Terminal)?;
                (master.clone(), vec![master])
            } else {
                let [stdin, stdout, stderr] = Descriptor::all(files, Kind::Pipe)?;
                (stdin, vec![stdout, stderr])
            };
            let (connection, signals) = duplicate(connection)?;
            Ok(Session {
                connection,
                input: Input::new(Some(stdin), Some(signals)),
                source: Source::Process(outputs),
            })
        };
        session().map_err(|error| failed("cannot use the streams of the process", &error))
    }

    /// Attaches to the job. `logs` are its standard output and error.
    ///
    /// # Errors
    /// The response for the head.
    pub async fn attach(&self, logs: [Log; 2]) -> Result<Session, JobSessionResponse> {
        let (connection, files) = self.open_session(&Request::Attach).await?;
        let master = files.into_iter().next();
        let master = master.map(|master| Descriptor::new(master, Kind::Terminal));
        let master = master.transpose();
        let master = master.map_err(|error| failed("cannot use the job's terminal", &error))?;
        Ok(Session {
            connection,
            input: Input::new(master, None),
            source: Source::Logs(Box::new(logs)),
        })
    }

    /// Connects to a port of the attempt at `127.0.0.1`, or else at `::1`.
    ///
    /// # Errors
    /// The response for the head.
    pub async fn forward(&self, port: u16) -> Result<Session, JobSessionResponse> {
        match self.forward_to(Ipv4Addr::LOCALHOST.into(), port).await {
            Err(ipv4 @ JobSessionResponse::Failed(_)) => {
                let ipv6 = self.forward_to(Ipv6Addr::LOCALHOST.into(), port).await;
                ipv6.map_err(|_| ipv4)
            }
            result => result,
        }
    }

    async fn forward_to(&self, address: IpAddr, port: u16) -> Result<Session, JobSessionResponse> {
        let ipv6 = address.is_ipv6();
        let (connection, files) = self.open_session(&Request::Socket { ipv6 }).await?;
        let connect = async {
            let socket = files.into_iter().next().ok_or(io::ErrorKind::InvalidData)?;
            Kind::Socket.prepare(&socket)?;
            let socket = TcpSocket::from_std_stream(socket.into());
            let stream = timeout(CONNECT_TIMEOUT, socket.connect((address, port).into())).await??;
            stream.set_nodelay(true)?;
            Descriptor::new(stream.into_std()?.into(), Kind::Socket)
        };
        let context = format!("cannot connect to port {port} of the job");
        let socket = connect.await.map_err(|error| failed(&context, &error))?;
        Ok(Session {
            connection,
            input: Input::new(Some(socket.clone()), None),
            source: Source::Socket(socket),
        })
    }

    async fn open_session(
        &self,
        request: &Request,
    ) -> Result<(Connection, Vec<OwnedFd>), JobSessionResponse> {
        self.request(request).await.map_err(|error| {
            let is_alive = matches!(self.status(), Ok(Some(it)) if it.state.is_alive());
            match error {
                _ if !is_alive => JobSessionResponse::NotRunning,
                RuntimeError::InvalidRequest { reason } => {
                    JobSessionResponse::Failed(first_line(&reason))
                }
                _ => JobSessionResponse::Failed(
                    "the job does not respond: it may be suspended or overloaded".into(),
                ),
            }
        })
    }
}

impl Session {
    /// The response that tells the head that the session is open.
    pub fn response(&self) -> JobSessionResponse {
        JobSessionResponse::Opened {
            terminal: self.input.is_terminal(),
            offsets: self.source.offsets(),
        }
    }

    /// Copies input and output until the head closes the stream. `count` sees the input.
    pub async fn run(
        self,
        mut input: duplex::Receiver<JobInput>,
        output: mpsc::Sender<JobOutput>,
        count: impl Fn(&[u8]),
    ) {
        let input_closed = Notify::new();
        let end = tokio::select! {
            end = self.source.copy(self.connection, &output, &input_closed) => end,
            () = self.input.copy(&mut input, &input_closed, count) => return,
            () = output.closed() => return,
        };
        // The head closes the stream when it has consumed the end. Until then, input is discarded.
        let discard = async { while input.receive().await.is_some() {} };
        let _ = tokio::join!(output.send(JobOutput::End(end)), discard);
    }
}

/// Returns two handles of a connection, so that one can send while the other receives.
fn duplicate(connection: Connection) -> io::Result<(Connection, Connection)> {
    let first = connection.0.into_std()?;
    let second = UnixStream::from_std(first.try_clone()?)?;
    Ok((Connection(UnixStream::from_std(first)?), Connection(second)))
}

fn failed(context: &str, error: &io::Error) -> JobSessionResponse {
    JobSessionResponse::Failed(format!("{context}: {error}"))
}
