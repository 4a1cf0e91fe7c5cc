//! The receipt of a file that was downloaded alone.

use std::path::Path;

use api_types::files::FileQuery;
use api_types::files::record::{FileRecord, FileRecordKind, TaskFilesQuery};
use api_types::jobs::JobRef;

use super::file_entry;
use super::jobs::Jobs;
use crate::client::{Client, Request};
use crate::provenance;
use crate::receipt::{self, FileEntry};

/// Records the origin of a single file, if it is a result and its task has finished.
pub(in crate::commands::files) async fn add_receipt(
    client: &Client,
    id: JobRef,
    file: FileQuery,
    to: &Path,
    sha256: Option<String>,
) -> Option<()> {
    let query = TaskFilesQuery {
        path: Some(file.path.clone()),
        attempt: file.attempt,
        only_names: Some(true),
        only_written: Some(true),
        ..TaskFilesQuery::default()
    };
    let request = Request::get(format!("/jobs/{id}/tasks/files"))
        .query(&query)
        .ok()?;
    let text = client.send(&request).await.ok()?.text().await.ok()?;
    let mut records = text.lines().flat_map(serde_json::from_str::<FileRecord>);
    let task = records.next().filter(|task| !task.unfinished)?;
    let size = to.metadata().ok()?.len();
    let record = records
        .next()
        .filter(|record| record.kind == FileRecordKind::File && record.size_bytes == size)?;
    let job = crate::resolve::job(client, id.job.into()).await.ok()?;
    let found = provenance::of(client, &job, id, None).await;
    let task = Jobs::new(client, &job, found, &file.path)
        .await
        .task(client, &task)
        .await
        .ok()?
        .into();
    let mut receipt = receipt::Receipt::open(to).ok()?;
    // Unlike a result of `--download`, the next upload has it.
    let entry = FileEntry {
        task,
        replaces_own: true,
        ..file_entry(&record, sha256.or_else(|| receipt::sha256_of(to).ok())?)
    };
    receipt.add(to, entry).and_then(|()| receipt.close()).ok()
}
