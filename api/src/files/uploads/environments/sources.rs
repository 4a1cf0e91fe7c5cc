//! Where the packages of a file come from: allowed indexes and channels, or the user's computer.

use std::cell::RefCell;
use std::collections::BTreeMap;

use model::files::upload::SoftwarePolicy;

use super::recipe::{FileError, consists_of};

const PYPI: [&str; 2] = ["https://pypi.org/simple", "https://pypi.python.org/simple"];
/// These precede the name of a channel in its URL. The second is the mirror of pixi.
const CHANNEL_HOSTS: [&str; 3] = [
    "https://conda.anaconda.org/",
    "https://prefix.dev/",
    "https://repo.prefix.dev/",
];
/// Where relative paths begin in the build job. They may lead two levels up.
const BASE: [&str; 3] = ["local", "1", "2"];
const REFUSED_MAX: usize = 20;
const LOCAL_PATHS_MAX: usize = 200;

/// Collects the sources that are refused, so that one message names them all.
pub(super) struct Sources {
    pub(super) policy: SoftwarePolicy,
    refused: RefCell<Vec<FileError>>,
    /// The paths on the user's computer, by their names in the build job.
    local: RefCell<BTreeMap<String, String>>,
}

impl Sources {
    pub(super) fn new(policy: SoftwarePolicy) -> Sources {
        Sources {
            policy,
            refused: RefCell::default(),
            local: RefCell::default(),
        }
    }

    /// The refused sources, and the local paths.
    pub(super) fn finish(self) -> (Vec<FileError>, BTreeMap<String, String>) {
        (self.refused.take(), self.local.take())
    }

    /// The index of files that name none.
    pub(super) fn default_index(&self) -> Result<&str, FileError> {
        let first = self.policy.package_indexes.first().map(String::as_str);
        first.ok_or_else(|| {
            FileError::new(
                "this cluster allows no index of Python packages",
                "ask an administrator",
            )
        })
    }

    /// The allowed index for a URL. The default index replaces PyPI, which most lock files name.
    pub(super) fn index(&self, url: &str) -> &str {
        let url = url.trim_end_matches('/');
        let allowed = &self.policy.package_indexes;
        let same = allowed
            .iter()
            .find(|index| index.trim_end_matches('/') == url);
        let found = same
            .or(allowed.first().filter(|_| PYPI.contains(&url)))
            .map(String::as_str);
        found.unwrap_or_else(|| {
            self.refuse(FileError::of(
                url,
                "is not an index that this cluster allows",
                hint(allowed),
            ))
        })
    }

    pub(super) fn channel(&self, text: &str) -> &str {
        self.find_channel(text).unwrap_or_else(|| {
            self.refuse(FileError::of(
                text,
                "is not a channel that this cluster allows",
                hint(&self.policy.conda_channels),
            ))
        })
    }

    /// The allowed channel for a name or a URL. A URL that ends in the name is a mirror of it.
    pub(super) fn find_channel(&self, text: &str) -> Option<&str> {
        let text = text.trim_end_matches('/');
        let name = CHANNEL_HOSTS
            .iter()
            .find_map(|host| text.strip_prefix(host))
            .unwrap_or(text);
        let allowed = || {
            self.policy
                .conda_channels
                .iter()
                .map(|channel| channel.trim_end_matches('/'))
        };
        let is_mirror = |url: &&str| url.contains("://") && url.rsplit('/').next() == Some(name);
        let named =
            |name| allowed().find(|channel| channel.trim_start_matches(CHANNEL_HOSTS[0]) == name);
        let same = named(text.trim_start_matches(CHANNEL_HOSTS[0])).or_else(|| named(name));
        same.or_else(|| allowed().find(is_mirror))
    }

    /// The name of a conda package, and its URL in the allowed channel.
    pub(super) fn conda_package<'a>(&self, url: &'a str) -> Option<(&'a str, String)> {
        let (directory, file) = url.rsplit_once('/')?;
        let (channel, subdir) = directory.rsplit_once('/')?;
        let channel = self.channel(channel);
        let host = if channel.contains("://") {
            ""
        } else {
            CHANNEL_HOSTS[0]
        };
        let name = file.rsplitn(3, '-').nth(2)?;
        let file = file.replace("%21", "!").replace("%2B", "+");
        (consists_of(subdir, "-") && consists_of(&file, "._-+!#:"))
            .then(|| (name, format!("{host}{channel}/{subdir}/{file}")))
    }

    /// Accepts a relative path, or a URL below an entry of the list of indexes.
    pub(super) fn location(&self, text: &str) {
        let url = text.trim_start_matches("git+");
        let is_below = |index: &String| {
            url.strip_prefix(index.trim_end_matches('/'))
                .is_some_and(|rest| {
                    // After a host, `@` would begin another host.
                    let is_repository =
                        url != text && index.trim_end_matches('/').matches('/').count() > 2;
                    let revision = rest.strip_prefix(".git").unwrap_or(rest);
                    rest.is_empty()
                        || rest.starts_with('/')
                        || is_repository
                            && (revision.is_empty() || revision.starts_with(['@', '#']))
                })
        };
        let is_plain = consists_of(url, ":/._-+@#=&%~")
            && !url.to_lowercase().replace("%2e", ".").contains("..");
        if is_plain && self.policy.package_indexes.iter().any(is_below) {
            return;
        }
        let path = text
            .trim_start_matches("file:")
            .split('#')
            .next()
            .unwrap_or_default();
        let mut local = self.local.borrow_mut();
        match name_in_job(path).filter(|_| local.len() < LOCAL_PATHS_MAX) {
            Some(name) => _ = local.insert(name, path.into()),
            None => _ = self.refuse(FileError::location(text)),
        }
    }

    /// Returns a name with which the rest of the file can be read.
    fn refuse(&self, error: FileError) -> &str {
        let mut refused = self.refused.borrow_mut();
        if refused.len() < REFUSED_MAX && !refused.contains(&error) {
            refused.push(error);
        }
        "refused"
    }
}

fn name_in_job(path: &str) -> Option<String> {
    let mut parts = Vec::from(BASE);
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.len() == 1 => return None,
            ".." => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    (consists_of(path, "/._-+") && !path.starts_with(['/', '-'])).then(|| parts.join("/"))
}

fn hint(allowed: &[String]) -> String {
    if allowed.is_empty() {
        return "ask an administrator".into();
    }
    format!("use {}, or ask an administrator", allowed.join(" or "))
}
