//! A partial file is continued only if it is the user's own, unchanged and unused.

use std::fs::{self, File};
use std::path::Path;
use std::time::UNIX_EPOCH;

use safepath::{CopyOptions, PathError, Root};

use crate::fixture::{Fixture, OTHER, USER, file, link, mode, user, with_fixture};

const PARTIAL: &str = ".go-copy-ab.part";

/// Unpacks an entry for `reads` with the content `TT`.
fn unpack(fixture: &Fixture, instruction: &str) -> Result<(), PathError> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::new(b'R'));
    header.set_mode(0o644);
    header.set_size(2);
    header.set_link_name_literal(instruction).unwrap();
    let mut archive = tar::Builder::new(Vec::new());
    archive
        .append_data(&mut header, "reads", &b"TT"[..])
        .unwrap();
    let archive = archive.into_inner().unwrap();
    let mut options = CopyOptions {
        makes_holes: true,
        opens_to_group: false,
        is_durable: true,
        temporary_name: ".part",
        reserve: &mut |_| Ok(()),
    };
    Root::open_configured(&fixture.home, user())?.unpack_resumable(
        &archive[..],
        Path::new(""),
        &mut options,
    )
}

/// The instruction to keep two bytes of a file as it is now.
fn continuation(path: &Path) -> String {
    let metadata = path.metadata().unwrap();
    let time = metadata
        .modified()
        .unwrap()
        .duration_since(UNIX_EPOCH)
        .unwrap();
    format!("continue ab 2 {} {}", metadata.len(), time.as_millis())
}

#[test]
fn changed_or_locked_partial_file_is_not_continued() {
    with_fixture(|fixture| {
        let partial = fixture.home.join(PARTIAL);
        let content = || fs::read_to_string(fixture.home.join("reads")).unwrap();
        file(&partial, "GGG", USER);
        let outdated = continuation(&partial);
        fs::write(&partial, "ACxxxx").unwrap();
        assert!(unpack(fixture, &outdated).is_err());

        let writer = File::open(&partial).unwrap();
        writer.lock().unwrap();
        assert!(unpack(fixture, &continuation(&partial)).is_err());
        unpack(fixture, "begin ab").unwrap();
        assert_eq!(content(), "TT");
        writer.unlock().unwrap();

        unpack(fixture, &continuation(&partial)).unwrap();
        assert_eq!(content(), "ACTT");
        assert!(!partial.exists());
    })
}

#[test]
fn foreign_file_and_link_are_not_continued() {
    with_fixture(|fixture| {
        let partial = fixture.home.join(PARTIAL);
        file(&partial, "ACG", OTHER);
        mode(&partial, 0o666);
        assert!(unpack(fixture, &continuation(&partial)).is_err());

        let notes = fixture.home.join("notes");
        file(&notes, "ACG", USER);
        fs::remove_file(&partial).unwrap();
        link(&partial, &notes);
        assert!(unpack(fixture, &continuation(&notes)).is_err());
        assert!(unpack(fixture, "begin /../a").is_err());
        assert_eq!(fs::read_to_string(notes).unwrap(), "ACG");
        assert!(!fixture.home.join("reads").exists());
    })
}

#[test]
fn appended_file_stays_partial_and_gets_no_gap() {
    with_fixture(|fixture| {
        let (partial, reads) = (fixture.home.join(PARTIAL), fixture.home.join("reads"));
        assert!(unpack(fixture, "append ab 2").is_err());
        unpack(fixture, "append ab 0").unwrap();
        unpack(fixture, "append ab 2").unwrap();
        unpack(fixture, "append ab 1").unwrap();
        assert!(unpack(fixture, "append ab 4").is_err());

        let writer = File::open(&partial).unwrap();
        writer.lock().unwrap();
        assert!(unpack(fixture, "append ab 0").is_err());
        assert!(unpack(fixture, "append ab 3").is_err());
        writer.unlock().unwrap();
        assert_eq!(fs::read(&partial).unwrap(), b"TTT");
        assert!(!reads.exists());

        fs::remove_file(&partial).unwrap();
        file(&partial, "ACG", OTHER);
        mode(&partial, 0o666);
        assert!(unpack(fixture, "append ab 3").is_err());
    })
}

#[test]
fn other_names_of_a_complete_file_keep_their_time() {
    with_fixture(|fixture| {
        unpack(fixture, "begin ab").unwrap();
        let reads = fixture.home.join("reads");
        let snapshot = fixture.home.join("snapshot");
        let time = UNIX_EPOCH + std::time::Duration::from_secs(5);
        File::open(&reads).unwrap().set_modified(time).unwrap();
        fs::hard_link(&reads, &snapshot).unwrap();
        unpack(fixture, "touch 2 5000").unwrap();
        assert_eq!(snapshot.metadata().unwrap().modified().unwrap(), time);
        assert_ne!(reads.metadata().unwrap().modified().unwrap(), time);
        assert_eq!(fs::read(&reads).unwrap(), b"TT");
    });
}

#[test]
fn new_file_replaces_nothing() {
    with_fixture(|fixture| {
        let reads = fixture.home.join("reads");
        unpack(fixture, "new").unwrap();
        assert_eq!(fs::read_to_string(&reads).unwrap(), "TT");
        fs::write(&reads, "of a colleague").unwrap();
        let refused = unpack(fixture, "new").is_err();
        assert_eq!(fs::read_to_string(&reads).unwrap(), "of a colleague");
        assert!(refused && !fixture.home.join(".part").exists());
    })
}
