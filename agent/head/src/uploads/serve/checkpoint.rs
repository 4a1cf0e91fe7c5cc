//! Takes the checkpoint of an attempt from its node (ADR 68).

use model::command::UploadChange;
use model::files::checkpoint::upload_id;
use model::files::upload::{Digest, Part};
use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::limits::UPLOAD_PARTS_MAX;
use model::store::ReplicatedStore;
use transport::message::{UploadError, UploadResponse};

use super::{Uploads, denied};

impl Uploads {
    pub(super) async fn save_checkpoint(
        &self,
        job: &Job,
        writer: AttemptRef,
        archive: Digest,
        parts: Vec<Part>,
    ) -> Result<UploadResponse, UploadError> {
        if job.spec.checkpoint().is_none() || parts.len() > UPLOAD_PARTS_MAX {
            return Err(denied());
        }
        let id = upload_id(writer, archive);
        if self.raft.read().uploads().get(&job.owner, id).is_none() {
            self.change(job, id, UploadChange::OfferCheckpoint(writer, parts))
                .await?;
        }
        let missing = self.missing_on_majority(&job.owner, id).await?;
        if missing.is_empty() {
            self.change(job, id, UploadChange::Complete).await?;
        }
        Ok(UploadResponse::Missing(missing))
    }
}
