//! Finds the task of a producer that has the sample of a consumer's task, and its node.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::files::lineage::ResultTasks;
use model::{JobId, NodeId, TaskId, row};

use super::sheet_index::SheetIndex;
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
        match own.find_in(&*sheet(caller, snapshot, *source).await?, task.index) {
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
            .filter_map(|index| Some((index, *nodes.get(&own.find_in(&theirs, index).ok()?)?)))
            .collect(),
    )
}

async fn sheet(caller: &Caller, snapshot: &Snapshot, job: JobId) -> Result<Arc<SheetIndex>, Error> {
    if let Some(known) = caller.service.sheets.get(job) {
        return Ok(known);
    }
    let mut tasks = Tasks::select(caller, snapshot, job.into(), Selection::ALL).await?;
    let columns = tasks.record.spec().attachments().columns.clone();
    let (mut sheet, mut index) = (SheetIndex::new(&columns), 0);
    while let Some(row) = tasks.known_row(index).await? {
        sheet.push(&row, row::sample(&columns, &row));
        index += 1;
    }
    Ok(caller.service.sheets.insert(job, sheet))
}
