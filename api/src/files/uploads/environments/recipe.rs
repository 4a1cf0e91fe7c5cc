//! The result of reading a user's file: the inputs of the build job, or an error with its place.

use std::collections::{BTreeMap, BTreeSet};

use crate::service::error::Error;

/// `#line 7 base.txt` names the origin of the next line. `goctl` writes it around included files.
const LINE_DIRECTIVE: &str = "#line ";

/// The inputs that list packages for a solver.
const LISTS: [&str; 2] = ["conda.yml", "requirements.txt"];

/// The inputs of a build job, by the names that `build.sh` describes.
#[derive(Default)]
pub(super) struct Recipe {
    /// For a file that release 0.2.0 accepted, these must stay as they were: they give its old ID.
    pub(super) files: BTreeMap<String, String>,
    /// Inputs that are not part of that ID.
    pub(super) additions: BTreeMap<String, String>,
    /// The paths on the user's computer, by their names in the build job.
    pub(super) local: BTreeMap<String, String>,
}

/// Why a file is refused.
#[derive(PartialEq)]
pub(super) struct FileError {
    line: Option<usize>,
    /// The refused text. Without `line`, it is searched in the file.
    value: Option<String>,
    message: String,
    hint: String,
}

impl Recipe {
    pub(super) fn add(&mut self, name: impl Into<String>, content: impl Into<String>) {
        self.files.insert(name.into(), content.into());
    }

    /// Adds a line to an input.
    pub(super) fn append(&mut self, name: &str, line: &str) {
        self.files
            .entry(name.into())
            .or_default()
            .extend([line, "\n"]);
    }

    /// Gives jobs a variable. `word` is its value as a shell reads it.
    pub(super) fn export(&mut self, name: &str, word: &str) -> Result<(), FileError> {
        if !consists_of(name, "_") || name.starts_with(char::is_numeric) {
            return Err(FileError::of(
                name,
                "is not the name of a variable",
                "use letters, digits and _",
            ));
        }
        self.append("activation.sh", &format!("export {name}={word}"));
        Ok(())
    }

    /// False for a lock file, and for a file that names others.
    pub(super) fn is_list(&self) -> bool {
        self.local.is_empty() && LISTS.iter().any(|name| self.files.contains_key(*name))
    }

    /// Adds the packages of an app. They are installed last, so they adapt to those of the user.
    pub(super) fn add_app(&mut self, app: Recipe) {
        for (name, content) in app.files {
            let prefix = if LISTS.contains(&&*name) { "app-" } else { "" };
            self.files
                .entry(format!("{prefix}{name}"))
                .or_insert(content);
        }
    }

    /// Adds a list for the solver of micromamba. JSON is also YAML.
    pub(super) fn add_conda(&mut self, name: &str, channels: &[String], specs: &[String]) {
        let list = serde_json::json!({ "channels": channels, "dependencies": specs });
        self.add(name, list.to_string());
    }

    /// Accepts only these versions of Python, also from the image.
    pub(super) fn require_python(&mut self, channels: &[String], versions: &str) {
        let project = "[project]\nname = \"job\"\nversion = \"0\"";
        self.add(
            "pyproject.toml",
            format!("{project}\nrequires-python = \"{versions}\"\n"),
        );
        self.add_python(channels, versions);
    }

    /// Adds what to install if the image has no Python of these versions.
    pub(super) fn add_python(&mut self, channels: &[String], versions: &str) {
        if !channels.is_empty() {
            self.add_conda("python.yml", channels, &[format!("python {versions}")]);
        }
    }
}

impl FileError {
    pub(super) fn new(message: impl Into<String>, hint: impl Into<String>) -> FileError {
        FileError {
            line: None,
            value: None,
            message: without_credentials(&message.into()),
            hint: without_credentials(&hint.into()),
        }
    }

    /// An error whose message begins with a text of the file.
    pub(super) fn of(value: &str, predicate: &str, hint: impl Into<String>) -> FileError {
        let shown = without_credentials(value);
        FileError {
            value: Some(value.into()),
            ..FileError::new(format!("`{shown:.200}` {predicate}"), hint)
        }
    }

    /// The error for a package that is named by a URL or a path.
    pub(super) fn location(value: &str) -> FileError {
        if value.contains("://") && !value.contains("file:") {
            let hint = "name a released version or the relative path of a copy, or ask an \
                        administrator to add its URL, without git+, to --package-indexes";
            FileError::of(
                value,
                "is not from an index or channel that this cluster allows",
                hint,
            )
        } else {
            let hint = "name a released version, or a relative path without spaces";
            FileError::of(value, "is a path on your computer", hint)
        }
    }

    pub(super) fn empty() -> FileError {
        FileError::new(
            "it lists no packages",
            "add one, or run the job without an environment",
        )
    }

    pub(super) fn at(self, line: Option<usize>) -> FileError {
        FileError { line, ..self }
    }

    /// Joins errors, each with the name of the file and the line.
    pub(super) fn in_file(errors: &[FileError], name: &str, text: &str) -> Error {
        let messages = errors.iter().map(|error| {
            let line = error
                .line
                .or_else(|| find_line(text, error.value.as_deref()?));
            let place = line.map_or_else(|| name.into(), |line| origin(name, text, line));
            format!("{place}: {:.500}", error.message)
        });
        let hints = BTreeSet::from_iter(errors.iter().map(|error| error.hint.as_str()));
        Error::invalid(
            "content",
            Vec::from_iter(messages).join("; "),
            Vec::from_iter(hints).join("; "),
        )
    }
}

/// Prefers a line with only that item of a list.
fn find_line(text: &str, value: &str) -> Option<usize> {
    let lines = || {
        text.lines()
            .map(|line| line.trim_matches([' ', '-', '"', '\'']))
    };
    let has_value = |line: &str| {
        line.len() >= value.len() && !line.trim_start().starts_with('#') && line.contains(value)
    };
    let index = lines()
        .position(|line| line == value)
        .or_else(|| text.lines().position(has_value));
    index.map(|index| index + 1)
}

fn origin<'a>(mut name: &'a str, text: &'a str, line: usize) -> String {
    let mut number: usize = 1;
    for before in text.lines().take(line.saturating_sub(1)) {
        let directive = before
            .strip_prefix(LINE_DIRECTIVE)
            .and_then(|rest| rest.split_once(' '));
        let directive = directive.and_then(|(number, name)| Some((number.parse().ok()?, name)));
        (number, name) = directive.unwrap_or((number.saturating_add(1), name));
    }
    format!("{name:.255}, line {number}")
}

/// True if a text has only ASCII letters, digits and these characters, and is not empty.
pub(super) fn consists_of(text: &str, others: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

/// Hides the passwords and tokens of all URLs in a text, because error messages end up in logs.
fn without_credentials(text: &str) -> String {
    let words = text.split_inclusive(char::is_whitespace).map(|word| {
        let url = word.trim_end_matches(|end: char| end.is_whitespace() || "`'\",".contains(end));
        match url.split_once("://") {
            Some((scheme, rest)) => format!("{scheme}://{}{}", masked(rest), &word[url.len()..]),
            None => word.into(),
        }
    });
    words.collect()
}

/// Masks the user information, the token of a conda channel and the query of a URL without scheme.
fn masked(url: &str) -> String {
    let authority = url.split('/').next().unwrap_or_default();
    // People paste passwords with a slash as they are. What precedes it then is no port.
    let has_password = (authority.rsplit(']').next())
        .and_then(|host| host.split_once(':'))
        .is_some_and(|(_, port)| port.parse::<u16>().is_err());
    let searched = if has_password { url } else { authority };
    let (user, rest) = searched
        .rfind('@')
        .map_or(("", url), |at| ("***", &url[at..]));
    let (path, query) = rest
        .split_once('?')
        .map_or((rest, ""), |(path, _)| (path, "?***"));
    match path.split_once("/t/") {
        Some((host, token)) => {
            let channel = token.find('/').map_or("", |end| &token[end..]);
            format!("{user}{host}/t/***{channel}{query}")
        }
        None => format!("{user}{path}{query}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_hides_the_password_of_a_url() {
        for (url, shown) in [
            ("https://ada:p@ss@lab/a", "https://***@lab/a"),
            ("https://ada:p/s?s@lab:8/a", "https://***@lab:8/a"),
            ("https://token@lab/a@v1", "https://***@lab/a@v1"),
            ("https://lab:8/a@v1", "https://lab:8/a@v1"),
            ("https://lab/t/token/bio", "https://lab/t/***/bio"),
            ("https://lab/a?key=secret", "https://lab/a?***"),
            ("-f http://a -i http://b:c@d", "-f http://a -i http://***@d"),
        ] {
            let error = FileError::of(url, "is refused", format!("use {url}, or ask"));
            assert_eq!(error.message, format!("`{shown}` is refused"));
            assert_eq!(error.hint, format!("use {shown}, or ask"));
            let of_parser = FileError::new(format!("invalid string \"{url}\""), "");
            assert_eq!(of_parser.message, format!("invalid string \"{shown}\""));
        }
    }
}
