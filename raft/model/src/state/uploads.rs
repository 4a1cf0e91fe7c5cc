//! The uploads of all users, the blobs that they consist of, and who needs them.

use alloc::format;
use alloc::string::String;
use rpds::RedBlackTreeMapSync as Map;

use super::{State, entry};
use crate::files::stored_image::{IMAGES_PER_USER_MAX, NAMES_MAX, StoredImage};
use crate::files::upload::{Blob, Content, Digest, Upload};
use crate::limits::{PARTS_MAX, UPLOADS_PER_USER_MAX, per_user_limit};
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::UserName;

/// The memory that a part and its index entry take. Records and texts count in this unit too.
const PART_MEMORY_BYTES: usize = 128;
/// What a record counts without its texts. A constant, because all releases must agree on it.
const RECORD_MEMORY_BYTES: usize = 64;
/// How long health checks and backups report a lost upload that its owner has neither sent again
/// nor removed.
const LOSS_REPORT_PERIOD: Millis = Millis::seconds(7 * 86_400);

/// The uploads of all users.
#[derive(Clone, Default)]
pub struct Uploads {
    /// What users have sent or built.
    sent: Group,
    /// The batches of kept jobs, which have a quota and limits of their own.
    kept: Group,
    /// Images, which count against the same quota.
    images: Group,
    /// Checkpoints, which do so too.
    checkpoints: Group,
    /// Each image under `NAME`, and under `NAME:TAG` for each of its tags.
    image_names: rpds::RedBlackTreeSetSync<(String, Digest)>,
}

#[derive(Clone, Default)]
struct Group {
    /// Only users who have an upload.
    users: Map<UserName, UserUploads>,
    weight: usize,
}

#[derive(Clone, Default)]
struct UserUploads {
    by_id: Map<Digest, Upload>,
    /// The number of parts with each blob. No count is zero.
    blobs: Map<Blob, usize>,
    usage: u64,
    weight: usize,
}

impl Uploads {
    /// Returns an upload.
    pub fn get(&self, user: &UserName, id: Digest) -> Option<&Upload> {
        [&self.sent, &self.kept, &self.images, &self.checkpoints]
            .into_iter()
            .find_map(|group| group.get(user, id))
    }

    /// The uploads of one user by id, without images and the batches of kept jobs.
    pub fn of(&self, user: &UserName) -> impl Iterator<Item = (Digest, &Upload)> + use<'_> {
        let uploads = self
            .sent
            .users
            .get(user)
            .into_iter()
            .flat_map(|own| &own.by_id);
        uploads.map(|(id, upload)| (*id, upload))
    }

    /// The images of one user.
    pub fn images_of(
        &self,
        user: &UserName,
    ) -> impl Iterator<Item = (Digest, &Upload, &StoredImage)> + use<'_> {
        let uploads = self
            .images
            .users
            .get(user)
            .into_iter()
            .flat_map(|own| &own.by_id);
        uploads.filter_map(|(id, upload)| Some((*id, upload, upload.image()?)))
    }

    /// The users who have images.
    pub fn image_owners(&self) -> impl Iterator<Item = &UserName> {
        self.images.users.keys()
    }

    pub(crate) fn image_usage(&self, user: &UserName) -> u64 {
        self.images.users.get(user).map_or(0, |own| own.usage)
    }

    /// What the checkpoints of a user count against the keep quota.
    pub fn checkpoint_usage(&self, user: &UserName) -> u64 {
        self.checkpoints.users.get(user).map_or(0, |own| own.usage)
    }

    pub(crate) fn has_too_many_checkpoints(&self, user: &UserName) -> bool {
        self.checkpoints.has_too_many(user, PARTS_MAX)
    }

    pub(crate) fn has_too_many_images(&self, user: &UserName) -> bool {
        self.images.has_too_many(user, IMAGES_PER_USER_MAX)
    }

    /// The uploads of all users.
    pub fn all(&self) -> impl Iterator<Item = (&UserName, Digest, &Upload)> {
        let users = self
            .sent
            .users
            .iter()
            .chain(&self.kept.users)
            .chain(&self.images.users)
            .chain(&self.checkpoints.users);
        users.flat_map(|(user, own)| {
            own.by_id
                .iter()
                .map(move |(id, upload)| (user, *id, upload))
        })
    }

    /// The complete uploads with a blob that `filter` accepts.
    pub fn complete_with(
        &self,
        filter: impl Fn(&UserName, Blob) -> bool,
    ) -> impl Iterator<Item = (&UserName, &Upload)> {
        let all = self.all().map(|(user, _, upload)| (user, upload));
        all.filter(move |(user, upload)| {
            upload.is_complete && upload.blobs().any(|blob| filter(user, blob))
        })
    }

    /// The batches of kept results of which the heads have lost a blob.
    pub fn lost_batches(&self) -> impl Iterator<Item = (&UserName, Digest, &Upload)> {
        self.all()
            .filter(|(_, _, upload)| upload.lost_at.is_some() && upload.content == Content::Results)
    }

    /// The number of lost uploads.
    pub fn lost_count(&self) -> usize {
        let lost = self.all().filter(|(_, _, upload)| upload.lost_at.is_some());
        lost.count()
    }

    /// The lost uploads that administrators are still told about.
    pub fn recently_lost(&self, now: Timestamp) -> impl Iterator<Item = (&UserName, &Upload)> {
        let is_recent = move |at: Timestamp| now.since(at) < LOSS_REPORT_PERIOD;
        let all = self.all().map(|(user, _, upload)| (user, upload));
        all.filter(move |(_, upload)| upload.lost_at.is_some_and(is_recent))
    }

    /// True if an upload of the user has this blob.
    pub fn has_blob(&self, user: &UserName, blob: Blob) -> bool {
        self.sent.has_blob(user, blob)
            || self.kept.has_blob(user, blob)
            || self.images.has_blob(user, blob)
            || self.checkpoints.has_blob(user, blob)
    }

    /// True if only kept jobs, images and checkpoints have this blob.
    pub fn is_only_kept(&self, user: &UserName, blob: Blob) -> bool {
        self.has_blob(user, blob) && !self.sent.has_blob(user, blob)
    }

    /// What counts against the quota of a user.
    pub fn usage(&self, user: &UserName) -> Bytes {
        Bytes(self.sent.users.get(user).map_or(0, |own| own.usage))
    }

    /// The size of all kept results and images on each head.
    pub fn lasting_size(&self) -> Bytes {
        let users = self.kept.users.values().chain(self.images.users.values());
        Bytes(users.map(|own| own.usage).sum())
    }

    /// True if nothing has changed since `earlier` was cloned.
    pub fn is_same(&self, earlier: &Uploads) -> bool {
        self.sent.users.ptr_eq(&earlier.sent.users)
            && self.kept.users.ptr_eq(&earlier.kept.users)
            && self.images.users.ptr_eq(&earlier.images.users)
            && self.checkpoints.users.ptr_eq(&earlier.checkpoints.users)
    }

    /// True if a user has more uploads or parts than the memory of heads allows.
    pub(crate) fn has_too_many(&self, user: &UserName) -> bool {
        self.sent.has_too_many(user, UPLOADS_PER_USER_MAX)
    }

    /// What kept jobs count against [`crate::limits::PARTS_MAX`].
    pub(crate) fn kept_weight(&self) -> usize {
        self.kept.weight
    }

    pub(crate) fn put(&mut self, user: &UserName, id: Digest, upload: Upload) {
        self.index_image(user, id, false);
        let group = if upload.content == Content::Results {
            &mut self.kept
        } else if upload.content == Content::Checkpoint {
            &mut self.checkpoints
        } else if upload.image().is_some() {
            &mut self.images
        } else {
            &mut self.sent
        };
        group.put(user, id, upload);
        self.index_image(user, id, true);
    }

    /// The version with this `NAME:TAG`, or any with this `NAME`.
    pub(crate) fn image_named(&self, name: &str) -> Option<Digest> {
        let (found, id) = self
            .image_names
            .range((String::from(name), Digest([0; 32]))..)
            .next()?;
        (found == name).then_some(*id)
    }

    /// Changes the tags or the projects of an image.
    pub(crate) fn edit_image(
        &mut self,
        user: &UserName,
        id: Digest,
        edit: impl FnOnce(&mut StoredImage) -> bool,
    ) {
        self.index_image(user, id, false);
        if let Some(Content::Image(image)) =
            self.get_mut(user, id).map(|upload| &mut upload.content)
        {
            edit(image);
        }
        self.index_image(user, id, true);
    }

    fn index_image(&mut self, user: &UserName, id: Digest, is_added: bool) {
        let Some(upload) = self.images.get(user, id) else {
            return;
        };
        let tags = upload.image().into_iter().flat_map(|image| &image.tags);
        for name in tags
            .map(|tag| format!("{}:{tag}", upload.name))
            .chain([upload.name.clone()])
        {
            if is_added {
                self.image_names.insert_mut((name, id));
            } else {
                self.image_names.remove_mut(&(name, id));
            }
        }
    }

    /// Returns an upload, whose parts and content must stay as they are.
    pub(crate) fn get_mut(&mut self, user: &UserName, id: Digest) -> Option<&mut Upload> {
        self.group_with(user, id)
            .users
            .get_mut(user)?
            .by_id
            .get_mut(&id)
    }

    pub(crate) fn remove(&mut self, user: &UserName, id: Digest) {
        self.index_image(user, id, false);
        self.group_with(user, id).remove(user, id);
    }

    fn group_with(&mut self, user: &UserName, id: Digest) -> &mut Group {
        if self.kept.get(user, id).is_some() {
            &mut self.kept
        } else if self.checkpoints.get(user, id).is_some() {
            &mut self.checkpoints
        } else if self.images.get(user, id).is_some() {
            &mut self.images
        } else {
            &mut self.sent
        }
    }
}

impl Group {
    fn has_too_many(&self, user: &UserName, count_max: usize) -> bool {
        self.users.get(user).is_some_and(|own| {
            own.by_id.size() > count_max
                || own.weight > per_user_limit(PARTS_MAX, self.weight - own.weight)
        })
    }

    fn get(&self, user: &UserName, id: Digest) -> Option<&Upload> {
        self.users.get(user)?.by_id.get(&id)
    }

    fn has_blob(&self, user: &UserName, blob: Blob) -> bool {
        self.users
            .get(user)
            .is_some_and(|own| own.blobs.contains_key(&blob))
    }

    fn put(&mut self, user: &UserName, id: Digest, upload: Upload) {
        self.remove(user, id);
        let own = entry(&mut self.users, user);
        for blob in upload.blobs() {
            let count = entry(&mut own.blobs, &blob);
            *count += 1;
            if *count == 1 {
                own.usage += blob.usage();
            }
        }
        own.weight += weight(&upload);
        self.weight += weight(&upload);
        own.by_id.insert_mut(id, upload);
    }

    fn remove(&mut self, user: &UserName, id: Digest) {
        let Some(upload) = self.get(user, id).cloned() else {
            return;
        };
        let own = entry(&mut self.users, user);
        for blob in upload.blobs() {
            let count = entry(&mut own.blobs, &blob);
            *count -= 1;
            if *count == 0 {
                own.blobs.remove_mut(&blob);
                own.usage -= blob.usage();
            }
        }
        own.weight -= weight(&upload);
        self.weight -= weight(&upload);
        own.by_id.remove_mut(&id);
        if own.by_id.is_empty() {
            self.users.remove_mut(user);
        }
    }
}

/// What an upload counts against [`crate::limits::PARTS_MAX`].
fn weight(upload: &Upload) -> usize {
    let packages = upload
        .environment()
        .map_or(0, |built| built.installed.packages.len());
    let bytes = RECORD_MEMORY_BYTES + upload.name.len() + packages;
    upload.parts.len()
        + upload
            .image()
            .map_or(0, |image| image.layers.len() + NAMES_MAX)
        + bytes.div_ceil(PART_MEMORY_BYTES)
}

impl State {
    /// The uploads of all users.
    pub fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    /// The unfinished jobs of all users that need an upload.
    pub fn jobs_with_upload(
        &self,
        user: &UserName,
        id: Digest,
    ) -> impl Iterator<Item = crate::JobId> {
        let jobs = self.upload_jobs.get(&(user.clone(), id));
        jobs.into_iter().flat_map(|jobs| jobs.iter())
    }

    /// Names an unfinished job, a kept job, a study or a template that needs an upload.
    pub fn upload_needed_by(&self, user: &UserName, id: Digest) -> Option<String> {
        if let Some(jobs) = self.upload_jobs.get(&(user.clone(), id)) {
            return jobs.first().map(|job| format!("job {job}"));
        }
        self.upload_kept_by(user, id)
    }

    /// Names a kept job, a study or a template that needs an upload.
    pub(super) fn upload_kept_by(&self, user: &UserName, id: Digest) -> Option<String> {
        if let Some(jobs) = self.kept.by_upload.get(&(user.clone(), id)) {
            return jobs.first().map(|job| format!("kept job {job}"));
        }
        if let Some((name, _)) = self.studies_of(user).find(|(_, study)| study.needs(id)) {
            return Some(format!("study {name}"));
        }
        let template = self
            .templates_of(user)
            .find(|template| template.uploads.contains(&id))?;
        Some(format!("template {}", template.name))
    }

    /// The uploads that nothing has needed for longer than the policy allows.
    pub(crate) fn expired_uploads(
        &self,
        now: Timestamp,
    ) -> impl Iterator<Item = (UserName, Digest)> {
        let users = self
            .uploads
            .sent
            .users
            .iter()
            .chain(&self.uploads.images.users);
        users.flat_map(move |(user, own)| {
            own.by_id
                .iter()
                .map(|(id, upload)| (*id, upload))
                .filter(|(_, upload)| upload.image().is_none_or(|image| image.tags.is_empty()))
                .filter(move |(_, upload)| upload.expires_at(&self.policy.software) <= now)
                .filter(|(id, _)| self.upload_needed_by(user, *id).is_none())
                .map(|(id, _)| (user.clone(), id))
        })
    }
}
