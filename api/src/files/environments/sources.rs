//! Finds the indexes and channels of a file among those that the policy allows.

use model::files::upload::SoftwarePolicy;

use super::recipe::FileError;

const PYPI: &str = "https://pypi.org/simple";
/// Precedes the name of a channel in its URL.
const CHANNEL_HOST: &str = "https://conda.anaconda.org/";

/// The index of files that name none.
pub(super) fn default_index(policy: &SoftwarePolicy) -> Result<&str, FileError> {
    let first = policy.package_indexes.first().map(String::as_str);
    first.ok_or_else(|| {
        FileError::new(
            "this cluster allows no index of Python packages",
            "ask an administrator",
        )
    })
}

/// The allowed index for a URL. The default index replaces PyPI, which most lock files name.
pub(super) fn index<'a>(policy: &'a SoftwarePolicy, url: &str) -> Result<&'a str, FileError> {
    let url = url.trim_end_matches('/');
    let allowed = &policy.package_indexes;
    match allowed
        .iter()
        .find(|index| index.trim_end_matches('/') == url)
    {
        Some(index) => Ok(index),
        None if url == PYPI => default_index(policy),
        None => Err(FileError::of(
            url,
            "is not an index that this cluster allows",
            hint(allowed),
        )),
    }
}

/// The allowed channel for a name or a URL. A URL that ends in the name is a mirror of it.
pub(super) fn channel<'a>(policy: &'a SoftwarePolicy, text: &str) -> Result<&'a str, FileError> {
    let name = text.trim_start_matches(CHANNEL_HOST).trim_end_matches('/');
    let allowed = || {
        policy
            .conda_channels
            .iter()
            .map(|channel| channel.trim_end_matches('/'))
    };
    let is_mirror = |url: &&str| url.contains("://") && url.rsplit('/').next() == Some(name);
    let same = allowed().find(|channel| channel.trim_start_matches(CHANNEL_HOST) == name);
    same.or_else(|| allowed().find(is_mirror)).ok_or_else(|| {
        let hint = hint(&policy.conda_channels);
        FileError::of(text, "is not a channel that this cluster allows", hint)
    })
}

pub(super) fn channel_url(channel: &str) -> String {
    if channel.contains("://") {
        channel.into()
    } else {
        format!("{CHANNEL_HOST}{channel}")
    }
}

fn hint(allowed: &[String]) -> String {
    if allowed.is_empty() {
        return "ask an administrator".into();
    }
    format!("use {}, or ask an administrator", allowed.join(" or "))
}
