//! Sources of inputs and destinations of outputs. Only their form is checked here; the node parses
//! URLs completely.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::last_component;
use crate::name::is_valid_name;

/// Where an input comes from, or where an output goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Location<'a> {
    /// `http://…` or `https://…`.
    Http(&'a str),
    /// `s3+https://HOST/BUCKET/KEY?secret=NAME&region=REGION`, or `s3+http://…`, or
    /// `s3://BUCKET/KEY?…`.
    S3(S3Object<'a>),
    /// `VOLUME/PATH`.
    Volume(VolumePath<'a>),
}

/// An object of an S3 server, or all objects with a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct S3Object<'a> {
    /// The URL of the server: `https://HOST:PORT`. `None`: that in the secret, or Amazon's.
    pub endpoint: Option<&'a str>,
    /// The bucket.
    pub bucket: &'a str,
    /// The key, not percent-encoded. A prefix is empty or ends in `/`.
    pub key: &'a str,
    /// The region that requests are signed for. `None`: that in the secret, or the default.
    pub region: Option<&'a str>,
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

impl<'a> Location<'a> {
    /// Parses a location.
    ///
    /// # Errors
    /// Says what is wrong, without quoting the text, which may contain a password.
    pub fn parse(text: &'a str) -> Result<Location<'a>, &'static str> {
        if text.contains(char::is_control) {
            return Err("contains control characters");
        }
        let Some((scheme, rest)) = text.split_once("://") else {
            let found = VolumePath::split(text);
            let is_valid = is_valid_name(found.volume) && !found.path.is_empty();
            let location = is_valid.then_some(Location::Volume(found));
            return location.ok_or("is neither a URL nor VOLUME/PATH");
        };
        let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
        if host.is_empty() || host.contains(' ') {
            return Err("the URL has no valid host");
        }
        if host.contains('@') {
            return Err("the URL contains a login, which all who see the job could read");
        }
        match scheme {
            "http" | "https" => Ok(Location::Http(text)),
            "s3+http" | "s3+https" => {
                let (endpoint, object) = text.split_at(text.len() - rest.len() + host.len());
                let object = object.strip_prefix('/').unwrap_or_default();
                S3Object::parse(endpoint.strip_prefix("s3+"), object).map(Location::S3)
            }
            "s3" => S3Object::parse(None, rest).map(Location::S3),
            _unknown => Err("the scheme is not http, https, s3, s3+http or s3+https"),
        }
    }

    /// The name of the volume, if it is in one.
    pub fn volume(self) -> Option<&'a str> {
        match self {
            Location::Volume(found) => Some(found.volume),
            Location::Http(_) | Location::S3(_) => None,
        }
    }

    /// The name of the secret that it needs.
    pub fn secret(self) -> Option<&'a str> {
        match self {
            Location::S3(object) => object.secret,
            Location::Http(_) | Location::Volume(_) => None,
        }
    }

    /// Its path in the volume, on the server or in the bucket.
    pub fn path(self) -> &'a str {
        match self {
            Location::Http(url) => {
                let url = url.split(['?', '#']).next().unwrap_or_default();
                url.splitn(4, '/').nth(3).unwrap_or_default()
            }
            Location::S3(object) => object.key,
            Location::Volume(found) => found.path,
        }
    }

    /// What its path is in: a volume, a server, or a bucket of one.
    pub fn container(self) -> String {
        match self {
            Location::Http(url) => Vec::from_iter(url.split('/').take(3)).join("/"),
            Location::S3(object) => {
                let server = object.endpoint.or(object.secret).unwrap_or_default();
                format!("s3:{server}/{}", object.bucket)
            }
            Location::Volume(found) => format!("{}/", found.volume),
        }
    }

    /// True if its path is empty or ends in `/`.
    pub fn is_directory(self) -> bool {
        last_component(self.path()).is_empty()
    }

    /// The last component of its path; empty if there is none.
    pub(super) fn file_name(self) -> &'a str {
        last_component(match self {
            Location::S3(object) => object.key.trim_end_matches('/'),
            Location::Http(_) | Location::Volume(_) => self.path(),
        })
    }
}

impl<'a> S3Object<'a> {
    /// Parses `BUCKET/KEY?PARAMETERS`. The parameters follow the last `?`.
    fn parse(endpoint: Option<&'a str>, text: &'a str) -> Result<S3Object<'a>, &'static str> {
        let (path, query) = text.rsplit_once('?').unwrap_or((text, ""));
        let names = path.split_once('/');
        let names = names.filter(|(bucket, _)| is_valid_name(bucket));
        let (bucket, key) = names.ok_or("the URL does not end in BUCKET/KEY")?;
        let (mut region, mut secret) = (None, None);
        for parameter in query.split_terminator('&') {
            match parameter.split_once('=') {
                Some(("secret", name)) if is_valid_name(name) => secret = Some(name),
                Some(("region", name)) if is_valid_name(name) => region = Some(name),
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
