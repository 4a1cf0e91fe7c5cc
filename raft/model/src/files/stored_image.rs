//! Images that users have pushed or saved, which the heads store as uploads (ADR 61).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::digest::{Blob, Digest};
use crate::users::UserName;

/// The registry in the names of stored images.
pub const DOMAIN: &str = "godocker.internal";
/// Versions of the images of one user.
pub const IMAGES_PER_USER_MAX: usize = 500;
/// Tags of one version, and the projects with which it is shared.
pub const NAMES_MAX: usize = 32;
/// The label that every stored image has. Nodes run such an image under no other name.
pub const LABEL: &str = "godocker.stored-image";
/// The media type of [`StoredImage::manifest`].
pub const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// One version of an image. The name of its upload is its repository, and the id is the digest of
/// its manifest. The first part is its configuration, and those of its layers follow.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredImage {
    /// As in the OCI specification, such as `amd64`.
    pub architecture: String,
    /// The lowest first.
    pub layers: Vec<Layer>,
    /// Without one, it expires like an upload.
    pub tags: BTreeSet<String>,
    /// The projects whose members may run it. All versions of a repository have the same.
    pub projects: BTreeSet<String>,
}

/// A tar archive, whose parts are each compressed with deflate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Layer {
    /// The digest of the archive, as its owner claims. Nodes verify it.
    pub digest: Digest,
    /// The size of the archive.
    pub size: u64,
    /// The number of its parts.
    pub parts: usize,
}

/// An image as a user or a node offers it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ImageDraft {
    /// Its configuration in JSON.
    pub config: String,
    /// The digest, the size and the parts of each layer. One that its owner has needs no parts.
    pub layers: Vec<(Digest, u64, Vec<Blob>)>,
}

impl StoredImage {
    /// Its manifest. The digest of this text is stored, so it must not change.
    pub fn manifest(&self, config: Blob) -> String {
        let descriptor = |kind, digest, size| {
            let kind = format!("application/vnd.oci.image.{kind}");
            format!(r#"{{"mediaType":"{kind}","digest":"{digest}","size":{size}}}"#)
        };
        let layers = self
            .layers
            .iter()
            .map(|layer| descriptor("layer.v1.tar", layer.digest, layer.size));
        format!(
            r#"{{"schemaVersion":2,"mediaType":"{MANIFEST_TYPE}","config":{},"layers":[{}]}}"#,
            descriptor("config.v1+json", config.digest, config.size.into()),
            Vec::from_iter(layers).join(",")
        )
    }
}

/// The beginning of the names of a user's images. A name that references cannot have is in hex.
pub fn prefix_of(user: &UserName) -> String {
    let is_word = |word: &str| {
        !word.is_empty()
            && word
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    if user.0.split(['.', '_', '-']).all(is_word) {
        return format!("{DOMAIN}/{user}/");
    }
    format!("{DOMAIN}/x--{}/", hex::encode(&user.0))
}

/// True if a normalized reference is that of a stored image.
pub fn is_stored(reference: &str) -> bool {
    reference
        .strip_prefix(DOMAIN)
        .is_some_and(|rest| rest.starts_with('/'))
}

/// The user whose stored image has this normalized reference.
pub fn owner_of(reference: &str) -> Option<UserName> {
    let (name, _) = reference
        .strip_prefix(DOMAIN)?
        .strip_prefix('/')?
        .split_once('/')?;
    Some(UserName(match name.strip_prefix("x--") {
        Some(digits) => String::from_utf8(hex::decode(digits).ok()?).ok()?,
        None => name.into(),
    }))
}

/// The whole reference for a name that this user has typed.
pub fn full_name(user: &UserName, name: &str) -> String {
    if is_stored(name) {
        name.into()
    } else {
        prefix_of(user) + name
    }
}

/// The name that images have for an architecture that Rust names.
pub fn architecture(of_rust: &str) -> &str {
    match of_rust {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}
