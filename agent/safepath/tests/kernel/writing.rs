//! Writing files: atomically, up to a size limit, with the user's permissions.

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use safepath::{PathError, Root};

use crate::fixture::{TmpfsMount, USER, directory, file, link, snapshot, user, with_fixture};

#[test]
fn file_is_written_and_replaced() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        let content = vec![7; 1 << 20];
        let written = tree.write(Path::new("new"), &content[..], 1 << 20);
        assert_eq!(written.unwrap(), 1 << 20);
        assert_eq!(fs::read(fixture.job.join("new")).unwrap(), content);
        let metadata = fixture.job.join("new").metadata().unwrap();
        assert_eq!((metadata.uid(), metadata.mode() & 0o7777), (USER, 0o644));
        tree.write(Path::new("new"), &b"newer"[..], 5).unwrap();
        assert_eq!(fs::read(fixture.job.join("new")).unwrap(), b"newer");
        tree.write(Path::new("a/b/c/d"), &b""[..], 0).unwrap();
        assert_eq!(fs::read(fixture.job.join("a/b/c/d")).unwrap(), b"");
    });
}

/// A reader that fails after some bytes.
struct FailingReader(usize);

impl Read for FailingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0 = self
            .0
            .checked_sub(1)
            .ok_or(io::ErrorKind::ConnectionReset)?;
        Ok(buffer.len().min(1_000))
    }
}

#[test]
fn failed_write_leaves_nothing_behind() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        file(&fixture.job.join("old"), "old", USER);
        directory(&fixture.job.join("dir"), USER);
        let before = snapshot(&fixture.job);
        for path in ["old", "new", "dir/new", "made/made/new"] {
            let path = Path::new(path);
            let error = tree.write(path, &[0; 11][..], 10).unwrap_err();
            assert!(
                matches!(error, PathError::TooLarge { limit: 10, .. }),
                "{error:?}"
            );
            let endless = tree.write(path, io::repeat(1), 10 << 20);
            assert!(matches!(endless.unwrap_err(), PathError::TooLarge { .. }));
            let failed = tree.write(path, FailingReader(100), 1 << 20);
            assert!(matches!(failed.unwrap_err(), PathError::Reader(_)));
        }
        let over_directory = tree.write(Path::new("dir"), &b""[..], 0);
        assert!(matches!(
            over_directory.unwrap_err(),
            PathError::Directory(_)
        ));
        let remaining: Vec<_> = snapshot(&fixture.job)
            .into_iter()
            .map(|entry| entry.0)
            .collect();
        let expected: Vec<_> = before.iter().map(|entry| entry.0.clone()).collect();
        assert_eq!(remaining, expected);
        assert_eq!(fs::read(fixture.job.join("old")).unwrap(), b"old");
        tree.write(Path::new("new"), &[0; 10][..], 10).unwrap();
    });
}

#[test]
fn full_disk_leaves_nothing_behind() {
    with_fixture(|fixture| {
        let small = fixture.top.join("small");
        directory(&small, 0);
        let _mounted = TmpfsMount::new(&small, "size=64k,mode=0777");
        let tree = Root::open(&small, user()).unwrap();
        let full = tree.write(Path::new("a/new"), io::repeat(1), 1 << 20);
        let error = full.unwrap_err();
        let PathError::System { source, .. } = &error else {
            panic!("{error:?}");
        };
        assert_eq!(source.kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::read_dir(&small).unwrap().count(), 0);
    });
}

#[test]
fn link_is_replaced_not_followed() {
    with_fixture(|fixture| {
        link(&fixture.job.join("link"), fixture.outside.join("canary"));
        link(&fixture.job.join("dir"), &fixture.outside);
        let before = snapshot(&fixture.outside);
        let tree = fixture.tree();
        tree.write(Path::new("link"), &b"mine"[..], 9).unwrap();
        assert_eq!(fs::read(fixture.job.join("link")).unwrap(), b"mine");
        let error = tree.write(Path::new("dir/new"), &b"mine"[..], 9);
        assert!(matches!(error.unwrap_err(), PathError::Link(path, Some(_)) if path == "dir"));
        assert_eq!(snapshot(&fixture.outside), before);
    });
}

#[test]
fn hard_link_is_replaced_not_modified() {
    with_fixture(|fixture| {
        fs::hard_link(fixture.outside.join("canary"), fixture.job.join("hard")).unwrap();
        let tree = fixture.tree();
        tree.write(Path::new("hard"), &b"mine"[..], 9).unwrap();
        assert_eq!(fs::read(fixture.job.join("hard")).unwrap(), b"mine");
        let canary = fs::read(fixture.outside.join("canary")).unwrap();
        assert!(crate::fixture::contains_canary(&canary));
    });
}
