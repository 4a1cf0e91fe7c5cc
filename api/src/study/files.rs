//! Collects the paths that the tasks of a study read and write, and asks the nodes about them.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use api_types::files::record::VolumeFilesQuery;
use model::Timestamp;
use model::files::fingerprint::Fingerprint;
use model::files::staging::rows::TaskRow;
use model::files::staging::{Location, VolumePath};
use model::jobs::spec::JobSpec;
use study::File;

use super::checks::invalid;
use crate::files::volume_files;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The paths of one study, and their bytes.
const PATHS_MAX: usize = 2_000_000;
const BYTES_MAX: usize = 256 << 20;
/// The same for one request to a node.
const ASKED_PATHS_MAX: usize = 4_000;
const ASKED_BYTES_MAX: usize = 1 << 20;
/// The wildcards for one folder. With more, any file in it counts as a match.
const WILDCARDS_MAX: usize = 16;
/// The fingerprint of a path that a step of the study writes.
const WRITTEN: study::Digest = [1; 16];

/// See [`model::jobs::study::StudyStep::inputs_as_of`].
pub(super) type Changes = BTreeMap<String, i64>;

/// What a task does with a path.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Use {
    /// It gets a copy.
    Input,
    /// It may read it in place, and then follows its links.
    Watched,
    Output,
    /// It writes some of the files in this folder.
    OutputFolder,
}

/// The paths of a study.
#[derive(Default)]
pub(super) struct Paths {
    all: Vec<Path>,
    /// The positions of those of the current step.
    positions: HashMap<(String, Use), usize>,
    /// The steps before the current one.
    steps: Vec<StepFacts>,
    /// The wildcards of each [`Use::OutputFolder`].
    wildcards: HashMap<String, BTreeSet<String>>,
    bytes: usize,
}

struct StepFacts {
    name: String,
    /// It may decide which directory a volume is.
    project: String,
    /// The steps whose tasks all precede its own.
    after: BTreeSet<usize>,
}

struct Path {
    /// `VOLUME/PATH`.
    text: String,
    usage: Use,
    /// The position of its step.
    step: usize,
}

/// The paths on volumes that a task fetches.
pub(crate) fn volume_inputs(spec: &JobSpec, row: &TaskRow<'_>) -> Result<Vec<String>, String> {
    let inputs = spec.staging.iter().flat_map(|staging| &staging.inputs);
    let mut sources = Vec::new();
    for input in inputs.filter(|input| !row.omits(input)) {
        if let Ok(Location::Volume(_)) = Location::parse(&input.source) {
            sources.push(row.input(input)?.source);
        }
    }
    Ok(sources)
}

/// Asks the nodes about these `VOLUME/PATH`, as the caller sees them in a project.
pub(crate) async fn fingerprints(
    caller: &Caller,
    project: &str,
    paths: &[&str],
) -> Result<Vec<Fingerprint>, Error> {
    let mut by_volume = BTreeMap::<_, Vec<usize>>::new();
    for (position, path) in paths.iter().enumerate() {
        let volume = VolumePath::split(path).volume;
        by_volume.entry(volume).or_default().push(position);
    }
    let query = VolumeFilesQuery {
        project: Some(project.into()),
        ..VolumeFilesQuery::default()
    };
    let mut all = vec![Fingerprint::Missing; paths.len()];
    for (volume, positions) in by_volume {
        let directory = volume_files::Directory::find(caller, volume, &query).await?;
        let below = |at: &usize| VolumePath::split(paths[*at]).path.trim_end_matches('/');
        let longest = positions.iter().map(|at| below(at).len()).max();
        let count = ASKED_BYTES_MAX / longest.unwrap_or_default().max(1);
        for asked in positions.chunks(count.clamp(1, ASKED_PATHS_MAX)) {
            let names = asked.iter().map(|at| below(at).to_owned()).collect();
            for (at, found) in asked.iter().zip(directory.fingerprints(names).await?) {
                all[*at] = found;
            }
        }
    }
    Ok(all)
}

impl Use {
    fn is_output(self) -> bool {
        matches!(self, Use::Output | Use::OutputFolder)
    }
}

impl Paths {
    /// Returns the position of a path of the current step among the files of the study.
    pub(super) fn add(&mut self, step: &JobSpec, text: &str, usage: Use) -> Result<usize, Error> {
        let key = (text.trim_end_matches('/').to_owned(), usage);
        if let Some(position) = self.positions.get(&key) {
            return Ok(*position);
        }
        self.bytes += text.len();
        if self.all.len() == PATHS_MAX || self.bytes > BYTES_MAX {
            let message = format!("the study has more than {PATHS_MAX} paths, or too long ones");
            return Err(invalid(&step.name, message, "split the study"));
        }
        self.all.push(Path {
            text: key.0.clone(),
            usage,
            step: self.steps.len(),
        });
        self.positions.insert(key, self.all.len() - 1);
        Ok(self.all.len() - 1)
    }

    /// The same for the folder to which the matches of a name with wildcards are written.
    pub(super) fn add_matches(
        &mut self,
        step: &JobSpec,
        folder: &str,
        name: &str,
    ) -> Result<usize, Error> {
        let folder = folder.trim_end_matches('/');
        let names = self.wildcards.entry(folder.into()).or_default();
        if names.len() < WILDCARDS_MAX {
            self.bytes += name.len();
            names.insert(name.into());
        } else {
            names.insert("*".into());
        }
        self.add(step, folder, Use::OutputFolder)
    }

    /// Refuses to read what may be a match of an output. Nothing tells whether a task has written
    /// it or its user, and the matches of rows that are gone stay there.
    fn refuse_match(&self, path: &Path, folder: &str) -> Result<(), Error> {
        let name = path.text[folder.len()..].split('/').nth(1);
        let mut wildcards = self.wildcards.get(folder).into_iter().flatten();
        let fits = |wildcard: &&String| {
            let both = name.zip(glob::Pattern::new(wildcard).ok());
            both.is_none_or(|(name, pattern)| pattern.matches(name))
        };
        let Some(wildcard) = wildcards.find(fits) else {
            return Ok(());
        };
        let text = &path.text;
        let message = format!("it reads {text:.200}, where the study writes {wildcard:.200}");
        let hint = "take that with results_of, or name the output without wildcards";
        Err(invalid(&self.steps[path.step].name, message, hint))
    }

    /// Ends the current step, which takes or awaits all tasks of the steps `after`.
    pub(super) fn end_step(&mut self, step: &JobSpec, mut after: BTreeSet<usize>) {
        for earlier in after.clone() {
            after.extend(&self.steps[earlier].after);
        }
        self.steps.push(StepFacts {
            name: step.name.clone(),
            project: step.project.clone(),
            after,
        });
        self.positions.clear();
    }

    /// Returns the positions of the paths that a step reads after another has written them. Refuses
    /// any other overlap with an output, since nothing would order the two tasks.
    fn written_inputs(&self) -> Result<BTreeSet<usize>, Error> {
        let name = |step: usize| self.steps[step].name.as_str();
        let mut writers = HashMap::new();
        for path in self.all.iter().filter(|path| path.usage.is_output()) {
            let writer = writers.entry(path.text.as_str()).or_insert(path);
            if path.usage == Use::Output {
                *writer = path;
            }
        }
        let mut written = BTreeSet::new();
        if writers.is_empty() {
            return Ok(written);
        }
        let inputs = self.all.iter().filter(|path| !path.usage.is_output());
        let readers = HashMap::<_, _>::from_iter(inputs.map(|path| (&*path.text, path.step)));
        for (position, path) in self.all.iter().enumerate() {
            let text = path.text.as_str();
            let mut folders = text.match_indices('/').map(|(end, _)| &text[..end]);
            for output in folders
                .clone()
                .chain([text])
                .filter_map(|it| writers.get(it))
            {
                let writer = output.step;
                if path.usage.is_output() && writer != path.step {
                    return Err(written_twice(name(path.step), name(writer), text));
                } else if !path.usage.is_output() && output.usage == Use::OutputFolder {
                    self.refuse_match(path, &output.text)?;
                } else if self.steps[path.step].after.contains(&writer) {
                    written.insert(position);
                } else if !path.usage.is_output() {
                    let message =
                        format!("it reads what step {} writes, at {text:.200}", name(writer));
                    let hint = "take that with results_of, or wait for it with a dependency";
                    return Err(invalid(name(path.step), message, hint));
                }
            }
            if path.usage.is_output()
                && let Some(reader) = folders.find_map(|it| readers.get(it))
            {
                let writer = name(path.step);
                let message =
                    format!("it reads a folder in which step {writer} writes {text:.200}");
                let hint = "take that with results_of, or write to another folder";
                return Err(invalid(name(*reader), message, hint));
            }
        }
        Ok(written)
    }

    /// The files as they are now, and for each step the newest change of its inputs on each volume.
    pub(super) async fn examine(
        self,
        caller: &Caller,
        written_until: &BTreeMap<String, Timestamp>,
    ) -> Result<(Vec<File>, Vec<Changes>), Error> {
        let written = self.written_inputs()?;
        let mut found = Vec::new();
        for paths in self.all.chunk_by(|one, next| one.step == next.step) {
            let texts = Vec::from_iter(paths.iter().map(|path| path.text.as_str()));
            found.extend(fingerprints(caller, &self.steps[paths[0].step].project, &texts).await?);
        }
        let mut changes = vec![Changes::new(); self.steps.len()];
        let mut files = Vec::new();
        for (position, (path, mut found)) in self.all.into_iter().zip(found).enumerate() {
            let is_written = written.contains(&position);
            if is_written {
                // The run that writes it is in the key, so it may change until the task starts.
                found = Fingerprint::Found {
                    digest: WRITTEN,
                    changed_at: i64::MAX,
                    outward_link: None,
                };
            }
            let mut is_edited = false;
            if let Fingerprint::Found { changed_at, .. } = found {
                if path.usage == Use::Input {
                    let volume = VolumePath::split(&path.text).volume;
                    let newest = changes[path.step].entry(volume.into()).or_default();
                    *newest = changed_at.max(*newest);
                }
                let end = written_until.get(&self.steps[path.step].name);
                is_edited =
                    path.usage == Use::Output && end.is_some_and(|end| is_after(changed_at, *end));
            }
            files.push(File {
                fingerprint: path.judge(&self.steps[path.step].name, found)?,
                path: path.text,
                is_edited,
            });
        }
        Ok((files, changes))
    }
}

/// True if the time of a file, in nanoseconds, is after one of the cluster.
pub(crate) fn is_after(nanos: i64, time: Timestamp) -> bool {
    u64::try_from(nanos / 1_000_000).is_ok_and(|millis| millis > time.0)
}

/// The last of the two would win, and neither would run again for the other.
fn written_twice(step: &str, other: &str, path: &str) -> Error {
    let message = format!("it writes where step {other} does, at {path:.200}");
    invalid(step, message, "give each step a destination of its own")
}

impl Path {
    fn judge(&self, step: &str, found: Fingerprint) -> Result<Option<study::Digest>, Error> {
        let text = &self.text;
        match found {
            Fingerprint::Missing => Ok(None),
            // It only has to exist, and its user may not be allowed to read it.
            _ if self.usage.is_output() => Ok(Some(WRITTEN)),
            Fingerprint::Found {
                outward_link: Some(link),
                ..
            } if self.usage == Use::Watched => {
                let message = format!("the link {text}/{link} may lead out of the watched folder");
                let hint = "in place of this folder, watch the files that the step reads";
                Err(invalid(step, message, hint))
            }
            Fingerprint::Found { digest, .. } => Ok(Some(digest)),
            Fingerprint::Unreadable(cause) => {
                let message = format!("{text:.200} cannot be examined: {cause}");
                Err(invalid(
                    step,
                    message,
                    "name a path that you can read, and no link",
                ))
            }
        }
    }
}
