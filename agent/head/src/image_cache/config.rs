//! The section `[image_cache]` of `goagent.toml`.

use std::path::PathBuf;

use model::jobs::image::normalize_domain;
use serde::{Deserialize, Serialize};

/// Prefix of a registry without TLS.
const PLAIN_HTTP: &str = "http://";

/// `[image_cache]`: pulling images through the heads.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImageCacheConfig {
    /// Registries whose images this node pulls through a head, such as `docker.io`; with the prefix
    /// `http://` if one has no TLS. A head connects to no other registry for a node.
    pub registries: Vec<String>,
    /// Mebibytes of layers that a head stores; 0: this head serves no images.
    pub size_mib: u64,
    /// Directory in which a head stores the layers; empty: `image-cache` in the data directory.
    pub dir: PathBuf,
}

impl Default for ImageCacheConfig {
    fn default() -> Self {
        ImageCacheConfig {
            registries: Vec::new(),
            size_mib: 51_200,
            dir: PathBuf::new(),
        }
    }
}

impl ImageCacheConfig {
    /// Returns the first invalid key, with the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        if let Some(entry) = self.registries.iter().find(|entry| parse(entry).is_none()) {
            let reason = format!(
                "`{entry}` is not a registry: use the form `docker.io`, `registry.example:5000` \
                 or `http://registry.example:5000`"
            );
            return Some(("image_cache.registries", reason));
        }
        let is_valid = self.dir.as_os_str().is_empty() || self.dir.is_absolute();
        let reason = || format!("`{}` is not an absolute path", self.dir.display());
        (!is_valid).then(|| ("image_cache.dir", reason()))
    }

    /// The registries as image references name them, each with `true` if it uses TLS.
    pub fn domains(&self) -> impl Iterator<Item = (String, bool)> {
        self.registries.iter().filter_map(|entry| parse(entry))
    }
}

fn parse(entry: &str) -> Option<(String, bool)> {
    let plain = entry.strip_prefix(PLAIN_HTTP);
    Some((normalize_domain(plain.unwrap_or(entry))?, plain.is_none()))
}
