//! Listing, opening and measuring files of every type.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use safepath::{Kind, PathError, Root, remove_all};

use crate::fixture::{Fixture, TmpfsMount, USER, directory, file, link, mode, with_fixture};

/// Timeout for a call that may block on a pipe.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Creates a pipe, a socket and devices that everyone may open.
fn create_special_files(fixture: &Fixture) {
    let create = |name: &str, kind, device| {
        let path = fixture.job.join(name);
        mknodat(CWD, &path, kind, Mode::from_raw_mode(0o666), device).unwrap();
        mode(&path, 0o666);
    };
    create("pipe", FileType::Fifo, 0);
    create("zero", FileType::CharacterDevice, makedev(1, 5));
    create("tty", FileType::CharacterDevice, makedev(5, 0));
    create("block", FileType::BlockDevice, makedev(7, 0));
    drop(UnixListener::bind(fixture.job.join("socket")).unwrap());
    mode(&fixture.job.join("socket"), 0o666);
}

const SPECIAL: [&str; 5] = ["block", "pipe", "socket", "tty", "zero"];

/// Runs something that may block, and aborts after a timeout.
fn with_timeout<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let (done, result) = mpsc::channel();
        let thread = scope.spawn(move || done.send(work()));
        match result.recv_timeout(TIMEOUT) {
            Ok(result) => result,
            Err(RecvTimeoutError::Disconnected) => match thread.join() {
                Err(panic) => std::panic::resume_unwind(panic),
                Ok(_) => panic!("no result"),
            },
            Err(RecvTimeoutError::Timeout) => {
                // A blocked thread cannot be stopped.
                let _ = writeln!(std::io::stderr(), "call timed out");
                std::process::abort();
            }
        }
    })
}

#[test]
fn pipes_sockets_and_devices_are_rejected_without_blocking() {
    with_fixture(|fixture| {
        create_special_files(fixture);
        let tree = fixture.tree();
        with_timeout(|| {
            for name in SPECIAL {
                let error = tree.open_file(Path::new(name)).unwrap_err();
                assert!(
                    matches!(
                        &error,
                        PathError::NotFile {
                            kind: Kind::Other,
                            ..
                        }
                    ),
                    "{name}: {error:?}"
                );
                let listed = tree.list(Path::new(name), None, 1).unwrap_err();
                assert!(matches!(listed, PathError::NotDirectory(_)), "{listed:?}");
            }
            let page = tree.list(Path::new(""), None, 100).unwrap();
            assert!(page.entries.iter().all(|entry| entry.kind == Kind::Other));
            assert_eq!(page.entries.len(), SPECIAL.len());
            let mut output = Vec::new();
            let archived = tree
                .archive(Path::new(""), safepath::Format::Tar, &mut output, 1 << 20)
                .unwrap();
            assert_eq!((archived.entries, archived.skipped.count), (0, 5));
            assert_eq!(tree.usage().unwrap().files, 5);
            remove_all(&fixture.job).unwrap();
        });
        assert!(!fixture.job.exists());
    });
}

#[test]
fn entry_has_metadata_and_links_are_not_followed() {
    with_fixture(|fixture| {
        file(&fixture.job.join("file"), "12345", USER);
        mode(&fixture.job.join("file"), 0o6755);
        directory(&fixture.job.join("dir"), USER);
        link(&fixture.job.join("link"), &fixture.outside);
        let page = fixture.tree().list(Path::new(""), None, 100).unwrap();
        let [dir, plain, pointer] = &page.entries[..] else {
            panic!("{page:?}");
        };
        assert!(!page.more);
        assert_eq!(
            (dir.kind, dir.uid, dir.mode),
            (Kind::Directory, USER, 0o755)
        );
        assert_eq!(
            (plain.kind, plain.size, plain.mode),
            (Kind::File, 5, 0o6755)
        );
        let real = fs::metadata(fixture.job.join("file")).unwrap();
        assert_eq!(plain.modified, real.modified().unwrap());
        assert_eq!(pointer.kind, Kind::Link);
        assert_eq!(pointer.target.as_deref(), Some(fixture.outside.as_os_str()));
    });
}

#[test]
fn pages_are_consistent() {
    with_fixture(|fixture| {
        let created = (0..257).map(|number| OsString::from(format!("file {number}")));
        let mut created: Vec<OsString> = created.collect();
        for name in &created {
            file(&fixture.job.join(name), "", USER);
        }
        created.sort();
        let tree = fixture.tree();
        for limit in [1, 2, 100, 256, 257, 258, 100_000] {
            let mut listed: Vec<OsString> = Vec::new();
            loop {
                let page = tree.list(Path::new(""), listed.last().map(OsString::as_os_str), limit);
                let page = page.unwrap();
                assert!(page.entries.len() <= limit);
                listed.extend(page.entries.into_iter().map(|entry| entry.name));
                if !page.more {
                    break;
                }
            }
            assert_eq!(listed, created, "{limit} at a time");
        }
    });
}

#[test]
fn names_may_be_invalid_utf8() {
    with_fixture(|fixture| {
        let names: [&[u8]; 4] = [b"\xff\xfe", b"a\nb", b"back\\slash", "grüße".as_bytes()];
        for name in names {
            file(&fixture.job.join(OsStr::from_bytes(name)), "content", USER);
        }
        let tree = fixture.tree();
        let page = tree.list(Path::new(""), None, 100).unwrap();
        let shown: Vec<String> = page
            .entries
            .iter()
            .map(safepath::Entry::escaped_name)
            .collect();
        assert_eq!(shown, ["a\\x0ab", "back\\x5cslash", "grüße", "\\xff\\xfe"]);
        for entry in &page.entries {
            let mut content = String::new();
            let mut opened = tree.open_file(Path::new(&entry.name)).unwrap();
            opened.file.read_to_string(&mut content).unwrap();
            assert_eq!(content, "content");
            tree.remove(Path::new(&entry.name)).unwrap();
        }
        assert_eq!(fs::read_dir(&fixture.job).unwrap().count(), 0);
    });
}

#[test]
fn file_range_is_read() {
    with_fixture(|fixture| {
        file(&fixture.job.join("file"), "0123456789", USER);
        let mut opened = fixture.tree().open_file(Path::new("file")).unwrap();
        assert_eq!(opened.length, 10);
        opened.file.seek(SeekFrom::Start(4)).unwrap();
        let mut part = [0; 3];
        opened.file.read_exact(&mut part).unwrap();
        assert_eq!(&part, b"456");
    });
}

#[test]
fn other_file_systems_are_not_entered() {
    with_fixture(|fixture| {
        directory(&fixture.job.join("mounted"), USER);
        let _mounted = TmpfsMount::new(&fixture.job.join("mounted"), "mode=0777");
        file(&fixture.job.join("mounted/file"), "there", USER);
        let tree = fixture.tree();
        let other = |error: PathError| matches!(error, PathError::OtherFileSystem(_));
        assert!(other(tree.list(Path::new("mounted"), None, 1).unwrap_err()));
        assert!(other(
            tree.open_file(Path::new("mounted/file")).unwrap_err()
        ));
        assert!(!tree.usage().unwrap().complete);
        let mut output = Vec::new();
        let format = safepath::Format::Tar;
        let archived = tree
            .archive(Path::new(""), format, &mut output, 1 << 20)
            .unwrap();
        assert_eq!(
            archived.skipped.listed[0].reason,
            safepath::SkipReason::OtherFileSystem
        );
        assert!(other(remove_all(&fixture.job).unwrap_err()));
        assert_eq!(
            fs::read(fixture.job.join("mounted/file")).unwrap(),
            b"there"
        );
    });
}

#[test]
fn hard_links_are_counted_once() {
    with_fixture(|fixture| {
        let content = "x".repeat(1 << 20);
        file(&fixture.job.join("one"), &content, USER);
        let alone = fixture.tree().usage().unwrap();
        fs::hard_link(fixture.job.join("one"), fixture.job.join("two")).unwrap();
        let twice = fixture.tree().usage().unwrap();
        assert_eq!((alone.bytes, alone.files), (1 << 20, 1));
        assert_eq!((twice.bytes, twice.files), (1 << 20, 2));
        assert!(twice.complete);
    });
}

#[test]
fn root_must_be_a_directory() {
    with_fixture(|fixture| {
        link(&fixture.top.join("link"), &fixture.outside);
        file(&fixture.top.join("file"), "", USER);
        let open = |name: &str| Root::open(&fixture.top.join(name), crate::fixture::user());
        assert!(matches!(open("link").unwrap_err(), PathError::Link(..)));
        assert!(matches!(
            open("file").unwrap_err(),
            PathError::NotDirectory(_)
        ));
        assert!(matches!(open("none").unwrap_err(), PathError::Missing(_)));
        let relative = Root::open(Path::new("job"), crate::fixture::user()).unwrap_err();
        assert!(
            matches!(relative, PathError::UnsuitableDirectory { .. }),
            "{relative:?}"
        );
    });
}
