//! The uploads of all users, the blobs that they consist of, and who needs them.

use alloc::format;
use alloc::string::String;
use rpds::RedBlackTreeMapSync as Map;

use super::{State, entry};
use crate::files::upload::{Blob, Content, Digest, Upload};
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
        [&self.sent, &self.kept]
            .into_iter()
            .find_map(|group| group.get(user, id))
    }

    /// The uploads of one user by id, without the batches of kept jobs.
    pub fn of(&self, user: &UserName) -> impl Iterator<Item = (Digest, &Upload)> + use<'_> {
        let uploads = self
            .sent
            .users
            .get(user)
            .into_iter()
            .flat_map(|own| &own.by_id);
        uploads.map(|(id, upload)| (*id, upload))
    }

    /// The uploads of all users.
    pub fn all(&self) -> impl Iterator<Item = (&UserName, Digest, &Upload)> {
        let users = self.sent.users.iter().chain(&self.kept.users);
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
        self.sent.has_blob(user, blob) || self.kept.has_blob(user, blob)
    }

    /// True if only kept jobs have this blob.
    pub fn is_only_kept(&self, user: &UserName, blob: Blob) -> bool {
        self.kept.has_blob(user, blob) && !self.sent.has_blob(user, blob)
    }

    /// What counts against the quota of a user.
    pub fn usage(&self, user: &UserName) -> Bytes {
        Bytes(self.sent.users.get(user).map_or(0, |own| own.usage))
    }

    /// True if nothing has changed since `earlier` was cloned.
    pub fn is_same(&self, earlier: &Uploads) -> bool {
        self.sent.users.ptr_eq(&earlier.sent.users) && self.kept.users.ptr_eq(&earlier.kept.users)
    }

    /// True if a user has more uploads or parts than the memory of heads allows.
    pub(crate) fn has_too_many(&self, user: &UserName) -> bool {
        use crate::limits::{PARTS_MAX, UPLOADS_PER_USER_MAX, per_user_limit};
        self.sent.users.get(user).is_some_and(|own| {
            own.by_id.size() > UPLOADS_PER_USER_MAX
                || own.weight > per_user_limit(PARTS_MAX, self.sent.weight - own.weight)
        })
    }

    /// What kept jobs count against [`crate::limits::PARTS_MAX`].
    pub(crate) fn kept_weight(&self) -> usize {
        self.kept.weight
    }

    pub(crate) fn put(&mut self, user: &UserName, id: Digest, upload: Upload) {
        let group = if upload.content == Content::Results {
            &mut self.kept
        } else {
            &mut self.sent
        };
        group.put(user, id, upload);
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
        self.group_with(user, id).remove(user, id);
    }

    fn group_with(&mut self, user: &UserName, id: Digest) -> &mut Group {
        if self.kept.get(user, id).is_some() {
            &mut self.kept
        } else {
            &mut self.sent
        }
    }
}

impl Group {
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
    upload.parts.len() + bytes.div_ceil(PART_MEMORY_BYTES)
}

impl State {
    /// The uploads of all users.
    pub fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    /// Names an unfinished job, a kept job or a template that needs an upload.
    pub fn upload_needed_by(&self, user: &UserName, id: Digest) -> Option<String> {
        if let Some(jobs) = self.upload_jobs.get(&(user.clone(), id)) {
            return jobs.first().map(|job| format!("job {job}"));
        }
        if let Some(jobs) = self.kept.by_upload.get(&(user.clone(), id)) {
            return jobs.first().map(|job| format!("kept job {job}"));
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
        self.uploads.sent.users.keys().flat_map(move |user| {
            self.uploads
                .of(user)
                .filter(move |(_, upload)| upload.expires_at(&self.policy.software) <= now)
                .filter(|(id, _)| self.upload_needed_by(user, *id).is_none())
                .map(|(id, _)| (user.clone(), id))
        })
    }
}
