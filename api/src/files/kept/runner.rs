//! The loop of the leader that copies kept jobs, and deletes discarded copies from the bucket.
//!
//! Each step names its draft, so those of a former leader are rejected once another has begun.

use std::collections::BTreeMap;
use std::time::Duration;

use model::JobId;
use model::command::CopyStep;
use model::files::kept::KeepStatus;
use model::users::UserName;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::copier::copy;
use super::writer::record;
use crate::backend::RaftRole;
use crate::service::Service;
use crate::service::error::Error;

/// Interval of the checks while jobs are being copied, or the state changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The delay before a job is tried again. It doubles up to the maximum.
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(2);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(6 * 3_600);
/// Users whose jobs are copied at once, one job each. A copy holds up to 24 MiB.
const CONCURRENT_COPIES_MAX: usize = 4;

/// Copies jobs whenever this head is the leader. Never returns.
pub(crate) async fn run(service: &Service) {
    let mut running = BTreeMap::<UserName, (JobId, AbortOnDropHandle<()>)>::new();
    // By job: the end of its last try, and the delay before the next.
    let mut tries = BTreeMap::<JobId, (Instant, Duration)>::new();
    loop {
        let ended = running.extract_if(.., |_, (_, task)| task.is_finished());
        for (_, (job, _)) in ended {
            let delay = tries.get(&job).map_or(RETRY_INTERVAL_MIN, |(_, delay)| {
                RETRY_INTERVAL_MAX.min(2 * *delay)
            });
            tries.insert(job, (Instant::now(), delay));
        }
        let (store, snapshot) = (service.store(), service.local_snapshot());
        let (state, mut earlier) = (snapshot.data, std::mem::take(&mut tries));
        let is_leader = state.unsettled_kept_jobs().next().is_some()
            && service.backend().raft_status().role == RaftRole::Leader;
        for (job, kept) in state.unsettled_kept_jobs().take_while(|_| is_leader) {
            tries.extend(earlier.remove_entry(&job));
            let is_requested = kept.status == KeepStatus::Pending && kept.draft.is_none();
            if running.len() < CONCURRENT_COPIES_MAX
                && !running.contains_key(&kept.owner)
                && (state.is_copy_due(job, kept) || !kept.discarded.is_empty())
                && (is_requested
                    || tries
                        .get(&job)
                        .is_none_or(|(at, delay)| at.elapsed() >= *delay))
            {
                let task = tokio::spawn(settle(service.clone(), job));
                running.insert(kept.owner.clone(), (job, AbortOnDropHandle::new(task)));
            }
        }
        drop(state);
        sleep(CHECK_INTERVAL).await;
        if running.is_empty() {
            tokio::select! {
                _ = store.wait_applied(snapshot.index) => {}
                () = sleep(RETRY_INTERVAL_MIN), if is_leader => {}
            }
        }
    }
}

async fn settle(service: Service, job: JobId) {
    let copied = Box::pin(copy_if_due(&service, job)).await;
    if let Err(error) = copied.and(Box::pin(delete_discarded(&service, job)).await) {
        tracing::warn!(%job, error = error.detail, "cannot settle a kept job");
        sleep(RETRY_INTERVAL_MIN).await;
    }
}

async fn copy_if_due(service: &Service, job: JobId) -> Result<(), Error> {
    let kept = || service.state().kept_job(job).cloned();
    if !kept().is_some_and(|kept| service.state().is_copy_due(job, &kept)) {
        return Ok(());
    }
    let is_in_bucket = service.backend().uploads().bucket().is_ok();
    let id = record(service, job, CopyStep::Begin { is_in_bucket }).await?;
    if let Some(kept) = kept()
        && let Some(draft) = kept.draft.filter(|draft| draft.id == id)
    {
        record(service, job, copy(service, job, &kept, draft).await).await?;
    }
    Ok(())
}

async fn delete_discarded(service: &Service, job: JobId) -> Result<(), Error> {
    let discarded = service
        .state()
        .unsettled_kept_jobs()
        .find(|(id, _)| *id == job)
        .map(|(_, kept)| kept.discarded.clone());
    for copy in discarded.unwrap_or_default() {
        service
            .backend()
            .uploads()
            .bucket()?
            .delete(job, copy)
            .await?;
        record(service, job, CopyStep::Deleted(copy)).await?;
    }
    Ok(())
}
