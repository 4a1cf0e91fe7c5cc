//! Checks how a submitted job refers to earlier ones: as their rerun, or through their results.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use api_types::files::sheet::SheetFormat;
use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::JobRequest;
use model::files::image_pin::ImagePin;
use model::files::lineage::{Lineage, RESULT_INPUTS_MAX, ResultInput, ResultTasks};
use model::files::upload::Digest;
use model::jobs::confinement::refusal;
use model::jobs::image::normalize;
use model::jobs::spec::JobSpec;
use model::limits::PATH_BYTES_MAX;
use model::{Credential, JobId, JobRef};
use notation::sheet::formats::{self, SheetFile};

use super::image_ids;
use super::record::{JobRecord, task_not_found};
use super::script_digests::{digest_after, parse_digest};
use crate::files::consumers::own_sample;
use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

const FIELD: &str = "results_of";
const FORMAT_FIELD: &str = "sheet_format";
/// Results that all jobs of one submission take.
const SUBMITTED_INPUTS_MAX: usize = 30_000;

impl Caller {
    /// Adds the parameters of a submission to its job, once the cluster can store them. Returns a
    /// warning if a rerun has read its file in another way.
    pub(super) async fn add_lineage(
        &self,
        spec: &mut JobSpec,
        query: SubmitQuery,
    ) -> Result<Option<String>, Error> {
        if query == SubmitQuery::default() {
            return Ok(None);
        }
        let format = query.sheet_format.as_deref().map(parse_format);
        let format = format.transpose()?;
        let mut warning = None;
        let is_name = |name: &String| name.len() <= PATH_BYTES_MAX;
        let digest = query.script_sha256.as_deref();
        let digest = digest.map(|text| parse_digest("script_sha256", text));
        let mut own = Lineage {
            sheet: query.sheet.filter(is_name),
            sheet_format: format.as_ref().map(formats::to_text),
            script: query.script.filter(is_name),
            script_digest: digest.transpose()?,
            folder: query.folder.filter(is_name),
            ..spec.attachments().lineage().clone()
        };
        if let Some(id) = query.rerun_of.map(JobId) {
            let snapshot = self.service.linearizable_snapshot().await?;
            let earlier = self.find_job(&snapshot, id.into()).await?;
            crate::study::checks::refuse_repetition(
                &snapshot.data,
                self.name(),
                id,
                earlier.spec(),
            )?;
            if query.exact == Some(true) {
                spec.images_mut().pins = self.exact_images(&snapshot, (id, &earlier), spec).await?;
            }
            if earlier.owner() == self.name() && !earlier.shows_only_status {
                let old = earlier.spec().attachments().lineage();
                let is_alike = earlier.array().is_some() == spec.array.is_some();
                own.rerun_of = old.rerun_of.or(Some(id));
                own.repairs = (query.repair == Some(true) && is_alike).then_some(id);
                let file = SheetFile {
                    format: format.as_ref(),
                    columns: &spec.attachments().columns,
                };
                warning = warning_of_format(id, earlier.spec(), file);
                own.sheet = own.sheet.or(old.sheet.clone());
                if have_equal_rows(earlier.spec(), spec) {
                    own.sheet_format = own.sheet_format.or(old.sheet_format.clone());
                }
                own.script_digest = digest_after(earlier.spec(), spec, &own);
                own.script = own.script.or(old.script.clone());
                own.batch_file.clone_from(&old.batch_file);
                if earlier.spec().attachments().files == spec.attachments().files {
                    own.folder = own.folder.or(old.folder.clone());
                }
            }
        } else if query.exact == Some(true) {
            return Err(Error::invalid(
                "exact",
                "needs `rerun_of`",
                "name the earlier job",
            ));
        }
        if own != *Lineage::NONE {
            Arc::make_mut(spec.attachments.get_or_insert_default()).lineage = Some(own.into());
        }
        Ok(warning)
    }

    /// The images with which the tasks of a rerun have run before.
    async fn exact_images(
        &self,
        snapshot: &Snapshot,
        (id, earlier): (JobId, &JobRecord<'_>),
        spec: &JobSpec,
    ) -> Result<BTreeMap<String, ImagePin>, Error> {
        let refused = |cause: &str| {
            Error::conflict(
                format!("job {id} cannot run again exactly: {cause}"),
                "rerun it without --exact",
            )
        };
        if earlier.owner() != self.name() || earlier.shows_only_status {
            return Err(refused("it is not yours"));
        }
        let pins = &earlier.spec().images().pins;
        if spec
            .references()
            .all(|name| pins.contains_key(&normalize(name)))
        {
            let mut pins = pins.clone();
            pins.retain(|name, _| spec.references().any(|own| normalize(own) == *name));
            pins.values_mut()
                .for_each(|pin| pin.is_earlier_copy = false);
            return Ok(pins);
        }
        // A job of an earlier release has only the IDs in its attempts.
        if earlier.spec().image != normalize(&spec.image)
            || spec.step_images().any(|image| *image != spec.image)
        {
            return Err(refused("the new job or its init steps name another image"));
        }
        let _permit = self.permit(&self.service.admission.task_reads)?;
        let mut ids = image_ids::used_by(self, snapshot, id.into(), None).await?;
        if let Some(array) = spec.array.as_ref().filter(|_| ids.len() > 1) {
            ids = image_ids::used_by(self, snapshot, id.into(), Some(&array.tasks().to_string()))
                .await?;
        }
        match ids.len() {
            0 if !spec.image.is_empty() => {
                Err(refused("it has never started, so its image is not known"))
            }
            0 | 1 => Ok(BTreeMap::from_iter(ids.pop().map(|id| {
                (
                    normalize(&spec.image),
                    ImagePin {
                        id: Digest::parse(&id),
                        ..ImagePin::default()
                    },
                )
            }))),
            2.. => Err(refused("its tasks have run with different images")
                .with_hint("rerun single tasks, or omit --exact")),
        }
    }

    /// A job of the caller, or for an administrator any job, with its original, all repairs, and
    /// the jobs from which these inherit.
    pub(crate) async fn own_results<'a>(
        &self,
        snapshot: &'a Snapshot,
        id: JobRef,
        verb: &str,
    ) -> Result<BTreeMap<JobId, JobRecord<'a>>, Error> {
        let named = self.find_results(snapshot, id).await?;
        let holder = snapshot.data.holder_of(named.owner(), id.job);
        if holder != self.name() && !self.has_role(model::users::Role::Admin) {
            return Err(Error::forbidden(
                format!("only {holder} can {verb} job {}", id.job),
                "ask its owner or an administrator",
            ));
        }
        if id.task.is_some() {
            return Err(Error::invalid(
                "id",
                format!("you can {verb} only a whole job"),
                "name the job without a task",
            ));
        }
        if snapshot.data.has_forgotten_repairs(id.job) {
            return Err(Error::conflict(
                "the job is so old that its repairs are forgotten",
                "run it again",
            ));
        }
        let mut records = BTreeMap::new();
        let mut jobs = BTreeSet::new();
        for job in snapshot.data.result_sources(id.job, None) {
            jobs.extend(snapshot.data.inherited_jobs(job).chain([job]));
        }
        for job in jobs {
            let is_inherited = snapshot.data.original_of(job) != snapshot.data.original_of(id.job);
            let record = match self.find_results(snapshot, job.into()).await {
                // Its results are gone, and those of the other tasks are still wanted.
                Err(error) if is_inherited && error.code == Code::Purged => continue,
                found => found?,
            };
            records.extend((!record.shows_only_status).then_some((job, record)));
        }
        Ok(records)
    }

    /// Fails unless the caller may read the results that these jobs take, and their tasks exist.
    pub(crate) async fn check_producers(&self, specs: &[JobSpec]) -> Result<(), Error> {
        let inputs = specs
            .iter()
            .flat_map(|spec| &spec.attachments().lineage().inputs);
        let count = inputs.clone().count();
        if count == 0 {
            return Ok(());
        }
        self.require_reading()?;
        let mut by_job = BTreeMap::<_, Vec<&ResultInput>>::new();
        for (job, input) in inputs.filter_map(|input| Some((input.producer()?, input))) {
            by_job.entry(job).or_default().push(input);
        }
        if count > SUBMITTED_INPUTS_MAX || by_job.len() > RESULT_INPUTS_MAX {
            let message =
                format!("more than {SUBMITTED_INPUTS_MAX} results or {RESULT_INPUTS_MAX} jobs");
            return Err(Error::invalid(FIELD, message, "split the submission"));
        }
        let snapshot = self.service.linearizable_snapshot().await?;
        for (named, inputs) in by_job {
            self.find_results(&snapshot, named.into())
                .await
                .map_err(|error| error.with_field(FIELD))?;
            let id = snapshot.data.original_of(named);
            let job = self.find_results(&snapshot, id.into()).await?;
            if job.shows_only_status {
                Box::pin(self.check_given_results(&snapshot, id, &inputs)).await?;
            }
            for input in inputs {
                match (&input.tasks, &job.spec().array) {
                    (ResultTasks::One(index), Some(array)) if !array.tasks().contains(*index) => {
                        return Err(task_not_found(id.task_at(*index)).with_field(FIELD));
                    }
                    (ResultTasks::One(_) | ResultTasks::Own | ResultTasks::Group(_), None) => {
                        return Err(Error::invalid(
                            FIELD,
                            format!("job {id} is no array"),
                            "name it without a task",
                        ));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Fails unless the calling job has itself taken these results of `producer`.
    async fn check_given_results(
        &self,
        snapshot: &Snapshot,
        producer: JobId,
        wanted: &[&ResultInput],
    ) -> Result<(), Error> {
        let Credential::Attempt(own) = self.credential else {
            return Ok(());
        };
        let task = own.attempt.task;
        let inputs = match snapshot.data.job(task.job) {
            Some(job) => job.spec.attachments().lineage().inputs.as_slice(),
            None => &[],
        };
        let mut own_index = None;
        let mut given = BTreeSet::new();
        for input in inputs {
            if input.producer() != Some(producer) {
                continue;
            }
            if input.tasks == ResultTasks::Own && own_index.is_none() {
                let owner = Caller::on_behalf_of(&self.service, self.name())?;
                let sources = snapshot.data.result_sources(producer, Some(task.job));
                own_index = Some(own_sample::index_of(&owner, snapshot, task, &sources).await?);
            }
            let index = match input.tasks {
                ResultTasks::All => None,
                ResultTasks::One(index) => Some(index),
                ResultTasks::Own => own_index,
                ResultTasks::Group(_) => continue,
            };
            given.insert((index, input.path.as_str()));
        }
        match wanted.iter().find(|input| !is_among(input, &given)) {
            Some(input) => Err(Error::forbidden(
                refusal(task.job, &format!("the results {:.100}", input.to_string())),
                "submit the calling job with the same --results-of, or with --full-api",
            )),
            None => Ok(()),
        }
    }
}

/// True if a result lies in one of these paths. Each is that of one task, or else of all.
fn is_among(input: &ResultInput, given: &BTreeSet<(Option<u32>, &str)>) -> bool {
    let index = match input.tasks {
        ResultTasks::One(index) => Some(index),
        // The sheet of the new job may select any task.
        ResultTasks::All | ResultTasks::Own | ResultTasks::Group(_) => None,
    };
    let path = input.path.as_str();
    let folders = path.match_indices('/').map(|(end, _)| &path[..end]);
    folders
        .chain([path])
        .any(|top| given.contains(&(None, top)) || given.contains(&(index, top)))
}

/// Replaces the names of earlier jobs of a batch by their positions. A number is always an ID.
pub(crate) fn resolve_names(jobs: &mut [JobRequest]) -> Result<(), Error> {
    if jobs.iter().all(|job| job.results_of.is_empty()) {
        return Ok(());
    }
    // `None` if a name occurs several times.
    let mut positions = HashMap::<String, Option<usize>>::new();
    for (own, job) in jobs.iter_mut().enumerate() {
        for text in &mut job.results_of {
            let Some((source, _)) = text
                .split_once(':')
                .filter(|_| text.parse::<ResultInput>().is_err())
            else {
                continue;
            };
            // The name of a column can have underscores too.
            let name = match source.rsplit_once("_{").or(source.rsplit_once('_')) {
                Some((name, _)) if !positions.contains_key(source) => name,
                Some(_) | None => source,
            };
            let Some(Some(position)) = positions.get(name) else {
                let message =
                    format!("`{source:.80}` is not the name of exactly one job before this one");
                return Err(Error::invalid(
                    format!("jobs[{own}].{FIELD}"),
                    message,
                    "give that job a `name` of its own",
                ));
            };
            *text = format!("@{position}{}", &text[name.len()..]);
        }
        if let Some(name) = job.name.clone() {
            positions
                .entry(name)
                .and_modify(|known| *known = None)
                .or_insert(Some(own));
        }
    }
    Ok(())
}

fn parse_format(text: &str) -> Result<SheetFormat, Error> {
    let format = serde_json::from_str(text).map_err(|error| {
        let hint = r#"use JSON such as {"kind": "lines"}"#;
        Error::invalid(FORMAT_FIELD, format!("{:.200}", error.to_string()), hint)
    })?;
    check_format(&format)?;
    Ok(format)
}

/// Fails if a job cannot record a format.
pub(crate) fn check_format(format: &SheetFormat) -> Result<(), Error> {
    if formats::to_text(format).len() > PATH_BYTES_MAX {
        let message = format!("is longer than {PATH_BYTES_MAX} bytes");
        return Err(Error::invalid(FORMAT_FIELD, message, "shorten its options"));
    }
    formats::check(format).map_err(|error| {
        Error::invalid(FORMAT_FIELD, error.message, error.hint.unwrap_or_default())
    })
}

fn have_equal_rows(one: &JobSpec, other: &JobSpec) -> bool {
    let inline = one.array.as_ref().map(|array| &array.entries);
    let other_inline = other.array.as_ref().map(|array| &array.entries);
    inline == other_inline
        && one.attachments().entries == other.attachments().entries
        && one.attachments().columns == other.attachments().columns
}

/// Earlier releases have accepted a rerun with any format, so it is not refused.
fn warning_of_format(id: JobId, earlier: &JobSpec, new: SheetFile<'_>) -> Option<String> {
    let attachments = earlier.attachments();
    if earlier.array.as_ref()?.entries.is_empty() && attachments.entries.is_none() {
        return None;
    }
    let format = formats::parse(attachments.lineage().sheet_format.as_deref());
    let old = SheetFile {
        format: format.as_ref(),
        columns: &attachments.columns,
    };
    formats::mismatch(id.0, old, new).map(|mismatch| mismatch.to_string())
}
