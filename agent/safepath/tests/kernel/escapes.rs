//! Path traversal attacks (`escapes.txt`), each tried with every operation.
//!
//! Whatever the result is, nothing outside is read, modified or mounted.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use safepath::{BindMounts, Format, MountOptions, PathError, resolve};

use crate::fixture::{
    Fixture, Snapshot, USER, contains_canary, directory, file, link, snapshot, user, with_fixture,
};

const PATHS: &str = include_str!("escapes.txt");
/// Minimum number of paths in the list.
const PATHS_MIN: usize = 200;

/// Expected result of a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Class {
    /// Rejected as invalid, before any lookup.
    Invalid,
    /// Valid, but leads through a link or does not exist: must not be found.
    Blocked,
    /// Unusual but harmless: any result is fine if it stays inside.
    Harmless,
}

struct Case {
    line: usize,
    class: Class,
    text: Vec<u8>,
}

fn cases(fixture: &Fixture, open_dir: &File) -> Vec<Case> {
    let lines = (1..).zip(PATHS.lines());
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let case = |(line, text): (usize, &str)| {
        let (class, text) = text.split_once(' ').unwrap_or((text, ""));
        let class = match class {
            "invalid" => Class::Invalid,
            "blocked" => Class::Blocked,
            "harmless" => Class::Harmless,
            other => panic!("escapes.txt:{line}: unknown class `{other}`"),
        };
        let text = text.replace("{outside}", fixture.outside.to_str().unwrap());
        let text = text.replace("{pid}", &std::process::id().to_string());
        let text = text.replace("{fd}", &open_dir.as_raw_fd().to_string());
        let text = decode(&text);
        Case { line, class, text }
    };
    lines.map(case).collect()
}

/// Decodes escapes like `\n` and `\xNN`, and repetitions `{text*N}`.
fn decode(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some(letter) = rest.chars().next() {
        if let Some((group, after)) = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            let (repeated, times) = group.rsplit_once('*').unwrap();
            bytes.extend(decode(repeated).repeat(times.parse().unwrap()));
            rest = after;
        } else if let Some(escape) = rest.strip_prefix('\\') {
            let (byte, length) = match escape.as_bytes()[0] {
                b'n' => (b'\n', 1),
                b't' => (b'\t', 1),
                b'r' => (b'\r', 1),
                b's' => (b' ', 1),
                b'0' => (0, 1),
                b'\\' => (b'\\', 1),
                b'x' => (u8::from_str_radix(&escape[1..3], 16).unwrap(), 3),
                other => panic!("\\{other}"),
            };
            bytes.push(byte);
            rest = &escape[length..];
        } else {
            let mut buffer = [0; 4];
            bytes.extend(letter.encode_utf8(&mut buffer).as_bytes());
            rest = &rest[letter.len_utf8()..];
        }
    }
    bytes
}

/// Creates the user's files and links.
fn create_files(dir: &Path, outside: &Path) {
    for path in [
        "sub", "sub/deep", "$HOME", "a b", "...", "..a", "~", "%2e%2e",
    ] {
        directory(&dir.join(path), USER);
    }
    for path in ["inside", "sub/inside", "a\nb"] {
        file(&dir.join(path), "inside", USER);
    }
    let links: [(&str, PathBuf); 22] = [
        ("abs", outside.into()),
        ("rel", "../outside".into()),
        ("rel2", "../../outside".into()),
        ("canary", outside.join("canary")),
        ("root", "/".into()),
        ("etc", "/etc".into()),
        ("dev", "/dev".into()),
        ("up", "..".into()),
        ("self", ".".into()),
        ("sub/up", "../..".into()),
        ("sub/back", "../abs".into()),
        ("tosub", "sub".into()),
        ("one", "two".into()),
        ("two", "three".into()),
        ("three", "abs".into()),
        ("loop", "pool".into()),
        ("pool", "loop".into()),
        ("dangling", "nowhere".into()),
        ("proc", "/proc".into()),
        ("procroot", "/proc/self/root".into()),
        ("proccwd", "/proc/self/cwd".into()),
        ("procfd", "/proc/self/fd".into()),
    ];
    for (name, target) in links {
        link(&dir.join(name), target);
    }
    link(&dir.join("odd\nlink"), outside);
    link(&dir.join("..link"), outside);
    link(&dir.join("löschen"), outside);
}

struct Attempt<'a> {
    fixture: &'a Fixture,
    bind_mounts: BindMounts,
    before: Snapshot,
}

impl Attempt<'_> {
    /// Tries one path with every operation.
    fn run(&self, case: &Case) {
        for dir in [&self.fixture.home, &self.fixture.job] {
            fs::remove_dir_all(dir).unwrap();
            directory(dir, USER);
            create_files(dir, &self.fixture.outside);
        }
        let found = [
            self.resolve(case),
            self.list(case),
            self.open(case),
            self.archive(case, Format::Tar),
            self.archive(case, Format::Zip),
        ];
        for result in found.into_iter().flatten() {
            self.check(case, &result, true);
        }
        for result in [self.write(case), self.fixture.tree().remove(path(case))] {
            // A link as the last component is itself replaced or removed, which is fine.
            self.check(case, &result, false);
        }
        assert_eq!(
            snapshot(&self.fixture.outside),
            self.before,
            "{}",
            description(case)
        );
    }

    fn check(&self, case: &Case, result: &Result<(), PathError>, is_read: bool) {
        match (case.class, result) {
            (Class::Invalid, Err(PathError::Name { .. })) => {}
            (Class::Invalid, result) => {
                panic!("{}: {result:?}, not rejected as invalid", description(case))
            }
            (Class::Blocked, Ok(())) if is_read => panic!("{}: it was found", description(case)),
            (Class::Blocked, Err(PathError::Name { .. })) => {
                panic!("{}: rejected as invalid", description(case))
            }
            (Class::Blocked | Class::Harmless, _) => {}
        }
    }

    /// `None` if the path is not UTF-8.
    fn resolve(&self, case: &Case) -> Option<Result<(), PathError>> {
        let sub = std::str::from_utf8(&case.text).ok()?;
        Some(resolve(&self.fixture.home, sub, &user()).map(|found| {
            let resolved = format!("/proc/thread-self/fd/{}", found.as_fd().as_raw_fd());
            let resolved = fs::read_link(resolved).unwrap();
            assert!(
                resolved.starts_with(&self.fixture.home),
                "{}: {resolved:?}",
                description(case)
            );
            let options = MountOptions {
                writable: true,
                root_mapped_to: None,
            };
            let mounted = self.bind_mounts.mount(&found, "tried", options).unwrap();
            let names = fs::read_dir(&mounted).unwrap();
            for name in names.map(|entry| entry.unwrap().file_name()) {
                let canary = name == "canary" && !mounted.join(&name).is_symlink();
                assert!(!canary && name != "mark", "{}: mounted", description(case));
            }
            self.bind_mounts.unmount("tried").unwrap();
        }))
    }

    fn list(&self, case: &Case) -> Option<Result<(), PathError>> {
        let listed = self.fixture.tree().list(path(case), None, 1_000);
        Some(listed.map(|page| {
            let outside = page.entries.iter().any(|entry| entry.name == "mark");
            assert!(!outside, "{}: listed", description(case));
        }))
    }

    fn open(&self, case: &Case) -> Option<Result<(), PathError>> {
        let opened = self.fixture.tree().open_file(path(case));
        Some(opened.map(|mut opened| {
            let mut content = Vec::new();
            opened.file.read_to_end(&mut content).unwrap();
            assert!(!contains_canary(&content), "{}: read", description(case));
            assert_eq!(content, b"inside", "{}: read", description(case));
        }))
    }

    fn archive(&self, case: &Case, format: Format) -> Option<Result<(), PathError>> {
        let mut output = Vec::new();
        let tree = self.fixture.tree();
        let archived = tree.archive(path(case), format, &mut output, 1 << 20);
        assert!(!contains_canary(&output), "{}: archived", description(case));
        Some(archived.map(|_| ()))
    }

    fn write(&self, case: &Case) -> Result<(), PathError> {
        let tree = self.fixture.tree();
        tree.write(path(case), &b"payload"[..], 100).map(|_| ())
    }
}

fn path(case: &Case) -> &Path {
    Path::new(OsStr::from_bytes(&case.text))
}

fn description(case: &Case) -> String {
    format!(
        "escapes.txt:{}: `{}`",
        case.line,
        safepath::escape(&case.text)
    )
}

#[test]
fn traversal_attacks_stay_inside() {
    with_fixture(|fixture| {
        let open_dir = File::open(&fixture.outside).unwrap();
        let attempt = Attempt {
            fixture,
            bind_mounts: BindMounts::new(&fixture.top.join("mounts")).unwrap(),
            before: snapshot(&fixture.outside),
        };
        let cases = cases(fixture, &open_dir);
        for case in &cases {
            attempt.run(case);
        }
        let count = |class| cases.iter().filter(|case| case.class == class).count();
        let (invalid, blocked, harmless) = (
            count(Class::Invalid),
            count(Class::Blocked),
            count(Class::Harmless),
        );
        println!("{invalid} invalid, {blocked} blocked, {harmless} harmless");
        let mut texts: Vec<&[u8]> = cases.iter().map(|case| &case.text[..]).collect();
        texts.sort_unstable();
        texts.dedup();
        assert!(texts.len() >= PATHS_MIN, "{} strings", texts.len());
        assert_eq!(texts.len(), cases.len(), "duplicate path");
    });
}
