//! Tests of garbage collection: how long directories of exited attempts stay, and which agent
//! removes them.

use std::fs;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};

use super::{Fixture, NO_RETENTION, create_dir, names};

#[test]
fn gc_removes_only_own_directories() {
    let fixture = Fixture::marked();
    let other_node = Fixture::new();
    let other_storage = other_node.local().with_shared(Some(fixture.root().into()));
    let other_dir = create_dir(&other_storage, 1_233).unwrap();
    let own_dir = create_dir(&fixture.shared(), 1_234).unwrap();
    let used_dir = create_dir(&fixture.shared(), 1_235).unwrap();
    let local_dir = create_dir(&fixture.local(), 9).unwrap();
    let is_in_use = |name: &str| name == "1235-0-1";
    let hour = Duration::from_secs(3_600);
    assert_eq!(fixture.shared().gc(hour, is_in_use).unwrap(), 0);
    assert!(
        [&other_dir, &own_dir, &used_dir, &local_dir]
            .iter()
            .all(|dir| dir.exists())
    );

    // Garbage collection does not depend on the current storage configuration.
    assert_eq!(fixture.local().gc(NO_RETENTION, is_in_use).unwrap(), 2);
    assert!(other_dir.exists() && used_dir.exists() && !own_dir.exists() && !local_dir.exists());
    assert!(
        !fixture.root().join("12/34").exists(),
        "empty parent is removed"
    );
    let remaining = names(&fixture.node.path().join("attempts"));
    assert_eq!(remaining, ["1235-0-1.meta"]);

    assert_eq!(other_storage.gc(NO_RETENTION, |_| false).unwrap(), 1);
    assert_eq!(fixture.shared().gc(NO_RETENTION, |_| false).unwrap(), 1);
    assert!(fixture.on_storage().is_empty());
    assert!(names(&fixture.node.path().join("attempts")).is_empty());
}

#[test]
fn gc_keeps_records_while_storage_is_unmounted() {
    let fixture = Fixture::marked();
    let dir = create_dir(&fixture.shared(), 12).unwrap();
    let mark_file = fixture.root().join(".godocker-storage");
    let content = fs::read(&mark_file).unwrap();
    fs::remove_file(&mark_file).unwrap();
    assert_eq!(fixture.shared().gc(NO_RETENTION, |_| false).unwrap(), 0);
    assert!(dir.exists());
    fs::write(&mark_file, content).unwrap();
    // An unreadable owner file is kept, because it may be the only reference to the directory.
    let owner_file = fixture.node.path().join("attempts/12-0-1.meta");
    let text = fs::read(&owner_file).unwrap();
    fs::write(&owner_file, "").unwrap();
    assert_eq!(fixture.shared().gc(NO_RETENTION, |_| false).unwrap(), 0);
    assert!(owner_file.exists() && dir.exists());
    fs::write(&owner_file, text).unwrap();
    assert_eq!(fixture.shared().gc(NO_RETENTION, |_| false).unwrap(), 1);
    // A directory that someone else has removed needs no garbage collection.
    let dir = create_dir(&fixture.shared(), 13).unwrap();
    fs::remove_dir_all(dir).unwrap();
    assert_eq!(fixture.shared().gc(NO_RETENTION, |_| false).unwrap(), 0);
    assert!(names(&fixture.node.path().join("attempts")).is_empty());
}

#[test]
fn low_disk_space_removes_oldest_unused_directories() {
    let fixture = Fixture::new();
    let dirs: Vec<PathBuf> = (1..=4)
        .map(|job| create_dir(&fixture.local(), job).unwrap())
        .collect();
    let hour = Duration::from_secs(3_600);
    for (dir, hours) in dirs.iter().zip([3, 9, 6, 1]) {
        let exited_at = SystemTime::now() - hour * hours;
        fs::File::open(dir)
            .unwrap()
            .set_modified(exited_at)
            .unwrap();
    }
    let used_dir = |name: &str| name == "2-0-1";
    assert_eq!(
        fixture.local().gc_to_min_free(hour * 2, used_dir),
        0,
        "enough free space"
    );
    let full_storage = fixture.local().with_min_free(u64::MAX);
    assert!(full_storage.is_low_on_space());
    assert_eq!(full_storage.gc_to_min_free(hour * 2, used_dir), 2);
    let remaining: Vec<bool> = dirs.iter().map(|dir| dir.exists()).collect();
    assert_eq!(remaining, [false, true, false, true]);
    let entries = names(&fixture.node.path().join("attempts"));
    assert_eq!(entries, ["2-0-1", "2-0-1.meta", "4-0-1", "4-0-1.meta"]);
}

/// Recursive removal would overflow the stack of a thread at this depth.
#[test]
fn deeply_nested_directories_are_removed() {
    // In memory, because only the depth matters.
    let fixture = Fixture {
        node: tempfile::tempdir_in("/dev/shm").unwrap(),
        ..Fixture::new()
    };
    let dir = create_dir(&fixture.local(), 1).unwrap();
    let mut innermost: OwnedFd = fs::File::open(dir.join("work")).unwrap().into();
    for _ in 0..40_000 {
        mkdirat(&innermost, "d", Mode::S_IRWXU).unwrap();
        innermost = openat(&innermost, "d", OFlag::O_DIRECTORY, Mode::empty()).unwrap();
    }
    assert_eq!(fixture.local().gc(NO_RETENTION, |_| false).unwrap(), 1);
    assert!(!dir.exists());
}
