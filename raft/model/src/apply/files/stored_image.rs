//! Stores, tags, shares and removes the images of users.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::upload::check_parts;
use crate::apply::{ApplyContext, invalid, limit_exceeded, not_found};
use crate::command::{ChangeImage, ImageChange, ObjectKind, Rejection, Reply};
use crate::files::stored_image::{IMAGES_PER_USER_MAX, NAMES_MAX, StoredImage, prefix_of};
use crate::files::upload::{Content, Digest, Part, Upload};
use crate::jobs::image::Reference;
use crate::table::RecordKey;
use crate::unit::Bytes;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(in crate::apply) fn change_image(
        &mut self,
        command: ChangeImage,
    ) -> Result<Reply, Rejection> {
        let ChangeImage { user, name, change } = command;
        match change {
            ImageChange::Remove | ImageChange::Share(..) => self.check_owner(&user)?,
            ImageChange::Create(..) | ImageChange::Complete(_) => drop(self.user(&user)?),
        }
        let existing = || {
            Reference::parse(&name)
                .ok()
                .filter(|_| name.starts_with(&prefix_of(&user)))
                .ok_or_else(|| unknown(&user, &name))
        };
        match change {
            ImageChange::Create(id, image, blobs) => {
                let repository = self.state.new_image_name(&user, &name)?.name();
                let parts = Vec::from_iter(blobs.into_iter().map(|blob| Part { blob, entries: 0 }));
                self.create_image(&user, id, repository, image, parts)?;
            }
            ImageChange::Complete(id) => self.tag_image(&user, &existing()?, id)?,
            ImageChange::Remove => self.remove_image(&user, &existing()?)?,
            ImageChange::Share(project, is_shared) => {
                self.share_image(&user, &existing()?.name(), &project, is_shared)?
            }
        }
        Ok(Reply::Done)
    }

    fn create_image(
        &mut self,
        user: &UserName,
        id: Digest,
        name: String,
        mut image: StoredImage,
        parts: Vec<Part>,
    ) -> Result<(), Rejection> {
        check_parts(&Content::Files, &parts)?;
        let earlier = self.state.uploads.get(user, id);
        if earlier.is_some_and(|upload| upload.image().is_none() || upload.name != name) {
            return Err(invalid("image", "another upload has its digest"));
        }
        if earlier.is_some_and(|upload| upload.is_complete) {
            return Ok(());
        }
        image.tags = earlier
            .and_then(Upload::image)
            .map(|old| old.tags.clone())
            .unwrap_or_default();
        image.projects = self
            .versions(user, &name)
            .next()
            .map(|(_, other)| other.projects.clone())
            .unwrap_or_default();
        let upload = Upload {
            name,
            content: Content::Image(image.into()),
            parts: Arc::new(parts),
            is_complete: false,
            used_at: self.now(),
            lost_at: earlier.and_then(|upload| upload.lost_at),
        };
        self.put_image(user, id, upload)
    }

    /// To make room, removes versions without a tag that nothing needs, the oldest first.
    fn put_image(&mut self, user: &UserName, id: Digest, upload: Upload) -> Result<(), Rejection> {
        let (quota, size, used) = (
            self.state.keep_quota(),
            upload.size(),
            self.state.kept_usage(user),
        );
        let mut uploads = self.state.uploads.clone();
        let results = used.0 - uploads.image_usage(user);
        let unneeded = uploads
            .images_of(user)
            .filter(|(other, _, image)| *other != id && self.is_unneeded(user, *other, image));
        let mut unneeded =
            Vec::from_iter(unneeded.map(|(other, upload, _)| (upload.used_at, other)));
        unneeded.sort_unstable_by(|one, other| other.cmp(one));
        uploads.put(user, id, upload);
        let mut changed = Vec::from([id]);
        // Equal parts count once against the quota, but nodes read each.
        while size > quota
            || Bytes(results + uploads.image_usage(user)) > quota
            || uploads.has_too_many_images(user)
        {
            let Some((_, oldest)) = unneeded.pop() else {
                if uploads.has_too_many_images(user) {
                    return Err(limit_exceeded("images of one user", IMAGES_PER_USER_MAX));
                }
                let [size, used] = [size, used].map(|bytes| {
                    let unit = if bytes.0 < 10 << 20 { 1 << 10 } else { 1 << 20 };
                    Bytes(bytes.0.next_multiple_of(unit))
                });
                let message = format!(
                    "{size} do not fit into the quota of {quota} for images and kept results, of \
                     which {used} are used: see goctl images stored, and goctl keep"
                );
                return Err(Rejection::QuotaExceeded {
                    field: "image".into(),
                    message,
                });
            };
            uploads.remove(user, oldest);
            changed.push(oldest);
        }
        self.state.uploads = uploads;
        for id in changed {
            self.mark_dirty(RecordKey::Upload(user.clone(), id));
        }
        Ok(())
    }

    fn tag_image(
        &mut self,
        user: &UserName,
        reference: &Reference,
        id: Digest,
    ) -> Result<(), Rejection> {
        let name = reference.name();
        let version = self.versions(user, &name).find(|(other, _)| *other == id);
        let ((_, image), tag) = version
            .zip(reference.tag())
            .ok_or_else(|| unknown(user, &name))?;
        if image.tags.len() >= NAMES_MAX && !image.tags.contains(tag) {
            return Err(limit_exceeded("tags of one image", NAMES_MAX));
        }
        if let Some((older, _)) = self.state.stored_image(&reference.to_string()) {
            self.use_upload(user, older);
            self.edit_image(user, older, |image| image.tags.remove(tag));
        }
        if let Some(upload) = self.state.uploads.get_mut(user, id) {
            (upload.is_complete, upload.lost_at) = (true, None);
        }
        self.edit_image(user, id, |image| image.tags.insert(tag.into()));
        Ok(())
    }

    fn remove_image(&mut self, user: &UserName, reference: &Reference) -> Result<(), Rejection> {
        let whole = reference.to_string();
        let (id, upload) = self
            .state
            .stored_image(&whole)
            .ok_or_else(|| unknown(user, &whole))?;
        if let Some(tag) = reference.tag()
            && upload.image().is_some_and(|image| image.tags.len() > 1)
        {
            self.edit_image(user, id, |image| image.tags.remove(tag));
            return Ok(());
        }
        if let Some(job) = self.state.own_job_with_image(user, id) {
            return Err(Rejection::Conflict {
                what: format!("{job} needs this image"),
            });
        }
        for version in self.state.versions_removed_with(user, reference) {
            self.remove_upload(user.clone(), version);
        }
        Ok(())
    }

    fn share_image(
        &mut self,
        user: &UserName,
        name: &str,
        project: &str,
        is_shared: bool,
    ) -> Result<(), Rejection> {
        let (_, image) = self
            .versions(user, name)
            .next()
            .ok_or_else(|| unknown(user, name))?;
        if is_shared && self.state.member_project(user, project).is_none() {
            return Err(not_found(ObjectKind::Project, project));
        }
        if is_shared && image.projects.len() >= NAMES_MAX {
            return Err(limit_exceeded("projects of one image", NAMES_MAX));
        }
        if !is_shared && !image.projects.contains(project) {
            return Err(invalid(
                "project",
                format!("{name} is not shared with `{project:.80}`"),
            ));
        }
        for id in Vec::from_iter(self.versions(user, name).map(|(id, _)| id)) {
            self.edit_image(user, id, |image| {
                if is_shared {
                    image.projects.insert(project.into())
                } else {
                    image.projects.remove(project)
                }
            });
        }
        Ok(())
    }

    /// A later project with the same name must not inherit the images of a removed one.
    pub(in crate::apply) fn unshare_images(&mut self, project: &str) {
        let uploads = self.state.uploads.clone();
        for user in uploads.image_owners() {
            for (id, ..) in uploads
                .images_of(user)
                .filter(|(.., image)| image.projects.contains(project))
            {
                self.edit_image(user, id, |image| image.projects.remove(project));
            }
        }
    }

    fn is_unneeded(&self, user: &UserName, id: Digest, image: &StoredImage) -> bool {
        image.tags.is_empty() && self.state.upload_needed_by(user, id).is_none()
    }

    fn versions(
        &self,
        user: &UserName,
        name: &str,
    ) -> impl Iterator<Item = (Digest, &StoredImage)> {
        let all = self.state.uploads.images_of(user);
        all.filter_map(move |(id, upload, image)| (upload.name == name).then_some((id, image)))
    }

    fn edit_image(
        &mut self,
        user: &UserName,
        id: Digest,
        edit: impl FnOnce(&mut StoredImage) -> bool,
    ) {
        self.state.uploads.edit_image(user, id, edit);
        self.mark_dirty(RecordKey::Upload(user.clone(), id));
    }
}

fn unknown(user: &UserName, name: &str) -> Rejection {
    invalid(
        "image",
        format!("{user} has no image `{name:.200}`: see goctl images stored"),
    )
}
