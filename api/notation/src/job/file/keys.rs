//! The keys of a job in a file: fields of the API, and options with their notation.

use std::collections::BTreeMap;

use api_types::jobs::request::JobRequest;
use serde_json::Value;

use super::node::Node;
use crate::declaration::{Declaration, Table};
use crate::job::Client;
use crate::job::options::{self, JobTable, LineParser};
use crate::usage_error::UsageError;

/// What is wrong with a job, and with which of its keys.
pub(super) struct Invalid {
    pub(super) key: String,
    pub(super) message: String,
}

/// Reads one job.
pub(super) fn request(
    job: &Node,
    parser: &mut LineParser,
    client: &dyn Client,
) -> Result<JobRequest, Invalid> {
    let invalid = |key: &str, message| Invalid {
        key: key.into(),
        message,
    };
    let Node::Map(entries) = job else {
        return Err(invalid(
            "",
            "expected keys with values, such as `image: debian:12`".into(),
        ));
    };
    let (mut fields, mut options) = (Vec::new(), Vec::new());
    // The options of a sheet work only on one line.
    let mut sheet_key = None;
    let mut sheet_words = Vec::new();
    let mut keys_by_field = BTreeMap::new();
    for (key, value) in entries {
        let option = option_of_key(key);
        let field = option.map_or(key.as_str(), canonical_key);
        if let Some(other) = keys_by_field.insert(field, key) {
            return Err(invalid(
                key,
                format!("`{key}` repeats `{other}`: remove one of them"),
            ));
        }
        let value = match option.and_then(|option| option.kind.flag_value()) {
            Some(_) => {
                flag(value).ok_or_else(|| invalid(key, format!("{key}: use true or false")))?
            }
            None => value.clone(),
        };
        let entry = (key.clone(), value);
        let Err(error) = from_fields(vec![entry.clone()]) else {
            fields.push(entry);
            continue;
        };
        let is_unknown = error.contains(&format!("unknown field `{key}`"));
        let words = match option.map(|option| words(option, &entry.1)) {
            Some(Some(words)) => words,
            Some(None) if is_unknown => {
                return Err(invalid(
                    key,
                    format!("{key}: write the value as for --{key}"),
                ));
            }
            None if is_unknown => return Err(invalid(key, unknown(key, parser))),
            Some(None) | None => return Err(invalid(key, error)),
        };
        let parsed = parser.parse(&words);
        let parsed =
            parsed.map_err(|error| invalid(key, format!("{key}: {}", with_hint(error))))?;
        if option.is_some_and(|option| option.path == "rows") {
            if sheet_key.is_none() || parsed.has("each-row") {
                sheet_key = Some(key);
            }
            sheet_words.extend(words);
        } else {
            options.push((key, parsed));
        }
    }
    if let Some(key) = sheet_key {
        let parsed = parser.parse(&sheet_words);
        options.push((key, parsed.map_err(|error| invalid(key, error.message))?));
    }
    let mut object = serde_json::json!(from_fields(fields).map_err(|error| invalid("", error))?);
    for (key, option) in options {
        option
            .merge(&mut object, client)
            .map_err(|error| invalid(key, with_hint(error)))?;
    }
    let mut request =
        serde_json::from_value(object).map_err(|error| invalid("", error.to_string()))?;
    options::remove_neutral_values(&mut request);
    Ok(request)
}

fn with_hint(error: UsageError) -> String {
    match error.hint {
        Some(hint) => format!("{}; {hint}", error.message),
        None => error.message,
    }
}

/// The option that a key names: by its name, or by the field that it sets.
fn option_of_key(key: &str) -> Option<&'static Declaration> {
    let name = key.replace('_', "-");
    // The fields `entries` and `rows` have the values, and their options name a file.
    let by_field = options::of_field(key).filter(|_| !matches!(key, "entries" | "rows"));
    by_field.or_else(|| {
        JobTable::options().find(|option| option.name == name || option.aliases.contains(&&*name))
    })
}

/// One name for all keys that mean an option, so that a repetition is noticed.
fn canonical_key(option: &Declaration) -> &str {
    match options::of_field(option.path) {
        Some(first) if first.name == option.name => option.path,
        Some(_) | None => option.name,
    }
}

/// The value of an option that takes none. YAML 1.1 has more words for it than the parser knows.
pub(super) fn flag(value: &Node) -> Option<Node> {
    let is_set = match value {
        Node::Scalar(Value::String(word), _) => match word.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => true,
            "false" | "no" | "off" => false,
            _ => return None,
        },
        Node::Scalar(Value::Bool(_) | Value::Null, _) => return Some(value.clone()),
        Node::Scalar(..) | Node::List(_) | Node::Map(_) => return None,
    };
    Some(Node::Scalar(is_set.into(), None))
}

fn from_fields(fields: Vec<(String, Node)>) -> Result<JobRequest, String> {
    serde_path_to_error::deserialize(&Node::Map(fields)).map_err(|error| error.to_string())
}

/// The command line that gives an option this value; `None` if there is none.
fn words(option: &Declaration, value: &Node) -> Option<Vec<String>> {
    let name = option.name;
    match value {
        Node::Scalar(Value::Null, _) => return Some(Vec::new()),
        Node::Scalar(Value::Bool(is_set), _) if option.kind.flag_value().is_some() => {
            return Some(Vec::from_iter(is_set.then(|| format!("--{name}"))));
        }
        Node::List(_) if !option.is_repeatable => return None,
        Node::Scalar(..) | Node::List(_) | Node::Map(_) => {}
    }
    let word = |item: &Node| match item {
        Node::Scalar(_, Some(text)) | Node::Scalar(Value::String(text), None) => {
            Some(format!("--{name}={text}"))
        }
        Node::Scalar(value, None) => Some(format!("--{name}={value}")),
        Node::List(_) | Node::Map(_) => None,
    };
    value.items().iter().map(word).collect()
}

fn unknown(key: &str, parser: &mut LineParser) -> String {
    let tip = parser
        .parse(&[format!("--{key}")])
        .err()
        .and_then(|error| error.hint);
    let similar = tip
        .as_deref()
        .and_then(|tip| tip.strip_prefix("a similar argument exists: '--"));
    let remedy = match similar {
        _ if matches!(key, "command" | "cmd" | "run" | "wrap") => "use `argv` or `script`".into(),
        Some(name) => format!("did you mean `{}`?", name.trim_end_matches('\'')),
        None => "use `argv`, `script` or an option of goctl submit".into(),
    };
    format!("unknown field `{key:.60}`: {remedy}")
}
