//! `secret`: manage secrets. A value is read from a file, from standard input or from a prompt, but
//! never from the command line, which other users of the machine can read.

use std::io::Read;
use std::path::{Path, PathBuf};

use api_types::users::secret::{Secret, SecretList, SecretRequest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::Method;

use crate::args::account::SecretAction;
use crate::client::{Request, percent_encode};
use crate::error::CliError;
use crate::limits::SECRET_BYTES_MAX;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;
use crate::text;

/// `goctl secret …`.
///
/// # Errors
/// Returns an error if there is no value, or the error of the server.
pub async fn run(session: &Session, action: Option<SecretAction>) -> Result<(), CliError> {
    match action {
        None | Some(SecretAction::List) => {
            let list: SecretList = session
                .client()?
                .request_json(&Request::get("/secrets"))
                .await?;
            session.output.list(&list.items, &columns())
        }
        Some(SecretAction::Set {
            name,
            typed,
            file,
            project,
            registry,
            login,
            webhook,
        }) => {
            if !typed.is_empty() {
                return Err(value_on_command_line(&name));
            }
            let mut request = value(session, &name, file.as_deref())?;
            (request.registry, request.login) = (registry, login);
            request.webhook = webhook;
            let request =
                Request::new(Method::PUT, path(&name, project.as_deref())).body(&request)?;
            let secret: Secret = session.client()?.request_json(&request).await?;
            session.output.print_one(&secret, |_| {
                format!("secret {} saved\n", format::sanitize(&secret.name))
            })
        }
        Some(SecretAction::Remove { name, project }) => {
            let request = Request::new(Method::DELETE, path(&name, project.as_deref()));
            session.client()?.execute(&request).await?;
            let name = format::sanitize(&name);
            session.output.stdout(&format!("secret {name} deleted\n"))
        }
    }
}

/// The error for a value on the command line. Does not repeat the value.
fn value_on_command_line(name: &str) -> CliError {
    let name = format::sanitize(name);
    CliError::usage("a value is not allowed on the command line: other users can read it").hint(
        format!("goctl secret set {name} prompts for it; or use --file FILE, - for standard input"),
    )
}

fn path(name: &str, project: Option<&str>) -> String {
    let name = percent_encode(name);
    match project {
        None => format!("/secrets/{name}"),
        Some(project) => format!("/projects/{}/secrets/{name}", percent_encode(project)),
    }
}

/// Reads the value: all bytes of a file, or a line from a prompt.
fn value(session: &Session, name: &str, file: Option<&Path>) -> Result<SecretRequest, CliError> {
    let bytes = match file {
        Some(file) => read_bytes(file)?,
        None if session.environment.stdin_tty => {
            let prompt = format!("Value of {}: ", format::sanitize(name));
            session.prompt_secret(&prompt, "--file")?.into_bytes()
        }
        None => read_bytes(Path::new("-"))?,
    };
    if bytes.is_empty() {
        return Err(CliError::usage("the value is empty").field("--file"));
    }
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with("\u{feff}".as_bytes()) {
        crate::output::warn_once("the value begins with a byte order mark, which jobs get too");
    } else if bytes.ends_with(b"\r\n") {
        crate::output::warn_once("the value ends with a Windows line ending, which jobs get too");
    }
    Ok(match String::from_utf8(bytes) {
        Ok(text) => SecretRequest {
            value: Some(text),
            ..SecretRequest::default()
        },
        Err(binary) => SecretRequest {
            value_base64: Some(STANDARD.encode(binary.as_bytes())),
            ..SecretRequest::default()
        },
    })
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, CliError> {
    let invalid = |what: String| {
        let origin = text::display_name(path);
        CliError::usage(format!("{origin}: {what}")).field("--file")
    };
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        let stdin = std::io::stdin().lock();
        stdin.take(SECRET_BYTES_MAX + 1).read_to_end(&mut bytes)
    } else {
        let file = std::fs::File::open(PathBuf::from(path));
        file.and_then(|file| file.take(SECRET_BYTES_MAX + 1).read_to_end(&mut bytes))
    };
    read.map_err(|error| invalid(error.to_string()))?;
    if bytes.len() as u64 > SECRET_BYTES_MAX {
        let hint = "use secrets for keys and passwords, and a volume for data";
        return Err(invalid(format!("larger than {} KiB", SECRET_BYTES_MAX >> 10)).hint(hint));
    }
    Ok(bytes)
}

fn columns() -> [Column<Secret>; 6] {
    [
        Column::left("secret", ColumnPriority::Always, |secret, _| {
            format::sanitize(&secret.name)
        }),
        Column::left("project", ColumnPriority::Normal, |secret, _| {
            format::sanitize(secret.project.as_deref().unwrap_or_default())
        }),
        Column::left("registry", ColumnPriority::Normal, |secret, _| {
            let host = secret.registry.as_deref().unwrap_or_default();
            match &secret.login {
                Some(login) => format::sanitize(&format!("{login}@{host}")),
                None => format::sanitize(host),
            }
        }),
        Column::left("webhook", ColumnPriority::Wide, |secret, _| {
            format::sanitize(secret.webhook.as_deref().unwrap_or_default())
        }),
        Column::left(
            "changed",
            ColumnPriority::Normal,
            |secret: &Secret, view| format::format_time(&secret.changed_at, view),
        )
        .csv_name("changed_at"),
        Column::left("by", ColumnPriority::Low, |secret: &Secret, _| {
            format::sanitize(&secret.changed_by)
        })
        .csv_name("changed_by"),
    ]
}
