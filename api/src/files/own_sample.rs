//! Finds the task of a producer that has the sample of a consumer's task, and its node.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::files::lineage::ResultTasks;
use model::files::upload::entries_in;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobId, NodeId, TaskId};
use results::study::sheet_index::{SheetBuilder, SheetIndex, SheetKey};

use crate::jobs::tasks::{Selection, Tasks, UPLOAD_AGAIN};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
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

/// The rows of a spec, which may be that of a job; `None` if their upload has expired.
pub(crate) async fn index_of_sheet(
    service: &Service,
    owner: &UserName,
    job: Option<JobId>,
    spec: &JobSpec,
) -> Result<Option<Arc<SheetIndex>>, Error> {
    let given = spec.attachments();
    let mut parts = Arc::default();
    if let Some(id) = given.entries {
        match service.state().uploads().get(owner, id) {
            Some(upload) if upload.is_complete => parts = upload.parts.clone(),
            Some(_) | None => return Ok(None),
        }
    }
    let has_key = job.is_some() || given.entries.is_some();
    let key = has_key.then(|| sheet_key(job.unwrap_or_default(), spec));
    if let Some(known) = key.as_ref().and_then(|key| service.sheets.get(key)) {
        return Ok(Some(known));
    }
    let mut sheet = SheetBuilder::new(&given.columns);
    for row in spec.array.as_ref().map_or(&[][..], |array| &array.entries) {
        sheet.push(row);
        tokio::task::consume_budget().await;
    }
    for part in parts.iter() {
        let content = service
            .backend()
            .uploads()
            .read(owner.clone(), part.blob)
            .await;
        let content = content.unwrap_or_default();
        if entries_in(&content).count() != part.entries as usize {
            return Err(Error::new(
                Code::NodeUnreachable,
                "a sheet cannot be read",
                UPLOAD_AGAIN,
            ));
        }
        for row in entries_in(&content) {
            sheet.push(row);
            tokio::task::consume_budget().await;
        }
    }
    let sheet = sheet.finish();
    if let Some(key) = key {
        service.sheets.insert(key, sheet.clone());
    }
    Ok(Some(sheet))
}

/// The steps of a study often have one uploaded sheet, which is then indexed once.
pub(crate) fn sheet_key(job: JobId, spec: &JobSpec) -> SheetKey {
    let given = spec.attachments();
    match given.entries {
        Some(upload) => SheetKey::Upload(upload, given.columns.clone()),
        None => SheetKey::Job(job),
    }
}

async fn sheet(caller: &Caller, snapshot: &Snapshot, job: JobId) -> Result<Arc<SheetIndex>, Error> {
    if let Some(known) = caller.service.sheets.get(&SheetKey::Job(job)) {
        return Ok(known);
    }
    let record = caller.find_results(snapshot, job.into()).await?;
    let sheet = index_of_sheet(&caller.service, record.owner(), Some(job), record.spec()).await?;
    let expired = format!("the sheet of job {job} has expired");
    sheet.ok_or_else(|| Error::new(Code::NotFound, expired, UPLOAD_AGAIN))
}
