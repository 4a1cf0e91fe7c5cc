//! `admin volume`: manage volumes that jobs can mount.

use std::path::Path;

use api_types::files::volume::{Volume as ApiVolume, VolumeRequest};
use api_types::projects::AccessList;
use reqwest::Method;

use super::volumes;
use crate::args::admin::{Volume, VolumeSet};
use crate::client::{Request, percent_encode};
use crate::commands::users::access_list;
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

async fn set(session: &Session, name: &str, changes: VolumeSet) -> Result<(), CliError> {
    let client = session.client()?;
    let request = |method| Request::new(method, format!("/volumes/{}", percent_encode(name)));
    let current = match client
        .request_json::<ApiVolume>(&request(Method::GET))
        .await
    {
        Ok(current) => current,
        Err(error) if error.kind == ErrorKind::NotFound => ApiVolume {
            access: Some(AccessList {
                everyone: true,
                ..AccessList::default()
            }),
            ..ApiVolume::default()
        },
        Err(error) => return Err(error),
    };
    let missing = |option: &str| {
        CliError::usage(format!("{option} is required to create volume {name}"))
            .field(option)
            .hint("--path is the directory on the nodes, --mount the mount point in the container")
    };
    let host_path = match &changes.path {
        Some(path) => text("--path", path)?,
        None => current.host_path.ok_or_else(|| missing("--path"))?,
    };
    let mount_path = match &changes.mount {
        Some(path) => text("--mount", path)?,
        None if current.mount_path.is_empty() => return Err(missing("--mount")),
        None => current.mount_path,
    };
    let body = VolumeRequest {
        host_path,
        mount_path,
        writable: changes.rw || (current.writable && !changes.ro),
        access: current
            .access
            .map(|access| access_list::apply_args(changes.access, access)),
    };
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
        Some(access) => format!(
            "jobs of {} may {mode} {name} at {mount}\n",
            access_list::format_access(access)
        ),
    }
}

fn text(option: &str, path: &Path) -> Result<String, CliError> {
    let invalid = |what: &str| {
        CliError::usage(format!("{option} {} {what}", path.display()))
            .field(option)
            .hint("use a path that starts with /")
    };
    let text = path.to_str().ok_or_else(|| invalid("is not valid UTF-8"))?;
    if path.is_absolute() {
        Ok(text.to_owned())
    } else {
        Err(invalid("is not an absolute path"))
    }
}
