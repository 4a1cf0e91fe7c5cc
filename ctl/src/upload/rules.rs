//! What `.goignore`, Git, or without Git the files `.gitignore` say about the paths of a walk.

use std::path::Path;
use std::rc::Rc;

use ignore::gitignore::{Gitignore, GitignoreBuilder};

use super::git::Repository;
use super::messages::{display, unreadable};
use crate::error::CliError;
use crate::output::{format, warn_once};

/// The files with rules, the stronger one last.
const RULE_FILES: [&str; 2] = [".gitignore", ".goignore"];
/// Bytes of a file with rules.
const RULES_BYTES_MAX: u64 = 4 << 20;
/// A rule that ignores this name, such as `data/*`, ignores a folder whatever is in it.
const ANY_FILE: &str = "\u{1}";

/// The rules from the outermost directory to the current one.
pub(super) struct Rules {
    outer: Vec<Gitignore>,
    levels: Vec<Level>,
}

pub(super) enum Verdict {
    /// By `.goignore`, which overrides all else.
    Own {
        is_ignored: bool,
    },
    Ignored(&'static str),
    Kept,
    /// Git keeps an untracked file, although a rule seems to name it.
    KeptByGit,
}

struct Level {
    rules: Gitignore,
    repository: Option<Rc<Repository>>,
    /// The user wants this directory although Git ignores it, and so all that is in it.
    overrides_git: bool,
}

impl Rules {
    pub(super) fn above(top: &Path) -> Result<Rules, CliError> {
        Ok(Rules {
            outer: outer_rules(top)?,
            levels: Vec::new(),
        })
    }

    /// Returns to the directory whose entries have this depth.
    pub(super) fn leave_to(&mut self, depth: usize) {
        self.levels.truncate(depth);
    }

    pub(super) fn enter(&mut self, dir: &Path) -> Result<(), CliError> {
        let parent = self.levels.last();
        let mut roots = dir.ancestors().take(parent.map_or(usize::MAX, |_| 1));
        let root = roots.find(|root| root.join(".git").exists());
        let repository = match root {
            Some(root) => Repository::open(root).map(Rc::new),
            None => parent.and_then(|parent| parent.repository.clone()),
        };
        let overrides_git = match (&repository, parent) {
            (Some(git), None) if root != Some(dir) => git.rule(&dir.join(ANY_FILE))?.is_some(),
            (Some(git), Some(parent)) if root.is_none() => {
                parent.overrides_git
                    || matches!(self.verdict(dir, true)?, Verdict::Own { .. })
                        && git.rule(dir)?.is_some()
            }
            _ => false,
        };
        self.levels.push(Level {
            rules: rules_of(dir)?,
            repository,
            overrides_git,
        });
        Ok(())
    }

    pub(super) fn verdict(&self, path: &Path, is_dir: bool) -> Result<Verdict, CliError> {
        let all = self
            .outer
            .iter()
            .chain(self.levels.iter().map(|level| &level.rules));
        let rule = all
            .rev()
            .find_map(|rules| rules.matched(path, is_dir).inner().copied());
        let is_ignored = rule.is_some_and(|rule| !rule.is_whitelist());
        if rule
            .and_then(|rule| rule.from())
            .is_some_and(|file| file.ends_with(".goignore"))
        {
            return Ok(Verdict::Own { is_ignored });
        }
        let level = self.levels.last();
        Ok(
            match level.and_then(|level| Some((level.repository.as_ref()?, level.overrides_git))) {
                Some((git, _)) if git.tracks(path) => Verdict::Kept,
                Some((git, false)) => match git.rule(path)? {
                    Some(reason) => Verdict::Ignored(reason),
                    None if is_ignored => Verdict::KeptByGit,
                    None => Verdict::Kept,
                },
                _ if is_ignored => Verdict::Ignored("by .gitignore"),
                _ => Verdict::Kept,
            },
        )
    }
}

/// The rules of the directories above a folder, up to the top of its repository or else to the
/// current directory. There are none if they ignore the folder itself, which the user has named.
fn outer_rules(top: &Path) -> Result<Vec<Gitignore>, CliError> {
    let current = Path::new(".").canonicalize().unwrap_or_default();
    let levels = top.ancestors().position(|dir| dir.join(".git").exists());
    let levels = levels.or_else(|| top.ancestors().position(|dir| dir == current));
    let mut rules = top
        .ancestors()
        .skip(1)
        .take(levels.unwrap_or(0))
        .map(rules_of)
        .collect::<Result<Vec<_>, _>>()?;
    rules.reverse();
    let any_file = top.join(ANY_FILE);
    if rules.iter().any(|rules| {
        rules
            .matched_path_or_any_parents(&any_file, false)
            .is_ignore()
    }) {
        rules.clear();
    }
    Ok(rules)
}

fn rules_of(dir: &Path) -> Result<Gitignore, CliError> {
    let mut builder = GitignoreBuilder::new(dir);
    for file in RULE_FILES
        .map(|name| dir.join(name))
        .into_iter()
        .filter(|file| file.is_file())
    {
        let text = crate::text::read_any(&file, RULES_BYTES_MAX).map_err(unreadable(&file))?;
        for line in text.lines() {
            if let Err(error) = builder.add_line(Some(file.clone()), line) {
                let message = format::sanitize(&format!("{}: {error}", file.display()));
                // Git may understand its own rules.
                if !file.ends_with(".gitignore") {
                    return Err(CliError::usage(message).hint("correct or remove that rule"));
                }
                warn_once(&message);
            }
        }
    }
    builder
        .build()
        .map_err(|error| CliError::usage(format!("the rules in {}: {error}", display(dir))))
}
