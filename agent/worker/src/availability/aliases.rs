//! Finds the paths inside other volumes at which links and mounts show the files of a volume. All
//! functions block.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::cluster::policy::Volume;
use model::files::volume_view::VolumeView;
use safepath::FileSystem;

use super::mounts::{containing, is_closed, is_remote};

/// The aliases of a volume inside `others`, which are the resolved directories of other volumes.
pub(super) fn of(volume: &Volume, others: &[PathBuf]) -> Option<BTreeSet<String>> {
    let fixed = Path::new(volume.fixed_path()).canonicalize().ok()?;
    let mounted = FileSystem::mounted().ok()?;
    let has_variables = volume.host_path.contains('$');
    let links = if has_variables {
        link_targets(&fixed)
    } else {
        Vec::new()
    };
    let found = places(volume, &fixed, links, &mounted);
    let aliases = others
        .iter()
        .filter_map(|other| first_inside(other, volume, &found));
    Some(aliases.take(VolumeView::ALIASES_MAX).collect())
}

/// For each of these volumes with its resolved directory, an alias that a mount gives it in `top`.
/// None of them is accessed, since its server may hang.
pub(super) fn mounted_in(top: &Path, volumes: &[(Volume, PathBuf)]) -> Vec<Option<String>> {
    let mounted = FileSystem::mounted().unwrap_or_default();
    if !mounted.iter().any(|system| leads_to(top, &system.point)) {
        return Vec::new();
    }
    let alias = |(volume, fixed): &(Volume, PathBuf)| {
        first_inside(top, volume, &places(volume, fixed, Vec::new(), &mounted))
    };
    volumes.iter().map(alias).collect()
}

/// The other paths that stand for the fixed path of a volume. `links` are the targets of its
/// entries.
fn places(
    volume: &Volume,
    fixed: &Path,
    links: Vec<PathBuf>,
    mounted: &[FileSystem],
) -> BTreeSet<PathBuf> {
    let mut found = paths_of(fixed, mounted);
    if volume.host_path.contains('$') {
        let points = mounted.iter().map(|system| system.point.clone());
        for entry in points.filter(|it| it.parent() == Some(fixed)).chain(links) {
            let paths = paths_of(&entry, mounted);
            // The variable takes the place of the entry's name, so that all users give one alias.
            found.extend(paths.iter().filter_map(|it| it.parent()).map(Into::into));
        }
    }
    found.extend(mounts_of_parts(fixed, mounted));
    found.remove(fixed);
    found
}

/// The path of a volume through the first of its places that users reach from `top`.
fn first_inside(top: &Path, volume: &Volume, places: &BTreeSet<PathBuf>) -> Option<String> {
    let rest = volume.host_path[volume.fixed_path().len()..].trim_start_matches('/');
    let place = places.iter().find(|place| leads_to(top, place))?;
    Some(model::text::truncated(
        place.join(rest).to_string_lossy().into(),
    ))
}

/// The targets of the links of root in a directory. None is accessed, since an automounter would
/// mount each.
fn link_targets(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut parents = BTreeMap::new();
    for entry in dir.read_dir().into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_symlink())
            && entry.metadata().is_ok_and(|link| link.uid() == 0)
            && let Ok(target) = entry.path().read_link().map(|target| dir.join(target))
            && let Some((parent, name)) = target.parent().zip(target.file_name())
        {
            let resolved = parents.entry(parent.to_owned());
            let resolved = resolved.or_insert_with(|| parent.canonicalize().ok());
            found.extend(resolved.as_ref().map(|parent| parent.join(name)));
        }
    }
    found
}

/// All paths at which the mounts of its file system show a resolved path.
fn paths_of(path: &Path, mounted: &[FileSystem]) -> BTreeSet<PathBuf> {
    let Some(own) = place_of(path, mounted) else {
        return BTreeSet::new();
    };
    let paths = mounted.iter().filter_map(|system| {
        let below = own.strip_prefix(top_of(system)).ok()?;
        Some(PathBuf::from_iter(system.point.iter().chain(below)))
    });
    // A later mount may cover one.
    let visible = paths.filter(|other| place_of(other, mounted).as_ref() == Some(&own));
    visible.collect()
}

/// The mount points outside a resolved directory that show something inside it.
fn mounts_of_parts(dir: &Path, mounted: &[FileSystem]) -> Vec<PathBuf> {
    let Some(own) = place_of(dir, mounted) else {
        return Vec::new();
    };
    let outside = mounted.iter().filter(|it| !it.point.starts_with(dir));
    let parts = outside.filter(|system| top_of(system).starts_with(&own));
    parts.map(|system| system.point.clone()).collect()
}

/// Names a resolved path independently of the mount that shows it.
fn place_of(path: &Path, mounted: &[FileSystem]) -> Option<PathBuf> {
    let system = containing(mounted, path)?;
    Some(top_of(system).join(path.strip_prefix(&system.point).ok()?))
}

/// Names the directory that a mount shows, by its export or its device.
fn top_of(system: &FileSystem) -> PathBuf {
    let origin = if is_remote(system) {
        &system.source
    } else {
        &system.device
    };
    Path::new(origin).join(system.root.strip_prefix("/").unwrap_or(&system.root))
}

/// True if users can get from `top` to `path`. This daemon mounts volumes where they cannot.
fn leads_to(top: &Path, path: &Path) -> bool {
    let mut between = path.ancestors().skip(1).take_while(|dir| *dir != top);
    path.starts_with(top) && (path == top || !between.any(is_closed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_found_in_each_mount_that_shows_it() {
        let system = |point: &str, kind: &str, origin: &str, root: &str| FileSystem {
            point: point.into(),
            kind: kind.into(),
            device: origin.into(),
            source: origin.into(),
            root: root.into(),
            ..FileSystem::default()
        };
        let mounted = [
            system("/", "ext4", "8:1", "/"),
            system("/open/bound", "ext4", "8:1", "/srv"),
            system("/covered", "ext4", "8:1", "/srv"),
            system("/covered", "tmpfs", "0:9", "/"),
            system("/lab", "nfs4", "a:/lab", "/"),
            system("/patients", "nfs4", "a:/lab/patients", "/"),
            system("/other", "nfs4", "b:/lab", "/"),
        ];
        for (path, expected) in [
            ("/srv/secret", ["/open/bound/secret", "/srv/secret"]),
            ("/patients", ["/lab/patients", "/patients"]),
        ] {
            let expected = BTreeSet::from(expected.map(PathBuf::from));
            assert_eq!(paths_of(path.as_ref(), &mounted), expected);
        }
    }
}
