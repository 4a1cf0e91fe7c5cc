//! The folders that an automounter mounts inside a volume. All functions block.
//!
//! A job gets a private copy of the mounts of a volume, because a mount that appeared in it later
//! would be writable in a read-only volume. So these folders are mounted before the copy is made.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use safepath::FileSystem;

use super::lock;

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
static DUMP: Mutex<Dump> = Mutex::new(Dump {
    read_at: None,
    maps: BTreeMap::new(),
});

/// What autofs has last said of its maps.
struct Dump {
    read_at: Option<Instant>,
    maps: BTreeMap<PathBuf, Map>,
}

/// What autofs provides at one mount point.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Map {
    /// The names of its folders, if it is an indirect map.
    keys: BTreeSet<String>,
    /// It has further folders, which cannot be mounted ahead.
    has_others: bool,
}

/// False if no volume can have such folders. systemd always has one in `/proc`.
pub(super) fn exist() -> bool {
    let mounted = FileSystem::mounted().unwrap_or_default();
    triggers(&mounted, Path::new("/")).any(|system| !system.point.starts_with("/proc"))
}

/// Mounts the folders at and below a resolved path. Says what a job will lack, with the remedy.
pub(super) fn mount_below(dir: &Path) -> Option<String> {
    let mut tried = BTreeSet::new();
    let mut unmounted = unmounted_folders(dir);
    for _ in 0..DEPTH_MAX {
        let new = Vec::from_iter(unmounted.difference(&tried).cloned());
        if new.is_empty() {
            break;
        }
        mount(&new);
        tried.extend(new);
        unmounted = unmounted_folders(dir);
    }
    let mut gaps = Vec::from_iter(partial_map(dir));
    if !unmounted.is_empty() {
        let names = Vec::from_iter(unmounted.iter().map(|folder| folder.to_string_lossy()));
        gaps.push(format!(
            "jobs lack {}, which the automounter has not mounted; an administrator can check the \
             server, or correct the map",
            names.join(", ")
        ));
    }
    (!gaps.is_empty()).then(|| gaps.join("; "))
}

/// Says which map at or below a resolved path has folders that jobs may not find, and the remedy.
pub(super) fn partial_map(dir: &Path) -> Option<String> {
    let mounted = FileSystem::mounted().ok()?;
    let partial = triggers(&mounted, dir).find(|trigger| map_of(trigger).has_others)?;
    Some(format!(
        "jobs find only those folders of the autofs map {} that are mounted at their start; name \
         the folder in --volume, or have an administrator mount their parent, or list at most \
         {FOLDERS_MAX} by name and without variables of the user",
        partial.point.display()
    ))
}

fn triggers<'a>(mounted: &'a [FileSystem], dir: &'a Path) -> impl Iterator<Item = &'a FileSystem> {
    mounted
        .iter()
        .filter(move |system| system.kind == "autofs" && system.point.starts_with(dir))
}

fn unmounted_folders(dir: &Path) -> BTreeSet<PathBuf> {
    let mounted = FileSystem::mounted().unwrap_or_default();
    let mut folders = BTreeSet::new();
    for trigger in triggers(&mounted, dir) {
        let map = map_of(trigger);
        if trigger.is_indirect_map {
            folders.extend(map.keys.iter().map(|key| trigger.point.join(key)));
        } else if !map.has_others {
            folders.insert(trigger.point.clone());
        }
    }
    folders.retain(|folder| !is_provided(folder, &mounted));
    folders
}

/// An entry may also be a link, a further map, or have mounts only in its subdirectories.
fn is_provided(folder: &Path, mounted: &[FileSystem]) -> bool {
    let is_own_trigger = |system: &FileSystem| {
        system.point == folder && system.kind == "autofs" && !system.is_indirect_map
    };
    let mut inside = mounted
        .iter()
        .filter(|system| system.point.starts_with(folder));
    inside.any(|system| !is_own_trigger(system)) || folder.is_symlink()
}

/// Each folder has at most one thread, for which jobs wait only until its deadline.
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

fn map_of(trigger: &FileSystem) -> Map {
    let mut dump = lock(&DUMP);
    if dump.read_at.is_none_or(|at| at.elapsed() > DUMP_LIFETIME) {
        // While a directory server does not answer, the last keys still count.
        if let Some(text) = dump_maps() {
            dump.maps = parse_dump(&text);
        }
        dump.read_at = Some(Instant::now());
    }
    let map = dump.maps.get(&trigger.point).cloned().unwrap_or_default();
    // A map that is a program lists no keys.
    if trigger.is_indirect_map && !(1..=FOLDERS_MAX).contains(&map.keys.len()) {
        return Map {
            keys: BTreeSet::new(),
            has_others: true,
        };
    }
    map
}

/// `None` if autofs cannot be asked, as on a host that has only the automounts of systemd.
fn dump_maps() -> Option<String> {
    let mut command = Command::new("timeout");
    command.args([
        "--signal=KILL",
        DUMP_TIMEOUT_SECONDS,
        "automount",
        "--dumpmaps",
    ]);
    let output = command.stdin(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(text)
}

/// Reads the output of `automount --dumpmaps`, by mount point.
fn parse_dump(text: &str) -> BTreeMap<PathBuf, Map> {
    let mut maps = BTreeMap::new();
    for section in text.split("\nMount point: ").skip(1) {
        let mut lines = section.lines();
        let top = Path::new(lines.next().unwrap_or_default());
        for (key, entry) in lines.filter_map(|line| line.trim_start().split_once(" | ")) {
            // Each key of a direct map is a mount point of its own.
            let point = if key.starts_with('/') {
                Path::new(key)
            } else {
                top
            };
            let map: &mut Map = maps.entry(point.to_owned()).or_default();
            // The map of `/net` lists all known hosts, without entries.
            if key == "*" || entry == "(null)" || depends_on_user(entry) {
                map.has_others = true;
            } else if !key.contains('/') {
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
        assert_eq!(maps[Path::new("/srv/archive")], map(&[], false));
        assert!(!maps.contains_key(Path::new("/smb")));
    }
}
