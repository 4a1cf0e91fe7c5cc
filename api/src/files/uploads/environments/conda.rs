//! The files of conda: `environment.yml`, and the lists of `conda list`.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use yaml_serde::Value;

use super::cost;
use super::recipe::{FileError, Recipe, consists_of};
use super::requirements::{Requirements, logical_lines};
use super::sources::Sources;

/// Keys that do not change what is installed.
const IGNORED_KEYS: [&str; 5] = ["name", "prefix", "description", "platforms", "category"];
/// The channels of Anaconda.
const DEFAULTS: [&str; 7] = [
    "defaults", "default", "anaconda", "main", "free", "r", "msys2",
];

#[derive(Default, serde::Deserialize)]
#[serde(expecting = "the keys `channels` and `dependencies`")]
struct File {
    channels: Option<Vec<String>>,
    dependencies: Option<Vec<Value>>,
    /// As in micromamba, `3.10` and `true` stay as they are written.
    variables: Option<BTreeMap<String, String>>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

pub(super) fn read(text: &str, sources: &Sources) -> Result<Recipe, FileError> {
    recipe_of(cost::parse_yaml(text)?, sources)
}

/// Reads what `conda list --export` writes.
pub(super) fn read_list(text: &str, sources: &Sources) -> Result<Recipe, FileError> {
    let items =
        logical_lines(text)
            .into_iter()
            .map(|(_, line)| match line.strip_suffix("=pypi_0") {
                Some(package) => Value::Mapping(
                    [("pip".into(), vec![package.replace('=', "==")].into())]
                        .into_iter()
                        .collect(),
                ),
                None => line.into(),
            });
    recipe_of(
        File {
            dependencies: Some(items.collect()),
            ..File::default()
        },
        sources,
    )
}

/// Reads what `conda list --explicit` writes.
pub(super) fn read_explicit(text: &str, sources: &Sources) -> Result<Recipe, FileError> {
    let hint = "write the file again on Linux, with `conda list --explicit`";
    let lines = logical_lines(text)
        .into_iter()
        .filter(|(_, line)| line != "@EXPLICIT");
    let urls = lines.map(|(_, line)| {
        Ok(sources
            .conda_package(&line)
            .ok_or_else(|| FileError::of(&line, "is not the URL of a package", hint))?
            .1)
    });
    let urls = urls.collect::<Result<Vec<_>, FileError>>()?;
    let mut recipe = Recipe::default();
    for (subdir, machine) in super::pixi_lock::PLATFORMS {
        if !urls.is_empty()
            && urls
                .iter()
                .all(|url| [Some(subdir), Some("noarch")].contains(&url.rsplit('/').nth(1)))
        {
            recipe.add(
                format!("pixi/{machine}/conda.txt"),
                format!("@EXPLICIT\n{}\n", urls.join("\n")),
            );
        }
    }
    (!recipe.files.is_empty())
        .then_some(recipe)
        .ok_or_else(|| FileError::new("it has no packages for Linux", hint))
}

/// The variables and notes of a file.
fn settings(file: &File) -> Result<Recipe, FileError> {
    let mut recipe = Recipe::default();
    for key in file
        .others
        .keys()
        .filter(|key| !IGNORED_KEYS.contains(&key.as_str()))
    {
        if file.dependencies.is_none() {
            return Err(FileError::of(
                key,
                "is not a supported key",
                "use `channels`, `dependencies` and `variables`",
            ));
        }
        recipe.append("note.txt", &format!("note: conda ignores the key {key:?}"));
    }
    for (name, text) in file.variables.iter().flatten() {
        recipe.export(name, &format!("'{}'", text.replace('\'', r"'\''")))?;
    }
    Ok(recipe)
}

fn recipe_of(file: File, sources: &Sources) -> Result<Recipe, FileError> {
    let mut recipe = settings(&file)?;
    let mut channels = channels(&file.channels.unwrap_or_default(), sources, &mut recipe)?;
    let mut specs = BTreeSet::new();
    let mut pip = Requirements::new(sources);
    for dependency in file
        .dependencies
        .iter()
        .flatten()
        .filter(|value| !value.is_null())
    {
        // A selector of micromamba.
        let selected = |systems: [&str; 2]| {
            systems
                .iter()
                .find_map(|system| dependency.get(format!("sel({system})")))
        };
        if let Some(text) = selected(["linux", "unix"]).unwrap_or(dependency).as_str() {
            specs.insert(spec(text.trim(), sources, &mut channels)?);
        } else if selected(["osx", "win"]).is_none() {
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
    sources: &'a Sources,
    recipe: &mut Recipe,
) -> Result<Vec<&'a str>, FileError> {
    let mut channels = Vec::new();
    let mut replaces_defaults = false;
    for name in names.iter().filter(|name| *name != "nodefaults") {
        if is_replaced(name, sources) {
            replaces_defaults = true;
        } else {
            channels.push(sources.channel(name));
        }
    }
    if replaces_defaults {
        recipe.append(
            "note.txt",
            "note: the channels of this cluster replace `defaults`",
        );
    }
    if replaces_defaults || channels.is_empty() {
        channels.extend(
            sources
                .policy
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
    sources: &'a Sources,
    channels: &mut Vec<&'a str>,
) -> Result<String, FileError> {
    let (channel, package) = text.rsplit_once("::").unwrap_or(("", text));
    let is_archive = package.ends_with(".conda") || package.ends_with(".tar.bz2");
    if package.contains(['/', '\\']) || package.starts_with('.') || is_archive {
        return Err(FileError::location(text));
    }
    // YAML appends an item that is indented too far to the one before it.
    let (plain, keys) = package.split_once('[').unwrap_or((package, ""));
    let is_key = |word: &str| {
        ["", "version", "build", "build_number"]
            .contains(&word.trim_matches([' ', '<', '>', '!', '~']))
    };
    if !consists_of(plain, " ._-,<>=!~*+|")
        || !consists_of(package, " ._-,<>=!~*+|[]'\"")
        || !keys
            .split([',', ' '])
            .filter_map(|pair| pair.split_once('='))
            .all(|(key, _)| is_key(key))
        || package.split(' ').any(|word| word.starts_with('-'))
    {
        return Err(not_a_package(text.split(" - ").next().unwrap_or(text)));
    }
    let channel = channel
        .trim_end_matches("/linux-64")
        .trim_end_matches("/noarch");
    if channel.is_empty() || is_replaced(channel, sources) {
        return Ok(package.into());
    }
    let allowed = sources.channel(channel);
    channels.push(allowed);
    Ok(format!("{allowed}::{package}"))
}

fn is_replaced(channel: &str, sources: &Sources) -> bool {
    let name = channel
        .trim_start_matches("https://repo.anaconda.com/")
        .trim_start_matches("pkgs/");
    DEFAULTS.contains(&name.trim_end_matches('/')) && sources.find_channel(channel).is_none()
}

fn package_name(spec: &str) -> &str {
    let package = spec.rsplit("::").next().unwrap_or(spec);
    package
        .split([' ', '<', '>', '=', '!', '~', '['])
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
