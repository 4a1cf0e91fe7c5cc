//! Reads a run from its jobs: the last correction of each step.

use api_types::analyses::{Access, Form, SampleTable};
use model::row::SEPARATOR;
use model::{JobId, JobRef};
use results::analysis::{SAMPLES_MAX, StepMark, offer};

use crate::files::uploads::job_rows::Rows;
use crate::jobs::record::JobRecord;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The size of the rows that one request reads.
const TABLE_BYTES_MAX: usize = 64 << 20;

/// A run that the caller may see.
pub(super) struct RunRecord<'a> {
    pub(super) id: JobId,
    pub(super) form: Form,
    pub(super) access: Access,
    pub(super) submitted_at: model::Timestamp,
    /// Never empty.
    pub(super) steps: Vec<StepRecord<'a>>,
}

pub(super) struct StepRecord<'a> {
    /// Its last correction.
    pub(super) id: JobId,
    pub(super) record: JobRecord<'a>,
    /// That of its first job.
    pub(super) mark: StepMark,
}

impl<'a> RunRecord<'a> {
    pub(super) async fn read(
        caller: &Caller,
        snapshot: &'a Snapshot,
        id: JobRef,
    ) -> Result<RunRecord<'a>, Error> {
        let unknown = || Error::not_found(format!("run {id}")).with_hint("see your results");
        let not_found = |error: Error| match error.code {
            Code::NotFound | Code::Forbidden => unknown(),
            _ => error,
        };
        let first = caller.find_job(snapshot, id).await.map_err(not_found)?;
        let is_original = first.spec().attachments().lineage().rerun_of.is_none();
        let mark = StepMark::read(&first.spec().annotations);
        let mark = mark.filter(|mark| mark.step == 0 && is_original && id.task.is_none());
        let mut mark = mark.ok_or_else(unknown)?;
        let (form, access) = *mark.shown.take().ok_or_else(unknown)?;
        offer::check_form(&form).map_err(|_| unknown())?;
        let mut steps = Vec::new();
        for step in 0..mark.step_count {
            let original = JobId(id.job.0.saturating_add(step.into()));
            let found = caller.find_job(snapshot, original.into()).await;
            let mut record = found.map_err(not_found)?;
            let own = StepMark::read(&record.spec().annotations);
            let own = own.filter(|own| mark.fits(own, step) && record.owner() == first.owner());
            let own = own.ok_or_else(unknown)?;
            let newest = snapshot.data.newest_version_of(original);
            if newest != original {
                record = caller.find_job(snapshot, newest.into()).await?;
            }
            steps.push(StepRecord {
                id: newest,
                record,
                mark: own,
            });
        }
        Ok(RunRecord {
            id: id.job,
            form,
            access,
            submitted_at: first.submitted_at(),
            steps,
        })
    }

    /// The step that writes the report.
    pub(super) fn last(&self) -> &StepRecord<'a> {
        &self.steps[self.steps.len() - 1]
    }

    /// Changes with each correction, so that an earlier form cannot undo one.
    pub(super) fn form_version(&self) -> String {
        let newest = self.steps.iter().map(|step| step.id).max();
        format!("{}.{}", self.last().mark.version, newest.unwrap_or(self.id))
    }

    /// The first step that runs for each sample.
    pub(super) fn with_samples(&self) -> Option<&StepRecord<'a>> {
        self.steps.iter().find(|step| step.mark.each_sample)
    }

    /// Fails unless it is a run of the caller.
    pub(super) fn require_own(&self, caller: &Caller) -> Result<(), Error> {
        let owner = self.last().record.owner();
        if owner == caller.name() {
            return Ok(());
        }
        let detail = format!("only {owner} can change run {}", self.id);
        Err(Error::forbidden(detail, "start a run of your own"))
    }
}

impl StepRecord<'_> {
    /// Its rows, with all columns.
    pub(super) async fn table(&self, caller: &Caller) -> Result<SampleTable, Error> {
        let mut rows = Vec::new();
        let add = |row: &str| rows.push(row.split(SEPARATOR).map(String::from).collect());
        self.visit_rows(caller, add).await?;
        let columns = self.record.spec().attachments().columns.clone();
        Ok(SampleTable { columns, rows })
    }

    /// The sample of each task.
    pub(super) async fn samples(&self, caller: &Caller) -> Result<Vec<String>, Error> {
        let column = model::row::sample_column(&self.record.spec().attachments().columns);
        let mut samples = Vec::new();
        let add = |row: &str| {
            let sample = row.split(SEPARATOR).nth(column).unwrap_or_default();
            samples.push(sample.to_owned());
        };
        self.visit_rows(caller, add).await?;
        Ok(samples)
    }

    async fn visit_rows(&self, caller: &Caller, mut visit: impl FnMut(&str)) -> Result<(), Error> {
        let rows = Rows {
            service: &caller.service,
            owner: self.record.owner(),
            job: Some(self.id),
            spec: self.record.spec(),
        };
        let mut count = 0;
        let mut bytes = 0;
        let limited = |row: &str| {
            count += 1;
            bytes += row.len() + row.matches(SEPARATOR).count() * size_of::<String>();
            if count > SAMPLES_MAX || bytes > TABLE_BYTES_MAX {
                let detail = format!("job {} has more samples than a run can", self.id);
                return Err(Error::conflict(detail, "open that job"));
            }
            visit(row);
            Ok(())
        };
        if rows.visit(limited).await? {
            return Ok(());
        }
        let detail = format!("the samples of job {} have expired", self.id);
        Err(Error::conflict(detail, "start a new run"))
    }
}
