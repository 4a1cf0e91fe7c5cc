//! `uv.lock`. In the build job, `uv export` turns it into versions and hashes, which are installed
//! from the allowed indexes. The URLs of its files are not used.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Table, Value};

use super::cost;
use super::recipe::{FileError, Recipe, consists_of};
use super::requirements::Requirements;
use super::sources::Sources;

pub(super) fn read(text: &str, sources: &Sources) -> Result<Recipe, FileError> {
    let mut lock = cost::parse_toml(text)?;
    let python = string(&lock, "requires-python")?.replace(' ', "");
    if !consists_of(&python, ".,<>=!~*") || lock.contains_key("distribution") {
        return Err(malformed("requires-python"));
    }
    let members = lock
        .get("manifest")
        .and_then(|manifest| manifest.get("members")?.as_array());
    let members = members.into_iter().flatten().filter_map(Value::as_str);
    let members = BTreeSet::from_iter(members.map(String::from));
    let mut indexes = Requirements::new(sources);
    let mut origins = BTreeMap::<String, Vec<&str>>::new();
    let mut project = "[tool.uv.workspace]\n".to_owned();
    let packages = lock.get_mut("package").and_then(Value::as_array_mut);
    for package in packages.ok_or_else(FileError::empty)? {
        let package = package.as_table_mut().ok_or_else(|| malformed("package"))?;
        let name = string(package, "name")?;
        if !consists_of(name, "._-") {
            return Err(malformed("name"));
        }
        match source(package)? {
            ("registry", url) => {
                let pin = format!("{name}=={}", string(package, "version")?);
                origins.entry(pin).or_default().push(indexes.add_index(url));
            }
            ("virtual" | "editable", ".") => {
                project = format!("[project]\nname = \"{name}\"\nversion = \"0\"\n");
            }
            ("virtual" | "editable", _) if members.contains(name) => {}
            (_, location) => {
                sources.location(location.split('?').next().unwrap_or_default());
                continue;
            }
        }
        shorten(package)?;
    }
    let mut recipe = Recipe::default();
    indexes.write("locked.txt", &mut recipe)?;
    // Two indexes may have different files with one name.
    for (number, index) in BTreeSet::from_iter(origins.values().flatten())
        .into_iter()
        .enumerate()
    {
        let pins = origins
            .iter()
            .filter(|(_, own)| **own == [*index])
            .map(|(pin, _)| format!("{pin}\n"));
        recipe.additions.insert(
            format!("indexes/{number}"),
            format!("--index-url {index}\n{}", String::from_iter(pins)),
        );
    }
    // Inline values, because the headers of tables would repeat keys of any length.
    let entries = lock
        .into_iter()
        .map(|(key, value)| format!("{} = {value}\n", Value::from(key)));
    recipe.add("project/uv.lock", String::from_iter(entries));
    recipe.add("project/pyproject.toml", project);
    recipe.require_python(&sources.policy.conda_channels, &python);
    Ok(recipe)
}

/// The kind of source of a package, and its location.
fn source(package: &Table) -> Result<(&str, &str), FileError> {
    let source = package.get("source").and_then(Value::as_table);
    let mut entries = source
        .into_iter()
        .flatten()
        .filter(|(key, _)| *key != "subdirectory");
    match (entries.next(), entries.next()) {
        (Some((kind, Value::String(location))), None) => Ok((kind, location)),
        _ => Err(malformed("source")),
    }
}

/// Keeps only names and hashes of the files for Linux, so that large locks fit into a job.
fn shorten(package: &mut Table) -> Result<(), FileError> {
    if let Some(sdist) = package.get_mut("sdist") {
        shorten_file(sdist)?;
    }
    if let Some(wheels) = package.get_mut("wheels").and_then(Value::as_array_mut) {
        let is_usable = |wheel: &Value| {
            let platform = file_name(wheel).rsplit('-').next().unwrap_or_default();
            let is_supported = platform.contains("x86_64") || platform.contains("aarch64");
            platform == "any.whl" || platform.contains("linux") && is_supported
        };
        if wheels.iter().any(is_usable) {
            wheels.retain(is_usable);
        }
        wheels.iter_mut().try_for_each(shorten_file)?;
    }
    Ok(())
}

fn shorten_file(file: &mut Value) -> Result<(), FileError> {
    let mut short = Table::new();
    short.insert("url".into(), format!("file:///{}", file_name(file)).into());
    if let Some(hash) = file.get("hash") {
        // `uv export` copies it into a requirements file.
        if !hash.as_str().is_some_and(|hash| consists_of(hash, ":")) {
            return Err(malformed("hash"));
        }
        short.insert("hash".into(), hash.clone());
    }
    *file = short.into();
    Ok(())
}

fn file_name(file: &Value) -> &str {
    let url = file.get("url").and_then(Value::as_str).unwrap_or_default();
    url.rsplit('/').next().unwrap_or_default()
}

fn string<'a>(table: &'a Table, key: &str) -> Result<&'a str, FileError> {
    table
        .get(key)
        .and_then(Value::as_str)
        .ok_or_else(|| malformed(key))
}

fn malformed(key: &str) -> FileError {
    let message = format!("not a lock file of uv: `{key}` is missing or invalid");
    FileError::new(message, "write it again with `uv lock`")
}
