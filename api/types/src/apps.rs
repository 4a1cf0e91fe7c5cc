//! Apps: jobs that serve HTTP to the browser of their owner.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::files::upload::EnvironmentRequest;
use crate::files::volume::Volume;
use crate::jobs::request::JobRequest;

/// The tag of the jobs that are started from an app of the cluster.
pub const TAG: &str = "app";

/// An app that users can start.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct App {
    /// Its name in `goctl app`.
    pub name: String,
    /// Its name for people.
    pub title: String,
    /// True unless an administrator has defined or changed it.
    pub built_in: bool,
    /// The job to submit.
    pub request: JobRequest,
    /// What to install for it, with `POST /environments`. Absent if its image has all it needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packages: Option<PackageFile>,
}

/// Request body of `PUT /apps/{name}`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AppRequest {
    /// Its name for people.
    pub title: String,
    /// The job to submit. It needs a `web_port`, and cannot name uploads.
    pub request: JobRequest,
    /// What to install for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packages: Option<PackageFile>,
}

/// A file that lists packages.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PackageFile {
    /// Its name, such as `requirements.txt` or `environment.yml`.
    pub name: String,
    /// Its text.
    pub content: String,
}

/// Response of `GET /apps`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AppList {
    /// The apps, ordered by name.
    pub items: Vec<App>,
}

/// Response of `GET /jobs/{id}/app`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AppStatus {
    /// True if the job accepts connections on its web port.
    pub ready: bool,
    /// Why it is not ready.
    pub reason: Option<String>,
    /// The origin of the app. Absent if the cluster has no domain for apps.
    pub url: Option<String>,
}

/// Request body of `POST /jobs/{id}/app/tickets`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TicketRequest {
    /// The path and query to open. Default: `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

/// Response of `POST /jobs/{id}/app/tickets`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Ticket {
    /// A link that lets a browser into the app. It works once, within two minutes.
    pub url: String,
}

impl App {
    /// The job to submit, with a name and [`TAG`].
    pub fn job(&self) -> JobRequest {
        let mut job = self.request.clone();
        job.name.get_or_insert_with(|| self.name.clone());
        if !job.tags.iter().any(|tag| tag == TAG) {
            job.tags.push(TAG.into());
        }
        job
    }

    /// Where `job` starts, unless in its own directory. An editor that brings no files and has no
    /// relative paths starts in its first writable volume.
    pub fn start_directory(&self, job: &JobRequest, volumes: &[Volume]) -> Option<String> {
        let has_files = !(job.uploads.is_empty()
            && job.inputs.is_empty()
            && job.results_of.is_empty()
            && job.outputs.is_empty()
            && job.keep.is_empty())
            || job.stdin.is_some()
            || job.stdout.is_some()
            || job.stderr.is_some();
        if job.workdir.is_some() || has_files || !matches!(&*self.name, "jupyter" | "code-server") {
            return job.workdir.clone();
        }
        let mut mounts = job.volumes.iter().filter(|mount| !mount.read_only);
        let volume = mounts.find_map(|mount| {
            volumes
                .iter()
                .find(|volume| volume.name == mount.name && volume.writable)
        })?;
        Some(volume.mount_path.clone())
    }

    /// The environment of `job`, with the packages of this app and those of the user.
    pub fn environment(
        &self,
        job: &JobRequest,
        own: Option<PackageFile>,
    ) -> Option<EnvironmentRequest> {
        let app = (own.is_some() && self.packages.is_some()).then(|| self.name.clone());
        let file = own.or_else(|| self.packages.clone())?;
        Some(EnvironmentRequest {
            app,
            ..job.environment_from(file.name, file.content)
        })
    }
}
