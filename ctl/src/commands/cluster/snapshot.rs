//! `admin snapshot`: save, inspect, verify and restore backups of the cluster.

use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use api_types::cluster::snapshot::{Manifest, Reader, SnapshotRequest, parse_passphrase};
use api_types::problem::code;
use reqwest::{Method, Response};
use sha2::{Digest, Sha256};

use crate::args::admin::Snapshot;
use crate::client::{Request, response_interrupted};
use crate::config::read_text;
use crate::error::CliError;
use crate::limits::CONFIG_BYTES_MAX;
use crate::output::fields::format_fields;
use crate::output::{format, print_stderr};
use crate::session::Session;

/// `goctl admin snapshot …`.
///
/// # Errors
/// Returns the error of the server, or what is wrong with the file.
pub async fn run(session: &Session, args: Snapshot) -> Result<(), CliError> {
    match args {
        Snapshot::Save {
            file,
            passphrase_file,
        } => {
            let save = save(session, &file, &passphrase_file);
            let (manifest, file) = session.client()?.with_timeout(save).await?;
            report(session, &manifest, &file, "saved")
        }
        Snapshot::Inspect { file } => {
            let reader = open(&file).map_err(failed(&file))?;
            inspect(session, &reader.manifest)
        }
        Snapshot::Verify { file } => report(session, &verify(&file)?, &file, "is intact"),
        Snapshot::Restore {
            file,
            passphrase_file,
            yes,
            lose_uploads,
        } => restore(session, &file, &passphrase_file, yes, lose_uploads),
    }
}

/// Removes a download that was not renamed.
struct Unfinished(PathBuf);

impl Drop for Unfinished {
    fn drop(&mut self) {
        // It is gone after a success.
        let _ = fs::remove_file(&self.0);
    }
}

/// Replaces the file only by a backup that is complete and on disk. Returns the file that it wrote.
async fn save(
    session: &Session,
    to: &Path,
    passphrase_file: &Path,
) -> Result<(Manifest, PathBuf), CliError> {
    let text = read_text(passphrase_file, CONFIG_BYTES_MAX)?;
    let passphrase = parse_passphrase(&text).map_err(|reason| {
        let error = CliError::usage(reason).field("--passphrase-file");
        error.hint("generate one: openssl rand -base64 32")
    })?;
    if to.exists() && !to.is_file() {
        let message = format!("{}: not a regular file", to.display());
        return Err(CliError::usage(message).hint("name the file to write"));
    }
    let part = to.with_added_extension(format!("{}.part", std::process::id()));
    let mut options = File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.open(&part).map_err(failed(to))?;
    let part = Unfinished(part);
    let mut response = request(session, passphrase).await?;
    let interrupted = |error| match open(&part.0).and_then(Reader::verify) {
        // The head has written why it gives up.
        Err(cause) if cause.kind() == io::ErrorKind::Other => failed(to)(cause),
        Ok(_) | Err(_) => response_interrupted(&error),
    };
    while let Some(chunk) = response.chunk().await.map_err(interrupted)? {
        file.write_all(&chunk).map_err(failed(to))?;
    }
    crate::local_files::write_errors::check_durable(&file).map_err(failed(to))?;
    let manifest = open(&part.0).and_then(Reader::verify);
    let manifest = manifest.map_err(failed(to))?;
    let to = if manifest.lacks().is_some() && to.exists() {
        to.with_added_extension("incomplete")
    } else {
        to.to_owned()
    };
    fs::rename(&part.0, &to).map_err(failed(&to))?;
    Ok((manifest, to))
}

/// Requests a complete backup, or else prints what it lacks and requests the rest.
async fn request(session: &Session, passphrase: &str) -> Result<Response, CliError> {
    let send = async |allow_incomplete| {
        let body = SnapshotRequest {
            passphrase: passphrase.into(),
            allow_incomplete,
        };
        let request = Request::new(Method::POST, "/snapshots").body(&body)?;
        session.client()?.send(&request.idempotent().slow()).await
    };
    match send(None).await {
        Err(error) if error.has_code(code::CONFLICT) => {
            print_stderr(&format!("warning: {}", error.message));
            send(Some(true)).await
        }
        result => result,
    }
}

fn open(path: &Path) -> io::Result<Reader<BufReader<File>>> {
    Reader::new(BufReader::new(File::open(path)?))
}

fn verify(path: &Path) -> Result<Manifest, CliError> {
    let manifest = open(path).and_then(Reader::verify).map_err(failed(path))?;
    if let Some(list) = &manifest.kept_list {
        let list = path.with_file_name(format::sanitize(list));
        let lacks = |file: &Path, error| {
            let message = format!(
                "{} lacks kept results or images: {}: {error}",
                path.display(),
                file.display()
            );
            CliError::failed(message).hint("copy that folder together with the backup")
        };
        for name in fs::read_to_string(&list)
            .map_err(|error| lacks(&list, error))?
            .lines()
        {
            let file = list.with_file_name(name);
            let content = fs::read(&file).map_err(|error| lacks(&file, error))?;
            if content
                .split_last_chunk::<32>()
                .is_none_or(|(rest, sum)| Sha256::digest(rest)[..] != sum[..])
            {
                return Err(lacks(&file, io::Error::other("it is damaged")));
            }
        }
    }
    Ok(manifest)
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> CliError {
    move |error| CliError::failed(format!("{}: {error}", path.display()))
}

fn report(session: &Session, manifest: &Manifest, file: &Path, what: &str) -> Result<(), CliError> {
    if let Some(lacks) = manifest.lacks() {
        let message = format!(
            "{} {what}, but incomplete: it lacks {lacks}",
            file.display()
        );
        let hint = "keep the earlier backups; `goctl admin health` shows what the heads lack";
        return Err(CliError::failed(message).hint(hint));
    }
    if manifest.missing_uploads.is_none() {
        session.output.status(
            "note: an earlier release took it, so only `goagent restore --check` can tell \
             whether it has all uploads",
        );
    }
    let (file, index) = (file.display(), manifest.index);
    let cluster = format::sanitize(&manifest.cluster_name);
    session.output.print_one(manifest, |_| {
        format!("{file} {what}: cluster {cluster} at log entry {index}\n")
    })
}

fn inspect(session: &Session, manifest: &Manifest) -> Result<(), CliError> {
    let missing = match manifest.missing_segments {
        0 => String::new(),
        count => format!(", {count} segments are missing"),
    };
    let (name, id) = (&manifest.cluster_name, &manifest.cluster);
    let (head, version) = (&manifest.head, &manifest.version);
    let (active, next) = (manifest.active_jobs, manifest.next_job);
    let fields = [
        ("cluster", format!("{name} ({id})")),
        ("taken", manifest.taken_at.clone()),
        ("head", format!("{head}, goagent {version}")),
        ("entry", manifest.index.to_string()),
        ("nodes", manifest.nodes.to_string()),
        ("jobs", format!("{active} unfinished, next ID {next}")),
        ("history", format::size(manifest.history_bytes) + &missing),
    ];
    let fields = fields.map(|(label, text)| (label, Some(format::sanitize(&text))));
    let mut fields = Vec::from(fields);
    let uploads = manifest.missing_uploads.filter(|count| *count > 0);
    fields.extend(uploads.map(|count| ("uploads", Some(format!("{count} missing")))));
    (session.output).print_one(manifest, |_| format_fields(&fields))
}

/// Only `goagent` can write a data directory.
fn restore(
    session: &Session,
    file: &Path,
    passphrase: &Path,
    yes: bool,
    lose_uploads: bool,
) -> Result<(), CliError> {
    let manifest = open(file).map_err(failed(file))?.manifest;
    let prompt = format::sanitize(&format!(
        "Return cluster {} to {}, with this machine as its only head?",
        manifest.cluster_name, manifest.taken_at
    ));
    session.confirm(&prompt, yes)?;
    let mut goagent = Command::new("goagent");
    goagent
        .arg("restore")
        .args(lose_uploads.then_some("--lose-uploads"));
    goagent.args(["--yes", "--passphrase-file"]);
    let status = goagent.arg(passphrase).arg("--").arg(file).status();
    let status = status.map_err(|error| {
        let hint = "run this as root on the machine that becomes the head";
        CliError::failed(format!("cannot run goagent: {error}")).hint(hint)
    })?;
    match status.success() {
        true => Ok(()),
        false => Err(CliError::failed("the backup was not restored")),
    }
}
