//! `pyproject.toml`, and the files beside a package file that its tool would read too.

use std::collections::BTreeMap;

use toml::Value;

use super::recipe::{FileError, Recipe};
use super::requirements::Requirements;
use super::sources::Sources;
use super::{cost, uv_lock};

type Files = BTreeMap<String, String>;

/// A project of uv is given to `uv sync`. Of another, `uv pip install` gets the dependencies.
pub(super) fn read_pyproject(
    text: &str,
    beside: &Files,
    sources: &Sources,
) -> Result<Recipe, FileError> {
    let mut file = Value::from(cost::parse_toml(text)?);
    check_types(&file)?;
    let mut recipe = Recipe::default();
    if get(&file, "tool.pixi").is_some() {
        if strings(get(&file, "project.dependencies")).next().is_none() {
            return Err(FileError::new(
                "it is a project of pixi",
                "name its pixi.lock",
            ));
        }
        recipe.append(
            "note.txt",
            "note: [tool.pixi] is ignored: for its packages, name pixi.lock",
        );
    }
    let mut requirements = Requirements::new(sources);
    for line in strings(get(&file, "project.dependencies")) {
        requirements.add_package(&Vec::from_iter(line.split_whitespace()).join(" "))?;
    }
    // Only its build backend then knows the dependencies.
    let needs_code = get(&file, "project").is_none()
        || get(&file, "tool.uv.workspace").is_some()
        || strings(get(&file, "project.dynamic")).any(|key| key == "dependencies");
    if needs_code {
        requirements.add_line("-e .")?;
    }
    let python = strings(get(&file, "project.requires-python"))
        .next()
        .unwrap_or(">=3")
        .replace(' ', "");
    if python.is_empty() || !python.split_terminator(',').all(is_comparison) {
        return Err(FileError::of(
            &python,
            "is not a range of versions",
            "write >=3.11 or similar",
        ));
    }
    recipe.require_python(&sources.policy.conda_channels, &python);
    let is_of_uv = beside.contains_key("uv.lock")
        || get(&file, "project").and(get(&file, "tool.uv")).is_some();
    if let Some(lock) = beside.get("uv.lock") {
        uv_lock::read(lock, sources)?;
        sources.location("uv.lock");
    }
    if let Some(settings) = file.get_mut("tool").and_then(|tool| tool.get_mut("uv")) {
        check_sources(settings, sources);
    }
    if is_of_uv {
        if let Some(groups) = file.get_mut("dependency-groups") {
            check_sources(groups, sources);
        }
        let entries = file.as_table().into_iter().flatten();
        recipe.add(
            "sync/pyproject.toml",
            String::from_iter(
                entries.map(|(key, value)| format!("{} = {value}\n", Value::from(key.as_str()))),
            ),
        );
        recipe.append(
            "sync/uv.toml",
            &format!(
                "[[index]]\nurl = {}\ndefault = true",
                Value::from(sources.default_index()?)
            ),
        );
    } else if requirements.is_empty() {
        get(&file, "project.name").ok_or_else(FileError::empty)?;
        recipe.append(
            "note.txt",
            "note: the project has no dependencies, so it gets only Python",
        );
    }
    requirements.write(
        if is_of_uv {
            "sync/requirements.txt"
        } else {
            "requirements.txt"
        },
        &mut recipe,
    )?;
    Ok(recipe)
}

/// Such as `>=3.11`, `!=3.9.*` or `<4.0a0`. When uv looks for a Python, it ignores any other text.
fn is_comparison(text: &str) -> bool {
    let operators = ["===", "==", "!=", "~=", "<=", ">=", "<", ">"];
    operators
        .iter()
        .find_map(|operator| text.strip_prefix(operator))
        .is_some_and(|version| {
            let mut numbers = version.trim_end_matches(".*").replace(".dev", "dev");
            for stage in ["dev", "rc", "a", "b"] {
                numbers = numbers.replacen(stage, ".0", 1);
            }
            numbers
                .split('.')
                .all(|number| number.parse::<u16>().is_ok())
        })
}

/// Refuses the values that would otherwise be skipped.
fn check_types(file: &Value) -> Result<(), FileError> {
    let is_list = |value: &Value| {
        value
            .as_array()
            .is_some_and(|items| items.iter().all(Value::is_str))
    };
    if !get(file, "project.dependencies").is_none_or(is_list) {
        return Err(FileError::of(
            "dependencies",
            "is not a list of texts",
            "write [\"numpy\", \"pandas\"]",
        ));
    }
    if !get(file, "project.requires-python").is_none_or(Value::is_str) {
        return Err(FileError::of(
            "requires-python",
            "is not a text",
            "write \">=3.11\" or similar",
        ));
    }
    Ok(())
}

/// Checks the sources in `[tool.uv]`, and replaces PyPI by its mirror.
fn check_sources(settings: &mut Value, sources: &Sources) {
    for (key, value) in settings
        .as_table_mut()
        .into_iter()
        .flat_map(|table| table.iter_mut())
    {
        let items = match value {
            Value::Array(items) => &mut items[..],
            _ => std::slice::from_mut(value),
        };
        for item in items {
            match (key.as_str(), item) {
                ("index", index) => {
                    if let Some(Value::String(url)) = index.get_mut("url") {
                        *url = sources.index(url).into();
                    }
                }
                ("index-url" | "extra-index-url", Value::String(url)) => {
                    *url = sources.index(url).into()
                }
                ("find-links" | "git" | "url" | "path", Value::String(location)) => {
                    sources.location(location)
                }
                (_, Value::String(requirement)) if requirement.contains('@') => {
                    // Only its source counts here. uv reports any other fault.
                    let _ = Requirements::new(sources).add_package(requirement);
                }
                (_, item) => check_sources(item, sources),
            }
        }
    }
}

/// The version in `.python-version`. As uv does, ignores the names of pyenv's environments.
pub(super) fn python_version(beside: &Files) -> Option<&str> {
    let mut lines = beside.get(".python-version")?.lines().map(str::trim);
    let line = lines.find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let version = line
        .trim_start_matches("cpython")
        .trim_start_matches("python")
        .trim_start_matches(['-', '@']);
    let version = version.split(['-', '/']).next()?;
    let minor: u8 = version
        .strip_prefix("3.")?
        .split('.')
        .next()?
        .parse()
        .ok()?;
    // uv supports no older one.
    (minor >= 8 && version.split('.').all(|part| part.parse::<u8>().is_ok())).then_some(version)
}

/// Adds what `pixi run` would set for the default environment.
pub(super) fn add_pixi_activation(
    beside: &Files,
    sources: &Sources,
    recipe: &mut Recipe,
) -> Result<(), FileError> {
    let Some(text) = beside.get("pixi.toml").or(beside.get("pyproject.toml")) else {
        return Ok(());
    };
    let file = Value::from(cost::parse_toml(text)?);
    let manifest = get(&file, "tool.pixi").unwrap_or(&file);
    let mut names = Vec::from_iter(strings(
        get(manifest, "environments.default.features").or(get(manifest, "environments.default")),
    ));
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(*name));
    let features = Vec::from_iter(
        [manifest].into_iter().chain(
            names
                .iter()
                .rev()
                .filter_map(|name| manifest.get("feature")?.get(name)),
        ),
    );
    let targets = ["", "target.unix.", "target.linux.", "target.linux-64."];
    let of = |feature, key| {
        targets
            .iter()
            .filter_map(move |target| get(feature, &format!("{target}activation.{key}")))
    };
    for script in features
        .iter()
        .flat_map(|feature| strings(of(feature, "scripts").next_back()))
    {
        sources.location(script);
        recipe.append("activation.sh", &format!("go_source {script}"));
    }
    for (name, value) in features
        .iter()
        .flat_map(|feature| of(feature, "env"))
        .filter_map(Value::as_table)
        .flatten()
    {
        recipe.export(
            name,
            &format!(
                "\"{}\"",
                value.as_str().unwrap_or_default().replace('"', "\\\"")
            ),
        )?;
    }
    Ok(())
}

fn get<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(value, |value, key| value.get(key))
}

/// One text, or those of a list.
fn strings(value: Option<&Value>) -> impl Iterator<Item = &str> {
    value
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .chain(value)
        .filter_map(Value::as_str)
}
