//! Compares the nodes of a job with a copy whose index cannot be read.
//!
//! The copier runs without storing anything. If it arrives at the digest of the whole copy, which
//! the state has, its index is as good as the stored one, and readers verify each file by it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, select};
use model::JobId;
use model::files::kept::{KeptCopy, KeptJob, Outlook};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Abort;
use super::copier;
use crate::cluster::Results;
use crate::comparisons::{Comparison, Progress};
use crate::copy::StoredCopy;

/// The comparisons that a head runs or remembers.
const COMPARISONS_MAX: usize = 4;
/// How long a read waits for one. It continues for the next try.
const WAIT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a result without an index is used, and how often the store is tried meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

impl Results {
    /// With `needs_new`, an earlier result is not used.
    pub(crate) async fn compare_with_nodes(&self, job: JobId, needs_new: bool) -> Comparison {
        let kept = self.log.state().kept_job(job).cloned().unwrap_or_default();
        if kept.trimmed.files || kept.trimmed.logs {
            return Comparison::Unknown("kept files were removed from its nodes");
        }
        if kept.outlook() == Some(Outlook::NodesDiffer) {
            return Comparison::Different;
        }
        if let Some(mut progress) = self.begin_comparison(job, kept, needs_new)
            && let Ok(Ok(ended)) = timeout(WAIT_TIMEOUT, progress.wait_for(Option::is_some)).await
            && let Some((_, comparison)) = &*ended
        {
            return comparison.clone();
        }
        Comparison::Unknown("the files on its nodes are not yet verified")
    }

    /// `None` while too many are running.
    fn begin_comparison(&self, job: JobId, kept: KeptJob, needs_new: bool) -> Option<Progress> {
        let copy = kept.copy.clone()?;
        let id = copy.location.id;
        let mut recent = self
            .comparisons
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        recent.retain(|(other, progress)| match &*progress.borrow() {
            Some(_) if needs_new && *other == id => false,
            None | Some((_, Comparison::Equal(_))) => true,
            Some((at, _)) => at.elapsed() < RETRY_INTERVAL,
        });
        if let Some((_, progress)) = recent.iter().find(|(other, _)| *other == id) {
            return Some(progress.clone());
        }
        if recent.len() == COMPARISONS_MAX {
            let ended = recent
                .iter()
                .position(|(_, progress)| progress.borrow().is_some())?;
            recent.remove(ended);
        }
        let (sender, progress) = watch::channel(None);
        recent.push_back((id, progress.clone()));
        let results = self.clone();
        tokio::spawn(async move {
            let compared = results.compare(job, &kept, &copy).boxed();
            let comparison = match select(compared, pin!(results.wait_for_index(job))).await {
                Either::Left((Ok(comparison), _)) => comparison,
                Either::Left((Err(_), _)) | Either::Right(_) => {
                    Comparison::Unknown("the files on its nodes cannot be verified without it")
                }
            };
            sender.send_replace(Some((Instant::now(), comparison)));
        });
        Some(progress)
    }

    async fn compare(
        &self,
        job: JobId,
        kept: &KeptJob,
        copy: &KeptCopy,
    ) -> Result<Comparison, Abort> {
        let paths = kept
            .recipe()
            .map_or(&kept.request.paths, |recipe| &recipe.paths);
        let mut order = self.order(job, paths, copy.location, u64::MAX).await?;
        order.is_comparison = true;
        let mut draft = Box::pin(copier::write(self, &order)).await?;
        if !draft.matches(copy) {
            if draft.summary.gap.is_some() || copy.summary.gap.is_some() {
                return Ok(Comparison::Unknown(
                    "the files on its nodes can be verified only if all its tasks are complete",
                ));
            }
            return Ok(Comparison::Different);
        }
        let (Some(_), Ok(store)) = (kept.recipe(), self.store_of(copy.location)) else {
            return Ok(Comparison::Unmodified);
        };
        Box::pin(draft.writer.finish()).await?;
        let writer = draft.writer;
        let mut rebuilt =
            StoredCopy::new(store, writer.place, copy.summary.clone(), writer.manifest);
        rebuilt.rebuilt_pages = BTreeMap::from_iter(writer.held_pages.unwrap_or_default());
        Ok(Comparison::Equal(Arc::new(rebuilt)))
    }

    /// A store that was only late must not cost a read of the whole job.
    async fn wait_for_index(&self, job: JobId) {
        sleep(RETRY_INTERVAL).await;
        while self.open_whole_index(job).await.is_err() {
            sleep(RETRY_INTERVAL).await;
        }
    }
}
