//! The images with which a job has run, and what its tag names now.

use std::time::Duration;

use api_types::jobs::lineage::JobImage;
use futures_util::{StreamExt, stream};
use model::JobRef;
use model::nodes::{NodeStatus, RuntimeKind};
use tokio::time::timeout;

use super::tasks::{Selection, Tasks};
use crate::front_end::extract::{JobIdPath, Json};
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

const IDS_MAX: usize = 8;
/// Nodes that one request asks, all at once.
const NODES_MAX: usize = 128;
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Compare the image with which a job has run with what its tag names now.
///
/// Asks up to 128 nodes with Docker, and no registry.
#[utoipa::path(
    get, path = "/jobs/{id}/image", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = JobImage)),
)]
pub(crate) async fn job_image(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<JobImage>, Error> {
    caller.require_reading()?;
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    compare(&caller, &snapshot, id).await.map(Json)
}

/// The images of a job or task, and the places at which its tag names another.
pub(crate) async fn compare(
    caller: &Caller,
    snapshot: &Snapshot,
    id: JobRef,
) -> Result<JobImage, Error> {
    let record = caller.find_job(snapshot, id).await?;
    let reference = &record.spec().image;
    let mut image = JobImage {
        ids: used_by(caller, snapshot, id, None).await?,
        ..JobImage::default()
    };
    if let Some((current, _)) = snapshot.data.stored_image(reference) {
        let pinned = record.spec().image_pin().and_then(|pin| pin.digest);
        image
            .moved_on
            .extend((pinned != Some(current)).then(|| "heads".into()));
        return Ok(image);
    }
    if image.ids.is_empty() {
        return Ok(image);
    }
    let (names, backend) = (std::slice::from_ref(reference), caller.service.backend());
    let nodes = snapshot.data.nodes().filter(|node| {
        node.status == NodeStatus::Ready
            && node.info.capacity.is_some()
            && node.info.runtime == RuntimeKind::Docker
    });
    let requests = Vec::from_iter(nodes.take(NODES_MAX).map(|node| async move {
        (
            node.name.clone(),
            timeout(NODE_TIMEOUT, backend.image_ids(node.id, names.to_vec())).await,
        )
    }));
    let mut responses = stream::iter(requests).buffered(NODES_MAX);
    while let Some((node, response)) = responses.next().await {
        if let [tagged] = &response.unwrap_or_default()[..] {
            image.moved_on.extend(
                tagged
                    .iter()
                    .any(|id| !image.ids.contains(id))
                    .then_some(node),
            );
        }
    }
    Ok(image)
}

/// The IDs of the images of the last attempts of a job: of all tasks, or of these.
pub(super) async fn used_by(
    caller: &Caller,
    snapshot: &Snapshot,
    id: JobRef,
    indices: Option<&str>,
) -> Result<Vec<String>, Error> {
    let mut tasks = Tasks::select(
        caller,
        snapshot,
        id,
        Selection {
            indices,
            ..Selection::ALL
        },
    )
    .await?;
    let mut ids = Vec::new();
    while ids.len() < IDS_MAX
        && !tasks.record.spec().image.is_empty()
        && tasks.advance().await?.is_some()
    {
        let id = tasks
            .record
            .attempt(None)
            .ok()
            .flatten()
            .and_then(|attempt| attempt.image_digest);
        ids.extend(id.filter(|id| !id.is_empty() && !ids.contains(id)));
    }
    Ok(ids)
}
