//! `completions`, `man` and `version`.

use std::path::Path;

use api_types::cluster::ClusterInfo;
use serde::Serialize;

use crate::args;
use crate::client::Request;
use crate::error::CliError;
use crate::output::{format, write_stdout};
use crate::session::Session;

/// `goctl completions SHELL`.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn completions(shell: clap_complete::Shell) -> Result<(), CliError> {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut args::command(), "goctl", &mut text);
    write_stdout(&text)
}

/// `goctl man DIR`.
///
/// # Errors
/// Returns an error if the directory cannot be created or written.
pub fn man(session: &Session, dir: &Path) -> Result<(), CliError> {
    let invalid = |error: std::io::Error| {
        CliError::failed(format!("{}: {error}", dir.display())).field("DIR")
    };
    std::fs::create_dir_all(dir).map_err(invalid)?;
    let mut command = args::command().disable_help_subcommand(true);
    command.build();
    write_man_pages(&command, dir).map_err(invalid)?;
    session
        .output
        .status(&format!("man pages written to {}", dir.display()));
    Ok(())
}

/// Writes the page of a command, and those of its subcommands.
fn write_man_pages(command: &clap::Command, dir: &Path) -> std::io::Result<()> {
    for subcommand in command.get_subcommands() {
        if !subcommand.is_hide_set() {
            write_man_pages(subcommand, dir)?;
        }
    }
    let page = clap_mangen::Man::new(command.clone());
    let mut text = Vec::new();
    page.render(&mut text)?;
    crate::local_files::write(&dir.join(page.get_filename()), &text)
}

/// Versions of goctl and the cluster.
#[derive(Serialize)]
struct Versions {
    goctl: &'static str,
    api: &'static str,
    cluster: Option<Cluster>,
}

#[derive(Serialize)]
struct Cluster {
    name: String,
    goagent: String,
    api: String,
}

/// `goctl version`. Succeeds even if no cluster is configured or reachable.
///
/// # Errors
/// Returns an error if standard output is closed.
pub async fn version(session: &Session) -> Result<(), CliError> {
    let response = match session.client() {
        Ok(client) => {
            client
                .request_json::<ClusterInfo>(&Request::get("/cluster"))
                .await
        }
        Err(error) => Err(error),
    };
    let unknown = response.as_ref().err().map(|error| error.message.clone());
    let versions = Versions {
        goctl: env!("CARGO_PKG_VERSION"),
        api: api_types::VERSION,
        cluster: response.ok().map(|info| Cluster {
            name: info.name,
            goagent: info.version,
            api: info.api_version,
        }),
    };
    session.output.print_one(&versions, |_| {
        let own = format!("goctl    {} (API {})\n", versions.goctl, versions.api);
        let other = match &versions.cluster {
            Some(cluster) => format::sanitize(&format!(
                "cluster  {} (API {}), \"{}\"",
                cluster.goagent, cluster.api, cluster.name
            )),
            None => format!("cluster  unknown: {}", unknown.unwrap_or_default()),
        };
        format!("{own}{other}\n")
    })
}
