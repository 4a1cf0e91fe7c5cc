//! `key`: manage the user's SSH public keys. A private key is never sent.

use std::path::{Path, PathBuf};

use api_types::users::key::{SshKey, SshKeyList, SshKeyRequest};
use reqwest::Method;

use crate::args::account::KeyAction;
use crate::client::{Request, percent_encode};
use crate::config::HOME_VARIABLE;
use crate::error::CliError;
use crate::limits::KEY_BYTES_MAX;
use crate::output::format;
use crate::output::table::{Column, ColumnPriority};
use crate::session::Session;
use crate::text;

/// Default public key, relative to the home directory.
const DEFAULT_KEY: &str = ".ssh/id_ed25519.pub";

/// Hint for a file that is not a public key.
const HINT: &str = "use a .pub file with one key, as created by ssh-keygen";

/// `goctl key …`.
///
/// # Errors
/// Returns an error if the file is not a public key, or the error of the server.
pub async fn run(session: &Session, action: Option<KeyAction>) -> Result<(), CliError> {
    match action {
        None | Some(KeyAction::List) => {
            let list: SshKeyList = session
                .client()?
                .request_json(&Request::get("/keys"))
                .await?;
            session.output.list(&list.items, &columns())
        }
        Some(KeyAction::Add { file, label }) => add(session, file, label).await,
        Some(KeyAction::Remove { fingerprint }) => {
            let request = Request::new(
                Method::DELETE,
                format!("/keys/{}", percent_encode(&fingerprint)),
            );
            session.client()?.execute(&request).await?;
            let fingerprint = format::sanitize(&fingerprint);
            session
                .output
                .stdout(&format!("key {fingerprint} removed\n"))
        }
    }
}

async fn add(
    session: &Session,
    file: Option<PathBuf>,
    label: Option<String>,
) -> Result<(), CliError> {
    let path = match file {
        Some(path) => path,
        None => default_key(session)?,
    };
    let text = text::read_limited(&path, KEY_BYTES_MAX, HINT, &mut std::io::stdin().lock())
        .map_err(|error| error.field("FILE"))?;
    let key = public_key(&path, &text)?.to_owned();
    // Adding the same key again has no effect.
    let request = Request::new(Method::POST, "/keys").idempotent();
    let request = request.body(&SshKeyRequest { key, label })?;
    let key: SshKey = session.client()?.request_json(&request).await?;
    session.output.print_one(&key, |_| {
        let label = if key.label.is_empty() {
            String::new()
        } else {
            format!(" \"{}\"", format::sanitize(&key.label))
        };
        format!("key {}{label} added\n", format::sanitize(&key.fingerprint))
    })
}

fn default_key(session: &Session) -> Result<PathBuf, CliError> {
    let home = session.environment.get(HOME_VARIABLE).unwrap_or("/");
    let path = Path::new(home).join(DEFAULT_KEY);
    if path.exists() {
        return Ok(path);
    }
    let message = format!("no key file given, and {} does not exist", path.display());
    Err(CliError::usage(message)
        .field("FILE")
        .hint("use goctl key add FILE, or create a key with ssh-keygen -t ed25519"))
}

/// Returns the single public key in a text.
fn public_key<'a>(path: &Path, text: &'a str) -> Result<&'a str, CliError> {
    let invalid = |what: &str| {
        let origin = text::display_name(path);
        CliError::usage(format!("{origin}: {what}")).field("FILE")
    };
    if text.contains("PRIVATE KEY") {
        let public = format!("{}.pub", path.display());
        return Err(invalid("this is a private key; it was not sent")
            .hint(format!("use the public key instead: {public}")));
    }
    let is_key = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let lines: Vec<&str> = text.lines().map(str::trim).filter(is_key).collect();
    match lines[..] {
        [only] => Ok(only),
        [] => Err(invalid("contains no key").hint(HINT)),
        [_, _, ..] => {
            let many = lines.len();
            Err(invalid(&format!("{many} lines, but a key is a single line")).hint(HINT))
        }
    }
}

pub(in crate::commands) fn columns() -> [Column<SshKey>; 4] {
    [
        Column::left("key", ColumnPriority::Always, |key, _| {
            format::sanitize(&key.fingerprint)
        }),
        Column::left("kind", ColumnPriority::Normal, |key, _| {
            format::sanitize(key.key.split(' ').next().unwrap_or_default())
        }),
        Column::left("added", ColumnPriority::Low, |key: &SshKey, view| {
            format::format_time(&key.created_at, view)
        })
        .csv_name("created_at"),
        Column::left("label", ColumnPriority::Normal, |key, _| {
            format::sanitize(&key.label)
        }),
    ]
}
