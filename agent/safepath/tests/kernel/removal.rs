//! Removing deep, large and unusual trees, and trees that are modified meanwhile.

use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::chown;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::fs::{Gid, Mode, OFlags, Uid, chownat, mkdirat, open, openat};
use safepath::{Format, PathError, SkipReason, remove_all};

use crate::fixture::{USER, directory, file, link, mode, snapshot, with_fixture};

/// Number of nested directories.
const DEPTH: usize = 5_000;

/// Creates nested directories with a file in the innermost, which is returned.
pub(crate) fn create_deep_tree(dir: &Path, owner: u32) -> OwnedFd {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let mut current = open(dir, flags, Mode::empty()).unwrap();
    for _ in 0..DEPTH {
        mkdirat(&current, "deeper", Mode::from_raw_mode(0o755)).unwrap();
        let next = openat(&current, "deeper", flags, Mode::empty()).unwrap();
        let (uid, gid) = (Uid::from_raw(owner), Gid::from_raw(owner));
        chownat(
            &next,
            "",
            Some(uid),
            Some(gid),
            rustix::fs::AtFlags::EMPTY_PATH,
        )
        .unwrap();
        current = next;
    }
    let flags = OFlags::WRONLY | OFlags::CREATE;
    openat(&current, "bottom", flags, Mode::from_raw_mode(0o644)).unwrap();
    current
}

#[test]
fn daemon_removes_deep_trees() {
    with_fixture(|fixture| {
        directory(&fixture.job.join("top"), USER);
        create_deep_tree(&fixture.job.join("top"), 0);
        remove_all(&fixture.job).unwrap();
        assert!(!fixture.job.exists());
    });
}

#[test]
fn user_removes_deep_trees() {
    with_fixture(|fixture| {
        directory(&fixture.job.join("top"), USER);
        create_deep_tree(&fixture.job.join("top"), USER);
        file(&fixture.job.join("stays"), "", USER);
        fixture.tree().remove(Path::new("top")).unwrap();
        let remaining: Vec<_> = fs::read_dir(&fixture.job).unwrap().collect();
        assert_eq!(remaining.len(), 1);
    });
}

#[test]
fn too_deep_trees_are_reported() {
    with_fixture(|fixture| {
        create_deep_tree(&fixture.job, USER);
        let tree = fixture.tree();
        assert!(!tree.usage().unwrap().complete);
        let deep = vec!["deeper"; 129].join("/");
        for path in [deep, vec!["deeper"; DEPTH].join("/")] {
            let error = tree.list(Path::new(&path), None, 1).unwrap_err();
            assert!(matches!(error, PathError::Name { .. }), "{error:?}");
        }
        for format in [Format::Tar, Format::TarGz, Format::Zip] {
            let mut output = Vec::new();
            let archived = tree
                .archive(Path::new(""), format, &mut output, 1 << 20)
                .unwrap();
            assert_eq!(archived.skipped.count, 1);
            assert_eq!(archived.skipped.listed[0].reason, SkipReason::TooDeep);
        }
        remove_all(&fixture.job).unwrap();
    });
}

#[test]
fn wide_tree_below_the_depth_limit_is_removed() {
    with_fixture(|fixture| {
        let deep = fixture.job.join(["d"; 40].join("/"));
        fs::create_dir_all(&deep).unwrap();
        let at_limit = fixture.job.join(["d"; 31].join("/"));
        for number in 0..3_000 {
            fs::create_dir(at_limit.join(format!("{number}"))).unwrap();
        }
        // Names that a removal uses for moved directories.
        for number in 0..40 {
            fs::create_dir_all(fixture.job.join(format!(".removing-{number}/x"))).unwrap();
        }
        remove_all(&fixture.job).unwrap();
        assert!(!fixture.job.exists());
    });
}

#[test]
fn large_tree_is_removed_without_following_links() {
    with_fixture(|fixture| {
        for number in 0..20 {
            let dir = fixture.job.join(format!("{number}"));
            directory(&dir, USER);
            mode(&dir, 0o000);
            for file_number in 0..200 {
                file(&dir.join(format!("{file_number}")), "x", 0);
            }
            link(&dir.join("link"), &fixture.outside);
        }
        let before = snapshot(&fixture.outside);
        remove_all(&fixture.job).unwrap();
        assert!(!fixture.job.exists());
        assert_eq!(snapshot(&fixture.outside), before);
        remove_all(&fixture.job).unwrap();
    });
}

#[test]
fn removing_a_link_keeps_its_target() {
    with_fixture(|fixture| {
        link(&fixture.job.join("link"), &fixture.outside);
        let before = snapshot(&fixture.outside);
        let tree = fixture.tree();
        tree.remove(Path::new("link")).unwrap();
        assert!(fixture.job.join("link").symlink_metadata().is_err());
        let missing = tree.remove(Path::new("link")).unwrap_err();
        assert!(matches!(missing, PathError::Missing(_)), "{missing:?}");
        let top = tree.remove(Path::new("")).unwrap_err();
        assert!(matches!(top, PathError::Name { .. }), "{top:?}");
        assert_eq!(snapshot(&fixture.outside), before);
    });
}

#[test]
fn removal_continues_after_an_error() {
    with_fixture(|fixture| {
        let dir = fixture.job.join("dir");
        directory(&dir, USER);
        for name in ["a", "b", "c"] {
            file(&dir.join(name), "", USER);
            directory(&dir.join(format!("dir_{name}")), USER);
            file(&dir.join(format!("dir_{name}/in")), "", USER);
        }
        chown(dir.join("dir_b"), Some(0), Some(0)).unwrap();
        let error = fixture.tree().remove(Path::new("dir")).unwrap_err();
        assert!(matches!(error, PathError::Denied(..)), "{error:?}");
        let remaining: Vec<_> = fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap())
            .collect();
        assert_eq!(remaining.len(), 1);
        assert_eq!(remaining[0].file_name(), "dir_b");
    });
}

#[test]
fn removal_of_a_growing_tree_is_bounded() {
    with_fixture(|fixture| {
        let stop = AtomicBool::new(false);
        let job = fixture.job.clone();
        let result = thread::scope(|scope| {
            scope.spawn(|| {
                let mut number = 0_u64;
                while !stop.load(Ordering::Relaxed) {
                    // Names repeat: a writer that is faster than the removal would fill the disk.
                    number = (number + 1) % 200;
                    let _ = fs::write(job.join(format!("file{number}")), "");
                    let _ = fs::create_dir_all(job.join(format!("dir{number}/a/b/c")));
                }
            });
            while fs::read_dir(&job).unwrap().count() < 10 {
                thread::yield_now();
            }
            let result = remove_all(&fixture.job);
            stop.store(true, Ordering::Relaxed);
            result
        });
        // The removal either succeeded in the end or gave up.
        if let Err(error) = result {
            assert!(
                matches!(error, PathError::ConcurrentModification(_)),
                "{error:?}"
            );
        }
        if job.exists() {
            remove_all(&job).unwrap();
        }
        assert!(!job.exists());
    });
}
