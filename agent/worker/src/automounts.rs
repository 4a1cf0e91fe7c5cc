//! The folders that an automounter mounts inside a volume. All functions block.
//!
//! A job gets a private copy of the mounts of a volume, because a mount that appeared in it later
//! would be writable in a read-only volume. So these folders are mounted before the copy is made.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use safepath::FileSystem;

/// A larger map, such as that of all home directories, is not mounted for each job.
const FOLDERS_MAX: usize = 64;
/// A mounted folder can have further automounts inside.
const DEPTH_MAX: usize = 4;
/// Jobs start without a folder whose mount has taken this long.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// A map may be on a directory server.
const DUMP_TIMEOUT_SECONDS: &str = "10";
/// How long the keys of the maps are remembered.
const DUMP_LIFETIME: Duration = Duration::from_secs(30);
/// An entry with one of these variables depends on the user who enters it first.
const USER_VARIABLES: [&str; 5] = ["USER", "UID", "GROUP", "GID", "HOME"];

/// The folders that a thread is mounting, with the time until which jobs wait for each.
static MOUNTING: Mutex<BTreeMap<PathBuf, Instant>> = Mutex::new(BTreeMap::new());
static MOUNT_ENDED: Condvar = Condvar::new();
static DUMP: Mutex<Option<(Instant, BTreeMap<PathBuf, Map>)>> = Mutex::new(None);

/// An indirect map of autofs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Map {
    /// The names of its folders.
    keys: BTreeSet<String>,
    /// It has further folders, which cannot be mounted ahead.
    has_others: bool,
}

/// Mounts the folders at and below a resolved path, as far as their servers answer.
pub(crate) fn mount_below(dir: &Path) {
    let mut tried = BTreeSet::new();
    for _ in 0..DEPTH_MAX {
        let mut folders = unmounted_folders(dir);
        folders.retain(|folder| tried.insert(folder.clone()));
        if folders.is_empty() {
            return;
        }
        mount(&folders);
    }
}

/// Says which map at or below a resolved path has folders that jobs may not find, and the remedy.
pub(crate) fn warning(dir: &Path) -> Option<String> {
    let mounted = FileSystem::mounted().ok()?;
    let mut maps = triggers(&mounted, dir).filter(|system| system.is_indirect_map);
    let partial = maps.find(|system| map_at(&system.point).has_others)?;
    Some(format!(
        "jobs find only those folders of the autofs map {} that are mounted at their start; list \
         at most {FOLDERS_MAX} in it by name, mount their parent, or give each a volume",
        partial.point.display()
    ))
}

fn triggers<'a>(mounted: &'a [FileSystem], dir: &'a Path) -> impl Iterator<Item = &'a FileSystem> {
    mounted
        .iter()
        .filter(move |system| system.kind == "autofs" && system.point.starts_with(dir))
}

fn unmounted_folders(dir: &Path) -> Vec<PathBuf> {
    let mounted = FileSystem::mounted().unwrap_or_default();
    let mut folders = Vec::new();
    for trigger in triggers(&mounted, dir) {
        if trigger.is_indirect_map {
            let keys = map_at(&trigger.point).keys;
            folders.extend(keys.iter().map(|key| trigger.point.join(key)));
        } else {
            folders.push(trigger.point.clone());
        }
    }
    folders.retain(|folder| {
        !mounted
            .iter()
            .any(|system| system.point == *folder && system.kind != "autofs")
    });
    folders
}

/// Each folder has at most one thread, so a server that hangs delays only the first jobs.
fn mount(folders: &[PathBuf]) {
    let mut mounting = lock(&MOUNTING);
    for folder in folders {
        if mounting.contains_key(folder) {
            continue;
        }
        let own = folder.clone();
        let thread = std::thread::Builder::new().spawn(move || {
            // The dot makes the automounter mount it, even if its server then denies root.
            drop(own.join(".").metadata());
            lock(&MOUNTING).remove(&own);
            MOUNT_ENDED.notify_all();
        });
        if thread.is_ok() {
            mounting.insert(folder.clone(), Instant::now() + MOUNT_TIMEOUT);
        }
    }
    loop {
        let deadlines = folders.iter().filter_map(|folder| mounting.get(folder));
        let left = deadlines
            .max()
            .and_then(|last| last.checked_duration_since(Instant::now()));
        let Some(left) = left else { return };
        let waited = MOUNT_ENDED.wait_timeout(mounting, left);
        (mounting, _) = waited.unwrap_or_else(PoisonError::into_inner);
    }
}

fn map_at(point: &Path) -> Map {
    let mut dump = lock(&DUMP);
    dump.take_if(|(at, _)| at.elapsed() > DUMP_LIFETIME);
    let (_, maps) = dump.get_or_insert_with(|| {
        let maps = parse_dump(&dump_maps());
        (Instant::now(), maps)
    });
    // A map that is a program lists no keys.
    let listed = maps
        .get(point)
        .filter(|map| (1..=FOLDERS_MAX).contains(&map.keys.len()));
    listed.cloned().unwrap_or(Map {
        keys: BTreeSet::new(),
        has_others: true,
    })
}

/// Empty if the automounter cannot be asked.
fn dump_maps() -> String {
    let output = Command::new("timeout")
        .args([
            "--signal=KILL",
            DUMP_TIMEOUT_SECONDS,
            "automount",
            "--dumpmaps",
        ])
        .stdin(Stdio::null())
        .output();
    match output {
        Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout).into(),
        Ok(_) | Err(_) => String::new(),
    }
}

/// Reads the output of `automount --dumpmaps`, by mount point.
fn parse_dump(text: &str) -> BTreeMap<PathBuf, Map> {
    let mut maps = BTreeMap::new();
    for section in text.split("\nMount point: ").skip(1) {
        let mut lines = section.lines();
        let point = PathBuf::from(lines.next().unwrap_or_default());
        let map: &mut Map = maps.entry(point).or_default();
        for (key, entry) in lines.filter_map(|line| line.trim_start().split_once(" | ")) {
            // The map of `/net` lists all known hosts, without entries.
            let is_unknown = key == "*" || entry == "(null)";
            if is_unknown || key.contains('/') || depends_on_user(entry) {
                map.has_others = true;
            } else {
                map.keys.insert(key.into());
            }
        }
    }
    maps
}

fn depends_on_user(entry: &str) -> bool {
    entry.split('$').skip(1).any(|rest| {
        let rest = rest.trim_start_matches('{');
        USER_VARIABLES.iter().any(|name| rest.starts_with(name))
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The file is the output of autofs 5.1.8.
    #[test]
    fn wildcards_and_entries_of_users_are_not_mounted_ahead() {
        let maps = parse_dump(include_str!("automounts/dumpmaps.txt"));
        let map = |keys: &[&str], has_others| Map {
            keys: keys.iter().map(|key| (*key).into()).collect(),
            has_others,
        };
        assert_eq!(maps[Path::new("/data")], map(&["genomes", "reads"], false));
        assert_eq!(maps[Path::new("/projects")], map(&["atlas"], true));
        assert_eq!(maps[Path::new("/shares")], map(&["public"], true));
        assert_eq!(maps[Path::new("/net")], map(&[], true));
        assert_eq!(maps[Path::new("/smb")], map(&[], false));
    }
}
