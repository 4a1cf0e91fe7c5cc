//! Image references: parsing and normalization as in Docker's `distribution/reference`.
//!
//! `busybox` becomes `docker.io/library/busybox:latest`. Image rules, registry credentials and
//! engines all use the normalized form, so they always refer to the same image.
//!
//! Two rules are stricter than Docker's. Registry names that differ only in case, default port or
//! alias are the same registry. Image ids are rejected, because an image rule cannot tell what they
//! refer to.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;
use core::net::Ipv6Addr;

use crate::cluster::policy::{ImageRule, JobPolicy};
use crate::limits;

/// The registry of references without one.
const DOCKER_HUB: &str = "docker.io";
/// Aliases of Docker Hub's registry.
const DOCKER_HUB_ALIASES: [&str; 3] = [
    "index.docker.io",
    "registry-1.docker.io",
    "registry.hub.docker.com",
];
/// The path prefix of Docker Hub's official images.
const OFFICIAL_PREFIX: &str = "library/";
/// The tag of references with neither tag nor digest.
const DEFAULT_TAG: &str = "latest";
/// The default port of registries.
const HTTPS_PORT: u16 = 443;
/// Maximum bytes of a repository path, and of a tag.
const PATH_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;
/// Digest algorithms with their number of hexadecimal digits.
const DIGEST_ALGORITHMS: [(&str, usize); 3] = [("sha256", 64), ("sha384", 96), ("sha512", 128)];

/// A normalized image reference.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reference {
    domain: String,
    path: String,
    version: Version,
}

/// Tag or digest. Engines ignore a tag before a digest, so it is dropped.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Version {
    Tag(String),
    Digest(String),
}

impl Reference {
    /// Parses a reference as users write it.
    ///
    /// # Errors
    /// Returns what is wrong with it.
    pub fn parse(text: &str) -> Result<Reference, &'static str> {
        if text.len() > limits::IMAGE_BYTES_MAX {
            return Err("too long");
        }
        if is_hex(text, 64) || is_digest(text) {
            return Err("image ids are not allowed: use a name");
        }
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest)),
            None => (text, None),
        };
        let (domain, rest) = split_domain(name)?;
        let (path, tag) = match rest.split_once(':') {
            Some((path, tag)) => (path, Some(tag)),
            None => (rest, None),
        };
        if path.bytes().any(|b| b.is_ascii_uppercase()) {
            return Err("repository names must be lower case");
        }
        if path.len() > PATH_BYTES_MAX || !path.split('/').all(is_path_component) {
            return Err("expected registry/repository:tag");
        }
        if tag.is_some_and(|tag| !is_tag(tag)) {
            return Err("the tag must have 1 to 128 letters, digits, `.`, `_` and `-`");
        }
        if digest.is_some_and(|digest| !is_digest(digest)) {
            return Err("the digest must be `sha256:` and 64 hexadecimal digits");
        }
        let is_official = domain == DOCKER_HUB && !path.contains('/');
        Ok(Reference {
            domain,
            path: format!("{}{path}", if is_official { OFFICIAL_PREFIX } else { "" }),
            version: match digest {
                Some(digest) => Version::Digest(digest.into()),
                None => Version::Tag(tag.unwrap_or(DEFAULT_TAG).into()),
            },
        })
    }

    /// The registry, with its port unless that is the default.
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// The repository within its registry.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The tag, unless the reference has a digest.
    pub fn tag(&self) -> Option<&str> {
        match &self.version {
            Version::Tag(tag) => Some(tag),
            Version::Digest(_) => None,
        }
    }

    /// The digest with its algorithm, unless the reference has a tag.
    pub fn digest(&self) -> Option<&str> {
        match &self.version {
            Version::Tag(_) => None,
            Version::Digest(digest) => Some(digest),
        }
    }

    /// Registry and path.
    pub fn name(&self) -> String {
        format!("{}/{}", self.domain, self.path)
    }

    /// The shortest form that parses to the same reference.
    fn familiar(&self) -> String {
        let full = self.to_string();
        let short = full.strip_suffix(":latest").unwrap_or(&full);
        let path = short.strip_prefix("docker.io/").unwrap_or(short);
        let official = path.strip_prefix(OFFICIAL_PREFIX).unwrap_or(path);
        let is_same = |text: &&str| Reference::parse(text).as_ref() == Ok(self);
        let shortest = [official, path, short].into_iter().find(is_same);
        shortest.map_or_else(|| full.clone(), String::from)
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.domain, self.path)?;
        match &self.version {
            Version::Tag(tag) => write!(f, ":{tag}"),
            Version::Digest(digest) => write!(f, "@{digest}"),
        }
    }
}

/// Splits a name into registry and path, as Docker does.
fn split_domain(name: &str) -> Result<(String, &str), &'static str> {
    let Some((first, rest)) = name.split_once('/') else {
        return Ok((DOCKER_HUB.into(), name));
    };
    if is_domain_like(first) {
        let domain = normalize_domain(first).ok_or("invalid registry name")?;
        return Ok((domain, rest));
    }
    if first.bytes().any(|b| b.is_ascii_uppercase()) {
        // Docker would treat it as a registry, which no image rule would expect.
        return Err("repository names must be lower case, registry names must contain a dot");
    }
    Ok((DOCKER_HUB.into(), name))
}

fn is_domain_like(first: &str) -> bool {
    first.contains(['.', ':']) || first.eq_ignore_ascii_case("localhost")
}

/// Normalizes a registry name; `None` if it is invalid.
pub fn normalize_domain(text: &str) -> Option<String> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        Some(_) | None => (text, None),
    };
    let is_number = |port: &&str| port.bytes().all(|b| b.is_ascii_digit());
    let port = match port {
        Some(port) => Some(Some(port).filter(is_number)?.parse::<u16>().ok()?),
        None => None,
    };
    let host = match host.strip_prefix('[') {
        Some(rest) => {
            let address: Ipv6Addr = rest.strip_suffix(']')?.parse().ok()?;
            format!("[{address}]")
        }
        None if host.split('.').all(is_domain_component) => host.to_ascii_lowercase(),
        None => return None,
    };
    let host = match DOCKER_HUB_ALIASES.contains(&&*host) {
        true => DOCKER_HUB.into(),
        false => host,
    };
    // A bare host needs its port, or it would be parsed as part of the path.
    let is_default_port = port == Some(HTTPS_PORT) && is_domain_like(&host);
    let is_valid = is_domain_like(&host) || port.is_some();
    match port {
        Some(port) if !is_default_port => Some(format!("{host}:{port}")),
        Some(_) | None => is_valid.then_some(host),
    }
}

fn is_domain_component(text: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
    !text.is_empty()
        && text.bytes().all(is_allowed)
        && !text.starts_with('-')
        && !text.ends_with('-')
}

/// True for lower-case letters and digits, separated by `.`, `_`, `__` or any number of `-`.
fn is_path_component(text: &str) -> bool {
    let is_alphanumeric = |b: char| b.is_ascii_lowercase() || b.is_ascii_digit();
    let valid_ends = text.starts_with(is_alphanumeric) && text.ends_with(is_alphanumeric);
    let is_separator =
        |part: &str| matches!(part, "" | "." | "_" | "__") || part.bytes().all(|b| b == b'-');
    valid_ends && text.split(is_alphanumeric).all(is_separator)
}

fn is_tag(text: &str) -> bool {
    let is_word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    let first = text.bytes().next().is_some_and(is_word);
    first && text.len() <= TAG_BYTES_MAX && text.bytes().all(|b| is_word(b) || b".-".contains(&b))
}

fn is_digest(text: &str) -> bool {
    let matches_algorithm = |(name, digits): &(&str, usize)| {
        let rest = text
            .strip_prefix(name)
            .and_then(|rest| rest.strip_prefix(':'));
        rest.is_some_and(|hex| is_hex(hex, *digits))
    };
    DIGEST_ALGORITHMS.iter().any(matches_algorithm)
}

fn is_hex(text: &str, digits: usize) -> bool {
    let is_hex_digit = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    text.len() == digits && text.bytes().all(is_hex_digit)
}

/// Returns the normalized form of a reference, or the text itself if it is invalid.
pub fn normalize(text: &str) -> String {
    Reference::parse(text).map_or_else(|_| text.into(), |reference| reference.to_string())
}

/// Returns the shortest form of a reference, or the text itself if it is invalid.
pub fn familiar(text: &str) -> String {
    Reference::parse(text).map_or_else(|_| text.into(), |reference| reference.familiar())
}

/// Glob matching: `*` matches any number of characters.
fn glob_matches(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let Some(mut rest) = text.strip_prefix(head) else {
        return false;
    };
    let mut parts = tail.split('*').peekable();
    while let Some(part) = parts.next() {
        if parts.peek().is_none() {
            return rest.ends_with(part);
        }
        // The leftmost match leaves the most text for the remaining parts.
        match rest.find(part) {
            Some(index) => rest = &rest[index + part.len()..],
            None => return false,
        }
    }
    true
}

impl ImageRule {
    /// Returns why the pattern can match no image; `None` if it can.
    pub fn pattern_error(&self) -> Option<String> {
        let first = self.pattern.split('/').next().unwrap_or_default();
        if first.contains('*') {
            return None;
        }
        let has_domain = self.pattern.contains('/') && is_domain_like(first);
        if has_domain && normalize_domain(first).as_deref() == Some(first) {
            return None;
        }
        let suggestion = match normalize_domain(first).filter(|_| has_domain) {
            Some(domain) => format!("{domain}{}", &self.pattern[first.len()..]),
            None if self.pattern.contains('/') => format!("{DOCKER_HUB}/{}", self.pattern),
            None => format!("{DOCKER_HUB}/{OFFICIAL_PREFIX}{}", self.pattern),
        };
        Some(format!("matches no image: use `{suggestion}`"))
    }

    /// A pattern without tag or digest matches all versions of a repository.
    fn matches(&self, reference: &Reference, full: &str) -> bool {
        let last = self.pattern.rsplit('/').next().unwrap_or_default();
        glob_matches(&self.pattern, full)
            || (!last.contains(['*', ':', '@']) && glob_matches(&self.pattern, &reference.name()))
    }
}

impl JobPolicy {
    /// Checks whether the image rules allow an image.
    ///
    /// # Errors
    /// The rule that denies it, or `None` if no rule matches.
    pub fn allows_image(&self, image: &str) -> Result<(), Option<&ImageRule>> {
        if self.image_rules.is_empty() || image.is_empty() {
            return Ok(());
        }
        let Ok(reference) = Reference::parse(image) else {
            return Err(None);
        };
        let full = reference.to_string();
        let rule = (self.image_rules.iter()).find(|rule| rule.matches(&reference, &full));
        match rule {
            Some(rule) if rule.allow => Ok(()),
            denied => Err(denied),
        }
    }
}

#[cfg(test)]
mod tests;
