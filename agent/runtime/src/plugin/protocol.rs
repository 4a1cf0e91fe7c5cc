//! The requests to a plugin and its answers, as `docs/src/admin/runtime-plugins.md` describes them.

use std::collections::BTreeMap;
use std::time::Duration;

use model::sessions::PortBinding;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::image_config::ImageConfig;
use serde_json::{Value, json};

/// Version of the protocol. It stays the same when fields are added.
pub(super) const VERSION: u32 = 1;

/// The parameters of a request.
pub(super) trait Request: Serialize {
    const VERB: &'static str;
    type Result: DeserializeOwned;

    /// The image, if the request is for a job. Only then can an error be that job's.
    fn image(&self) -> Option<&str> {
        None
    }
}

/// A request, without its id.
pub(super) fn encode<R: Request>(request: &R, timeout: Duration) -> Value {
    let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
    json!({"verb": R::VERB, "timeout_ms": timeout_ms, "params": request})
}

/// One line of a plugin's output.
#[derive(Debug, Deserialize)]
pub(super) struct Answer {
    pub(super) id: u64,
    #[serde(default)]
    pub(super) result: Value,
    pub(super) error: Option<Failure>,
}

/// Why a plugin has not executed a request.
#[derive(Debug, Deserialize)]
pub(super) struct Failure {
    pub(super) kind: FailureKind,
    pub(super) message: String,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum FailureKind {
    /// The image is not available. The attempt fails.
    Image,
    /// The container cannot be created as described. The attempt fails.
    Invalid,
    /// The engine has failed. The request is repeated.
    Unavailable,
}

/// The first request to a process, and the check that it still answers.
#[derive(Serialize)]
pub(super) struct Hello {
    version: u32,
}

#[derive(Debug, Deserialize)]
pub(super) struct HelloResult {
    pub(super) version: u32,
    /// Name and version of the engine, for people.
    pub(super) engine: String,
}

impl Hello {
    pub(super) const CURRENT: Hello = Hello { version: VERSION };
}

impl Request for Hello {
    const VERB: &'static str = "hello";
    type Result = HelloResult;
}

/// Describes an image of the node.
#[derive(Serialize)]
pub(super) struct InspectImage<'a> {
    /// The full reference, with registry and tag or digest.
    pub(super) reference: &'a str,
    /// Pulls it first.
    pub(super) pull: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Image {
    /// What [`Container::image`] must be to run exactly this image.
    pub(super) id: String,
    #[serde(default)]
    pub(super) digest: String,
    #[serde(default)]
    pub(super) entrypoint: Vec<String>,
    #[serde(default)]
    pub(super) cmd: Vec<String>,
    /// `NAME=VALUE`.
    #[serde(default)]
    pub(super) env: Vec<String>,
    #[serde(default)]
    workdir: String,
    #[serde(default)]
    stop_signal: String,
}

impl Image {
    /// What it says about its program.
    pub(super) fn config(&self) -> ImageConfig<'_> {
        ImageConfig {
            entrypoint: &self.entrypoint,
            cmd: &self.cmd,
            workdir: &self.workdir,
            stop_signal: &self.stop_signal,
        }
    }
}

impl Request for InspectImage<'_> {
    const VERB: &'static str = "image";
    type Result = Image;

    fn image(&self) -> Option<&str> {
        Some(self.reference)
    }
}

/// Creates and starts a container.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Container {
    /// Never used twice.
    pub(super) name: String,
    pub(super) labels: BTreeMap<&'static str, String>,
    /// [`Image::id`]; `None`: an empty root file system.
    pub(super) image: Option<String>,
    /// The command line of PID 1.
    pub(super) argv: Vec<String>,
    pub(super) user: User,
    /// Without the prefix `CAP_`.
    pub(super) capabilities: Vec<&'static str>,
    /// A path from the root of the hierarchy, or the name of a systemd slice.
    pub(super) cgroup_parent: String,
    pub(super) limits: Limits,
    pub(super) gpus: Vec<String>,
    pub(super) mounts: Vec<Mount>,
    /// Paths that must not be symbolic links in the image. Each follows its parents.
    pub(super) no_links: Vec<String>,
    pub(super) hostname: String,
    /// `none`, `bridge` or `host`.
    pub(super) network: &'static str,
    /// TCP ports to publish.
    pub(super) ports: Vec<u16>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) home: &'static str,
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) groups: Vec<u32>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Limits {
    pub(super) millicpus: u64,
    pub(super) memory_bytes: u64,
    pub(super) pids: u32,
}

/// A bind mount.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Mount {
    pub(super) source: String,
    pub(super) target: String,
    pub(super) read_only: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct RunResult {
    #[serde(default)]
    pub(super) ports: Vec<PortBinding>,
}

impl Request for Container {
    const VERB: &'static str = "run";
    type Result = RunResult;

    fn image(&self) -> Option<&str> {
        self.image.as_deref()
    }
}

/// Lists the containers that have all of these labels, running or not.
#[derive(Serialize)]
pub(super) struct List {
    pub(super) labels: BTreeMap<&'static str, String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ListResult {
    pub(super) names: Vec<String>,
}

impl Request for List {
    const VERB: &'static str = "list";
    type Result = ListResult;
}

/// Kills and removes a container. Succeeds if it does not exist.
#[derive(Serialize)]
pub(super) struct Remove<'a> {
    pub(super) name: &'a str,
}

impl Request for Remove<'_> {
    const VERB: &'static str = "remove";
    type Result = IgnoredAny;
}
