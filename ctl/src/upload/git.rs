//! Asks Git which files of a repository it tracks and ignores.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use super::messages::display;
use crate::error::CliError;
use crate::output::{format, warn_once};

/// The configuration of a folder must start no program. Neither command that is used runs filters.
const OPTIONS: &str = "--no-pager -c core.fsmonitor= -c core.hooksPath=/dev/null";
/// A partial clone would fetch, with the program that its configuration names.
const VARIABLES: [(&str, &str); 3] = [
    ("GIT_NO_LAZY_FETCH", "1"),
    ("GIT_ALLOW_PROTOCOL", ""),
    ("GIT_FLUSH", "1"),
];

pub(super) struct Repository {
    root: PathBuf,
    tracked: BTreeSet<Vec<u8>>,
    /// `git check-ignore`.
    checker: Child,
    replies: RefCell<BufReader<ChildStdout>>,
}

impl Repository {
    /// Warns if Git is missing, or refuses the repository.
    pub(super) fn open(root: &Path) -> Option<Repository> {
        let warn = |error: &io::Error| {
            warn_once(&format::sanitize(&format!(
                "only .gitignore and .goignore apply in {}, because git failed: {error}",
                root.display()
            )));
        };
        Self::start(root).inspect_err(warn).ok()
    }

    fn start(root: &Path) -> io::Result<Repository> {
        if output(root, "rev-parse --is-inside-work-tree --show-cdup")?.trim_ascii() != b"true" {
            return Err(io::Error::other("it is not the top of a repository"));
        }
        let list = output(root, "ls-files -z")?;
        // With the index, each question would take time for each tracked file.
        let mut command = git(
            root,
            "check-ignore --no-index --stdin -z --verbose --non-matching",
        );
        let mut checker = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Repository {
            root: root.into(),
            tracked: list.split(|byte| *byte == 0).map(Vec::from).collect(),
            replies: BufReader::new(checker.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?).into(),
            checker,
        })
    }

    /// True also for a directory with a tracked file.
    pub(super) fn tracks(&self, path: &Path) -> bool {
        let name = self.name(path);
        let prefix = [&name[..], b"/"].concat();
        let mut following = self.tracked.range(prefix.clone()..);
        self.tracked.contains(&name)
            || following
                .next()
                .is_some_and(|file| file.starts_with(&prefix))
    }

    /// Which kind of rule ignores a path, unless it is tracked.
    pub(super) fn rule(&self, path: &Path) -> Result<Option<&'static str>, CliError> {
        let [source, _line, pattern, _path] = self.ask(path).map_err(|error| {
            CliError::failed(format!(
                "git check-ignore failed for {}: {error}",
                display(path)
            ))
            .hint("name it in .goignore")
        })?;
        let reason = if source.ends_with(b".gitignore") {
            "by .gitignore"
        } else {
            "by the exclude files of Git"
        };
        Ok(pattern
            .first()
            .is_some_and(|first| *first != b'!')
            .then_some(reason))
    }

    fn ask(&self, path: &Path) -> io::Result<[Vec<u8>; 4]> {
        let mut input = self
            .checker
            .stdin
            .as_ref()
            .ok_or(io::ErrorKind::BrokenPipe)?;
        // A leading colon would have a meaning.
        input.write_all(&[b"./", &self.name(path)[..], b"\0"].concat())?;
        let mut fields: [Vec<u8>; 4] = Default::default();
        for field in &mut fields {
            self.replies.borrow_mut().read_until(0, field)?;
            field.pop().ok_or(io::ErrorKind::UnexpectedEof)?;
        }
        Ok(fields)
    }

    fn name(&self, path: &Path) -> Vec<u8> {
        let parts = path.strip_prefix(&self.root).unwrap_or(path).iter();
        Vec::from_iter(parts.map(|part| part.as_encoded_bytes())).join(&b'/')
    }
}

impl Drop for Repository {
    fn drop(&mut self) {
        // Closes its input, at which it exits.
        let _ = self.checker.wait();
    }
}

fn output(root: &Path, args: &str) -> io::Result<Vec<u8>> {
    let output = git(root, args).output()?;
    let message = String::from_utf8_lossy(&output.stderr);
    let error = io::Error::other(message.lines().next().unwrap_or_default());
    output
        .status
        .success()
        .then_some(output.stdout)
        .ok_or(error)
}

fn git(root: &Path, args: &str) -> Command {
    let mut command = Command::new("git");
    // A hook has variables that name its own repository.
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with("GIT_") && !name.starts_with("GIT_CONFIG") {
            command.env_remove(name);
        }
    }
    command
        .envs(VARIABLES)
        .arg("-C")
        .arg(root)
        .args(OPTIONS.split(' '))
        .args(args.split(' '));
    command
}
