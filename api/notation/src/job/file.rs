//! Job files: a job request, or a batch of them, in TOML, YAML or JSON.

mod analysis;
mod cost;
mod keys;
mod node;
mod study;

use std::path::Path;

use api_types::analyses::AnalysisRequest;
use api_types::jobs::request::{BatchSubmitRequest, JobRequest};
use serde::de::DeserializeOwned;

use self::node::Node;
pub use self::study::StudyFile;
use super::options::LineParser;
use super::{Client, typography};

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
        match extension.to_ascii_lowercase().as_str() {
            "yaml" | "yml" => Some(FileFormat::Yaml),
            "json" => Some(FileFormat::Json),
            "toml" => Some(FileFormat::Toml),
            _ => None,
        }
    }

    /// The format of a text without a name: TOML if it begins with `key =` or `[table]`, else
    /// YAML, which includes JSON.
    pub fn of_text(text: &str) -> FileFormat {
        let mut lines = text.lines().map(str::trim);
        let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
        let is_in_key = |letter: char| letter.is_alphanumeric() || "[_-.\"' \t".contains(letter);
        let rest = first.unwrap_or_default().trim_start_matches(is_in_key);
        if rest.starts_with(['=', ']']) {
            FileFormat::Toml
        } else {
            FileFormat::Yaml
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

    /// Parses a file with one job.
    ///
    /// # Errors
    /// Returns what is wrong, and where.
    pub fn parse_job(self, text: &str, client: &dyn Client) -> Result<JobRequest, String> {
        self.parse_or(text, |tree| {
            keys::request(tree, &mut LineParser::default(), client).map_err(|invalid| {
                match line_of_key(text, &invalid.key) {
                    Some(line) => format!("line {line}: {}", invalid.message),
                    None => invalid.message,
                }
            })
        })
    }

    /// Parses a file with a list of jobs.
    ///
    /// # Errors
    /// Returns what is wrong, and where.
    pub fn parse_batch(
        self,
        text: &str,
        client: &dyn Client,
    ) -> Result<BatchSubmitRequest, String> {
        self.parse_or(text, |tree| {
            let expected = "expected only the key `jobs`, with a list of jobs";
            let Node::Map(entries) = tree else {
                return Err(expected.into());
            };
            if entries.iter().any(|(key, _)| key == "form") {
                return Err(
                    "it has a `form`: offer it with goctl template set NAME --batch".into(),
                );
            }
            if let Some((key, _)) = entries.iter().find(|(key, _)| key != "jobs") {
                return Err(format!("unknown field `{key:.60}`: {expected}"));
            }
            let [(_, Node::List(jobs))] = &entries[..] else {
                return Err(expected.into());
            };
            let parser = &mut LineParser::default();
            let jobs = jobs.iter().enumerate().map(|(index, job)| {
                let request = keys::request(job, parser, client);
                request.map_err(|invalid| format!("jobs[{index}]: {}", invalid.message))
            });
            Ok(BatchSubmitRequest {
                file: None,
                jobs: jobs.collect::<Result<_, _>>()?,
                scripts: Vec::new(),
            })
        })
    }

    /// Parses a file with a form and a list of jobs.
    ///
    /// # Errors
    /// Returns what is wrong, and where.
    pub fn parse_analysis(
        self,
        text: &str,
        client: &dyn Client,
    ) -> Result<AnalysisRequest, String> {
        self.parse_or(text, |tree| analysis::read(tree, client))
    }

    /// True if a file has the key `study`.
    pub fn names_study(self, text: &str) -> bool {
        let is_safe = self != FileFormat::Yaml || cost::check_depth(text).is_ok();
        let has_key = |tree| matches!(tree, Node::Map(all) if all.iter().any(|it| it.0 == "study"));
        is_safe && self.parse(text).is_ok_and(has_key)
    }

    /// Parses a file with the name of a study and a list of jobs.
    ///
    /// # Errors
    /// Returns what is wrong, and where.
    pub fn parse_study(self, text: &str, client: &dyn Client) -> Result<StudyFile, String> {
        self.parse_or(text, |tree| study::read(tree, client))
    }

    /// Parses a file in the format of the API, or else converts its tree.
    fn parse_or<T: DeserializeOwned>(
        self,
        text: &str,
        convert: impl FnOnce(&Node) -> Result<T, String>,
    ) -> Result<T, String> {
        let is_yaml = self == FileFormat::Yaml;
        if is_yaml {
            cost::check_depth(text)?;
        }
        let converted = self.parse(text).or_else(|_| {
            let mut tree: Node = self.parse(text)?;
            if is_yaml {
                let source = yaml_serde::Deserializer::from_str(text);
                let with_texts = tree.with_texts(source);
                tree = with_texts.map_err(|error| error.to_string())?.merged();
            }
            convert(&tree)
        });
        converted.map_err(|error| match typography::first_suspect(text, is_yaml) {
            Some(cause) => format!("{cause} ({error})"),
            None => error,
        })
    }

    fn parse<T: DeserializeOwned>(self, text: &str) -> Result<T, String> {
        match self {
            FileFormat::Yaml => yaml_serde::from_str(text).map_err(|error| error.to_string()),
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
    pub fn parse_untrusted(self, text: &str, client: &dyn Client) -> Result<JobRequest, String> {
        match self {
            FileFormat::Yaml => cost::check_size(text).and(cost::check_yaml(text))?,
            FileFormat::Toml => cost::check_size(text)?,
            FileFormat::Json if cost::check_size(text).is_err() => return self.parse(text),
            FileFormat::Json => {}
        }
        self.parse_job(text, client)
    }
}

/// The number of the least indented line that begins with this key.
fn line_of_key(text: &str, key: &str) -> Option<usize> {
    let lines = (1..).zip(text.lines()).filter_map(|(number, line)| {
        let rest = line
            .trim_start_matches([' ', '\t', '{', '"'])
            .strip_prefix(key)?;
        let is_key = !key.is_empty() && rest.trim_start_matches([' ', '"']).starts_with([':', '=']);
        is_key.then_some((line.len() - rest.len(), number))
    });
    lines.min().map(|(_, number)| number)
}

/// Writes a job file in YAML, or in JSON if [`FileFormat::parse_untrusted`] would not return the
/// same request from that. The text is [plain](super::write::is_plain).
pub fn write(request: &JobRequest) -> (FileFormat, String) {
    let client = super::RemoteClient(jiff::tz::TimeZone::UTC);
    let is_same =
        |text: &String| FileFormat::Yaml.parse_untrusted(text, &client).as_ref() == Ok(request);
    let is_plain = |text: &String| super::write::is_plain(text);
    let yaml = yaml_serde::to_string(request).ok();
    if let Some(text) = yaml.filter(is_plain).filter(is_same) {
        return (FileFormat::Yaml, text);
    }
    let text = serde_json::to_string_pretty(request).unwrap_or_default();
    (FileFormat::Json, text.replace('\u{7f}', "\\u007f") + "\n")
}
