//! Refuses to keep a path at which a finished job has nothing.

use std::time::Duration;

use api_types::files::record::FileRecord;
use model::JobId;
use model::files::kept::WHOLE_DIRECTORY;
use model::files::record::{Extent, RecordQuery};
use results::paths::record_path;
use results::{ErrorKind, Item, Kind, NODE_REMOVED, ReadError};
use tokio::time::timeout;

use crate::files::tasks::task_reader::{Sink, TaskReader};
use crate::jobs::tasks::Selection;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// How long the nodes are asked. After that, the copy shows what exists.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads until it meets something that may be a file. It then ends the read with an error.
#[derive(Default)]
struct FirstFile {
    /// Why the files of a task are gone.
    loss: Option<String>,
}

/// Fails if it is certain that none of these jobs has a file at one of the paths. It is not while
/// one of them runs, or a node does not respond.
pub(super) async fn check(
    caller: &Caller,
    snapshot: &Snapshot,
    named: JobId,
    jobs: &[JobId],
    paths: &[String],
) -> Result<(), Error> {
    let state = &snapshot.data;
    if jobs.iter().any(|job| state.job(*job).is_some()) {
        return Ok(());
    }
    let kept = state.kept_job(named).map(|kept| kept.request.all_paths());
    let kept = kept.unwrap_or_default();
    let search = async {
        for path in paths.iter().filter(|path| !kept.contains(path)) {
            let mut sink = FirstFile::default();
            if Box::pin(sink.search(caller, snapshot, jobs, path))
                .await
                .is_ok()
            {
                refuse_empty(named, path, sink.loss)?;
            }
        }
        Ok(())
    };
    timeout(SEARCH_TIMEOUT, search).await.unwrap_or(Ok(()))
}

fn refuse_empty(job: JobId, path: &str, loss: Option<String>) -> Result<(), Error> {
    let (detail, hint) = match loss {
        Some(loss) => (
            format!("job {job} has nothing left to keep at {path}: {loss}"),
            "nothing was changed; `goctl rerun` runs the job again",
        ),
        // Its logs and its code are kept too.
        None if path == WHOLE_DIRECTORY => return Ok(()),
        None => (
            format!("{path} cannot be kept, because job {job} has written no file there"),
            "nothing was changed; name the path as the job has seen it, without work/",
        ),
    };
    Err(Error::new(Code::FileNotFound, detail, hint).with_field("paths"))
}

impl FirstFile {
    /// Succeeds only if all tasks were read, and none has a file at the path.
    async fn search(
        &mut self,
        caller: &Caller,
        snapshot: &Snapshot,
        jobs: &[JobId],
        path: &str,
    ) -> Result<(), Error> {
        let query = RecordQuery {
            extent: Extent::Names,
            only_written: true,
            follows_links: true,
            ..RecordQuery::default()
        };
        for &job in jobs {
            let reader = TaskReader::new(caller, snapshot, job.into(), Selection::ALL, &[]).await?;
            Box::pin(reader.send(record_path(path), query.clone(), self)).await?;
        }
        Ok(())
    }
}

impl Sink for FirstFile {
    async fn begin_task(&mut self, _: FileRecord) -> Result<(), Error> {
        Ok(())
    }

    async fn put(&mut self, item: Item) -> Result<(), Error> {
        match item.kind {
            Kind::Absent | Kind::Directory => Ok(()),
            Kind::NotKept(omission, _) if omission.is_input() => Ok(()),
            _ => Err(Error::internal("the search has found a file")),
        }
    }

    async fn fail(&mut self, error: ReadError) -> Result<(), Error> {
        if error.kind != ErrorKind::Removed && error.message != NODE_REMOVED {
            return Err(error.into());
        }
        self.loss = Some(error.message);
        Ok(())
    }
}
