//! Which files and packages differ between the uploads of two jobs of the caller.

use std::collections::{BTreeMap, BTreeSet};

use model::State;
use model::files::upload::{Content, Digest};

use super::facts::Case;
use crate::service::caller::Caller;

/// Larger uploads of a job are not read.
const BYTES_MAX: u64 = 16 << 20;
const NAMES_MAX: usize = 5;

/// Each is for the success and for the failure, and `None` if it has expired or is too large.
#[derive(Default)]
pub(super) struct Contents {
    archives: [Option<Vec<Vec<u8>>>; 2],
    packages: [Option<String>; 2],
}

impl Contents {
    pub(super) async fn read(caller: &Caller, state: &State, runs: [&Case; 2]) -> Contents {
        let [old, new] = runs.map(|run| run.spec.attachments());
        let packages = [old, new].map(|attachments| {
            match &state
                .uploads()
                .get(caller.name(), attachments.environment?)?
                .content
            {
                Content::Environment(built) => Some(built.installed.packages.clone()),
                Content::Files
                | Content::Entries
                | Content::Results
                | Content::Image(_)
                | Content::Checkpoint => None,
            }
        });
        let archives = [
            read_archives(caller, state, &old.files, &new.files).await,
            read_archives(caller, state, &new.files, &old.files).await,
        ];
        Contents { archives, packages }
    }

    /// A colon and the names, or nothing.
    pub(super) fn changed_files(&self) -> String {
        let [Some(old), Some(new)] = self
            .archives
            .each_ref()
            .map(|archives| files_in(archives.as_ref()?))
        else {
            return String::new();
        };
        let changed = old
            .iter()
            .filter_map(|(path, content)| match new.get(path) {
                None => Some(format!("{path:.100} is missing")),
                Some(now) => (now != content).then(|| format!("{path:.100} has changed")),
            });
        let added = new
            .keys()
            .filter(|path| !old.contains_key(*path))
            .map(|path| format!("{path:.100} is new"));
        first_of(": ", changed.chain(added))
    }

    /// The packages that only one job has, or nothing.
    pub(super) fn changed_packages(&self) -> String {
        let [Some(old), Some(new)] = &self.packages else {
            return String::new();
        };
        let [old, new] = [old, new].map(|text| {
            BTreeSet::from_iter(
                text.lines()
                    .filter(|line| !line.starts_with('#'))
                    .filter_map(|line| line.rsplit('/').next())
                    .map(|package| format!("{package:.60}")),
            )
        });
        first_of("; only before: ", old.difference(&new).cloned())
            + &first_of("; only now: ", new.difference(&old).cloned())
    }
}

/// Reads the uploads that are not among `others`.
async fn read_archives(
    caller: &Caller,
    state: &State,
    ids: &[Digest],
    others: &[Digest],
) -> Option<Vec<Vec<u8>>> {
    let mut archives = Vec::new();
    let mut room = BYTES_MAX;
    for id in ids.iter().filter(|id| !others.contains(id)) {
        let upload = state.uploads().get(caller.name(), *id)?;
        room = room.checked_sub(upload.size().0)?;
        let mut archive = Vec::new();
        for part in upload.parts.iter() {
            archive.extend_from_slice(
                &caller
                    .service
                    .backend()
                    .uploads()
                    .read(caller.name().clone(), part.blob)
                    .await
                    .ok()?,
            );
        }
        archives.push(archive);
    }
    Some(archives)
}

/// The mode and the content of each file.
fn files_in(archives: &[Vec<u8>]) -> Option<BTreeMap<String, (u32, &[u8])>> {
    let mut files = BTreeMap::new();
    for bytes in archives {
        for entry in tar::Archive::new(&bytes[..]).entries().ok()? {
            let entry = entry.ok()?;
            let content = bytes
                .get(usize::try_from(entry.raw_file_position()).ok()?..)?
                .get(..usize::try_from(entry.size()).ok()?)?;
            if !entry.header().entry_type().is_dir() {
                files.insert(
                    String::from_utf8_lossy(&entry.path_bytes()).into(),
                    (entry.header().mode().ok()?, content),
                );
            }
        }
    }
    Some(files)
}

fn first_of(prefix: &str, mut items: impl Iterator<Item = String>) -> String {
    let first = Vec::from_iter(items.by_ref().take(NAMES_MAX)).join(", ");
    match items.count() {
        0 if first.is_empty() => first,
        0 => format!("{prefix}{first}"),
        rest => format!("{prefix}{first}, and {rest} more"),
    }
}
