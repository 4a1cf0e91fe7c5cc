//! Collects the paths that the tasks of a study read and write, and asks the nodes about them.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use api_types::files::record::VolumeFilesQuery;
use futures_util::{StreamExt, stream};
use model::files::fingerprint::{
    AskedPath, Detail, ExpectedInputs, Fingerprint, mark_of_folder, mark_of_times,
};
use model::files::staging::rows::TaskRow;
use model::files::staging::{Location, VolumePath};
use model::files::volume_view::Sharing;
use model::jobs::spec::JobSpec;
use model::{State, TaskId, Timestamp};
use study::File;

use super::checks::invalid;
use crate::files::volumes::volume_files;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The paths of one study, and their bytes.
const PATHS_MAX: usize = 2_000_000;
const BYTES_MAX: usize = 256 << 20;
/// The same for one request to a node.
const ASKED_PATHS_MAX: usize = 4_000;
const ASKED_BYTES_MAX: usize = 1 << 20;
/// The requests that a node answers at once.
const REQUESTS_MAX: usize = 3;
/// The written inputs that a job names. Folders above them stand for more.
const WRITTEN_INPUTS_MAX: usize = 100;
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
    /// It writes the matches of wildcards into this folder, which stands for them.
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
    bytes: usize,
}

struct StepFacts {
    name: String,
    /// It may decide which directory a volume is.
    project: String,
    /// The steps whose tasks all precede its own.
    after: BTreeSet<usize>,
}

#[derive(Default)]
struct Overlaps {
    /// The positions of the paths that a step reads after another has written them.
    written: BTreeSet<usize>,
    /// The outputs that have these.
    read: BTreeSet<String>,
}

/// What the nodes say about the paths of a study.
pub(super) struct Examined {
    /// In the order of their positions.
    pub(super) files: Vec<File>,
    /// For each step, the newest change of its inputs on each volume.
    pub(super) changes: Vec<Changes>,
    /// For each step, the paths that it reads after another has written them.
    pub(super) written: Vec<BTreeSet<String>>,
    /// The newest change of a folder above any path, in nanoseconds.
    pub(super) folders_changed_at: i64,
}

/// What the nodes say about some paths.
pub(crate) struct Answers {
    pub(crate) paths: Vec<Fingerprint>,
    /// The volumes that cannot tell a folder from another with its name.
    without_stamps: BTreeSet<String>,
}

struct Path {
    /// `VOLUME/PATH`.
    text: String,
    usage: Use,
    /// The position of its step.
    step: usize,
    /// The index of the first task that uses it.
    task: u32,
    /// True if several tasks may use it.
    is_shared: bool,
}

/// The paths on volumes that a task fetches.
pub(crate) fn volume_inputs(spec: &JobSpec, row: &TaskRow<'_>) -> Result<Vec<String>, String> {
    let inputs = spec.staging.as_ref().map_or(&[][..], |own| &own.inputs);
    let mut sources = Vec::from_iter(row.inputs(inputs)?.into_iter().map(|it| it.source));
    sources.retain(|source| matches!(Location::parse(source), Ok(Location::Volume(_))));
    Ok(sources)
}

/// Asks the nodes about these `VOLUME/PATH`, as the caller sees them in a project. `is_output` gets
/// the position of a path. `unreliable` may refuse a volume that cannot tell each change.
pub(crate) async fn fingerprints(
    caller: &Caller,
    project: &str,
    paths: &[&str],
    is_output: impl Fn(usize) -> bool,
    unreliable: impl Fn(Error) -> Result<(), Error>,
) -> Result<Answers, Error> {
    let mut by_volume = BTreeMap::<_, Vec<usize>>::new();
    for (position, path) in paths.iter().enumerate() {
        let volume = VolumePath::split(path).volume;
        by_volume.entry(volume).or_default().push(position);
    }
    let query = VolumeFilesQuery {
        project: Some(project.into()),
        ..VolumeFilesQuery::default()
    };
    let mut all = Answers {
        paths: vec![Fingerprint::Missing; paths.len()],
        without_stamps: BTreeSet::new(),
    };
    for (volume, positions) in by_volume {
        let directory = volume_files::Directory::find(caller, volume, &query).await?;
        let state = caller.service.local_snapshot().data;
        let below = |at: &usize| VolumePath::split(paths[*at]).path.trim_end_matches('/');
        let longest = positions.iter().map(|at| below(at).len()).max();
        let count = ASKED_BYTES_MAX / longest.unwrap_or_default().max(1);
        let mut requests = Vec::new();
        for asked in positions.chunks(count.clamp(1, ASKED_PATHS_MAX)) {
            let asked = asked.iter().map(|at| AskedPath {
                path: below(at).into(),
                is_output: is_output(*at),
            });
            requests.push(directory.fingerprints(asked.collect()));
        }
        let mut answers = stream::iter(requests).buffered(REQUESTS_MAX);
        let mut positions = positions.iter();
        while let Some(answer) = answers.next().await {
            let answer = answer?;
            check_reliable(&state, volume, answer.has_stamps).or_else(&unreliable)?;
            if !answer.has_stamps {
                all.without_stamps.insert(volume.into());
            }
            for (found, at) in answer.paths.into_iter().zip(&mut positions) {
                all.paths[*at] = found;
            }
        }
    }
    Ok(all)
}

/// Fails if what a node has found on a volume may miss a change, unless that is accepted.
fn check_reliable(state: &State, volume: &str, has_stamps: bool) -> Result<(), Error> {
    let cause = if trusts_times(state, volume) {
        return Ok(());
    } else if !has_stamps {
        "its file system does not record each write"
    } else if !has_one_copy(state, volume) {
        "the nodes may have different copies of it"
    } else {
        return Ok(());
    };
    Err(Error::new(
        Code::Conflict,
        format!("a change of a file on the volume {volume} could go unnoticed: {cause}"),
        format!(
            "ask an administrator to let size and time decide: goctl admin volume set {volume} \
             --trust-times"
        ),
    ))
}

fn trusts_times(state: &State, path: &str) -> bool {
    let volume = state.volume(VolumePath::split(path).volume);
    volume.is_some_and(|volume| volume.nodes.trusts_times)
}

/// How much of the digest of a path is the same on each node, and counts.
pub(crate) fn shared_detail(state: &State, path: &str) -> Detail {
    if !has_one_copy(state, path) {
        Detail::Content
    } else if trusts_times(state, path) {
        Detail::Times
    } else {
        Detail::Stamps
    }
}

/// The finished tasks among these that have recorded other inputs than the given ones.
pub(crate) async fn with_other_inputs(
    caller: &Caller,
    expected: &[(TaskId, ExpectedInputs)],
) -> Result<Vec<TaskId>, Error> {
    let mut found = Vec::new();
    for part in expected.chunks(ASKED_PATHS_MAX) {
        let tasks = Vec::from_iter(part.iter().map(|(task, _)| *task));
        let attempts = caller.service.results.final_attempts(&tasks).await?;
        for ((task, digest), attempt) in part.iter().zip(attempts) {
            let recorded = attempt.and_then(|attempt| attempt.results?.inputs);
            if recorded.is_some_and(|recorded| !digest.matches(recorded)) {
                found.push(*task);
            }
        }
    }
    Ok(found)
}

/// See [`model::jobs::study::StudyStep::written_inputs`].
pub(super) fn shortened(mut paths: BTreeSet<String>) -> Vec<String> {
    while paths.len() > WRITTEN_INPUTS_MAX {
        let Some(folder) = fullest_folder(&paths) else {
            break;
        };
        let inside = format!("{folder}/");
        paths.retain(|path| !path.starts_with(&inside));
        paths.insert(folder);
    }
    paths.into_iter().collect()
}

/// The deepest folder that has over half of these paths, or else the one that has most.
fn fullest_folder(paths: &BTreeSet<String>) -> Option<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for path in paths {
        for (end, _) in path.match_indices('/') {
            *counts.entry(&path[..end]).or_default() += 1;
        }
    }
    let enough = paths.len() / 2 + 1;
    let fullest = counts
        .into_iter()
        .max_by_key(|(folder, count)| (enough.min(*count), folder.len()));
    fullest.map(|(folder, _)| folder.into())
}

/// False if nodes have copies of the volume of this path, whose files have times of their own.
pub(super) fn has_one_copy(state: &State, path: &str) -> bool {
    state
        .volume(VolumePath::split(path).volume)
        .is_some_and(|volume| {
            volume.writable || volume.nodes.home.is_some() || volume.nodes.sharing == Sharing::Same
        })
}

impl Use {
    fn is_output(self) -> bool {
        matches!(self, Use::Output | Use::OutputFolder)
    }
}

impl Paths {
    /// Returns the position of a path of the current step among the files of the study.
    pub(super) fn add(
        &mut self,
        step: &JobSpec,
        task: u32,
        text: &str,
        usage: Use,
    ) -> Result<usize, Error> {
        let key = (text.trim_end_matches('/').to_owned(), usage);
        if let Some(position) = self.positions.get(&key) {
            let path = &mut self.all[*position];
            path.is_shared |= path.task != task;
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
            task,
            is_shared: false,
        });
        self.positions.insert(key, self.all.len() - 1);
        Ok(self.all.len() - 1)
    }

    /// Notes that a path is the same for each row, however many there are now.
    pub(super) fn share(&mut self, position: usize) {
        self.all[position].is_shared = true;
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

    /// Finds the paths that a step reads after another has written them. Refuses any other overlap
    /// with an output, since nothing would order the two tasks.
    fn overlaps(&self) -> Result<Overlaps, Error> {
        let name = |step: usize| self.steps[step].name.as_str();
        let mut writers = HashMap::new();
        for path in self.all.iter().filter(|path| path.usage.is_output()) {
            writers.entry(path.text.as_str()).or_insert(path);
        }
        let mut overlaps = Overlaps::default();
        if writers.is_empty() {
            return Ok(overlaps);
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
                } else if self.steps[path.step].after.contains(&writer) {
                    overlaps.written.insert(position);
                    overlaps.read.insert(output.text.clone());
                } else if !path.usage.is_output() {
                    let message =
                        format!("it reads what step {} writes, at {text:.200}", name(writer));
                    let hint = "take that with results_of, wait for it with a dependency, or \
                                write to another folder";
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
        Ok(overlaps)
    }

    /// Asks the nodes about all paths.
    pub(super) async fn examine(
        self,
        caller: &Caller,
        written_until: &BTreeMap<String, Timestamp>,
    ) -> Result<Examined, Error> {
        let overlaps = self.overlaps()?;
        let mut found = Vec::new();
        for paths in self.all.chunk_by(|one, next| one.step == next.step) {
            let texts = Vec::from_iter(paths.iter().map(|path| path.text.as_str()));
            let project = &self.steps[paths[0].step].project;
            let is_output = |at: usize| paths[at].usage.is_output();
            let answers = fingerprints(caller, project, &texts, is_output, Err).await?;
            for path in paths {
                path.check_writers(&self.steps[path.step].name, &answers)?;
            }
            found.extend(answers.paths);
        }
        let state = caller.service.local_snapshot().data;
        let mut all = Examined {
            files: Vec::new(),
            changes: vec![Changes::new(); self.steps.len()],
            written: vec![BTreeSet::new(); self.steps.len()],
            folders_changed_at: 0,
        };
        for (position, (path, found)) in self.all.into_iter().zip(found).enumerate() {
            let step = &self.steps[path.step].name;
            let mut file = File {
                trusts_times: trusts_times(&state, &path.text),
                ..File::default()
            };
            if overlaps.written.contains(&position) {
                // The run that writes it is in the key, so it may change until the task starts.
                all.written[path.step].insert(path.text.clone());
                file.fingerprint = Some(WRITTEN);
            } else {
                file.fingerprint = path.judge(step, &found)?;
                if let Fingerprint::Found {
                    digest,
                    changed_at,
                    folders_changed_at,
                    folder,
                    has_entries,
                    ..
                } = found
                {
                    all.folders_changed_at = all.folders_changed_at.max(folders_changed_at);
                    if path.usage.is_output() {
                        let end = written_until.get(step);
                        file.is_edited = end.is_some_and(|end| is_after(changed_at, *end));
                        file.changed_at = u64::try_from(changed_at / 1_000_000).unwrap_or(0);
                        file.has_entries = has_entries;
                        file.mark = if file.trusts_times && !path.is_shared {
                            Some(mark_of_times(&path.text, digest))
                        } else {
                            let volume = VolumePath::split(&path.text).volume;
                            folder.map(|folder| mark_of_folder(volume, folder))
                        };
                        file.is_read = overlaps.read.contains(&path.text);
                    } else {
                        all.add_change(&path, changed_at);
                    }
                }
            }
            file.path = path.text;
            all.files.push(file);
        }
        Ok(all)
    }
}

impl Examined {
    fn add_change(&mut self, input: &Path, changed_at: i64) {
        let volume = VolumePath::split(&input.text).volume;
        let changes = &mut self.changes[input.step];
        match changes.get_mut(volume) {
            Some(newest) => *newest = changed_at.max(*newest),
            None => drop(changes.insert(volume.into(), changed_at)),
        }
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
    /// No task knows the final sizes and times of a shared output, so only the inode of the folder
    /// above it shows that it is the one that was written.
    fn check_writers(&self, step: &str, answers: &Answers) -> Result<(), Error> {
        let (text, volume) = (&self.text, VolumePath::split(&self.text).volume);
        if !self.usage.is_output() || !self.is_shared || !answers.without_stamps.contains(volume) {
            return Ok(());
        }
        let message = format!(
            "its tasks share the destination {text:.200}, and the file system of that volume \
             cannot tell whether an older folder has taken its place"
        );
        let hint =
            "give each task a destination of its own, such as a folder named by {row.COLUMN}";
        Err(invalid(step, message, hint))
    }

    fn judge(&self, step: &str, found: &Fingerprint) -> Result<Option<study::Digest>, Error> {
        let text = &self.text;
        match found {
            Fingerprint::Missing => Ok(None),
            Fingerprint::Found {
                outward_link: Some(link),
                ..
            } if self.usage == Use::Watched => {
                let message = format!("the link {text}/{link} may lead out of the watched folder");
                let hint = "in place of this folder, watch the files that the step reads";
                Err(invalid(step, message, hint))
            }
            Fingerprint::Found { digest, .. } => Ok(Some(*digest)),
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
