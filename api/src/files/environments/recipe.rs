//! The result of reading a user's file: the inputs of the build job, or an error with its place.

use std::collections::BTreeMap;

use crate::service::error::Error;

/// `#line 7 base.txt` names the origin of the next line. `goctl` writes it around included files.
const LINE_DIRECTIVE: &str = "#line ";

/// The inputs that list packages for a solver.
const LISTS: [&str; 2] = ["conda.yml", "requirements.txt"];

/// The inputs of a build job, by the names that `build.sh` describes.
#[derive(Default)]
pub(super) struct Recipe {
    pub(super) files: BTreeMap<String, String>,
}

/// Why a file is refused.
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

    /// False for a lock file.
    pub(super) fn is_list(&self) -> bool {
        LISTS.iter().any(|name| self.files.contains_key(*name))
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
            message: message.into(),
            hint: hint.into(),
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
            let hint = "name a released version, or send the code with --upload";
            FileError::of(
                value,
                "is not from an index or channel that this cluster allows",
                hint,
            )
        } else {
            let hint = "name a released version, or remove it and send the code with --upload";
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

    /// Adds the name of the file and the line.
    pub(super) fn in_file(self, name: &str, text: &str) -> Error {
        let line = self
            .line
            .or_else(|| find_line(text, self.value.as_deref()?));
        let place = line.map_or_else(|| name.into(), |line| origin(name, text, line));
        Error::invalid(
            "content",
            format!("{place}: {:.500}", self.message),
            self.hint,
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

/// Error messages end up in logs.
fn without_credentials(text: &str) -> String {
    let hidden = text.split_once("://").and_then(|(scheme, rest)| {
        let at = rest.split('/').next()?.rfind('@')?;
        Some(format!("{scheme}://***{}", &rest[at..]))
    });
    hidden.unwrap_or_else(|| text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_hides_the_password_of_a_url() {
        let message = |url| FileError::of(url, "is refused", "").message;
        assert_eq!(
            message("https://ada:p@ss@lab/a"),
            "`https://***@lab/a` is refused"
        );
        assert_eq!(message("https://lab/a@v1"), "`https://lab/a@v1` is refused");
    }
}
