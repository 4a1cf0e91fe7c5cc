//! Finds the tasks of a producer that have the sample of a consumer's task, and their nodes.

use std::collections::BTreeMap;

use api_types::jobs::JobState;
use corrections::sheet_index::Holder;
use model::files::lineage::ResultTasks;
use model::jobs::index_set::IndexSet;
use model::{JobId, NodeId, TaskId};

use crate::files::uploads::job_rows::{of_column, sheet};
use crate::jobs::tasks::{Selection, Tasks};
use crate::service::caller::Caller;
use crate::service::error::Error;
use crate::service::{Service, Snapshot};

/// Larger arrays prefer no nodes.
const LOCATED_TASKS_MAX: u64 = 100_000;

/// The task of a producer that has the row of `task`, or else its sample. Without a sheet on either
/// side, it is the one with its index.
pub(crate) async fn index_of(
    caller: &Caller,
    snapshot: &Snapshot,
    task: TaskId,
    sources: &[JobId],
) -> Result<u32, Error> {
    let own = sheet(caller, snapshot, task.job).await?;
    let mut count = 0;
    for source in sources {
        match own.find_among([&*sheet(caller, snapshot, *source).await?], task.index) {
            Ok(index) => return Ok(index),
            Err(matches) => count = count.max(matches),
        }
    }
    let sample = Tasks::select(caller, snapshot, task.job.into(), Selection::ALL)
        .await?
        .sample(task.index)
        .await;
    Err(Error::conflict(
        format!(
            "{count} of its rows match that of `{:.80}`",
            sample.unwrap_or_default()
        ),
        "give both jobs the same sheet",
    ))
}

/// The tasks of a producer whose rows have the value of `task` in a column.
pub(crate) async fn group_of(
    caller: &Caller,
    snapshot: &Snapshot,
    task: TaskId,
    sources: &[JobId],
    column: &str,
) -> Result<IndexSet, Error> {
    let own = of_column(caller, snapshot, task.job, column).await?;
    let mut jobs = Vec::new();
    for &source in sources {
        let rows = of_column(caller, snapshot, source, column).await?;
        let record = caller.find_results(snapshot, source.into()).await?;
        let tasks = record
            .spec()
            .array
            .as_ref()
            .map(|array| array.tasks().clone());
        let succeeded = record
            .tasks_by_state(&snapshot.data)
            .remove(&JobState::Succeeded);
        jobs.push((
            rows,
            tasks.unwrap_or_default(),
            succeeded.unwrap_or_default(),
        ));
    }
    let holders = jobs.iter().map(|(rows, tasks, succeeded)| Holder {
        rows,
        tasks,
        succeeded,
    });
    let group = own.group(task.index, &Vec::from_iter(holders));
    if group.is_empty() {
        let value = own.name(task.index).unwrap_or_default();
        let message = format!("none of its tasks has `{value}` in the column {column}");
        return Err(Error::conflict(message, "correct one of the sheets"));
    }
    Ok(group)
}

/// Sends the node with the sample of each task of a consumer. It only decides a preference.
pub(crate) async fn send_nodes(
    service: Service,
    consumer: JobId,
    mut response: tokio::sync::oneshot::Sender<BTreeMap<u32, NodeId>>,
) {
    tokio::select! {
        found = Box::pin(nodes(&service, consumer)) => {
            drop(response.send(found.unwrap_or_default()));
        }
        () = response.closed() => {}
    }
}

async fn nodes(service: &Service, consumer: JobId) -> Option<BTreeMap<u32, NodeId>> {
    let snapshot = &service.local_snapshot();
    let job = snapshot.data.job(consumer)?;
    let caller = &Caller::on_behalf_of(service, &job.owner).ok()?;
    let inputs = &job.spec.attachments().lineage().inputs;
    let producer = inputs
        .iter()
        .find(|input| input.tasks == ResultTasks::Own)?
        .producer()?;
    let mut nodes = BTreeMap::new();
    for source in snapshot.data.result_sources(producer, Some(consumer)) {
        let succeeded = Selection {
            states: Some("succeeded"),
            ..Selection::ALL
        };
        let mut tasks = Tasks::select(caller, snapshot, source.into(), succeeded)
            .await
            .ok()?;
        if tasks.selected().len().max(job.spec.task_count()) > LOCATED_TASKS_MAX {
            return None;
        }
        while let Some(index) = tasks.advance().await.ok()? {
            nodes
                .entry(index)
                .or_insert(tasks.record.attempt(None).ok()??.node);
        }
    }
    let own = sheet(caller, snapshot, consumer).await.ok()?;
    let theirs = sheet(caller, snapshot, producer).await.ok()?;
    Some(
        job.eligible()
            .filter_map(|index| {
                Some((index, *nodes.get(&own.find_among([&*theirs], index).ok()?)?))
            })
            .collect(),
    )
}
