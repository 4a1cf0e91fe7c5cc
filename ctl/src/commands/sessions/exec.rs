//! `exec`: run a command in a running job.

use api_types::sessions::{ClientMessage, ExecRequest, Program, SessionRequest, Signal};
use tokio::time::timeout;

use crate::args::interactive::Exec;
use crate::client::socket::{Sender, ended};
use crate::error::{CliError, ErrorKind};
use crate::limits::{EXIT_SESSION_LOST, SECOND_INTERRUPT_WINDOW};
use crate::output::print_error;
use crate::resolve;
use crate::session::Session;
use crate::terminal::detach_keys::DetachKeys;
use crate::terminal::{Console, SIGINT, Signals, window_size};

/// `goctl exec`. Returns the exit code of the command.
///
/// # Errors
/// Returns an error if the session cannot be opened, or a standard stream fails.
pub async fn exec(session: &Session, args: &Exec) -> Result<u8, CliError> {
    let (client, environment) = (session.client()?, &session.environment);
    let has_terminal = args.tty || args.argv.is_empty() && environment.stdin_tty && !args.no_stdin;
    let request = request(session, args, has_terminal)?;
    let job = resolve::one(client, &args.job).await?;
    let mut socket = client.open_session(job, None, &request).await?;
    let (mut signals, sender) = (Signals::new()?, socket.sender.clone());
    let mut console = Console::new(environment, DetachKeys::default());
    if !args.no_stdin && (args.interactive || has_terminal || !environment.stdin_tty) {
        console.read_input();
    }
    let end = tokio::select! {
        end = client.with_timeout(console.relay(&mut socket)) => end,
        signal = forward_interrupts(&mut signals, &sender) => return Ok(128 + signal),
    };
    let error = match end {
        Ok(None) => return Ok(0),
        Ok(Some(end)) => match end.exit {
            Some(exit) => {
                console.program_exited();
                return Ok(exit.code);
            }
            None => ended(&end),
        },
        Err(error) if error.kind == ErrorKind::Unreachable => error,
        Err(error) => return Err(error),
    };
    drop(console);
    let hint = format!(
        "the exit code of the command is unknown; if it was still running, it receives SIGHUP. \
         For the state of the job: goctl show {job}"
    );
    print_error(&error.hint(hint), session.output.format, EXIT_SESSION_LOST);
    Ok(EXIT_SESSION_LOST)
}

fn request(session: &Session, args: &Exec, has_terminal: bool) -> Result<SessionRequest, CliError> {
    let mut request = ExecRequest {
        program: match args.argv.is_empty() {
            true => Program::Shell,
            false => Program::Argv(args.argv.clone()),
        },
        env: [].into(),
        terminal: has_terminal.then(window_size),
    };
    if has_terminal {
        let name = session.environment.get("TERM").unwrap_or("xterm");
        request.env.insert("TERM".into(), name.into());
    }
    for (name, value) in &args.env {
        let current = || notation::job::Client::variable(&session.environment, name);
        let value = value.clone().map_or_else(current, Ok)?;
        request.env.insert(name.clone(), value);
    }
    Ok(SessionRequest::Exec(request))
}

/// Sends SIGINT to the command. Returns a signal that ends the session: any other, or a second
/// SIGINT within [`SECOND_INTERRUPT_WINDOW`].
async fn forward_interrupts(signals: &mut Signals, sender: &Sender) -> u8 {
    loop {
        let signal = signals.next().await;
        if signal != SIGINT {
            return signal;
        }
        let forward = async {
            let signal = Signal::Int;
            sender.message(ClientMessage::Signal { signal }).await;
            std::future::pending().await
        };
        let second = async {
            tokio::select! {
                signal = signals.next() => signal,
                signal = forward => signal,
            }
        };
        if let Ok(signal) = timeout(SECOND_INTERRUPT_WINDOW, second).await {
            return signal;
        }
    }
}
