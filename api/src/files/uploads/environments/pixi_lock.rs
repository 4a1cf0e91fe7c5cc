//! `pixi.lock`: the packages of its default environment, as exact lists for each architecture.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::cost;
use super::recipe::{FileError, Recipe, consists_of};
use super::requirements::Requirements;
use super::sources::Sources;

/// The platforms of conda, and what `uname -m` prints on them.
pub(super) const PLATFORMS: [(&str, &str); 2] =
    [("linux-64", "x86_64"), ("linux-aarch64", "aarch64")];
const LOCK_AGAIN: &str = "write the file again with `pixi lock`";

#[derive(Deserialize)]
#[serde(expecting = "a lock file of pixi")]
struct Lock {
    #[serde(default)]
    platforms: Vec<Platform>,
    environments: BTreeMap<String, Environment>,
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Platform {
    name: String,
    subdir: Option<String>,
}

#[derive(Deserialize)]
struct Environment {
    #[serde(default)]
    indexes: Vec<String>,
    packages: BTreeMap<String, Vec<Package>>,
}

/// A package, or in an environment only its location.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Package {
    /// `url` and `path` are the keys of both kinds of packages up to version 5 of the format.
    #[serde(alias = "conda_source", alias = "url", alias = "path")]
    conda: String,
    pypi: Option<String>,
    name: String,
    version: String,
    sha256: Option<String>,
    depends: Vec<String>,
}

/// A line of an explicit list of conda, and the specs that its package depends on.
struct CondaPackage<'a> {
    url: String,
    depends: &'a [String],
}

pub(super) fn read(text: &str, sources: &Sources) -> Result<Recipe, FileError> {
    let lock: Lock = cost::parse_yaml(text)?;
    let environment = lock.environments.get("default");
    let environment =
        environment.ok_or_else(|| FileError::new("it has no environment `default`", LOCK_AGAIN))?;
    let details = BTreeMap::from_iter(
        lock.packages
            .iter()
            .map(|package| (package.location(), package)),
    );
    let mut recipe = Recipe::default();
    for (subdir, machine) in PLATFORMS {
        let named = lock
            .platforms
            .iter()
            .filter(|platform| platform.subdir.as_deref() == Some(subdir));
        let mut names = [subdir]
            .into_iter()
            .chain(named.map(|platform| platform.name.as_str()));
        let Some(listed) = names.find_map(|name| environment.packages.get(name)) else {
            continue;
        };
        let mut conda = BTreeMap::new();
        let mut pip = Requirements::new(sources);
        // The project itself is left out.
        let mut seen = BTreeSet::from([".", "./"]);
        for item in listed.iter().filter(|item| seen.insert(item.location())) {
            let location = item.location();
            if !location.starts_with("https://") && !location.starts_with("http://") {
                if item.pypi.is_none() {
                    return Err(FileError::location(location));
                }
                pip.add_package(location.trim_start_matches("direct+"))?;
                continue;
            }
            let package = details.get(location);
            let package = package
                .ok_or_else(|| FileError::of(location, "is missing in `packages`", LOCK_AGAIN))?;
            if item.pypi.is_some() {
                let hash = package.hash_after(" --hash=sha256:");
                pip.add_package(&format!("{}=={}{hash}", package.name, package.version))?;
            } else {
                conda.extend([package.in_allowed_channel(sources)?]);
            }
        }
        let urls = dependencies_first(conda).join("\n");
        recipe.add(
            format!("pixi/{machine}/conda.txt"),
            format!("@EXPLICIT\n{urls}\n"),
        );
        if !pip.is_empty() {
            for url in &environment.indexes {
                pip.add_index(url);
            }
            pip.write(&format!("pixi/{machine}/locked.txt"), &mut recipe)?;
        }
    }
    if recipe.files.is_empty() {
        let hint = "run `pixi workspace platform add linux-64`, or add features to `default`";
        return Err(FileError::new(
            "its default environment has no packages for Linux",
            hint,
        ));
    }
    Ok(recipe)
}

impl Package {
    fn location(&self) -> &str {
        self.pypi.as_deref().unwrap_or(&self.conda)
    }

    fn hash_after(&self, prefix: &str) -> String {
        self.sha256
            .as_ref()
            .map_or_else(String::new, |hash| format!("{prefix}{hash}"))
    }

    /// The name of a conda package, and its URL in the channel of the policy.
    fn in_allowed_channel(&self, sources: &Sources) -> Result<(&str, CondaPackage<'_>), FileError> {
        let malformed = || FileError::of(&self.conda, "is not a valid conda package", LOCK_AGAIN);
        let (name, url) = sources.conda_package(&self.conda).ok_or_else(malformed)?;
        if self
            .sha256
            .as_ref()
            .is_some_and(|hash| !consists_of(hash, ""))
        {
            return Err(malformed());
        }
        let url = url + &self.hash_after("#");
        Ok((
            name,
            CondaPackage {
                url,
                depends: &self.depends,
            },
        ))
    }
}

/// Depth-first post-order. An explicit list is installed in its order, and the installation script
/// of a package runs the programs of its dependencies.
fn dependencies_first(mut packages: BTreeMap<&str, CondaPackage<'_>>) -> Vec<String> {
    let mut urls = Vec::new();
    let mut stack = Vec::new();
    while let Some(mut package) = stack.pop().or_else(|| Some(packages.pop_first()?.1)) {
        if let Some(spec) = package.depends.split_off_first() {
            let name = spec
                .split([' ', '<', '>', '=', '['])
                .next()
                .unwrap_or_default();
            stack.push(package);
            stack.extend(packages.remove(name));
        } else {
            urls.push(package.url);
        }
    }
    urls
}
