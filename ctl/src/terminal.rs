//! Connects the standard streams and the terminal of goctl to a session in a job.

pub mod detach_keys;
mod signals;

use std::io::{self, Read};

use api_types::sessions::terminal::{DEFAULT_COLUMNS, DEFAULT_ROWS};
use api_types::sessions::{Channel, ClientMessage, DATA_BYTES_MAX, SessionEnd, WindowSize};
use ratatui::crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use tokio::sync::mpsc;

use crate::client::socket::{Received, Sender, Socket};
use crate::environment::Environment;
use crate::error::CliError;
use crate::output::{write_stderr, write_stdout};
use detach_keys::DetachKeys;
pub use signals::{SIGINT, Signals};

/// Undoes what a program may have left behind if its session ends early: colors, alternate screen,
/// hidden cursor, mouse and focus reports, bracketed paste, and application keys.
const RESET_MODES: &[u8] =
    b"\x1b[0m\x1b[?1047l\x1b[?25h\x1b[?1000;1002;1003;1004;1006;2004l\x1b[?1l\x1b>";
/// How often the size of the terminal is read. Windows has no signal for a change.
#[cfg(windows)]
const SIZE_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(250);

/// The standard streams of goctl, for one session after the other.
pub struct Console {
    /// Bytes of standard output and standard error that the last session has written.
    pub written: (u64, u64),
    input: Option<mpsc::Receiver<io::Result<Vec<u8>>>>,
    detach_keys: DetachKeys,
    stdin_tty: bool,
    stdout_tty: bool,
    /// A program in the job may have changed modes of the terminal.
    needs_reset: bool,
}

/// Keeps the terminal in raw mode until it is dropped.
struct RawMode;

impl Console {
    /// Reads no input until [`Console::read_input`].
    pub fn new(environment: &Environment, detach_keys: DetachKeys) -> Console {
        // This makes the console interpret the escape sequences of the job.
        #[cfg(windows)]
        ratatui::crossterm::ansi_support::supports_ansi();
        Console {
            written: (0, 0),
            input: None,
            detach_keys: match environment.stdin_tty {
                true => detach_keys,
                false => DetachKeys::default(),
            },
            stdin_tty: environment.stdin_tty,
            stdout_tty: environment.stdout_tty,
            needs_reset: false,
        }
    }

    /// Starts to read the standard input, in a thread because such a read cannot be cancelled.
    pub fn read_input(&mut self) {
        self.input.get_or_insert_with(|| {
            let (sender, receiver) = mpsc::channel(1);
            std::thread::spawn(move || read_stdin(&sender));
            receiver
        });
    }

    /// Copies input and output until the session ends; `None` after the detach keys. If both sides
    /// have a terminal, the local one is in raw mode until this future completes or is dropped.
    ///
    /// # Errors
    /// Returns `Unreachable` if the connection is lost, and errors of the standard streams.
    pub async fn relay(&mut self, socket: &mut Socket) -> Result<Option<SessionEnd>, CliError> {
        let is_raw = socket.info.terminal && self.stdin_tty && self.input.is_some();
        let _raw_mode = is_raw.then(RawMode::enable).transpose()?;
        self.needs_reset = socket.info.terminal && self.stdout_tty;
        self.written = (0, 0);
        let sender = socket.sender.clone();
        tokio::select! {
            // The size is sent before the first input.
            biased;
            result = send_sizes(&sender), if is_raw => result.map(|()| None),
            result = send_input(&sender, self.input.as_mut(), &mut self.detach_keys) => {
                result.map(|()| None)
            }
            result = write_output(socket, &mut self.written) => result.map(Some),
        }
    }

    /// Notes that the program has exited on its own, so it has restored the modes of the terminal.
    pub fn program_exited(&mut self) {
        self.needs_reset = false;
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        if self.needs_reset {
            let _ = io::Write::write_all(&mut io::stdout(), RESET_MODES);
            let _ = io::Write::flush(&mut io::stdout());
        }
    }
}

impl RawMode {
    fn enable() -> io::Result<RawMode> {
        enable_raw_mode().map(|()| RawMode)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // It fails only if the terminal is gone.
        let _ = disable_raw_mode();
    }
}

/// The size of the terminal; the default if there is none, or if it has no size.
pub fn window_size() -> WindowSize {
    let size = terminal_size::terminal_size().map(|(width, height)| (height.0, width.0));
    let (rows, columns) = size.unwrap_or((DEFAULT_ROWS, DEFAULT_COLUMNS));
    WindowSize { rows, columns }
}

fn read_stdin(sender: &mpsc::Sender<io::Result<Vec<u8>>>) {
    let mut buffer = vec![0; DATA_BYTES_MAX];
    loop {
        let result = match io::stdin().read(&mut buffer) {
            Ok(0) => return,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            result => result.map(|length| buffer[..length].to_vec()),
        };
        let failed = result.is_err();
        if sender.blocking_send(result).is_err() || failed {
            return;
        }
    }
}

/// Sends the size of the terminal, now and after each change. Returns only an error.
async fn send_sizes(sender: &Sender) -> Result<(), CliError> {
    #[cfg(unix)]
    let mut changes =
        tokio::signal::unix::signal(tokio::signal::unix::SignalKind::window_change())?;
    loop {
        let size = window_size();
        sender.message(ClientMessage::Resize(size)).await;
        #[cfg(unix)]
        changes.recv().await;
        #[cfg(windows)]
        while window_size() == size {
            tokio::time::sleep(SIZE_POLL_INTERVAL).await;
        }
    }
}

/// Returns after the detach keys.
async fn send_input(
    sender: &Sender,
    input: Option<&mut mpsc::Receiver<io::Result<Vec<u8>>>>,
    detach_keys: &mut DetachKeys,
) -> Result<(), CliError> {
    if let Some(input) = input {
        while let Some(data) = input.recv().await {
            let failed = |error| CliError::failed(format!("cannot read standard input: {error}"));
            let data = data.map_err(failed)?;
            let (data, detaches) = match detach_keys.is_empty() {
                true => (data, false),
                false => detach_keys.filter(&data),
            };
            sender.data(&data).await;
            if detaches {
                return Ok(());
            }
        }
    }
    sender.message(ClientMessage::Eof).await;
    std::future::pending().await
}

async fn write_output(
    socket: &mut Socket,
    written: &mut (u64, u64),
) -> Result<SessionEnd, CliError> {
    loop {
        let (channel, data) = match socket.receive().await? {
            Received::Data(channel, data) => (channel, data),
            Received::Eof => continue,
            Received::Ended(end) => return Ok(end),
        };
        let (count, write): (_, fn(&[u8]) -> _) = match channel {
            Channel::Stderr => (&mut written.1, write_stderr),
            Channel::Stdin | Channel::Stdout => (&mut written.0, write_stdout),
        };
        *count += data.len() as u64;
        // A pager can block the write for long, and pings must go on.
        let result = tokio::task::spawn_blocking(move || write(&data)).await;
        result.map_err(io::Error::other)??;
    }
}
