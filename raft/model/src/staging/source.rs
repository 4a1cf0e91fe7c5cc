//! Sources of inputs. Only their form is checked here; the node parses URLs completely.

use super::last_component;
use crate::name::is_valid_name;

/// The region of S3 servers that have none.
const DEFAULT_REGION: &str = "us-east-1";

/// Where an input comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source<'a> {
    /// `http://…` or `https://…`.
    Http(&'a str),
    /// `s3+https://HOST/BUCKET/KEY?secret=NAME&region=REGION`, or `s3+http://…`.
    S3(S3Object<'a>),
    /// `VOLUME/PATH`.
    Volume(VolumePath<'a>),
}

/// An object of an S3 server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct S3Object<'a> {
    /// The URL of the server: `https://HOST:PORT`.
    pub endpoint: &'a str,
    /// The bucket.
    pub bucket: &'a str,
    /// The key, not percent-encoded.
    pub key: &'a str,
    /// The region that requests are signed for.
    pub region: &'a str,
    /// The secret with the credentials; `None`: the request is anonymous.
    pub secret: Option<&'a str>,
}

/// A path in a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VolumePath<'a> {
    /// The name of the volume.
    pub volume: &'a str,
    /// The path below its directory.
    pub path: &'a str,
}

impl<'a> VolumePath<'a> {
    /// Splits `VOLUME/PATH` without checking it.
    pub fn split(text: &'a str) -> VolumePath<'a> {
        let (volume, path) = text.split_once('/').unwrap_or((text, ""));
        VolumePath { volume, path }
    }
}

impl<'a> Source<'a> {
    /// Parses a source.
    ///
    /// # Errors
    /// Says what is wrong, without quoting the text, which may contain a password.
    pub fn parse(text: &'a str) -> Result<Source<'a>, &'static str> {
        if text.contains(char::is_control) {
            return Err("contains control characters");
        }
        let Some((scheme, rest)) = text.split_once("://") else {
            let found = VolumePath::split(text);
            let is_valid = is_valid_name(found.volume) && !found.path.is_empty();
            let source = is_valid.then_some(Source::Volume(found));
            return source.ok_or("is neither a URL nor VOLUME/PATH");
        };
        let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
        if host.is_empty() || host.contains(' ') {
            return Err("the URL has no valid host");
        }
        if host.contains('@') {
            return Err("the URL contains a login, which all who see the job could read");
        }
        match scheme {
            "http" | "https" => Ok(Source::Http(text)),
            "s3+http" | "s3+https" => {
                let (endpoint, object) = text.split_at(text.len() - rest.len() + host.len());
                S3Object::parse(endpoint.trim_start_matches("s3+"), object).map(Source::S3)
            }
            _unknown => Err("the scheme is not http, https, s3+http or s3+https"),
        }
    }

    /// The name of the volume, if it is in one.
    pub fn volume(self) -> Option<&'a str> {
        match self {
            Source::Volume(found) => Some(found.volume),
            Source::Http(_) | Source::S3(_) => None,
        }
    }

    /// The name of the secret that it needs.
    pub fn secret(self) -> Option<&'a str> {
        match self {
            Source::S3(object) => object.secret,
            Source::Http(_) | Source::Volume(_) => None,
        }
    }

    /// The last component of its path; empty if there is none.
    pub(super) fn file_name(self) -> &'a str {
        last_component(match self {
            Source::Http(url) => {
                let url = url.split(['?', '#']).next().unwrap_or_default();
                url.splitn(4, '/').nth(3).unwrap_or_default()
            }
            Source::S3(object) => object.key,
            Source::Volume(found) => found.path,
        })
    }
}

impl<'a> S3Object<'a> {
    /// Parses `/BUCKET/KEY?PARAMETERS`.
    fn parse(endpoint: &'a str, text: &'a str) -> Result<S3Object<'a>, &'static str> {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let names = path.strip_prefix('/').and_then(|path| path.split_once('/'));
        let names = names.filter(|(bucket, key)| is_valid_name(bucket) && !key.is_empty());
        let (bucket, key) = names.ok_or("the host is not followed by /BUCKET/KEY")?;
        let (mut region, mut secret) = (DEFAULT_REGION, None);
        for parameter in query.split_terminator('&') {
            match parameter.split_once('=') {
                Some(("secret", name)) if is_valid_name(name) => secret = Some(name),
                Some(("region", name)) if is_valid_name(name) => region = name,
                Some(_) | None => return Err("a parameter is not secret=NAME or region=NAME"),
            }
        }
        Ok(S3Object {
            endpoint,
            bucket,
            key,
            region,
            secret,
        })
    }
}
