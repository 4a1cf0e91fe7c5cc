//! Copies between trees: with the user's permissions, without following links, and never partial.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::sys::stat::Mode;
use safepath::{CopyOptions, PathError, Root};

use crate::fixture::{Fixture, OTHER, USER};
use crate::fixture::{directory, file, link, mode, snapshot, user, with_fixture};

/// Copies from the job directory to the user's home, and allows this many bytes.
fn copy(fixture: &Fixture, from: &str, to: &str, mut allowed: u64) -> Result<(), PathError> {
    let mut options = CopyOptions {
        makes_holes: false,
        opens_to_group: false,
        is_durable: true,
        temporary_name: ".part",
        reserve: &mut |bytes| {
            allowed = allowed
                .checked_sub(bytes)
                .ok_or(io::ErrorKind::StorageFull)?;
            Ok(())
        },
    };
    let home = Root::open_configured(&fixture.home, user())?;
    home.copy_from(
        &fixture.tree(),
        Path::new(from),
        Path::new(to),
        &mut options,
    )
}

#[test]
fn directory_is_copied_with_its_links_and_times_but_without_set_id_bits() {
    with_fixture(|fixture| {
        let from = fixture.job.join("made");
        directory(&from, USER);
        directory(&from.join("bin"), USER);
        file(&from.join("bin/tool"), "text", USER);
        mode(&from.join("bin/tool"), 0o4750);
        link(&from.join("away"), &fixture.outside);
        let modified = std::time::UNIX_EPOCH + std::time::Duration::new(1_000_000_000, 7);
        fs::File::open(from.join("bin/tool"))
            .unwrap()
            .set_modified(modified)
            .unwrap();
        // The second copy replaces the first.
        for _ in 0..2 {
            copy(fixture, "made", "a/b", u64::MAX).unwrap();
        }
        let to = fixture.home.join("a/b");
        assert_eq!(fs::read(to.join("bin/tool")).unwrap(), b"text");
        let tool = to.join("bin/tool").metadata().unwrap();
        assert_eq!((tool.uid(), tool.mode() & 0o7777), (USER, 0o750));
        assert_eq!(tool.modified().unwrap(), modified);
        assert_eq!(fs::read_link(to.join("away")).unwrap(), fixture.outside);
        assert_eq!(fs::read_dir(&to).unwrap().count(), 2);
    });
}

#[test]
fn links_pipes_and_foreign_files_are_not_copied() {
    with_fixture(|fixture| {
        let before = snapshot(&fixture.outside);
        file(&fixture.job.join("mine"), "text", USER);
        file(&fixture.job.join("foreign"), "text", OTHER);
        mode(&fixture.job.join("foreign"), 0o600);
        directory(&fixture.job.join("made"), USER);
        directory(&fixture.job.join("made/away"), USER);
        file(&fixture.job.join("made/away/new"), "text", USER);
        directory(&fixture.home.join("closed"), OTHER);
        directory(&fixture.home.join("merged"), USER);
        link(&fixture.job.join("away"), &fixture.outside);
        link(&fixture.home.join("merged/away"), &fixture.outside);
        nix::unistd::mkfifo(&fixture.job.join("fifo"), Mode::all()).unwrap();
        for (from, to, expected) in [
            ("away", "new", "symbolic link"),
            ("away/x", "new", "symbolic link"),
            ("mine", "merged/away/new", "symbolic link"),
            ("made", "merged/away", "symbolic link"),
            ("made", "merged", "symbolic link"),
            ("fifo", "new", "a pipe"),
            ("foreign", "new", "permission denied"),
            ("mine", "closed/new", "permission denied"),
            ("mine", "merged", "is a directory"),
            ("mine", "../new", "`..`"),
        ] {
            let error = copy(fixture, from, to, u64::MAX).unwrap_err().to_string();
            assert!(error.contains(expected), "{from} to {to}: {error}");
        }
        assert!(!fixture.home.join("new").exists() && !fixture.home.join(".part").exists());
        assert_eq!(snapshot(&fixture.outside), before);
    });
}

#[test]
fn aborted_copy_keeps_the_old_file_and_removes_that_of_a_crash() {
    with_fixture(|fixture| {
        file(&fixture.job.join("large"), &"x".repeat(1 << 20), USER);
        file(&fixture.home.join("old"), "old", USER);
        file(&fixture.home.join(".part"), "left by a crash", USER);
        let error = copy(fixture, "large", "old", 1 << 19).unwrap_err();
        assert!(matches!(error, PathError::Reader(_)), "{error}");
        assert_eq!(fs::read(fixture.home.join("old")).unwrap(), b"old");
        assert!(!fixture.home.join(".part").exists());
    });
}
