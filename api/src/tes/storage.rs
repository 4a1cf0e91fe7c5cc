//! Converts the inputs and outputs of a task to those of a job.

use api_types::files::staging;
use api_types::files::volume::Volume;
use api_types::jobs::request::{JobRequest, VolumeMount};
use model::limits::{JOB_INPUTS_MAX, JOB_OUTPUTS_MAX};
use percent_encoding::percent_decode_str;

use super::layout::{ContainerPath, Layout, escape};
use super::types::{FileType, Input, Output, Task};
use crate::service::error::Error;

/// The schemes of URLs besides `file`.
pub(super) const SCHEMES: [&str; 5] = ["http", "https", "s3", "s3+http", "s3+https"];
/// Directories in `volumes`.
const VOLUMES_MAX: usize = 64;

/// What the URLs of a user's task refer to.
pub(super) struct Storage {
    /// The names of the volumes that the user may use, with their mount paths.
    volumes: Vec<(String, ContainerPath)>,
    /// The secret for URLs with the scheme `s3`.
    s3_secret: Option<String>,
}

impl Storage {
    pub(super) fn new(volumes: Vec<Volume>, s3_secret: Option<String>) -> Storage {
        let volumes = volumes.into_iter();
        let volumes =
            volumes.filter_map(|it| Some((it.name, ContainerPath::parse(&it.mount_path)?)));
        Storage {
            volumes: volumes.collect(),
            s3_secret,
        }
    }

    /// Sets the inputs, outputs and mounts of a job, and adds volumes. Returns the index in the
    /// task of each input that comes from it.
    pub(super) fn apply(&self, task: &Task, job: &mut JobRequest) -> Result<Vec<usize>, Error> {
        let inputs = within_limit("inputs", task.inputs.as_deref(), JOB_INPUTS_MAX)?;
        let outputs = within_limit("outputs", task.outputs.as_deref(), JOB_OUTPUTS_MAX)?;
        let volumes = within_limit("volumes", task.volumes.as_deref(), VOLUMES_MAX)?;
        self.mount_live_volumes(task, job);
        let mut layout = Layout::default();
        let whole = job.volumes.iter().filter(|mount| mount.sub_path.is_empty());
        let is_mounted = |name: &String| whole.clone().any(|mount| mount.name == *name);
        let mounted = self.volumes.iter().filter(|(name, _)| is_mounted(name));
        layout.volumes = mounted.map(|(_, path)| path.clone()).collect();
        let mut known: std::collections::HashSet<_> = job.inputs.iter().cloned().collect();
        let mut origins = Vec::new();
        for (index, input) in inputs.iter().enumerate() {
            let converted = self.input(&format!("inputs[{index}]"), input, &mut layout)?;
            if let Some(converted) = converted.filter(|input| known.insert(input.clone())) {
                job.inputs.push(converted);
                origins.push(index);
            }
        }
        for (index, output) in outputs.iter().enumerate() {
            let converted = self.output(&format!("outputs[{index}]"), output, &mut layout)?;
            job.outputs.push(converted);
        }
        for (index, path) in volumes.iter().enumerate() {
            layout.add_directory(ContainerPath::of_field(format!("volumes[{index}]"), path)?);
        }
        for executor in task.executors.iter().flatten() {
            let parse = |text: &Option<String>| ContainerPath::parse(text.as_ref()?);
            if let Some(path) = parse(&executor.workdir) {
                layout.add_workdir(path);
            }
            let streams = [parse(&executor.stdout), parse(&executor.stderr)];
            for path in streams.into_iter().flatten() {
                layout.add_stream(path);
            }
        }
        job.mounts = layout.finish(&mut job.inputs);
        Ok(origins)
    }

    /// Mounts each volume that has a directory which the task wants at its own path, unless the
    /// task has other things there. Toil shares its job store in this way.
    fn mount_live_volumes(&self, task: &Task, job: &mut JobRequest) {
        let inputs = || task.inputs.iter().flatten();
        let directories = inputs().filter(|it| it.kind == Some(FileType::Directory));
        let wanted = directories.filter_map(|input| self.volume_of(&in_place(input)?));
        let mut wanted: Vec<_> = wanted.collect();
        wanted.sort();
        wanted.dedup();
        let others = inputs().filter(|input| in_place(input).is_none());
        let others = others.map(|input| &input.path);
        let others = others.chain(task.outputs.iter().flatten().map(|output| &output.path));
        let others = others.chain(task.volumes.iter().flatten());
        let others: Vec<_> = others.filter_map(|it| ContainerPath::parse(it)).collect();
        for (name, at) in wanted {
            let overlaps = |it: &ContainerPath| it.below(at).is_some() || at.below(it).is_some();
            if !others.iter().any(overlaps) && job.volumes.iter().all(|it| it.name != *name) {
                job.volumes.push(VolumeMount {
                    name: name.clone(),
                    ..VolumeMount::default()
                });
            }
        }
    }

    /// Converts an input; `None` if a mounted volume has it at its place.
    fn input(
        &self,
        field: &str,
        input: &Input,
        layout: &mut Layout,
    ) -> Result<Option<staging::Input>, Error> {
        let path = ContainerPath::of_field(format!("{field}.path"), &input.path)?;
        if in_place(input).is_some() && layout.is_in_volume(&path) {
            return Ok(None);
        }
        let is_directory = input.kind == Some(FileType::Directory);
        let mut converted = staging::Input {
            path: path.in_work(),
            ..staging::Input::default()
        };
        let invalid = |message| Error::invalid(format!("{field}.url"), message, "use another URL");
        match url_of(input) {
            Some(url) if is_directory && url.starts_with("http") => {
                return Err(invalid("HTTP cannot list a directory"));
            }
            Some(url) => converted.source = self.location(field, url, is_directory)?,
            None if input.content.is_none() || is_directory => {
                return Err(invalid("is required, except for a file with content"));
            }
            None => converted.content.clone_from(&input.content),
        }
        if is_directory {
            layout.add_directory(path)
        } else {
            layout.add_file(path)
        }
        Ok(Some(converted))
    }

    fn output(
        &self,
        field: &str,
        output: &Output,
        layout: &mut Layout,
    ) -> Result<staging::Output, Error> {
        let path = ContainerPath::of_field(format!("{field}.path"), &output.path)?;
        let Some((prefix, pattern)) = split_pattern(field, output, &path)? else {
            let is_directory = output.kind == Some(FileType::Directory);
            // After a `/`, a job would append the name of the directory.
            let (base, query) = split_query(&output.url);
            let url = if is_directory {
                [base.trim_end_matches('/'), query].concat()
            } else {
                output.url.clone()
            };
            let converted = staging::Output {
                path: path.in_work(),
                destination: self.location(field, &url, false)?,
                ..staging::Output::default()
            };
            if is_directory {
                layout.add_directory(path)
            } else {
                layout.add_file(path)
            }
            return Ok(converted);
        };
        let mut directory = path.parent();
        while directory.as_str().contains(['*', '?', '[', '\\']) && directory != prefix {
            directory = directory.parent();
        }
        layout.add_directory(directory);
        Ok(staging::Output {
            path: prefix.in_work(),
            destination: self.location(field, &output.url, true)?,
            pattern: escape(&pattern),
            optional: true,
        })
    }

    /// Converts a URL to a source or a destination.
    fn location(&self, field: &str, url: &str, is_directory: bool) -> Result<String, Error> {
        let invalid = |message, hint| Error::invalid(format!("{field}.url"), message, hint);
        let directory = |text: &str| {
            if is_directory && !text.ends_with('/') {
                format!("{text}/")
            } else {
                text.to_owned()
            }
        };
        let scheme = url.split_once("://").map(|(scheme, _)| scheme);
        Ok(escape(&match scheme.filter(|it| SCHEMES.contains(it)) {
            Some("s3") => match &self.s3_secret {
                Some(name) => format!("{}?secret={name}", directory(url)),
                None if url.contains('?') => format!("{}?", directory(url)),
                None => directory(url),
            },
            Some("http" | "https") => url.into(),
            Some(_) => match url.rsplit_once('?') {
                Some((object, query)) => format!("{}?{query}", directory(object)),
                None => directory(url),
            },
            None => {
                let hint = "see `storage` in the service info";
                let path = local_path(url);
                let path = path.ok_or_else(|| invalid("is not a supported URL or path", hint))?;
                let hint = "use a path below a MOUNT of `goctl volumes`, or ask an administrator";
                let volume = self.volume_of(&path);
                let (name, at) =
                    volume.ok_or_else(|| invalid("is in none of your volumes", hint))?;
                format!("{name}/{}", path.below(at).unwrap_or_default())
            }
        }))
    }

    /// Warns of a TES volume at the path of a volume of the cluster, which does not get its files.
    pub(super) fn scratch_warning(&self, task: &Task) -> Option<String> {
        let paths = task.volumes.iter().flatten();
        let mut paths = paths.filter_map(|path| ContainerPath::parse(path));
        let (name, _) = paths.find_map(|path| self.volume_of(&path))?;
        Some(format!(
            "`volumes` are scratch directories: use `outputs` to write to the volume {name}"
        ))
    }

    /// The volume with the longest mount path that contains a path.
    fn volume_of(&self, path: &ContainerPath) -> Option<&(String, ContainerPath)> {
        let containing = self
            .volumes
            .iter()
            .filter(|(_, at)| path.below(at).is_some());
        containing.max_by_key(|(_, at)| at.as_str().len())
    }
}

fn within_limit<'a, T>(field: &str, list: Option<&'a [T]>, max: usize) -> Result<&'a [T], Error> {
    let list = list.unwrap_or_default();
    if list.len() > max {
        let message = format!("{} entries, at most {max}", list.len());
        return Err(Error::invalid(field, message, "use whole directories"));
    }
    Ok(list)
}

/// Splits a URL before its query. In paths and with the scheme `s3`, `?` is part of a name.
pub(super) fn split_query(url: &str) -> (&str, &str) {
    let scheme = url.split_once("://").unwrap_or_default().0;
    let start = url.find('?').filter(|_| scheme.contains("http"));
    url.split_at(start.unwrap_or(url.len()))
}

/// The URL of an input, unless it is empty or its content takes precedence.
fn url_of(input: &Input) -> Option<&str> {
    let has_content = input.content.as_ref().is_some_and(|it| !it.is_empty());
    let url = input.url.as_deref();
    url.filter(|url| !url.is_empty() && !has_content)
}

/// The path of an input whose URL is that same path.
fn in_place(input: &Input) -> Option<ContainerPath> {
    let path = ContainerPath::parse(&input.path)?;
    (local_path(url_of(input)?)? == path).then_some(path)
}

/// Parses a `file` URL or a bare path.
fn local_path(url: &str) -> Option<ContainerPath> {
    let Some(path) = url.strip_prefix("file://") else {
        return ContainerPath::parse(url);
    };
    let path = path.strip_prefix("localhost").unwrap_or(path);
    ContainerPath::parse(&percent_decode_str(path).decode_utf8().ok()?)
}

/// Splits the path of an output with wildcards into its prefix and the pattern below that.
fn split_pattern(
    field: &str,
    output: &Output,
    path: &ContainerPath,
) -> Result<Option<(ContainerPath, String)>, Error> {
    let prefix = output.path_prefix.as_deref().filter(|it| !it.is_empty());
    // Clients that know no wildcards send names with brackets.
    if !output.path.contains(['*', '?']) && (prefix.is_none() || !output.path.contains('[')) {
        return Ok(None);
    }
    let split = prefix.and_then(ContainerPath::parse).and_then(|prefix| {
        let pattern = path.below(&prefix).filter(|it| !it.is_empty())?;
        Some((prefix, from_posix(pattern)))
    });
    split.map(Some).ok_or_else(|| {
        let message = "must be a directory of the path, which has wildcards";
        let hint = "for the path /out/*.bam, use /out";
        Error::invalid(format!("{field}.path_prefix"), message, hint)
    })
}

/// Rewrites what the patterns of jobs lack: backslashes, `[^…]` and `**`.
fn from_posix(pattern: &str) -> String {
    let mut result = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => match letters.next().unwrap_or(letter) {
                quoted @ ('*' | '?' | '[' | ']') => result.extend(['[', quoted, ']']),
                quoted => result.push(quoted),
            },
            '^' if result.ends_with('[') => result.push('!'),
            '*' if result.ends_with('*') => {}
            _ => result.push(letter),
        }
    }
    result
}
