//! Exit code and message for a program that cannot be started.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

/// Exit code for a file that cannot be executed, as in shells.
const NOT_EXECUTABLE: u8 = 126;
/// Exit code for a missing file, as in shells.
pub(crate) const NOT_FOUND: u8 = 127;
/// Bytes read to find the interpreter. The kernel reads as many for `#!`.
const HEAD_BYTES: u64 = 256;
/// Error number for an unknown executable format.
const ENOEXEC: i32 = 8;

/// Returns the exit code and the message.
pub(crate) fn of(program: &OsStr, error: &io::Error, path: &OsStr) -> (u8, String) {
    let name = program.to_string_lossy();
    let found = find(program, path);
    let reason = match (error.kind(), &found) {
        (ErrorKind::NotFound, None) if name.contains('/') => {
            return (NOT_FOUND, format!("`{name}`: no such file"));
        }
        (ErrorKind::NotFound, None) => {
            return (NOT_FOUND, format!("program `{name}` not found in PATH"));
        }
        (ErrorKind::NotFound, Some(file)) => return (NOT_FOUND, missing_dependency(file, &name)),
        (ErrorKind::PermissionDenied, Some(file)) if file.is_dir() => {
            format!("`{name}` is a directory")
        }
        (ErrorKind::PermissionDenied, _) => {
            format!("`{name}` is not executable by the job's user: permission denied")
        }
        (ErrorKind::ArgumentListTooLong, _) => {
            format!("the arguments and variables of `{name}` are too long: pass them in a file")
        }
        _ if error.raw_os_error() == Some(ENOEXEC) => {
            format!("`{name}` is not an executable for this node's CPU architecture")
        }
        _ => format!("`{name}`: {error}"),
    };
    (NOT_EXECUTABLE, reason)
}

/// Finds the file that would be executed.
fn find(program: &OsStr, path: &OsStr) -> Option<PathBuf> {
    if program.is_empty() {
        return None;
    }
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(PathBuf::from(program)).filter(|file| file.exists());
    }
    let dirs = std::env::split_paths(path);
    dirs.map(|dir| dir.join(program))
        .find(|file| file.is_file())
}

/// The missing dependency of an existing file: `ENOENT` then refers to its interpreter.
fn missing_dependency(file: &Path, name: &str) -> String {
    let mut head = Vec::new();
    if let Ok(opened) = File::open(file) {
        let _ = opened.take(HEAD_BYTES).read_to_end(&mut head);
    }
    let Some(line) = head.strip_prefix(b"#!") else {
        return format!("`{name}` needs a dynamic loader that is missing");
    };
    let line = line.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    if line.ends_with('\r') {
        return format!(
            "the script `{name}` has Windows line endings (CR LF): convert it to Unix line endings \
             (dos2unix)"
        );
    }
    let interpreter = line.split_whitespace().next().unwrap_or_default();
    format!("`{name}` begins with `#!{interpreter}`, but there is no such interpreter")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(program: &Path, error: i32) -> (u8, String) {
        let error = io::Error::from_raw_os_error(error);
        of(program.as_os_str(), &error, OsStr::new("/bin"))
    }

    #[test]
    fn message_names_the_missing_dependency() {
        const ENOENT: i32 = 2;
        const EACCES: i32 = 13;
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let file = |name: &str, text: &str| {
            let path = dir.join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        for (path, error, code, expected_text) in [
            (file("1", "#!/bin/bash\r\necho\r\n"), ENOENT, 127, "CR LF"),
            (file("2", "#! /no/perl -w\n"), ENOENT, 127, "#!/no/perl"),
            (file("3", "\x7fELF"), ENOENT, 127, "dynamic loader"),
            (dir.join("absent"), ENOENT, 127, "no such file"),
            (PathBuf::from("absent"), ENOENT, 127, "in PATH"),
            (dir.to_owned(), EACCES, 126, "is a directory"),
            (file("4", "x"), EACCES, 126, "permission denied"),
            (file("5", "x"), ENOEXEC, 126, "architecture"),
        ] {
            let (exit_code, reason) = describe(&path, error);
            assert_eq!(exit_code, code, "{reason}");
            assert!(reason.contains(expected_text), "{reason}");
        }
    }
}
