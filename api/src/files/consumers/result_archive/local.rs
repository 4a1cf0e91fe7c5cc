//! Lets a node that requests no list of results copy a sample from its own disk.

use model::files::record::{Extent, RecordQuery};
use model::{AttemptId, JobId, NodeId};
use results::Kind;
use results::read::{Audience, Reader, Request};

use crate::jobs::tasks::{Selection, Tasks};
use crate::service::Snapshot;
use crate::service::caller::Caller;

/// The attempt from which the consumer's node can copy a sample itself: one of the same owner on
/// that node, with a path that has files and nothing to leave out or to refuse.
pub(super) async fn local_attempt(
    caller: &Caller,
    snapshot: &Snapshot,
    (sources, index): (&[JobId], &str),
    node: NodeId,
    path: String,
) -> Option<AttemptId> {
    for &job in sources {
        let succeeded = Selection {
            states: Some("succeeded"),
            indices: Some(index),
            first: 0,
        };
        let mut source = Tasks::select(caller, snapshot, job.into(), succeeded)
            .await
            .ok()?;
        if source.advance().await.ok()?.is_none() {
            continue;
        }
        let is_own = source.record.owner() == caller.name();
        let attempt = source
            .record
            .attempt(None)
            .ok()?
            .filter(|attempt| is_own && attempt.node == node && !attempt.is_published)
            .filter(|attempt| snapshot.data.kept_job(attempt.id.task.job).is_none())?;
        let query = RecordQuery {
            extent: Extent::Names,
            ..RecordQuery::default()
        };
        let request = Request {
            requester: caller.name().clone(),
            owner: caller.name().clone(),
            path,
            query,
            audience: Audience::Consumer,
        };
        let mut names = Reader::new(&caller.service.results, request);
        let mut has_files = false;
        names.request(&[attempt.located()], false).await;
        while let Some(item) = names.next(attempt.located()).await.ok()? {
            match item.kind {
                Kind::File(_) if !item.details.is_input => has_files = true,
                Kind::Directory => {}
                _ => return None,
            }
        }
        return has_files.then_some(attempt.id);
    }
    None
}
