//! Job files: a job request, or a batch of them, in TOML, YAML or JSON.

mod cost;

use std::path::Path;

use api_types::job_request::JobRequest;
use serde::de::DeserializeOwned;

/// The format of a job file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFormat {
    /// YAML.
    Yaml,
    /// JSON.
    Json,
    /// TOML.
    Toml,
}

impl FileFormat {
    /// The format that the extension of a file names; `None` if it is not a job file.
    pub fn of(path: &Path) -> Option<FileFormat> {
        FileFormat::from_extension(path.extension()?.to_str()?)
    }

    /// The format with this extension, without the dot.
    pub fn from_extension(extension: &str) -> Option<FileFormat> {
        match extension {
            "yaml" | "yml" => Some(FileFormat::Yaml),
            "json" => Some(FileFormat::Json),
            "toml" => Some(FileFormat::Toml),
            _ => None,
        }
    }

    /// The usual extension, without the dot.
    pub fn extension(self) -> &'static str {
        match self {
            FileFormat::Yaml => "yaml",
            FileFormat::Json => "json",
            FileFormat::Toml => "toml",
        }
    }

    /// Parses a file.
    ///
    /// # Errors
    /// Returns what is wrong, and where.
    pub fn parse<T: DeserializeOwned>(self, text: &str) -> Result<T, String> {
        match self {
            FileFormat::Yaml => serde_norway::from_str(text).map_err(|error| error.to_string()),
            FileFormat::Json => serde_json::from_str(text).map_err(|error| error.to_string()),
            FileFormat::Toml => toml::from_str(text).map_err(|error| {
                let start = error.span().map_or(0, |span| span.start);
                let newlines = text.bytes().take(start).filter(|byte| *byte == b'\n');
                format!("line {}: {}", newlines.count() + 1, error.message())
            }),
        }
    }

    /// Parses a job file that someone else has written, with limited time and memory.
    ///
    /// # Errors
    /// Returns what is wrong, and where.
    pub fn parse_untrusted(self, text: &str) -> Result<JobRequest, String> {
        match self {
            FileFormat::Yaml => cost::check_size(text).and(cost::check_yaml(text))?,
            FileFormat::Toml => cost::check_size(text)?,
            FileFormat::Json => {}
        }
        self.parse(text)
    }
}

/// Writes a job file in YAML, or in JSON if [`FileFormat::parse_untrusted`] would not return the
/// same request from that. The text is [plain](super::write::is_plain).
pub fn write(request: &JobRequest) -> (FileFormat, String) {
    let is_same = |text: &String| FileFormat::Yaml.parse_untrusted(text).as_ref() == Ok(request);
    let is_plain = |text: &String| super::write::is_plain(text);
    let yaml = serde_norway::to_string(request).ok();
    if let Some(text) = yaml.filter(is_plain).filter(is_same) {
        return (FileFormat::Yaml, text);
    }
    let text = serde_json::to_string_pretty(request).unwrap_or_default();
    (FileFormat::Json, text.replace('\u{7f}', "\\u007f") + "\n")
}
