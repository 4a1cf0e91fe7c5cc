//! Finds stored images by their names, and decides who may run them.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::State;
use crate::command::Rejection;
use crate::files::stored_image::{StoredImage, is_stored, owner_of, prefix_of};
use crate::files::upload::{Digest, Upload};
use crate::jobs::image::Reference;
use crate::since;
use crate::users::UserName;

impl State {
    /// The version that a normalized reference names now.
    pub fn stored_image(&self, reference: &str) -> Option<(Digest, &Upload)> {
        let (owner, parsed) = (owner_of(reference)?, Reference::parse(reference).ok()?);
        let name = parsed.name();
        let id = match parsed.tag() {
            Some(tag) => self.uploads.image_named(&format!("{name}:{tag}"))?,
            None => Digest::parse(parsed.digest()?)?,
        };
        let upload = self.uploads.get(&owner, id)?;
        (upload.name == name && upload.image().is_some()).then_some((id, upload))
    }

    /// True if an image is shared with a project of this user.
    pub fn is_image_shared_with(&self, image: &StoredImage, user: &UserName) -> bool {
        image
            .projects
            .iter()
            .any(|project| self.member_project(user, project).is_some())
    }

    /// Parses the name under which a user wants to store an image.
    ///
    /// # Errors
    /// If it is not a name of that user with a tag, or the rules of the site deny it.
    pub fn new_image_name(&self, user: &UserName, name: &str) -> Result<Reference, Rejection> {
        let invalid = |cause: &str| Rejection::Invalid {
            field: "image".into(),
            message: format!("`{name:.200}`: {cause}"),
        };
        let reference = Reference::parse(name).map_err(invalid)?;
        if !name.starts_with(&prefix_of(user)) || reference.tag().is_none() {
            return Err(invalid("use a name of your own, such as tool or tool:2"));
        }
        self.check_image_rules(name)?;
        Ok(reference)
    }

    /// Fails for a stored image that is neither the user's own, nor shared with that user.
    pub fn check_image_access(&self, user: &UserName, reference: &str) -> Result<(), Rejection> {
        let is_allowed = || {
            let (owner, name) = (
                owner_of(reference)?,
                Reference::parse(reference).ok()?.name(),
            );
            let image = self
                .uploads
                .get(&owner, self.uploads.image_named(&name)?)?
                .image()?;
            Some(owner == *user || self.is_image_shared_with(image, user))
        };
        if !self.has(since::STORED_IMAGES) || !is_stored(reference) || is_allowed() == Some(true) {
            return Ok(());
        }
        let what = format!(
            "image {reference} does not exist, or is not shared with {user}: see goctl images"
        );
        Err(Rejection::Forbidden { what })
    }

    /// The versions that go when a normalized reference is removed: none if its version has another
    /// tag, and with the last tag also the earlier ones that their owner does not need.
    pub fn versions_removed_with(&self, owner: &UserName, reference: &Reference) -> Vec<Digest> {
        let Some((id, upload)) = self.stored_image(&format!("{reference}")) else {
            return Vec::new();
        };
        if reference.tag().is_some() && upload.image().is_some_and(|image| image.tags.len() > 1) {
            return Vec::new();
        }
        let mut removed = Vec::from([id]);
        for (other, version, image) in self.uploads.images_of(owner) {
            if other == id || version.name != upload.name {
                continue;
            }
            if !image.tags.is_empty() {
                return Vec::from([id]);
            }
            if self.own_job_with_image(owner, other).is_none() {
                removed.push(other);
            }
        }
        removed
    }

    /// Names an unfinished job, a kept job or a template of its owner that needs an image.
    pub(crate) fn own_job_with_image(&self, owner: &UserName, id: Digest) -> Option<String> {
        let key = (owner.clone(), id);
        let mut jobs = self
            .upload_jobs
            .get(&key)
            .into_iter()
            .flat_map(|jobs| jobs.iter());
        match jobs.find(|job| self.job(*job).is_some_and(|job| job.owner == *owner)) {
            Some(job) => Some(format!("job {job}")),
            None => self.upload_kept_by(owner, id),
        }
    }
}
