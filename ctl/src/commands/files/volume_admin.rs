//! `admin volume`: manage volumes that jobs can mount.

use api_types::files::volume::{RescanQuery, Volume as ApiVolume};
use notation::declaration::{Changes, Table};
use notation::settings::VolumeTable;
use reqwest::Method;
use serde_json::json;

use super::volumes;
use crate::args::admin::Volume;
use crate::client::{Request, percent_encode};
use crate::error::{CliError, ErrorKind};
use crate::output::format;
use crate::session::Session;

/// `goctl admin volume …`.
///
/// # Errors
/// Returns the error of the server.
pub async fn run(session: &Session, args: Volume) -> Result<(), CliError> {
    match args {
        Volume::List => volumes::list(session).await,
        Volume::Set { name, changes } => set(session, &name, changes).await,
        Volume::Rescan {
            name,
            unmounted,
            node,
        } => {
            let request = Request::new(
                Method::POST,
                format!("/volumes/{}/rescan", percent_encode(&name)),
            )
            .query(&RescanQuery { unmounted, node })?;
            session.client()?.execute(&request.idempotent()).await?;
            session
                .output
                .stdout("the nodes examine it again; goctl volumes shows what they find\n")
        }
        Volume::Remove { name, yes } => {
            let prompt = format!("Delete volume {} for new jobs?", format::sanitize(&name));
            session.confirm(&prompt, yes)?;
            let request = Request::new(
                Method::DELETE,
                format!("/volumes/{}", percent_encode(&name)),
            );
            session.client()?.execute(&request).await?;
            session
                .output
                .stdout(&format!("volume {} deleted\n", format::sanitize(&name)))
        }
    }
}

async fn set(session: &Session, name: &str, changes: Changes<VolumeTable>) -> Result<(), CliError> {
    let client = session.client()?;
    let request = |method| Request::new(method, format!("/volumes/{}", percent_encode(name)));
    let current = match client
        .request_json::<ApiVolume>(&request(Method::GET))
        .await
    {
        Ok(current) => VolumeTable::request(&json!(current)),
        Err(error) if error.kind == ErrorKind::NotFound => json!({"access": {"everyone": true}}),
        Err(error) => return Err(error),
    };
    for setting in VolumeTable::options() {
        let is_missing = current[setting.path].is_null() && !changes.has(setting.name);
        if is_missing && setting.field.if_empty.is_none() {
            let option = format!("--{}", setting.name);
            let error = CliError::usage(format!("{option} is required to create volume {name}"));
            return Err(error.field(option).hint(
                "--path is the directory on the nodes, --mount the mount point in the container",
            ));
        }
    }
    let body = changes.applied(current, &session.environment)?;
    let volume: ApiVolume = client
        .request_json(&request(Method::PUT).body(&body)?)
        .await?;
    session.output.print_one(&volume, |_| description(&volume))
}

fn description(volume: &ApiVolume) -> String {
    let mode = if volume.writable {
        "read and write"
    } else {
        "read"
    };
    let (name, mount) = (
        format::sanitize(&volume.name),
        format::sanitize(&volume.mount_path),
    );
    let limited = volume.access.as_ref().filter(|access| !access.everyone);
    match limited {
        None => format!("jobs may {mode} {name} at {mount}\n"),
        Some(access) if access.users.is_empty() && access.projects.is_empty() => {
            format!("no job may use {name} yet\n")
        }
        Some(access) => format!(
            "jobs of {} may {mode} {name} at {mount}\n",
            format::access(access)
        ),
    }
}
