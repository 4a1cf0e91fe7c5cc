//! Requirements in the format of pip: `requirements.txt`, and the Python packages of other files.

use std::collections::BTreeSet;

use super::recipe::{FileError, Recipe, consists_of};
use super::sources::Sources;

/// uv reads a name with such an end as a path.
const ARCHIVES: [&str; 6] = [".whl", ".zip", ".tar", ".tgz", ".tar.gz", ".tar.bz2"];

/// Checked requirements, without comments and order.
pub(super) struct Requirements<'a> {
    sources: &'a Sources,
    index: Option<&'a str>,
    extra_indexes: BTreeSet<&'a str>,
    options: Vec<String>,
    allows_prereleases: bool,
    requires_hashes: bool,
    packages: BTreeSet<String>,
    constraints: BTreeSet<String>,
    /// The files of `-c` that have begun and not ended. Clients insert them, between two options.
    open_constraints: usize,
}

pub(super) fn read(text: &str, sources: &Sources) -> Result<Recipe, FileError> {
    let mut requirements = Requirements::new(sources);
    for (number, line) in logical_lines(text) {
        requirements
            .add_line(&line)
            .map_err(|error| error.at(Some(number)))?;
    }
    if requirements.is_empty() {
        return Err(FileError::empty());
    }
    let mut recipe = Recipe::default();
    requirements.write("requirements.txt", &mut recipe)?;
    recipe.add_python(&sources.policy.conda_channels, ">=3");
    Ok(recipe)
}

/// Removes comments, and joins lines that end in a backslash. Each has the number of its first.
pub(super) fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut continues = false;
    for (index, line) in text.lines().enumerate() {
        let words = line
            .split_whitespace()
            .take_while(|word| !word.starts_with('#'));
        let line = Vec::from_iter(words).join(" ");
        let content = line.strip_suffix('\\').unwrap_or(&line).trim_end();
        match lines.last_mut() {
            _ if content.is_empty() => {}
            Some((_, last)) if continues => last.extend([" ", content]),
            _ => lines.push((index + 1, content.into())),
        }
        continues = line.ends_with('\\') && (continues || !content.is_empty());
    }
    lines
}

impl<'a> Requirements<'a> {
    pub(super) fn new(sources: &'a Sources) -> Self {
        Requirements {
            sources,
            index: None,
            extra_indexes: BTreeSet::new(),
            options: Vec::new(),
            allows_prereleases: false,
            requires_hashes: false,
            packages: BTreeSet::new(),
            constraints: BTreeSet::new(),
            open_constraints: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.packages.is_empty()
    }

    pub(super) fn add_line(&mut self, line: &str) -> Result<(), FileError> {
        if line.starts_with('-') {
            self.add_option(line)
        } else {
            self.add_package(line)
        }
    }

    /// Adds an index of a lock file, and returns the allowed one.
    pub(super) fn add_index(&mut self, url: &str) -> &'a str {
        let index = self.sources.index(url);
        self.index.get_or_insert(index);
        self.extra_indexes.insert(index);
        index
    }

    pub(super) fn add_package(&mut self, line: &str) -> Result<(), FileError> {
        let mut parts = line.split(" --hash");
        let requirement = parts.next().unwrap_or_default();
        let (package, marker) =
            requirement.split_at(requirement.find(';').unwrap_or(requirement.len()));
        let is_archive = ARCHIVES.iter().any(|end| package.trim_end().ends_with(end));
        if let Some(option) = requirement.split(' ').find(|word| word.starts_with('-')) {
            return Err(unknown_option(option));
        }
        if package.contains(['/', '\\', '@']) || package.starts_with('.') || is_archive {
            self.add_location("", line);
            return Ok(());
        }
        let after_name = package
            .trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "._-".contains(c))
            .trim_start();
        let operators = ["==", "!=", "~=", "<", ">", "[", "("];
        let is_valid = package.starts_with(|c: char| c.is_ascii_alphanumeric())
            && (after_name.is_empty()
                || operators.iter().any(|start| after_name.starts_with(start)))
            && consists_of(requirement, " ._-[](),<>=!~*+;'\"");
        if !is_valid {
            let hint = "write one package on each line, such as numpy or numpy==2.1.0";
            return Err(FileError::of(
                requirement,
                "is not a requirement of pip",
                hint,
            ));
        }
        let mut checked = package.replace(' ', "").to_ascii_lowercase() + marker;
        for hash in parts.map(|part| part.trim_start_matches([' ', '='])) {
            if !consists_of(hash, ":") {
                return Err(FileError::of(
                    hash,
                    "is not a hash",
                    "write --hash=sha256:DIGITS",
                ));
            }
            checked.extend([" --hash=", hash]);
        }
        self.insert(checked);
        Ok(())
    }

    /// Adds `PATH[EXTRA]`, `URL` or `NAME @ URL`.
    fn add_location(&mut self, option: &str, line: &str) {
        let named = line
            .split_once('@')
            .filter(|(name, _)| consists_of(name, " ._-[],"));
        let location = named
            .map_or(line, |(_, location)| location)
            .split([';', '['])
            .next();
        self.sources.location(location.unwrap_or_default().trim());
        self.insert(format!("{option}{line}").replace(char::is_control, " "));
    }

    fn insert(&mut self, line: String) {
        if self.open_constraints > 0 {
            self.constraints.insert(line);
        } else {
            self.packages.insert(line);
        }
    }

    fn add_option(&mut self, line: &str) -> Result<(), FileError> {
        let split = if line.starts_with("--") {
            line.split_once([' ', '='])
        } else {
            line.split_at_checked(2)
        };
        let (option, value) = split.unwrap_or((line, ""));
        let value = value.trim_matches([' ', '"', '\'']);
        match option {
            "-i" | "--index-url" => self.index = Some(self.sources.index(value)),
            "--extra-index-url" => {
                self.extra_indexes.insert(self.sources.index(value));
            }
            "--no-binary" | "--only-binary" if consists_of(value, ":,._-") => {
                self.options
                    .extend(value.split(',').map(|name| format!("{option}={name}")));
            }
            "--pre" if value.is_empty() => self.allows_prereleases = true,
            // uv prefers the wheels of a version.
            "--prefer-binary" if value.is_empty() => {}
            "--require-hashes" if value.is_empty() => self.requires_hashes = true,
            // The site decides which certificates are trusted.
            "--trusted-host" => {}
            "-e" | "--editable" => self.add_location("-e ", value),
            "-f" | "--find-links" => {
                self.sources.location(value);
                self.options.push(format!("--find-links {value}"));
            }
            "--begin-constraints" => self.open_constraints += 1,
            "--end-constraints" if self.open_constraints > 0 => self.open_constraints -= 1,
            "-r" | "--requirement" | "-c" | "--constraint" => {
                let hint = "submit with a current goctl, or write one file with `uv pip compile`";
                return Err(FileError::of(
                    line,
                    "names a file that the cluster does not have",
                    hint,
                ));
            }
            _ => return Err(unknown_option(line)),
        }
        Ok(())
    }

    pub(super) fn write(mut self, name: &str, recipe: &mut Recipe) -> Result<(), FileError> {
        let index = self
            .index
            .map_or_else(|| self.sources.default_index(), Ok)?;
        self.extra_indexes.remove(index);
        let mut lines = vec![format!("--index-url {index}")];
        lines.extend(
            self.extra_indexes
                .iter()
                .map(|url| format!("--extra-index-url {url}")),
        );
        lines.extend(self.options);
        lines.extend(self.packages);
        recipe.add(name, lines.join("\n") + "\n");
        for line in &self.constraints {
            recipe.append("constraints.txt", line);
        }
        if self.requires_hashes {
            recipe.additions.insert("hashes".into(), "require\n".into());
        }
        if self.allows_prereleases {
            recipe.add("prereleases", "allow\n");
        }
        Ok(())
    }
}

fn unknown_option(option: &str) -> FileError {
    let hint = "remove it; -r, -c, -e, -f, --index-url, --extra-index-url, --pre, --no-binary and \
                --only-binary can each have a line of their own";
    FileError::of(option, "is not an option that this cluster allows", hint)
}
