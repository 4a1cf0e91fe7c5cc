//! Archives, extracted again with `tar` and `unzip`.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::getpriority_process;
use safepath::limits::ARCHIVE_NICENESS;
use safepath::{ArchiveSummary, Format, PathError, SKIPPED_FILES_NAME, SkipReason};

use crate::fixture::{Fixture, USER, directory, file, link, mode, snapshot, with_fixture};

fn archive(fixture: &Fixture, path: &str, format: Format) -> (ArchiveSummary, Vec<u8>) {
    let mut output = Vec::new();
    let tree = fixture.tree();
    let archived = tree
        .archive(Path::new(path), format, &mut output, 1 << 30)
        .unwrap();
    (archived, output)
}

/// Extracts an archive into a new directory.
fn extract(fixture: &Fixture, output: &[u8], format: Format) -> PathBuf {
    let (archive, to) = (fixture.top.join("archive"), fixture.top.join("unpacked"));
    fs::write(&archive, output).unwrap();
    directory(&to, 0);
    let mut command = match format {
        Format::Tar | Format::TarGz => {
            let mut tar = Command::new("tar");
            tar.args([
                "--extract",
                "--same-permissions",
                "--numeric-owner",
                "--file",
            ]);
            tar.arg(&archive).arg("--directory").arg(&to);
            tar
        }
        Format::Zip => {
            let mut unzip = Command::new("unzip");
            // In other locales, it escapes names that are not ASCII.
            unzip.env("LC_ALL", "C.UTF-8");
            unzip.arg("-q").arg(&archive).arg("-d").arg(&to);
            unzip
        }
    };
    let out = command.output().unwrap();
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    assert!(
        out.stderr.is_empty(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    to
}

/// Name, type and permissions, modification time in seconds, and content of every file.
fn file_states(dir: &Path) -> Vec<(Vec<u8>, u32, i64, Vec<u8>)> {
    let all = snapshot(dir).into_iter().skip(1);
    let all = all.map(|(name, mode, _, _, _, time, content)| {
        let directory = mode & 0o170_000 == 0o040_000;
        let link = mode & 0o170_000 == 0o120_000;
        let time = if directory || link {
            0
        } else {
            time / 1_000_000_000
        };
        (name.as_bytes().to_vec(), mode, time, content)
    });
    all.collect()
}

fn create_tree(fixture: &Fixture) {
    let job = &fixture.job;
    directory(&job.join("empty"), USER);
    directory(&job.join("dir"), USER);
    mode(&job.join("dir"), 0o750);
    file(&job.join("dir/run.sh"), "#!/bin/sh\n", USER);
    mode(&job.join("dir/run.sh"), 0o755);
    file(&job.join("dir/nothing"), "", USER);
    file(&job.join("grüße 日本.txt"), "text", USER);
    file(&job.join("large"), &"0123456789abcdef".repeat(20_000), USER);
    let long = "n".repeat(200);
    for depth in 1..=20 {
        let path = job.join(vec![long.as_str(); depth].join("/"));
        if depth < 20 {
            directory(&path, USER);
        } else {
            file(&path, "deep", USER);
        }
    }
}

#[test]
fn tar_contains_the_tree() {
    with_fixture(|fixture| {
        create_tree(fixture);
        let job = &fixture.job;
        link(&job.join("link"), "dir/run.sh");
        link(&job.join("dangling"), "/no//such/./thing/");
        link(&job.join("long link"), "x".repeat(300));
        let odd: [&[u8]; 3] = [
            b"\xff\xfe",
            b"a\nb",
            &[b"\xff".as_slice(), &[b'y'; 200]].concat(),
        ];
        for name in odd {
            file(&job.join(OsStr::from_bytes(name)), "odd", USER);
        }
        let (archived, output) = archive(fixture, "", Format::Tar);
        assert_eq!(archived.skipped.count, 0, "{:?}", archived.skipped);
        let extracted = extract(fixture, &output, Format::Tar);
        assert_eq!(file_states(&extracted), file_states(job));
        assert_eq!(archived.entries, file_states(job).len() as u64);
        let owner = extracted.join("large").metadata().unwrap().uid();
        assert_eq!(owner, USER);
    });
}

#[test]
fn zip_contains_the_tree_without_links() {
    with_fixture(|fixture| {
        create_tree(fixture);
        let (archived, output) = archive(fixture, "", Format::Zip);
        assert_eq!(archived.skipped.count, 0, "{:?}", archived.skipped);
        let extracted = extract(fixture, &output, Format::Zip);
        assert_eq!(file_states(&extracted), file_states(&fixture.job));
        assert!(
            output.len() < 100_000,
            "{} bytes: not deflated",
            output.len()
        );
        link(&fixture.job.join("link"), "dir");
        let (archived, _) = archive(fixture, "", Format::Zip);
        assert_eq!(archived.skipped.listed[0].reason, SkipReason::Link);
        assert_eq!(archived.skipped.listed[0].display(), "link");
    });
}

#[test]
fn zip_names_are_portable() {
    with_fixture(|fixture| {
        for name in [&b"\xff"[..], b"back\\..\\slash", b"C:", b"100%"] {
            file(&fixture.job.join(OsStr::from_bytes(name)), "", USER);
        }
        let (archived, output) = archive(fixture, "", Format::Zip);
        assert_eq!(archived.entries, 4);
        let extracted = extract(fixture, &output, Format::Zip);
        let names: Vec<Vec<u8>> = file_states(&extracted)
            .into_iter()
            .map(|entry| entry.0)
            .collect();
        assert_eq!(
            names,
            [&b"%FF"[..], b"100%25", b"C%3A", b"back%5C..%5Cslash"]
        );
    });
}

#[test]
fn names_are_relative_to_the_archived_path() {
    with_fixture(|fixture| {
        directory(&fixture.job.join("a"), USER);
        directory(&fixture.job.join("a/b"), USER);
        file(&fixture.job.join("a/b/c"), "c", USER);
        for format in [Format::Tar, Format::TarGz, Format::Zip] {
            for (path, names) in [("a", vec!["b", "b/c"]), ("a/b/c", vec!["c"])] {
                let (_, output) = archive(fixture, path, format);
                let extracted = extract(fixture, &output, format);
                let found: Vec<_> = file_states(&extracted)
                    .into_iter()
                    .map(|entry| entry.0)
                    .collect();
                let names: Vec<_> = names.iter().map(|name| name.as_bytes().to_vec()).collect();
                assert_eq!(found, names);
                fs::remove_dir_all(extracted).unwrap();
            }
        }
    });
}

#[test]
fn archive_lists_skipped_entries() {
    with_fixture(|fixture| {
        file(&fixture.job.join("secret"), "root's", 0);
        mode(&fixture.job.join("secret"), 0o600);
        directory(&fixture.job.join("closed"), 0);
        mode(&fixture.job.join("closed"), 0o700);
        let program = fixture.job.join("program");
        file(&program, "", 0);
        mode(&program, 0o4755);
        let (archived, output) = archive(fixture, "", Format::Tar);
        let mut skipped: Vec<_> = archived
            .skipped
            .listed
            .iter()
            .map(|entry| (entry.display(), entry.reason))
            .collect();
        skipped.sort_by(|entry, other| entry.0.cmp(&other.0));
        let denied = |name: &str| (name.to_owned(), SkipReason::Denied);
        assert_eq!(skipped, [denied("closed"), denied("secret")]);
        let extracted = extract(fixture, &output, Format::Tar);
        let metadata = extracted.join("program").metadata().unwrap();
        assert_eq!(metadata.mode() & 0o7777, 0o755);
        let skipped = fs::read_to_string(extracted.join(SKIPPED_FILES_NAME)).unwrap();
        let (first, lines) = skipped.split_once('\n').unwrap();
        assert_eq!(first, "Missing or incomplete in this archive:");
        let mut lines: Vec<_> = lines.lines().collect();
        lines.sort_unstable();
        let denied = ["closed: permission denied", "secret: permission denied"];
        assert_eq!(lines, denied);
    });
}

/// Truncates a file when the first bytes of the archive are written.
struct TruncatingWriter<'a> {
    file: &'a Path,
    output: Vec<u8>,
}

impl Write for TruncatingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.output.is_empty() {
            fs::File::options()
                .write(true)
                .open(self.file)?
                .set_len(1_000)?;
        }
        self.output.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn truncated_file_has_the_size_in_its_header() {
    with_fixture(|fixture| {
        let shrinks = fixture.job.join("shrinks");
        for (format, length) in [(Format::Tar, 4 << 20), (Format::Zip, 1_000)] {
            file(&shrinks, &"x".repeat(4 << 20), USER);
            let mut writer = TruncatingWriter {
                file: &shrinks,
                output: Vec::new(),
            };
            let tree = fixture.tree();
            let archived = tree
                .archive(Path::new(""), format, &mut writer, 1 << 30)
                .unwrap();
            assert_eq!(archived.bytes, length as u64);
            let extracted = extract(fixture, &writer.output, format);
            let found = fs::read(extracted.join("shrinks")).unwrap();
            assert_eq!(found.len(), length);
            assert!(found[..1_000].iter().all(|byte| *byte == b'x'));
            assert!(found[1_000..].iter().all(|byte| *byte == 0));
            let skipped = fs::read_to_string(extracted.join(SKIPPED_FILES_NAME));
            match format {
                Format::Zip => assert!(skipped.is_err(), "{skipped:?}"),
                Format::Tar | Format::TarGz => {
                    assert!(skipped.unwrap().contains("shrinks: truncated"));
                }
            }
            fs::remove_dir_all(extracted).unwrap();
        }
    });
}

/// Accepts a number of bytes, then fails.
struct FailingWriter(usize);

impl Write for FailingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self
            .0
            .checked_sub(bytes.len())
            .ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn archive_after_an_error_has_no_end_marker() {
    with_fixture(|fixture| {
        for number in 0..10 {
            file(
                &fixture.job.join(format!("{number}")),
                &"x".repeat(1_000),
                USER,
            );
        }
        for format in [Format::Tar, Format::TarGz, Format::Zip] {
            let tree = fixture.tree();
            let (mut output, top) = (Vec::new(), Path::new(""));
            let error = tree.archive(top, format, &mut output, 5_000).unwrap_err();
            assert!(
                matches!(error, PathError::TooLarge { limit: 5_000, .. }),
                "{error:?}"
            );
            match format {
                Format::Tar => assert_ne!(&output[output.len() - 512..], &[0; 512][..]),
                Format::TarGz => {
                    let mut read = flate2::read::GzDecoder::new(&output[..]);
                    assert!(io::copy(&mut read, &mut io::sink()).is_err());
                }
                Format::Zip => assert!(!output.windows(4).any(|window| window == b"PK\x05\x06")),
            }
            let error = tree
                .archive(top, format, FailingWriter(100), 1 << 20)
                .unwrap_err();
            let PathError::Writer(source) = error else {
                panic!("{error:?}");
            };
            assert_eq!(source.kind(), io::ErrorKind::BrokenPipe);
        }
    });
}

#[test]
fn archive_is_streamed() {
    with_fixture(|fixture| {
        // A sparse file of 32 MiB that occupies no disk space.
        let sparse = fixture.job.join("sparse");
        file(&sparse, "", USER);
        let length = 32 << 20;
        fs::File::options()
            .write(true)
            .open(&sparse)
            .unwrap()
            .set_len(length)
            .unwrap();
        for format in [Format::Tar, Format::TarGz, Format::Zip] {
            let mut largest = LargestWrite(0);
            let archived = fixture
                .tree()
                .archive(Path::new(""), format, &mut largest, 1 << 30);
            assert_eq!(archived.unwrap().bytes, length);
            assert!(largest.0 <= 1 << 20, "{} bytes in one write", largest.0);
        }
    });
}

#[test]
fn archive_is_packed_with_the_lowest_priority() {
    with_fixture(|fixture| {
        file(&fixture.job.join("file"), "text", USER);
        let own = getpriority_process(None).unwrap();
        let mut writer = Niceness(None);
        let tree = fixture.tree();
        let archived = tree.archive(Path::new(""), Format::Tar, &mut writer, 1 << 30);
        assert_eq!(archived.unwrap().entries, 1);
        assert_eq!(writer.0, Some(ARCHIVE_NICENESS));
        assert_eq!(getpriority_process(None).unwrap(), own);
    });
}

/// Records the niceness of the thread that writes.
struct Niceness(Option<i32>);

impl Write for Niceness {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = getpriority_process(None).ok();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Records the size of the largest write.
struct LargestWrite(usize);

impl Write for LargestWrite {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 = self.0.max(bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
