//! `cp`: copy files between this machine and a running job, with SFTP over a session.

mod from_job;
mod to_job;

use std::cell::Cell;
use std::fmt::Display;
use std::io;

use api_types::jobs::JobRef;
use api_types::sessions::{DATA_BYTES_MAX, ExecRequest, Program, SessionRequest};
use russh_sftp::client::error::Error;
use russh_sftp::client::{Config, RawSftpSession, SftpSession};
use tokio::io::DuplexStream;

use super::enter;
use crate::args::files::{VolumePath, without_dots};
use crate::args::interactive::{Cp, Location};
use crate::client::socket::ended;
use crate::commands::files::volume_files;
use crate::commands::jobs::wait::or_interrupt;
use crate::destination::Destination;
use crate::error::{CliError, ErrorKind};
use crate::local_files::is_file_name;
use crate::output::{format, print_stderr};
use crate::parse::selector::Selector;
use crate::resolve;
use crate::session::Session;

/// Bytes of a file that are read or written at once.
const BUFFER_BYTES: u32 = 128 << 10;
/// Timeout of an SFTP request. It can be long, because pings detect a lost session.
const REQUEST_TIMEOUT_SECONDS: u64 = 3_600;
/// The bits of a mode that are copied: not setuid, setgid and sticky.
const PERMISSION_BITS: u32 = 0o777;
/// The permissions that the owner of a new directory needs to fill it.
const OWNER_BITS: u32 = 0o700;

/// A copy in progress, with the SFTP client `S`.
struct Transfer<S> {
    sftp: S,
    /// The number of directory entries that were not copied.
    skipped: Cell<u64>,
}

/// `goctl cp`.
///
/// # Errors
/// Returns an error if the job has finished, or if any file was not copied.
pub async fn cp(session: &Session, args: &Cp) -> Result<(), CliError> {
    let is_directory = match &args.destination {
        Location::Local(path) => {
            path.is_dir()
                || path.to_str().is_some_and(|text| {
                    VolumePath::parse(text).is_some()
                        && text.ends_with(['/', std::path::MAIN_SEPARATOR, ':'])
                })
        }
        Location::Job(_, path) => matches!(path.as_str(), "" | ".") || path.ends_with('/'),
    };
    if args.source.len() > 1 && !is_directory {
        return Err(
            CliError::usage("several sources need a directory as their destination")
                .hint("create a local one first, and end a remote one with /"),
        );
    }
    for source in &args.source {
        Box::pin(copy(session, source, args)).await?;
    }
    Ok(())
}

async fn copy(session: &Session, source: &Location, args: &Cp) -> Result<(), CliError> {
    let destination = |from: String, to: String| {
        let mut destination = Destination::new(session, from, to);
        destination.is_parent |= args.source.len() > 1;
        destination
    };
    match (source, &args.destination) {
        (Location::Job(job, from), Location::Local(to)) => {
            let open = async |stream, config| {
                let sftp = RawSftpSession::new_with_config(stream, config);
                sftp.init().await.map(|_| sftp)
            };
            let id = running(session, job, |id| get_command(id, from)).await?;
            let destination = destination(format!("{id}:{from}"), to.display().to_string());
            let copy = run(session, id, open, async |it| {
                it.download(from, to, &destination).await
            });
            // Removes the unfinished file.
            or_interrupt(Box::pin(copy), || {
                CliError::new(ErrorKind::Interrupted, "copy interrupted")
            })
            .await
        }
        (Location::Local(from), Location::Job(job, to)) => {
            let open = SftpSession::new_with_config;
            // A mistyped name is reported before the wait for the job.
            from.metadata().map_err(local_error(from))?;
            let id = running(session, job, enter::list_command).await?;
            let destination = destination(from.display().to_string(), format!("{id}:{to}"));
            run(session, id, open, async |it| {
                it.send(from, to, &destination).await
            })
            .await
        }
        (Location::Local(from), Location::Local(to)) => {
            let in_volume = |path: &std::path::Path| VolumePath::parse(path.to_str()?);
            let destination = destination(from.display().to_string(), to.display().to_string());
            match (in_volume(from), in_volume(to)) {
                (Some(from), None) => {
                    Box::pin(volume_files::download(
                        session,
                        &from,
                        to,
                        &destination,
                        &args.volume_args,
                    ))
                    .await
                }
                (None, Some(to)) => {
                    Box::pin(volume_files::upload(
                        session,
                        from,
                        &to,
                        &destination,
                        &args.volume_args,
                    ))
                    .await
                }
                _ => Err(not_one_remote()),
            }
        }
        (Location::Job(..), Location::Job(..)) => Err(not_one_remote()),
    }
}

async fn running(
    session: &Session,
    job: &Selector,
    files_command: impl FnOnce(JobRef) -> String,
) -> Result<JobRef, CliError> {
    let id = resolve::one(session.client()?, job).await?;
    Box::pin(enter::wait_running(session, id, &files_command(id))).await?;
    Ok(id)
}

/// The command that downloads a path from a finished job, of which only the job directory is left.
fn get_command(id: JobRef, path: &str) -> String {
    let is_in_work = !path.starts_with('/') && !path.split('/').any(|part| part == "..");
    let path = without_dots(&join("work", if is_in_work { path } else { "" }));
    format!(
        "goctl files get --allow-failed-results {id} {}",
        shlex::try_quote(&path).unwrap_or_default()
    )
}

async fn run<S>(
    session: &Session,
    id: JobRef,
    open: impl AsyncFnOnce(DuplexStream, Config) -> Result<S, Error>,
    copy: impl AsyncFnOnce(&Transfer<S>) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let client = session.client()?;
    let request = SessionRequest::Exec(ExecRequest {
        program: Program::Sftp,
        env: [].into(),
        terminal: None,
    });
    let socket = client.open_session(id, None, &request).await?;
    // The pipe outlives the session, so that its end is reported once and not for every file.
    let (near, mut far) = tokio::io::duplex(DATA_BYTES_MAX);
    let transfer = Box::pin(async {
        let config = Config {
            max_write_packet_len: 2 * BUFFER_BYTES,
            request_timeout_secs: REQUEST_TIMEOUT_SECONDS,
            ..Config::default()
        };
        let sftp = open(near, config).await;
        let transfer = Transfer {
            sftp: sftp.map_err(|error| remote_error("SFTP", error))?,
            skipped: Cell::new(0),
        };
        copy(&transfer).await?;
        match transfer.skipped.get() {
            0 => Ok(()),
            count => Err(CliError::failed(format!("files not copied: {count}"))),
        }
    });
    tokio::select! {
        result = client.with_timeout(transfer) => result,
        end = socket.copy_bidirectional(&mut far) => {
            Err(end.map_or_else(|lost| lost, |end| ended(&end)).hint("the copy is incomplete"))
        }
    }
}

impl<S> Transfer<S> {
    /// Reports a failure to copy an entry of a directory. The copy continues.
    fn report(&self, result: Result<(), CliError>) {
        if let Err(error) = result {
            print_stderr(&format!("not copied: {}", error.message));
            self.skipped.set(self.skipped.get() + 1);
        }
    }
}

/// The last component of a source path; `None` if only its contents are copied, as for `dir/.`.
fn base_name(path: &str) -> Option<&str> {
    let name = path.trim_end_matches('/').rsplit('/').next()?;
    is_file_name(name).then_some(name)
}

fn join(directory: &str, name: &str) -> String {
    format!("{}/{name}", directory.trim_end_matches('/'))
}

/// The job chooses the paths and texts in errors, so they may have control characters.
fn file_error(path: impl Display, reason: impl Display) -> CliError {
    CliError::failed(format::sanitize(&format!("{path}: {reason}")))
}

fn local_error(path: &std::path::Path) -> impl Fn(io::Error) -> CliError {
    move |error| file_error(path.display(), error)
}

fn remote_error(path: &str, error: Error) -> CliError {
    match error {
        Error::Status(status) => {
            file_error(format_args!("{path} in the job"), status.error_message)
        }
        error => file_error(format_args!("{path} in the job"), error),
    }
}

fn not_one_remote() -> CliError {
    CliError::usage("exactly one of the two paths must be in a job or a volume")
        .hint("write it as JOB:PATH or VOLUME:PATH, for example 42:out.txt")
}
