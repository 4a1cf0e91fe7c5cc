//! File staging: inputs that a node fetches before an attempt starts, and outputs that it copies to
//! volumes or servers afterwards.

mod location;
pub mod rows;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::checkpoint::{CheckpointSpec, Handover};
use super::disk_usage::RemainingQuota;
use super::published::KeepOn;
use crate::id::TaskId;
use crate::unit::Timestamp;
use crate::users::secret::SecretRef;

pub use self::location::{Location, S3Object, VolumePath};

/// Replaced by the index of the task in sources, paths and destinations.
pub(crate) const TASK_PLACEHOLDER: &str = "{task}";
/// Replaced by the id of the job.
const JOB_PLACEHOLDER: &str = "{job}";
/// Replaced by `{`, so that a path can contain the text of a placeholder.
const ESCAPED_BRACE: &str = "{{";
/// The file in the directory of an attempt that contains its [`CopiedFiles`] as JSON.
pub const COPIED_FILES_NAME: &str = "outputs.json";

/// The inputs and outputs of a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Staging {
    /// Fetched in this order.
    pub inputs: Vec<Input>,
    /// Copied in this order.
    pub outputs: Vec<Output>,
    /// The secrets that the URLs name; set when the job is submitted. They are not mounted.
    pub secrets: Vec<SecretRef>,
    /// True if `{row.COLUMN}` stands for a value of the row. Earlier releases took it as text.
    #[serde(default, with = "versioned::Since::<4>")]
    pub names_rows: bool,
    /// The results that succeeded tasks keep on a volume.
    #[serde(default, with = "versioned::Since::<4>")]
    pub keep_on: Option<KeepOn>,
    /// What each attempt leaves to the next.
    #[serde(default, with = "versioned::Since::<4>")]
    pub checkpoint: Option<CheckpointSpec>,
    /// One position among the inputs and outputs for each volume, secret and direction. Every
    /// comparison of job classes reads these, and must not parse thousands of inputs.
    #[serde(skip)]
    distinct: Vec<usize>,
}

impl Serialize for Staging {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Staging::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Staging {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Staging, D::Error> {
        let stored = Staging::deserialize(deserializer)?;
        Ok(Staging {
            names_rows: stored.names_rows,
            keep_on: stored.keep_on,
            checkpoint: stored.checkpoint,
            ..Staging::new(stored.inputs, stored.outputs, stored.secrets)
        })
    }
}

/// A file or directory to put into the working directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Input {
    /// Where it comes from, in the syntax of [`Location`]. Empty if the node creates it.
    pub source: String,
    /// Its path in the working directory; empty: the last component of the source.
    pub path: String,
    /// The text of the file.
    pub content: Option<String>,
    /// True if it is an empty directory.
    pub empty_directory: bool,
    /// True if a task omits it whose row is empty in a column that the source names.
    #[serde(default, with = "versioned::Since::<4>")]
    pub optional: bool,
    /// True if it fails unless its source in a volume is a regular file.
    #[serde(default, with = "versioned::Since::<4>")]
    pub only_file: bool,
}

/// A file or directory to copy from the working directory to a volume or a server.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Output {
    /// Its path in the working directory.
    pub path: String,
    /// A [`Location`] or `VOLUME`; see also [`Output::appended_name`].
    pub destination: String,
    /// Unless it is empty, only what matches these wildcards below `path` is copied.
    pub pattern: String,
    /// True if it may be missing.
    pub optional: bool,
}

/// The files that the outputs of an attempt have copied. The list stays on the node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopiedFiles {
    /// The first files.
    pub files: Vec<CopiedFile>,
    /// True if further files were copied.
    pub truncated: bool,
}

/// A file that was copied.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopiedFile {
    /// The index of its output.
    pub output: usize,
    /// Its path below that of the output; empty if the output is this file.
    pub path: String,
    /// Its size.
    pub size_bytes: u64,
}

/// What the inputs and outputs of an attempt may access, according to the leader.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StagingAccess {
    /// The volumes by name.
    pub volumes: BTreeMap<String, VolumeAccess>,
    /// True if URLs may lead to public addresses.
    pub public_addresses: bool,
    /// Further networks that they may lead to ([`crate::ip_network::IpNetwork`]).
    pub networks: Vec<String>,
    /// The disk quotas that limit the inputs. Empty if the job has reserved a disk limit instead.
    pub disk_quotas: Vec<RemainingQuota>,
    /// For a job that publishes: tells its folders from those of another cluster's job.
    #[serde(default, with = "versioned::Since::<4>")]
    pub submitted_at: Option<Timestamp>,
    /// For a job with checkpoints: those that the attempt gets.
    #[serde(default, with = "versioned::Since::<4>")]
    pub handover: Option<Handover>,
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
    /// The inputs and outputs must not be changed afterwards.
    pub fn new(inputs: Vec<Input>, outputs: Vec<Output>, secrets: Vec<SecretRef>) -> Staging {
        let positions = 0..inputs.len() + outputs.len();
        let mut staging = Staging {
            inputs,
            outputs,
            secrets,
            names_rows: false,
            keep_on: None,
            checkpoint: None,
            distinct: Vec::new(),
        };
        let mut seen = BTreeSet::new();
        let distinct = positions.filter(|position| {
            let location = staging.location(*position);
            location
                .is_some_and(|(at, is_written)| seen.insert((at.volume(), at.secret(), is_written)))
        });
        staging.distinct = distinct.collect();
        staging
    }

    /// The location at a position if it is valid, with true if an output is copied to it.
    fn location(&self, position: usize) -> Option<(Location<'_>, bool)> {
        match self.inputs.get(position) {
            Some(input) => Some((Location::parse(&input.source).ok()?, false)),
            None => Some((
                self.outputs
                    .get(position - self.inputs.len())?
                    .location()
                    .ok()?,
                true,
            )),
        }
    }

    fn locations(&self) -> impl Iterator<Item = (Location<'_>, bool)> {
        self.distinct
            .iter()
            .filter_map(|position| self.location(*position))
    }

    /// True if an input or an output needs the network.
    pub fn has_urls(&self) -> bool {
        self.locations().any(|(at, _)| at.volume().is_none())
    }

    /// The names of the volumes, each with true if an output is copied to it.
    pub fn volumes(&self) -> BTreeMap<&str, bool> {
        let mut volumes = BTreeMap::new();
        for (location, is_written) in self.locations() {
            volumes.extend(location.volume().map(|name| (name, is_written)));
        }
        if let Some(keep_on) = &self.keep_on {
            volumes.insert(&keep_on.volume, true);
        }
        volumes
    }

    /// True if anything is copied after the program has ended.
    pub fn has_outputs(&self) -> bool {
        !self.outputs.is_empty() || self.keep_on.is_some()
    }

    /// The names of the secrets that the URLs need.
    pub fn secret_names(&self) -> BTreeSet<&str> {
        self.locations().filter_map(|(at, _)| at.secret()).collect()
    }

    /// True if an output needs a secret.
    pub fn outputs_need_secrets(&self) -> bool {
        self.locations()
            .any(|(at, is_written)| is_written && at.secret().is_some())
    }

    /// The same without its outputs.
    pub(crate) fn only_inputs(&self) -> Staging {
        Staging {
            names_rows: self.names_rows,
            ..Staging::new(self.inputs.clone(), Vec::new(), self.secrets.clone())
        }
    }

    /// The contents of the inputs that have one.
    pub fn contents(&self) -> impl Iterator<Item = &String> {
        self.inputs.iter().flat_map(|input| &input.content)
    }

    /// Bytes of its [paths](Staging::paths).
    pub(crate) fn path_bytes(&self) -> usize {
        self.paths().map(String::len).sum()
    }

    /// All sources, paths, destinations and patterns.
    pub fn paths(&self) -> impl Iterator<Item = &String> {
        let inputs = self.inputs.iter();
        let inputs = inputs.flat_map(|input| [&input.source, &input.path]);
        let outputs = self.outputs.iter();
        let outputs = outputs.flat_map(|it| [&it.path, &it.destination, &it.pattern]);
        inputs.chain(outputs)
    }

    /// All texts that the user supplied.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        let kept = self.keep_on.iter();
        let kept = kept.flat_map(|on| on.paths.iter().chain([&on.volume, &on.folder]));
        let checkpoint = self.checkpoint.iter().map(|own| &own.path);
        self.paths()
            .chain(self.contents())
            .chain(kept)
            .chain(checkpoint)
    }
}

impl Input {
    /// Stands for a path that a step of a study watches, whose placeholders are those of an input.
    pub fn watched(path: &str) -> Input {
        Input {
            source: path.into(),
            path: "watched".into(),
            ..Input::default()
        }
    }

    /// The path in the working directory; empty if there is none.
    pub fn target(&self) -> &str {
        match self.path.as_str() {
            "" => Location::parse(&self.source).map_or("", Location::file_name),
            path => path,
        }
    }
}

impl Output {
    /// Parses the destination.
    ///
    /// # Errors
    /// As [`Location::parse`] for a URL.
    pub fn location(&self) -> Result<Location<'_>, &'static str> {
        match self.destination.contains("://") {
            true => Location::parse(&self.destination),
            false => Ok(Location::Volume(VolumePath::split(&self.destination))),
        }
    }

    /// What follows the destination: the last component of `path` if the destination is a directory
    /// and there is no pattern, otherwise nothing.
    pub fn appended_name(&self) -> &str {
        match self.pattern.is_empty() && self.location().is_ok_and(Location::is_directory) {
            true => last_component(&self.path),
            false => "",
        }
    }

    /// The `VOLUME/PATH` that has all its files, if it goes to a volume. With wildcards, that is
    /// the folder of the matches.
    pub fn path_on_volume(&self) -> Option<String> {
        let Ok(Location::Volume(found)) = self.location() else {
            return None;
        };
        let name = if self.has_wildcard_name() {
            ""
        } else {
            self.appended_name()
        };
        Some(alloc::format!("{}/{}{name}", found.volume, found.path))
    }

    /// False if all tasks of a job write to the [`Output::path_on_volume`] of this template, which
    /// is `resolved` for one of them.
    pub fn may_be_own(&self, resolved: &Output, is_array: bool) -> bool {
        !is_array || self.path_on_volume() != resolved.path_on_volume()
    }

    /// True if each match gets its own name in the destination.
    pub fn has_wildcard_name(&self) -> bool {
        self.appended_name().contains(['*', '?', '['])
    }

    /// The texts that decide where its files go, within the volume or on the server.
    pub fn destination_parts(&self) -> [&str; 3] {
        let path = self.location().map_or("", Location::path);
        [path, self.appended_name(), &self.pattern]
    }

    /// True if each task copies it to another place, whatever its row is.
    pub(crate) fn differs_by_task(&self) -> bool {
        let texts = self.destination_parts();
        let mut parts = texts.iter().flat_map(|text| text.split(ESCAPED_BRACE));
        parts.any(|part| part.contains(TASK_PLACEHOLDER))
    }

    /// The output of one task, without placeholders.
    pub fn for_task(&self, task: TaskId) -> Output {
        Output {
            path: expand(&self.path, task, &[]),
            destination: expand(&self.destination, task, &[]),
            pattern: expand(&self.pattern, task, &[]),
            optional: self.optional,
        }
    }
}

/// Replaces the placeholders for the task, and `further` ones by their values.
pub(crate) fn expand(text: &str, task: TaskId, further: &[(&str, &str)]) -> String {
    if !text.contains('{') {
        return text.into();
    }
    let (index, job) = (task.index.to_string(), task.job.to_string());
    let values = [(TASK_PLACEHOLDER, &*index), (JOB_PLACEHOLDER, &*job)];
    let parts = text.split(ESCAPED_BRACE).map(|part| {
        let replace = |text: String, (name, value): &(&str, &str)| text.replace(name, value);
        values.iter().chain(further).fold(part.into(), replace)
    });
    parts.collect::<Vec<_>>().join("{")
}

fn last_component(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
