//! `context` and `config`: manage the configured clusters.

use std::path::Path;

use serde::Serialize;

use crate::args::account::{Config as ConfigArgs, Context as ContextArgs};
use crate::client::{tls, tunnel};
use crate::config::{Config, Context, read_text};
use crate::error::{CliError, ErrorKind};
use crate::limits::CONFIG_BYTES_MAX;
use crate::output::table::{Column, ColumnPriority};
use crate::output::{Format, format};
use crate::session::Session;

/// `goctl context …`. Sends no requests.
///
/// # Errors
/// Returns an error if the context does not exist, or the files cannot be read or written.
pub fn context(session: &Session, args: ContextArgs) -> Result<(), CliError> {
    let files = session.files()?;
    let message = match args {
        ContextArgs::List => return list(session, &files.read_config()?),
        ContextArgs::Current => {
            let name = session.context_name(&files.read_config()?)?;
            let name = name.ok_or_else(no_context)?;
            return session.output.stdout(&format!("{name}\n"));
        }
        ContextArgs::Use { name } => files.change(|config, _| {
            find(config, &name)?;
            config.current = Some(name.clone());
            Ok(format!("switched to context \"{name}\""))
        }),
        ContextArgs::Add {
            name,
            heads,
            ca_file,
            proxy,
        } => {
            let context = new_context(heads, ca_file.as_deref(), proxy.as_deref())?;
            files.change(|config, _| {
                check_unused(config, &name)?;
                config.context.insert(name.clone(), context);
                config.current.get_or_insert(name.clone());
                Ok(format!("context \"{name}\" added"))
            })
        }
        ContextArgs::Rename { name, new } => files.change(|config, credentials| {
            check_unused(config, &new)?;
            let context = find(config, &name)?.clone();
            config.context.remove(&name);
            config.context.insert(new.clone(), context);
            if let Some(credential) = credentials.remove(&name) {
                credentials.insert(new.clone(), credential);
            }
            if config.current.as_ref() == Some(&name) {
                config.current = Some(new.clone());
            }
            Ok(format!("context \"{name}\" renamed to \"{new}\""))
        }),
        ContextArgs::Remove { name } => files.change(|config, credentials| {
            find(config, &name)?;
            config.context.remove(&name);
            credentials.remove(&name);
            config.current.take_if(|current| *current == name);
            Ok(format!("context \"{name}\" removed"))
        }),
    };
    session.output.status(&message?);
    Ok(())
}

/// Creates a context from command-line arguments.
fn new_context(
    heads: Vec<String>,
    ca_file: Option<&Path>,
    proxy: Option<&str>,
) -> Result<Context, CliError> {
    let proxy = proxy.map(tunnel::parse_proxy).transpose()?;
    let ca = ca_file.map(|path| read_text(path, CONFIG_BYTES_MAX));
    let ca = ca.transpose()?;
    let ca_sha256 = ca.as_deref().map(tls::fingerprint).transpose()?;
    Ok(Context {
        heads,
        ca,
        ca_sha256,
        proxy: proxy.map(|url| url.origin().ascii_serialization()),
        ..Context::default()
    })
}

fn no_context() -> CliError {
    CliError::new(ErrorKind::NotFound, "no current context")
        .field("context")
        .hint("goctl login https://HOST:PORT, or goctl context use NAME")
}

fn find<'a>(config: &'a Config, name: &str) -> Result<&'a Context, CliError> {
    config.context.get(name).ok_or_else(|| {
        CliError::new(ErrorKind::NotFound, format!("context `{name}` not found"))
            .field("context")
            .hint("goctl context list")
    })
}

fn check_unused(config: &Config, name: &str) -> Result<(), CliError> {
    if !config.context.contains_key(name) {
        return Ok(());
    }
    Err(CliError::new(
        ErrorKind::Conflict,
        format!("context `{name}` already exists"),
    )
    .field("context")
    .hint(format!("use another name, or goctl context remove {name}")))
}

/// A context in a list.
#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    current: bool,
    heads: &'a [String],
    user: Option<&'a str>,
    ca_sha256: Option<&'a str>,
}

fn list(session: &Session, config: &Config) -> Result<(), CliError> {
    let current = session.context_name(config)?;
    let row = |(name, context): (&'_ String, &'_ Context)| (name.clone(), context.clone());
    let known: Vec<(String, Context)> = config.context.iter().map(row).collect();
    let rows: Vec<Row<'_>> = known
        .iter()
        .map(|(name, context)| Row {
            name,
            current: current.as_ref() == Some(name),
            heads: &context.heads,
            user: context.user.as_deref(),
            ca_sha256: context.ca_sha256.as_deref(),
        })
        .collect();
    let columns = [
        Column::left("context", ColumnPriority::Always, |row: &Row<'_>, _| {
            format::sanitize(row.name)
        }),
        Column::left("current", ColumnPriority::Normal, |row, _| {
            if row.current {
                "*".into()
            } else {
                String::new()
            }
        }),
        Column::left("user", ColumnPriority::Normal, |row, _| {
            row.user.map_or_else(|| "-".into(), format::sanitize)
        }),
        Column::left("ca", ColumnPriority::Wide, |row, _| {
            row.ca_sha256.unwrap_or("-").to_owned()
        }),
        Column::left("heads", ColumnPriority::Always, |row, _| {
            format::sanitize(&row.heads.join(" "))
        }),
    ];
    session.output.list(&rows, &columns)
}

/// `goctl config …`. Sends no requests.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn config(session: &Session, args: &ConfigArgs) -> Result<(), CliError> {
    let files = session.files()?;
    match args {
        ConfigArgs::Path => session
            .output
            .stdout(&format!("{}\n", files.config.display())),
        ConfigArgs::Show => {
            let config = files.read_config()?;
            let text =
                toml::to_string_pretty(&config).map_err(|e| CliError::failed(e.to_string()))?;
            match session.output.format {
                Format::Json | Format::Jsonl | Format::Yaml => {
                    session.output.print_one(&config, |_| String::new())
                }
                Format::Table | Format::Wide | Format::Csv | Format::Name => {
                    session.output.stdout(&text)
                }
            }
        }
    }
}
