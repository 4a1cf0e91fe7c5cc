//! Collects the paths that the tasks of a study read and write, and asks the nodes about them.

use std::collections::{BTreeMap, HashMap};

use api_types::files::record::VolumeFilesQuery;
use model::files::fingerprint::Fingerprint;
use model::files::staging::VolumePath;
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
}

/// The paths of a study.
#[derive(Default)]
pub(super) struct Paths {
    /// Each with the first step that has it.
    all: Vec<(Path, String)>,
    positions: HashMap<Path, usize>,
    bytes: usize,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Path {
    /// `VOLUME/PATH`.
    text: String,
    /// It may decide which directory the volume is.
    project: String,
    usage: Use,
}

impl Paths {
    /// Returns the position of a path among the files of the study.
    pub(super) fn add(
        &mut self,
        step: &model::jobs::spec::JobSpec,
        text: &str,
        usage: Use,
    ) -> Result<usize, Error> {
        let path = Path {
            text: text.trim_end_matches('/').into(),
            project: step.project.clone(),
            usage,
        };
        if let Some(position) = self.positions.get(&path) {
            let other = &self.all[*position].1;
            if usage == Use::Output && *other != step.name {
                return Err(written_twice(&step.name, other, text));
            }
            return Ok(*position);
        }
        self.bytes += text.len() + step.name.len();
        if self.all.len() == PATHS_MAX || self.bytes > BYTES_MAX {
            let message = format!("the study has more than {PATHS_MAX} paths, or too long ones");
            return Err(invalid(&step.name, message, "split the study"));
        }
        self.positions.insert(path.clone(), self.all.len());
        self.all.push((path, step.name.clone()));
        Ok(self.all.len() - 1)
    }

    /// Refuses a path that the study both writes and reads. Nothing would order the two tasks.
    fn check_overlap(&self) -> Result<(), Error> {
        let by_text = |is_output| {
            let own = self.all.iter();
            let own = own.filter(|(path, _)| (path.usage == Use::Output) == is_output);
            HashMap::<_, _>::from_iter(own.map(|(path, step)| (path.text.as_str(), step)))
        };
        let (read, written) = (by_text(false), by_text(true));
        for (path, step) in &self.all {
            let is_output = path.usage == Use::Output;
            let others = if is_output { &read } else { &written };
            let text = &path.text;
            let folders = text.match_indices('/').map(|(end, _)| &text[..end]);
            let mut writers = folders.clone().filter_map(|it| written.get(it));
            if is_output && let Some(other) = writers.find(|other| **other != step) {
                return Err(written_twice(step, other, text));
            }
            if let Some(other) = folders.chain([text.as_str()]).find_map(|it| others.get(it)) {
                let (writer, reader) = if is_output {
                    (step, *other)
                } else {
                    (*other, step)
                };
                let message = format!("it reads what step {writer} writes, at {text:.200}");
                let hint = "take that with results_of, or write to another folder";
                return Err(invalid(reader, message, hint));
            }
        }
        Ok(())
    }

    /// The files as they are now, and the newest change of an input on each volume.
    pub(super) async fn examine(self, caller: &Caller) -> Result<(Vec<File>, Changes), Error> {
        let mut changes = Changes::new();
        self.check_overlap()?;
        let mut by_volume = BTreeMap::<_, Vec<usize>>::new();
        for (position, (path, _)) in self.all.iter().enumerate() {
            let key = (VolumePath::split(&path.text).volume, &path.project);
            by_volume.entry(key).or_default().push(position);
        }
        let mut fingerprints = vec![None; self.all.len()];
        for ((volume, project), positions) in by_volume {
            let query = VolumeFilesQuery {
                project: Some(project.clone()),
                ..VolumeFilesQuery::default()
            };
            let directory = volume_files::Directory::find(caller, volume, &query).await?;
            let below = |at: &usize| VolumePath::split(&self.all[*at].0.text).path;
            let longest = positions.iter().map(|at| below(at).len()).max();
            let count = ASKED_BYTES_MAX / longest.unwrap_or_default().max(1);
            for asked in positions.chunks(count.clamp(1, ASKED_PATHS_MAX)) {
                let paths = asked.iter().map(|at| below(at).to_owned()).collect();
                for (at, found) in asked.iter().zip(directory.fingerprints(paths).await?) {
                    let (path, step) = &self.all[*at];
                    if let (Use::Input, Fingerprint::Found { changed_at, .. }) =
                        (path.usage, &found)
                    {
                        let newest = changes.entry(volume.into()).or_default();
                        *newest = *changed_at.max(newest);
                    }
                    fingerprints[*at] = path.judge(step, found)?;
                }
            }
        }
        let files = self.all.into_iter().zip(fingerprints);
        let files = files.map(|((path, _), fingerprint)| File {
            path: path.text,
            fingerprint,
        });
        Ok((files.collect(), changes))
    }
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
            _ if self.usage == Use::Output => Ok(Some(study::Digest::default())),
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
