//! Lists the images that every user may run.

use agent_core::runtime_error::RuntimeError;
use model::files::stored_image::{LABEL, is_stored};
use model::jobs::image::{Reference, normalize};

use super::private_images::AccessCheck;
use super::pull_cached::{DIGEST_TAG, is_private_pull_of_other};
use super::{DockerRuntime, probe};

impl DockerRuntime {
    /// Omits images without a tag, and those of which any name is private.
    pub(super) async fn list_public_images(&self) -> Result<Vec<(String, u64)>, RuntimeError> {
        let mut listed = Vec::new();
        for image in self.engine.images().await? {
            let names = image.repo_tags.iter().chain(&image.repo_digests);
            let names = Vec::from_iter(names.map(|name| normalize(name)));
            if self.private.access_check(&image.id, &names, "")? != AccessCheck::None
                || image.labels.contains_key(LABEL)
                || names.iter().any(|name| is_stored(name))
                || names.iter().any(|name| is_private_pull_of_other(name, ""))
            {
                continue;
            }
            let size = u64::try_from(image.size).unwrap_or(0);
            for name in image.repo_tags.iter().filter(|name| *name != probe::IMAGE) {
                if let Ok(reference) = Reference::parse(name)
                    && reference
                        .tag()
                        .is_some_and(|tag| !tag.starts_with(DIGEST_TAG))
                {
                    listed.push((reference.to_string(), size));
                }
            }
        }
        Ok(listed)
    }
}
