//! `environment.yml` of conda.

use std::collections::{BTreeMap, BTreeSet};

use model::files::upload::SoftwarePolicy;
use serde::de::IgnoredAny;
use yaml_serde::Value;

use super::recipe::{FileError, Recipe, consists_of};
use super::requirements::{Requirements, logical_lines};
use super::{cost, sources};

/// Keys that do not change what is installed.
const IGNORED_KEYS: [&str; 5] = ["name", "prefix", "description", "platforms", "category"];
/// How `conda env export` names the channels of Anaconda.
const DEFAULTS: [&str; 3] = [
    "defaults",
    "https://repo.anaconda.com/pkgs/main",
    "https://repo.anaconda.com/pkgs/r",
];

#[derive(serde::Deserialize)]
#[serde(expecting = "the keys `channels` and `dependencies`")]
struct File {
    channels: Option<Vec<String>>,
    dependencies: Option<Vec<Value>>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

pub(super) fn read(text: &str, policy: &SoftwarePolicy) -> Result<Recipe, FileError> {
    let file: File = cost::parse_yaml(text)?;
    if let Some(key) = file
        .others
        .keys()
        .find(|key| !IGNORED_KEYS.contains(&key.as_str()))
    {
        let hint = "use `channels` and `dependencies`, and set variables with --env";
        return Err(FileError::of(key, "is not a supported key", hint));
    }
    let mut recipe = Recipe::default();
    let mut channels = channels(&file.channels.unwrap_or_default(), policy, &mut recipe)?;
    let mut specs = BTreeSet::new();
    let mut pip = Requirements::new(policy);
    for dependency in file
        .dependencies
        .iter()
        .flatten()
        .filter(|value| !value.is_null())
    {
        if let Some(text) = dependency.as_str() {
            specs.insert(spec(text.trim(), policy, &mut channels)?);
        } else {
            for (_, line) in logical_lines(&pip_list(dependency)?) {
                pip.add_line(&line)?;
            }
        }
    }
    if !pip.is_empty() {
        pip.write("requirements.txt", &mut recipe)?;
        if !specs
            .iter()
            .any(|spec| ["python", "pip"].contains(&package_name(spec)))
        {
            specs.insert("python".into());
        }
    }
    if specs.is_empty() {
        return Err(FileError::empty());
    }
    let mut seen = BTreeSet::new();
    let channels = channels
        .into_iter()
        .filter(|channel| seen.insert(*channel))
        .map(String::from);
    recipe.add_conda(
        "conda.yml",
        &Vec::from_iter(channels),
        &Vec::from_iter(specs),
    );
    Ok(recipe)
}

/// The allowed channels for those of a file, in its order.
fn channels<'a>(
    names: &[String],
    policy: &'a SoftwarePolicy,
    recipe: &mut Recipe,
) -> Result<Vec<&'a str>, FileError> {
    let mut channels = Vec::new();
    let mut replaces_defaults = false;
    for name in names.iter().filter(|name| *name != "nodefaults") {
        match sources::channel(policy, name) {
            Err(_) if DEFAULTS.contains(&name.as_str()) => replaces_defaults = true,
            channel => channels.push(channel?),
        }
    }
    if replaces_defaults {
        recipe.add(
            "note.txt",
            "note: the channels of this cluster replace `defaults`\n",
        );
    }
    if replaces_defaults || channels.is_empty() {
        channels.extend(
            policy
                .conda_channels
                .iter()
                .map(|channel| channel.trim_end_matches('/')),
        );
    }
    if channels.is_empty() {
        return Err(FileError::new(
            "this cluster allows no conda channel",
            "ask an administrator",
        ));
    }
    Ok(channels)
}

/// Checks `CHANNEL::NAME=VERSION=BUILD`, and adds its channel. Brackets could name a URL.
fn spec<'a>(
    text: &str,
    policy: &'a SoftwarePolicy,
    channels: &mut Vec<&'a str>,
) -> Result<String, FileError> {
    let (channel, package) = text.rsplit_once("::").unwrap_or(("", text));
    let is_archive = package.ends_with(".conda") || package.ends_with(".tar.bz2");
    if package.contains(['/', '\\']) || package.starts_with('.') || is_archive {
        return Err(FileError::location(text));
    }
    // YAML appends an item that is indented too far to the one before it.
    if !consists_of(package, " ._-,<>=!~*+|")
        || package.split(' ').any(|word| word.starts_with('-'))
    {
        return Err(not_a_package(text.split(" - ").next().unwrap_or(text)));
    }
    match sources::channel(policy, channel) {
        Err(_) if channel.is_empty() || DEFAULTS.contains(&channel) => Ok(package.into()),
        allowed => {
            let allowed = allowed?;
            channels.push(allowed);
            Ok(format!("{allowed}::{package}"))
        }
    }
}

fn package_name(spec: &str) -> &str {
    let package = spec.rsplit("::").next().unwrap_or(spec);
    package
        .split([' ', '<', '>', '=', '!', '~'])
        .next()
        .unwrap_or(package)
}

/// The items below `- pip:`, one on each line.
fn pip_list(dependency: &Value) -> Result<String, FileError> {
    let invalid = |value: &Value| {
        let text = yaml_serde::to_string(value).unwrap_or_default();
        not_a_package(text.lines().next().unwrap_or_default())
    };
    let only = dependency.as_mapping().filter(|mapping| mapping.len() == 1);
    match only.and_then(|mapping| mapping.get("pip")) {
        Some(Value::Null) => Ok(String::new()),
        Some(Value::Sequence(items)) => {
            let lines = items
                .iter()
                .map(|item| item.as_str().ok_or_else(|| invalid(item)));
            Ok(lines.collect::<Result<Vec<_>, _>>()?.join("\n"))
        }
        _ => Err(invalid(dependency)),
    }
}

fn not_a_package(text: &str) -> FileError {
    let hint = "write items such as `- samtools=1.21`, equally indented, or a list below `- pip:`";
    FileError::of(text, "does not begin a valid item", hint)
}
