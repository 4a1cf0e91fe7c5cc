//! Reads and indexes the rows of jobs, which are in their specs or in uploads.

use std::sync::Arc;

use corrections::sheet_index::{SheetBuilder, SheetIndex, SheetKey};
use model::files::upload::entries_in;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobId, row};

use crate::jobs::tasks::UPLOAD_AGAIN;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};
use crate::service::{Service, Snapshot};

/// The rows of a spec.
#[derive(Clone, Copy)]
pub(crate) struct Rows<'a> {
    pub(crate) service: &'a Service,
    pub(crate) owner: &'a UserName,
    /// The job that has this spec, if it was submitted.
    pub(crate) job: Option<JobId>,
    pub(crate) spec: &'a JobSpec,
}

impl Rows<'_> {
    /// Passes each row to `visit`, in order. Returns false if their upload has expired.
    pub(crate) async fn visit(
        self,
        mut visit: impl FnMut(&str) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let mut parts = Arc::default();
        if let Some(id) = self.spec.attachments().entries {
            match self.service.state().uploads().get(self.owner, id) {
                Some(upload) if upload.is_complete => parts = upload.parts.clone(),
                Some(_) | None => return Ok(false),
            }
        }
        for row in self.spec.array.iter().flat_map(|array| &array.entries) {
            visit(row)?;
            tokio::task::consume_budget().await;
        }
        for part in parts.iter() {
            let uploads = self.service.backend().uploads();
            let content = uploads.read(self.owner.clone(), part.blob).await;
            let content = content.unwrap_or_default();
            if entries_in(&content).count() != part.entries as usize {
                let message = "a sheet cannot be read";
                return Err(Error::new(Code::NodeUnreachable, message, UPLOAD_AGAIN));
            }
            for row in entries_in(&content) {
                visit(row)?;
                tokio::task::consume_budget().await;
            }
        }
        Ok(true)
    }

    /// `None` if their upload has expired.
    pub(crate) async fn index(self) -> Result<Option<Arc<SheetIndex>>, Error> {
        let builder = SheetBuilder::new(&self.spec.attachments().columns);
        self.build(self.key(), builder).await
    }

    /// An index whose samples are the values of a column. `None` also if there is no such column.
    pub(crate) async fn index_by(self, column: &str) -> Result<Option<Arc<SheetIndex>>, Error> {
        let Some(builder) = SheetBuilder::by_column(&self.spec.attachments().columns, column)
        else {
            return Ok(None);
        };
        let key = self
            .key()
            .map(|key| SheetKey::Column(key.into(), column.into()));
        self.build(key, builder).await
    }

    /// The steps of a study often have one uploaded sheet, which is then indexed once.
    pub(crate) fn key(self) -> Option<SheetKey> {
        let given = self.spec.attachments();
        match given.entries {
            Some(upload) => Some(SheetKey::Upload(upload, given.columns.clone())),
            None => self.job.map(SheetKey::Job),
        }
    }

    async fn build(
        self,
        key: Option<SheetKey>,
        mut builder: SheetBuilder,
    ) -> Result<Option<Arc<SheetIndex>>, Error> {
        // The cache has the sheets of all users, so the owner must still have this upload.
        let state = self.service.state();
        let is_there = self.spec.attachments().entries.is_none_or(|id| {
            let upload = state.uploads().get(self.owner, id);
            upload.is_some_and(|upload| upload.is_complete)
        });
        if !is_there {
            return Ok(None);
        }
        if let Some(known) = key.as_ref().and_then(|key| self.service.sheets.get(key)) {
            return Ok(Some(known));
        }
        let push = |row: &str| {
            builder.push(row);
            Ok(())
        };
        if !self.visit(push).await? {
            return Ok(None);
        }
        let sheet = builder.finish();
        if let Some(key) = key {
            self.service.sheets.insert(key, sheet.clone());
        }
        Ok(Some(sheet))
    }
}

/// The rows of a job that the caller may read.
pub(crate) async fn sheet(
    caller: &Caller,
    snapshot: &Snapshot,
    job: JobId,
) -> Result<Arc<SheetIndex>, Error> {
    if let Some(known) = caller.service.sheets.get(&SheetKey::Job(job)) {
        return Ok(known);
    }
    let record = caller.find_results(snapshot, job.into()).await?;
    let rows = Rows {
        service: &caller.service,
        owner: record.owner(),
        job: Some(job),
        spec: record.spec(),
    };
    rows.index().await?.ok_or_else(|| expired(job))
}

/// The same by the values of a column. A guest knows only the column with the samples.
pub(crate) async fn of_column(
    caller: &Caller,
    snapshot: &Snapshot,
    job: JobId,
    column: &str,
) -> Result<Arc<SheetIndex>, Error> {
    let record = caller.find_results(snapshot, job.into()).await?;
    let columns = &record.spec().attachments().columns;
    let position = columns.iter().position(|name| name == column);
    let is_hidden = record.shows_only_status
        || record.is_for_guest && position != Some(row::sample_column(columns));
    if position.is_none() || is_hidden {
        return Err(Error::conflict(
            format!("job {job} has no column {column:.80} that you can see"),
            "name a column that both sheets have",
        ));
    }
    let rows = Rows {
        service: &caller.service,
        owner: record.owner(),
        job: Some(job),
        spec: record.spec(),
    };
    rows.index_by(column).await?.ok_or_else(|| expired(job))
}

fn expired(job: JobId) -> Error {
    let message = format!("the sheet of job {job} has expired");
    Error::new(Code::NotFound, message, UPLOAD_AGAIN)
}
