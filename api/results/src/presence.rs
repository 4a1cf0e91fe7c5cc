//! Asks nodes whether they still have the directories of many tasks, without opening any file.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use model::files::record::RecordQuery;
use model::nodes::NodeStatus;
use model::users::{FileRoot, UserName};
use model::{AttemptId, NodeId, TaskId};

use crate::cluster::Results;
use crate::error::ReadError;
use crate::node::{FileRef, Received};

/// The tasks of one read of the history, and the reads that overlap.
const BATCH_TASKS: usize = 4_096;
const BATCHES_MAX: usize = 3;
/// The nodes that are asked for one batch at the same time.
const NODES_MAX: usize = 16;

impl Results {
    /// Those of these tasks of arrays whose node does not confirm their directory. A kept copy, a
    /// volume or shared storage may still have them.
    pub async fn unconfirmed(
        &self,
        owner: &UserName,
        tasks: &[TaskId],
    ) -> Result<BTreeSet<TaskId>, ReadError> {
        let mut batches = Vec::new();
        for batch in tasks.chunks(BATCH_TASKS) {
            batches.push(Box::pin(self.unconfirmed_in(owner, batch)));
        }
        stream::iter(batches)
            .buffer_unordered(BATCHES_MAX)
            .try_concat()
            .await
    }

    async fn unconfirmed_in(
        &self,
        owner: &UserName,
        tasks: &[TaskId],
    ) -> Result<BTreeSet<TaskId>, ReadError> {
        let records = self.finished_tasks(tasks).await?;
        let state = self.log.state();
        let is_ready = |node| {
            state
                .node(node)
                .is_some_and(|node| node.status == NodeStatus::Ready)
        };
        let mut unconfirmed = BTreeSet::new();
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for (task, record) in tasks.iter().zip(records) {
            match record.as_ref().and_then(|record| record.attempts.last()) {
                Some(last) if is_ready(last.node) && last.publication().is_none() => by_node
                    .entry(last.node)
                    .or_default()
                    .push(task.attempt(last.number)),
                Some(_) | None => unconfirmed.extend([*task]),
            }
        }
        let mut requests = Vec::new();
        for (node, attempts) in by_node {
            requests.push(Box::pin(self.unconfirmed_on(owner, node, attempts)));
        }
        unconfirmed.extend(
            stream::iter(requests)
                .buffer_unordered(NODES_MAX)
                .concat()
                .await,
        );
        Ok(unconfirmed)
    }

    async fn unconfirmed_on(
        &self,
        owner: &UserName,
        node: NodeId,
        attempts: Vec<AttemptId>,
    ) -> Vec<TaskId> {
        let file = FileRef {
            requester: owner.clone(),
            attempt: attempts[0],
            node,
            owner: owner.clone(),
            path: String::new(),
            root: FileRoot::Attempt,
            is_published: false,
        };
        let query = RecordQuery {
            further: attempts[1..].into(),
            ..RecordQuery::of_presence()
        };
        let mut response = self.read_node(file, query).await.ok();
        let mut unconfirmed = Vec::new();
        for attempt in attempts {
            if let Some(items) = &mut response {
                match items.next(attempt).await {
                    Ok(Received::End) => continue,
                    Ok(Received::Item(_) | Received::Failure(_)) => {}
                    Err(_) => response = None,
                }
            }
            unconfirmed.push(attempt.task);
        }
        unconfirmed
    }
}
