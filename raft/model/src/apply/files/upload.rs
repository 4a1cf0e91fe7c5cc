//! Creates and removes uploads, and checks those of submitted jobs.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid, limit_exceeded};
use crate::command::{ChangeUpload, Rejection, Reply, SubmitJobs, UploadChange};
use crate::files::mount::overlaps;
use crate::files::upload::{
    Attachments, Content, Digest, ENVIRONMENT_PATH, Environment, Installed, Part, SoftwarePolicy,
    Upload,
};
use crate::id::JobId;
use crate::jobs::dependency::{Condition, Dependency};
use crate::jobs::image;
use crate::jobs::spec::JobSpec;
use crate::limits;
use crate::since;
use crate::table::RecordKey;
use crate::unit::{Millis, Timestamp};
use crate::users::UserName;

/// The end of a job rewrites the record of an upload at most this often.
const USE_INTERVAL: Millis = Millis::seconds(60);
/// The shortest retention, which must leave time to send an upload and to submit its job.
const RETENTION_MIN: Millis = Millis::seconds(3_600);
/// Uploads that one entry removes when they have expired.
const EXPIRED_MAX: usize = 64;

impl ApplyContext<'_> {
    pub(in crate::apply) fn change_upload(
        &mut self,
        command: ChangeUpload,
    ) -> Result<Reply, Rejection> {
        let ChangeUpload { user, id, change } = command;
        self.user(&user)?;
        match change {
            UploadChange::Create { .. } if self.state.uploads.get(&user, id).is_some() => {
                self.use_upload(&user, id)
            }
            UploadChange::Create {
                name,
                content,
                parts,
            } => self.put_upload(&user, id, name, content, parts)?,
            UploadChange::Complete => {
                if self.upload("upload", &user, id)?.parts.is_empty() {
                    return Err(invalid("upload", "has no parts"));
                }
                self.use_upload(&user, id);
                if let Some(upload) = self.state.uploads.get_mut(&user, id) {
                    upload.is_complete = true;
                    upload.lost_at = None;
                }
                self.mark_dirty(RecordKey::Upload(user, id));
            }
            UploadChange::Remove => {
                if let Some(holder) = self.state.upload_needed_by(&user, id) {
                    let mut what = format!("{holder} needs this upload");
                    let is_kept = self.state.kept.has_upload(&user, id);
                    if is_kept && self.state.has(since::KEPT_UPKEEP) {
                        what += "; goctl keep --remove-inputs JOB gives up all inputs but a sheet";
                    }
                    return Err(Rejection::Conflict { what });
                }
                self.remove_upload(user, id);
            }
            UploadChange::Build { name, spec } => {
                return self.build_environment(&user, id, name, *spec);
            }
            UploadChange::Built {
                build,
                installed,
                parts,
            } => self.record_build(&user, id, build, installed, parts)?,
            UploadChange::OfferCheckpoint(writer, parts) => {
                self.offer_checkpoint(&user, id, writer, parts)?
            }
            UploadChange::SetLost { is_lost, build } => self.set_lost(user, id, is_lost, build),
        }
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn set_software_policy(
        &mut self,
        policy: SoftwarePolicy,
    ) -> Result<Reply, Rejection> {
        for (field, retention) in [
            ("upload_retention_seconds", policy.upload_retention),
            (
                "environment_retention_seconds",
                policy.environment_retention,
            ),
        ] {
            if retention < RETENTION_MIN {
                return Err(invalid(field, "at least one hour"));
            }
        }
        let is_word = |text: &String| {
            (1..=limits::TEXT_BYTES_MAX).contains(&text.len())
                && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        for (field, words) in [
            ("default_image", policy.default_image.as_slice()),
            ("build_volume", policy.build_volume.as_slice()),
            ("package_indexes", &policy.package_indexes),
            ("conda_channels", &policy.conda_channels),
        ] {
            if words.len() > limits::PACKAGE_SOURCES_MAX {
                return Err(limit_exceeded(field, limits::PACKAGE_SOURCES_MAX));
            }
            if !words.iter().all(is_word) {
                return Err(invalid(
                    field,
                    "must be ASCII without spaces, and not empty",
                ));
            }
        }
        Arc::make_mut(&mut self.state.policy).software = policy;
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    /// Checks the uploads of a job, and lets it wait for the build of its environment.
    pub(in crate::apply) fn resolve_attachments(
        &self,
        by: &UserName,
        spec: &mut JobSpec,
    ) -> Result<(), Rejection> {
        let attachments = spec.attachments();
        let complete = |field, id, content| {
            let upload = self.upload(field, by, id)?;
            if upload.content != content {
                return Err(invalid(field, format!("{id} is another kind of upload")));
            }
            if let Some(message) = upload.loss_message() {
                return Err(invalid(field, message));
            }
            if !upload.is_complete {
                return Err(invalid(
                    field,
                    format!("{id} is not complete: upload it again"),
                ));
            }
            Ok(upload)
        };
        let of_rows = attachments.lineage().row_upload();
        for id in attachments.files.iter().chain(&of_rows) {
            complete("uploads", *id, Content::Files)?;
        }
        if let Some(id) = attachments.entries {
            let count = complete("entries_upload", id, Content::Entries)?.entry_count();
            let bounds = spec.array.as_ref().and_then(|array| array.indices.bounds());
            if bounds.is_none_or(|(_, last)| u64::from(last) >= count) {
                return Err(invalid(
                    "array",
                    format!("must have indices below {count}, the number of entries"),
                ));
            }
        }
        match attachments.environment.filter(|_| !attachments.is_build) {
            Some(id) => self.resolve_environment(by, id, spec),
            None => Ok(()),
        }
    }

    fn resolve_environment(
        &self,
        by: &UserName,
        id: Digest,
        spec: &mut JobSpec,
    ) -> Result<(), Rejection> {
        let refuse = |message: String| Err(invalid("environment", message));
        let upload = self.upload("environment", by, id)?;
        let Some(Environment { build, image, .. }) = upload.environment() else {
            return refuse(format!("{id} is another kind of upload"));
        };
        if let Some(message) = upload.loss_message() {
            return refuse(message);
        }
        if *image != spec.image {
            let image = image::familiar(image);
            return refuse(format!(
                "it was built for the image `{image}`: name its file again"
            ));
        }
        let mut volumes = spec
            .volumes
            .iter()
            .filter_map(|mount| self.state.volume(&mount.name));
        if let Some(volume) = volumes.find(|volume| overlaps(&volume.mount_path, ENVIRONMENT_PATH))
        {
            return refuse(format!(
                "{ENVIRONMENT_PATH} overlaps with volume {}",
                volume.name
            ));
        }
        Arc::make_mut(spec.attachments.get_or_insert_default()).build = Some(*build);
        if upload.is_complete {
            return Ok(());
        }
        if self.state.job(*build).is_none() {
            return refuse(format!(
                "its build, job {build}, has failed: name its file again"
            ));
        }
        let mut conditions = Vec::from([Condition::succeeded(*build)]);
        if let Some(own) = &spec.dependency {
            if own.any {
                return refuse(format!(
                    "a dependency with `?` must wait until job {build} has built it"
                ));
            }
            conditions.extend(&own.conditions);
        }
        conditions.sort_unstable();
        conditions.dedup();
        spec.dependency = Some(Arc::new(Dependency {
            any: false,
            conditions,
        }));
        Ok(())
    }

    /// Returns the upload that a field names.
    pub(in crate::apply) fn upload(
        &self,
        field: &str,
        user: &UserName,
        id: Digest,
    ) -> Result<&Upload, Rejection> {
        self.state.uploads.get(user, id).ok_or_else(|| {
            let id = id.hex();
            invalid(
                field,
                format!("{user} has no upload {id:.12}, or no longer: name its files again"),
            )
        })
    }

    /// Begins the retention of an upload again.
    pub(in crate::apply) fn use_upload(&mut self, user: &UserName, id: Digest) {
        let now = self.now();
        let is_due = |upload: &Upload| now.since(upload.used_at) >= USE_INTERVAL;
        if self.state.uploads.get(user, id).is_some_and(is_due)
            && let Some(upload) = self.state.uploads.get_mut(user, id)
        {
            upload.used_at = now;
            self.mark_dirty(RecordKey::Upload(user.clone(), id));
        }
    }

    /// Does nothing if the upload was removed or built again since the leader has read it.
    fn set_lost(&mut self, user: UserName, id: Digest, is_lost: bool, build: Option<JobId>) {
        let now = self.now();
        let Some(upload) = self.state.uploads.get_mut(&user, id) else {
            return;
        };
        let is_due = if is_lost {
            upload.is_complete
        } else {
            upload.lost_at.is_some()
        };
        if is_due && !upload.is_backed_up() {
            // Every restore loses these. Their tasks are told, and administrators are not.
            return self.remove_upload(user, id);
        }
        if is_due && upload.environment().map(|built| built.build) == build {
            upload.is_complete = !is_lost;
            upload.lost_at = is_lost.then_some(now);
            if upload.content == Content::Results && self.state.has(since::KEPT_UPKEEP) {
                self.note_lost_batch(id, is_lost);
            }
            self.mark_dirty(RecordKey::Upload(user, id));
        }
    }

    /// Removes the uploads that have expired by `time`, and returns their number.
    pub(in crate::apply) fn expire_uploads(&mut self, time: Timestamp) -> usize {
        let expired = Vec::from_iter(self.state.expired_uploads(time).take(EXPIRED_MAX));
        let count = expired.len();
        for (user, id) in expired {
            self.remove_upload(user, id);
        }
        count
    }

    fn build_environment(
        &mut self,
        user: &UserName,
        id: Digest,
        name: String,
        mut spec: JobSpec,
    ) -> Result<Reply, Rejection> {
        if let Some(upload) = self.state.uploads.get(user, id) {
            let build = upload
                .environment()
                .and_then(|environment| self.state.job(environment.build));
            if upload.is_complete || build.is_some_and(|job| job.cancel.is_none()) {
                self.use_upload(user, id);
                return Ok(Reply::Done);
            }
        }
        let content = Content::Environment(Box::new(Environment {
            build: JobId(self.state.meta.next_job),
            image: image::normalize(&spec.image),
            installed: Installed::default(),
        }));
        spec.attachments = Some(Arc::new(Attachments {
            environment: Some(id),
            is_build: true,
            ..spec.attachments().clone()
        }));
        let before = self.state.uploads.clone();
        let dirty_before = self.changes.dirty.len();
        self.put_upload(user, id, name, content, Vec::new())?;
        let reply = self.submit_jobs(SubmitJobs {
            by: user.clone(),
            key: None,
            specs: Vec::from([spec]),
            finished_parents: Default::default(),
            study: None,
        });
        if reply.is_err() {
            self.state.uploads = before;
            self.changes.dirty.truncate(dirty_before);
        }
        reply
    }

    fn record_build(
        &mut self,
        user: &UserName,
        id: Digest,
        build: JobId,
        installed: Installed,
        parts: Vec<Part>,
    ) -> Result<(), Rejection> {
        let upload = self.upload("environment", user, id)?;
        let environment = upload
            .environment()
            .filter(|environment| environment.build == build && !upload.is_complete);
        let environment =
            environment.ok_or_else(|| invalid("environment", "another job has built it"))?;
        if installed.packages.len() > limits::PACKAGES_BYTES_MAX
            || installed.architecture.len() > limits::NAME_BYTES_MAX
        {
            return Err(limit_exceeded(
                "bytes in the list of packages",
                limits::PACKAGES_BYTES_MAX,
            ));
        }
        let content = Content::Environment(Box::new(Environment {
            installed,
            ..environment.clone()
        }));
        self.put_upload(user, id, upload.name.clone(), content, parts)
    }

    /// Stores an incomplete upload. To make room, removes those that nothing needs: the least
    /// recently used first, but environments after files, and last those that may await their job.
    fn put_upload(
        &mut self,
        user: &UserName,
        id: Digest,
        name: String,
        content: Content,
        parts: Vec<Part>,
    ) -> Result<(), Rejection> {
        check_parts(&content, &parts)?;
        if name.len() > limits::TEXT_BYTES_MAX {
            return Err(limit_exceeded(
                "bytes in the name of an upload",
                limits::TEXT_BYTES_MAX,
            ));
        }
        let upload = Upload {
            name,
            content,
            parts: Arc::new(parts),
            is_complete: false,
            used_at: self.now(),
            lost_at: None,
        };
        let size = upload.size();
        let quota = self.state.policy.software.upload_quota;
        let mut uploads = self.state.uploads.clone();
        uploads.put(user, id, upload);

        let mut others = Vec::from_iter(
            self.state
                .uploads
                .of(user)
                .filter(|(other, _)| *other != id),
        );
        others.sort_by_key(|(_, upload)| {
            let is_fresh = self.now().since(upload.used_at) < RETENTION_MIN;
            (is_fresh, upload.environment().is_some(), upload.used_at)
        });
        // A new build may install other versions, which a confined job must not cause for others.
        let caller = self.submitting_job();
        if caller.is_some_and(|job| self.state.is_confined(&job.spec)) {
            others.retain(|(_, upload)| upload.environment().is_none());
        }
        let others = others.into_iter().map(|(other, _)| other);
        let mut unneeded =
            others.filter(|other| self.state.upload_needed_by(user, *other).is_none());
        let mut changed = Vec::from([id]);
        while uploads.usage(user) > quota || uploads.has_too_many(user) {
            let Some(oldest) = unneeded.next() else {
                // The audit log stores this text, so it stays that of 0.2.0 without kept jobs.
                let kept = if self.state.kept.count_of(user) > 0 {
                    ", and their kept jobs,"
                } else {
                    ""
                };
                let message = if uploads.usage(user) > quota {
                    uploads.remove(user, id);
                    let needed = uploads.usage(user);
                    format!(
                        "{size} do not fit into the upload quota of {quota}, of which \
                         unfinished jobs and templates of {user}{kept} need {needed}"
                    )
                } else {
                    format!("unfinished jobs and templates of {user}{kept} need too many uploads")
                };
                return Err(Rejection::QuotaExceeded {
                    field: "uploads".into(),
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

    pub(super) fn remove_upload(&mut self, user: UserName, id: Digest) {
        self.state.uploads.remove(&user, id);
        self.mark_dirty(RecordKey::Upload(user, id));
    }
}

pub(super) fn check_parts(content: &Content, parts: &[Part]) -> Result<(), Rejection> {
    if parts.len() > limits::UPLOAD_PARTS_MAX {
        return Err(limit_exceeded(
            "parts of an upload",
            limits::UPLOAD_PARTS_MAX,
        ));
    }
    let max = match content {
        Content::Results => return Err(invalid("kind", "only the leader stores results")),
        Content::Image(_) => return Err(invalid("kind", "an image has commands of its own")),
        Content::Checkpoint => return Err(invalid("kind", "only nodes store checkpoints")),
        Content::Entries => limits::ENTRIES_PART_BYTES_MAX,
        Content::Files | Content::Environment(_) => limits::PART_BYTES_MAX,
    };
    let is_valid = |part: &Part| {
        (1..=max).contains(&(part.blob.size as usize)) && part.entries <= part.blob.size
    };
    match parts.iter().position(|part| !is_valid(part)) {
        Some(index) => Err(invalid(
            &format!("parts[{index}]"),
            format!("must have 1 to {max} bytes, and no more entries"),
        )),
        None => Ok(()),
    }
}
