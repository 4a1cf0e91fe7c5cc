//! File staging: inputs that a node fetches before an attempt starts, and outputs that it copies to
//! volumes afterwards.

mod source;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::disk_usage::RemainingQuota;
use crate::id::TaskId;
use crate::spec::SecretRef;

pub use source::{S3Object, Source, VolumePath};

/// Replaced by the index of the task in sources, paths and destinations.
pub const TASK_PLACEHOLDER: &str = "{task}";
/// Replaced by the id of the job.
pub const JOB_PLACEHOLDER: &str = "{job}";

/// The inputs and outputs of a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Staging {
    /// Fetched in this order.
    pub inputs: Vec<Input>,
    /// Copied in this order.
    pub outputs: Vec<Output>,
    /// The secrets that the inputs name; set when the job is submitted. They are not mounted.
    pub secrets: Vec<SecretRef>,
}

/// A file or directory to put into the working directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Input {
    /// Where it comes from, in the syntax of [`Source`].
    pub source: String,
    /// Its path in the working directory; empty: the last component of the source.
    pub path: String,
}

/// A file or directory to copy from the working directory to a volume.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Output {
    /// Its path in the working directory.
    pub path: String,
    /// `VOLUME/PATH`. After `VOLUME` alone or a trailing `/`, the last component of `path` follows.
    pub destination: String,
}

/// What the inputs and outputs of an attempt may access, according to the leader.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StagingAccess {
    /// The volumes by name.
    pub volumes: BTreeMap<String, VolumeAccess>,
    /// True if inputs may come from public addresses.
    pub public_addresses: bool,
    /// Further networks that they may come from ([`crate::ip_network::IpNetwork`]).
    pub networks: Vec<String>,
    /// The disk quotas that limit the inputs. Empty if the job has reserved a disk limit instead.
    pub disk_quotas: Vec<RemainingQuota>,
}

/// A volume of inputs or outputs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeAccess {
    /// Its directory on the node.
    pub host_path: String,
    /// True if outputs may be copied to it.
    pub writable: bool,
}

impl Staging {
    /// The valid sources of the inputs.
    pub fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        let inputs = self.inputs.iter();
        inputs.filter_map(|input| Source::parse(&input.source).ok())
    }

    /// True if an input comes from the network.
    pub fn has_downloads(&self) -> bool {
        self.sources().any(|source| source.volume().is_none())
    }

    /// The names of the volumes, each with true if an output is copied to it.
    pub fn volumes(&self) -> BTreeMap<&str, bool> {
        let read = self.sources().filter_map(Source::volume);
        let written = self.outputs.iter().map(|output| (output.volume(), true));
        let mut volumes: BTreeMap<_, _> = read.map(|name| (name, false)).collect();
        volumes.extend(written);
        volumes
    }

    /// The names of the secrets that the inputs need.
    pub fn secret_names(&self) -> BTreeSet<&str> {
        self.sources().filter_map(Source::secret).collect()
    }

    /// All texts that the user supplied.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        let inputs = self.inputs.iter();
        let inputs = inputs.flat_map(|input| [&input.source, &input.path]);
        let outputs = self.outputs.iter();
        inputs.chain(outputs.flat_map(|output| [&output.path, &output.destination]))
    }
}

impl Input {
    /// The path in the working directory; empty if there is none.
    pub fn target(&self) -> &str {
        match self.path.as_str() {
            "" => Source::parse(&self.source).map_or("", Source::file_name),
            path => path,
        }
    }

    /// The input of one task, without placeholders.
    pub fn for_task(&self, task: TaskId) -> Input {
        Input {
            source: expand(&self.source, task),
            path: expand(self.target(), task),
        }
    }
}

impl Output {
    /// The name of the volume.
    pub fn volume(&self) -> &str {
        VolumePath::split(&self.destination).volume
    }

    /// The path in the volume.
    pub fn target(&self) -> String {
        let path = VolumePath::split(&self.destination).path;
        match path.is_empty() || path.ends_with('/') {
            true => format!("{path}{}", last_component(&self.path)),
            false => path.into(),
        }
    }

    /// The output of one task, without placeholders.
    pub fn for_task(&self, task: TaskId) -> Output {
        Output {
            path: expand(&self.path, task),
            destination: expand(&self.destination, task),
        }
    }
}

fn expand(text: &str, task: TaskId) -> String {
    text.replace(TASK_PLACEHOLDER, &task.index.to_string())
        .replace(JOB_PLACEHOLDER, &task.job.to_string())
}

fn last_component(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
