//! Names at the submission what would go wrong with the results of a job after its computing.
//!
//! A `keep_on` that cannot be written is refused, and so is an output that would mix the samples of
//! two sheets. The warnings are about what only the job's run can show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::files::staging::rows::braced_names;
use model::files::staging::{Location, Output, VolumePath};
use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use model::jobs::spec::JobSpec;
use model::projects::DEFAULT;
use model::store::FinishedJobQuery;
use model::users::{FileRoot, UserName};
use model::{JobId, State};
use notation::format::size;
use tokio::time::{Instant, timeout_at};

use crate::BackendError;
use crate::backend::files::{FileError, FileRef};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// The destinations of one submission that are examined, and how long that may take. Each node
/// tries them again before a start.
const DESTINATIONS_MAX: usize = 8;
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The entries of a folder that one request lists.
const PAGE_ENTRIES_MAX: u32 = 1_000;
/// The finished jobs among which an earlier step with the same sheet is searched.
const FINISHED_JOBS_MAX: usize = 200;
/// From this share on, the quota for kept results counts as full.
const FULL_PERCENT: u64 = 95;
/// Stands for a file whose name is not known yet.
const ANY_NAME: &str = "file";
const TASK: &str = "{task}";
/// The characters that begin a placeholder or a wildcard.
const VARIABLE: [char; 4] = ['{', '*', '?', '['];
const ALTERNATIVE: &str =
    "--keep PATH --keep-on VOLUME/PATH gives each job and sample its own folder";

/// Where an output with `{task}` writes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The volume or the server, and all that precedes `{task}`.
    start: String,
    /// All that follows it.
    end: String,
}

/// The jobs that write to each place; `None` stands for a job of this submission.
type Writers<'a> = BTreeMap<Place, (Option<JobId>, &'a JobSpec)>;

/// The checks of one submission.
struct Checks<'a> {
    caller: &'a Caller,
    owner: &'a UserName,
    state: &'a State,
    deadline: Instant,
    examined: BTreeSet<String>,
    /// The owner's unfinished jobs, once an output needs them.
    active: Option<Writers<'a>>,
    /// The jobs of this submission that were checked.
    submitted: Writers<'a>,
    /// The starts of the places of other users' unfinished jobs, once an output needs them.
    foreign: Option<BTreeSet<String>>,
    /// The owner's latest finished jobs, once an output needs them.
    finished: Option<Vec<FinishedJob>>,
    warnings: Vec<String>,
}

impl Caller {
    /// Refuses a `keep_on` that cannot be written, and outputs that would mix samples. Returns
    /// warnings about other outputs and the quota.
    pub(crate) async fn check_destinations(
        &self,
        owner: &UserName,
        specs: &[JobSpec],
        prefix: fn(usize) -> String,
    ) -> Result<Vec<String>, Error> {
        let state = &self.service.state();
        let mut checks = Checks {
            caller: self,
            owner,
            state,
            deadline: Instant::now() + PROBE_TIMEOUT,
            examined: BTreeSet::new(),
            active: None,
            submitted: Writers::new(),
            foreign: None,
            finished: None,
            warnings: Vec::from_iter(quota_warning(state, owner, specs)),
        };
        for (position, spec) in specs.iter().enumerate() {
            let Some(staging) = &spec.staging else {
                continue;
            };
            if let Some(message) = Box::pin(checks.keep_on(spec)).await {
                let field = format!("{}keep_on", prefix(position));
                let hint =
                    "name a folder in which you may write; goctl files ls VOLUME: lists them";
                return Err(Error::invalid(field, message, hint));
            }
            for output in &staging.outputs {
                if let Some(message) = Box::pin(checks.samples(spec, output)).await {
                    let field = format!("{}outputs", prefix(position));
                    let hint = "write {row.COLUMN} in place of {task}, add {job} to the \
                                destination, or name a new folder";
                    return Err(Error::invalid(field, message, hint));
                }
                Box::pin(checks.output(spec, output)).await;
                tokio::task::consume_budget().await;
            }
            let places = places_by_task(spec).map(|place| (place, (None, spec)));
            checks.submitted.extend(places);
        }
        Ok(checks.warnings)
    }
}

impl Checks<'_> {
    /// Why the job cannot keep its results on its volume.
    async fn keep_on(&mut self, spec: &JobSpec) -> Option<String> {
        let destination = spec.keep_on()?.destination();
        if !self.is_new(&destination) {
            return None;
        }
        let file = format!("{destination}/{ANY_NAME}");
        let cause = self
            .obstacle(self.locate(spec, VolumePath::split(&file))?)
            .await?;
        Some(format!("{destination:.200}: {cause}"))
    }

    /// Why an output would mix the samples of two sheets.
    async fn samples(&mut self, spec: &JobSpec, output: &Output) -> Option<String> {
        let target = target(output);
        let lineage = spec.attachments().lineage();
        let is_part = lineage
            .planned
            .as_ref()
            .is_some_and(|planned| planned.part_number.is_some());
        // The tasks of a repair have the indices that they had before.
        if !is_by_index(spec, &target) || lineage.repairs.is_some() || is_part {
            return None;
        }
        let shown = shown(output);
        let cause = format!("{{task}} in {shown} is the number of a row");
        let place = Place::of(output)?;
        if let Some(writer) = self.other_writer(spec, &place) {
            let writer = match writer {
                Some(job) => format!("job {} still writes", job.0),
                None => "another of these jobs writes".into(),
            };
            return Some(format!(
                "{cause}, and {writer} there, so the samples could be mixed"
            ));
        }
        if self.foreign_places().contains(&place.start) {
            return Some(format!(
                "{cause}, and a job of another user still writes there, so the samples could be \
                 mixed"
            ));
        }
        match Box::pin(self.highest_index(spec, output, &target)).await {
            Some(Some(index)) if !replaces_in_place(spec, index) => {
                if spec.has_task(index) && Box::pin(self.follows_same_sheet(spec, &place)).await {
                    return None;
                }
                Some(format!(
                    "{cause}, and the folder has such files already, so the samples could be mixed"
                ))
            }
            Some(_) => None,
            None if self.warnings.len() >= DESTINATIONS_MAX => None,
            None => {
                let warning = format!(
                    "{cause}, and the cluster cannot tell whether another sheet has filled that \
                     folder; if so, this job mixes the samples there; {ALTERNATIVE}"
                );
                self.warnings.push(warning);
                None
            }
        }
    }

    /// A job that writes the same files, or files beside them for the rows of another sheet.
    fn other_writer(&mut self, spec: &JobSpec, place: &Place) -> Option<Option<JobId>> {
        let active = self.active.get_or_insert_with(|| {
            let mut active = Writers::new();
            for job in self.state.jobs().filter(|job| job.owner == *self.owner) {
                let writer = (Some(job.id), &*job.spec);
                active.extend(places_by_task(&job.spec).map(|place| (place, writer)));
            }
            active
        });
        let first = Place {
            start: place.start.clone(),
            end: String::new(),
        };
        for writers in [&*active, &self.submitted] {
            if let Some((job, _)) = writers.get(place) {
                return Some(*job);
            }
            // The writers with one start were checked against each other, so one stands for all.
            if let Some((other, (job, its_spec))) = writers.range(&first..).next()
                && other.start == place.start
                && !has_same_rows(spec, its_spec)
            {
                return Some(*job);
            }
        }
        None
    }

    /// Only places on volumes count, and only if the owner has the same folder under that name.
    fn foreign_places(&mut self) -> &BTreeSet<String> {
        let Checks { state, owner, .. } = *self;
        self.foreign.get_or_insert_with(|| {
            let mut starts = BTreeSet::new();
            for job in state.jobs().filter(|job| job.owner != *owner) {
                for place in places_by_task(&job.spec) {
                    let volume = VolumePath::split(&place.start).volume;
                    let writer = (&job.owner, job.spec.project.as_str());
                    if state.published_host_path(volume, writer, owner).is_some() {
                        starts.insert(place.start);
                    }
                }
            }
            starts
        })
    }

    /// True if the owner's last job that wrote beside this place has succeeded with the same rows.
    async fn follows_same_sheet(&mut self, spec: &JobSpec, place: &Place) -> bool {
        if self.finished.is_none() {
            let query = FinishedJobQuery {
                owner: Some(self.owner.clone()),
                limit: FINISHED_JOBS_MAX,
                ..FinishedJobQuery::default()
            };
            let page = self.caller.service.store().finished_jobs(query).await;
            self.finished = Some(page.map(|page| page.jobs).unwrap_or_default());
        }
        let mut finished = self.finished.iter().flatten();
        finished
            .find(|job| places_by_task(&job.spec).any(|other| other.start == place.start))
            .is_some_and(|job| job.outcome == Outcome::Succeeded && has_same_rows(spec, &job.spec))
    }

    /// The highest index in the names that are at the destination already, if there is any. The
    /// outer `None` stands for a destination that cannot be listed.
    async fn highest_index(
        &self,
        spec: &JobSpec,
        output: &Output,
        target: &str,
    ) -> Option<Option<u32>> {
        let Ok(Location::Volume(place)) = output.location() else {
            return None;
        };
        let (fixed, template) = split_at_variable(target);
        let path = &fixed.join("/");
        let folder = self.locate(spec, VolumePath { path, ..place })?;
        let files = self.caller.service.backend().files();
        let mut highest = None;
        let mut after = None;
        while Instant::now() < self.deadline {
            let listing = files.list(folder.clone(), after, PAGE_ENTRIES_MAX);
            let page = match timeout_at(self.deadline, listing).await {
                Ok(Ok(page)) => page,
                Ok(Err(BackendError::File(FileError::Missing, _))) => return Some(None),
                Ok(Err(_)) | Err(_) => break,
            };
            let names = page.entries.iter().map(|entry| &entry.name);
            let indices = names.filter_map(|name| index_in(name, template, |it| spec.has_task(it)));
            highest = highest.max(indices.max());
            if !page.more {
                return Some(highest);
            }
            after = page.entries.last().map(|entry| entry.name.clone());
        }
        highest.map(Some)
    }

    async fn output(&mut self, spec: &JobSpec, output: &Output) -> Option<()> {
        let Ok(Location::Volume(place)) = output.location() else {
            return None;
        };
        let shown = shown(output);
        if !self.is_new(&shown) {
            return None;
        }
        let target = target(output);
        let (fixed, _) = split_at_variable(&target);
        let path = &fixed.join("/");
        let mut file = self.locate(spec, VolumePath { path, ..place })?;
        let files = self.caller.service.backend().files();
        let listed = timeout_at(self.deadline, files.list(file.clone(), None, 1))
            .await
            .ok()?;
        let is_file = matches!(listed, Err(BackendError::File(FileError::NotDirectory, _)));
        if !is_file {
            file.path = [&fixed[..], &[ANY_NAME]].concat().join("/");
        }
        let has_files = is_file || listed.is_ok_and(|list| !list.entries.is_empty());
        if let Some(cause) = self.obstacle(file).await {
            self.warnings
                .push(format!("the output to {shown} is likely to fail: {cause}"));
        } else if has_files
            && !is_per_job(&target)
            && !is_by_index(spec, &target)
            && !self.continues_study(spec)
        {
            self.warnings.push(format!(
                "the output to {shown} replaces files of the same names there, and leaves all \
                 others, also those of an earlier run; {ALTERNATIVE}"
            ));
        }
        Some(())
    }

    /// The plan of a later run of a study decides which outputs are written again.
    fn continues_study(&self, spec: &JobSpec) -> bool {
        let step = spec.attachments().lineage().step.as_ref();
        step.is_some_and(|step| self.state.study(self.owner, &step.study).is_some())
    }

    fn is_new(&mut self, destination: &str) -> bool {
        self.examined.len() < DESTINATIONS_MAX && self.examined.insert(destination.into())
    }

    /// `None` if no node can be asked. A confined job must learn nothing about other volumes.
    fn locate(&self, spec: &JobSpec, place: VolumePath<'_>) -> Option<FileRef> {
        let Checks { state, owner, .. } = *self;
        let is_writable = state.volume(place.volume)?.writable;
        if self.caller.confined_job().is_some() || !is_writable {
            return None;
        }
        let project = if spec.project.is_empty() {
            DEFAULT
        } else {
            &spec.project
        };
        Some(FileRef {
            requester: self.caller.name().clone(),
            attempt: JobId(0).task().attempt(0),
            node: state.nodes_with_volume(place.volume).next()?.id,
            owner: owner.clone(),
            path: place.path.into(),
            root: FileRoot::Volume {
                host_path: state.published_host_path(place.volume, (owner, project), owner)?,
                ids: state.user(&owner.0)?.ids.clone(),
            },
            is_published: false,
        })
    }

    /// Why a file cannot be created. Trouble of the node is no reason.
    async fn obstacle(&self, file: FileRef) -> Option<String> {
        let probe = self.caller.service.backend().files().probe(file);
        match timeout_at(self.deadline, probe).await.ok()?.err()? {
            BackendError::File(
                FileError::Denied | FileError::NotDirectory | FileError::NotFile,
                cause,
            ) => Some(cause),
            _ => None,
        }
    }
}

impl Place {
    /// `None` for an output without `{task}`.
    fn of(output: &Output) -> Option<Place> {
        let target = target(output);
        let names = target.split('/').filter(|name| !matches!(*name, "" | "."));
        let container = output.location().ok()?.container();
        let whole = format!("{container}/{}", Vec::from_iter(names).join("/"));
        let (start, end) = whole.split_once(TASK)?;
        Some(Place {
            start: start.into(),
            end: end.into(),
        })
    }
}

/// The path of an output within its volume or on its server, with placeholders and wildcards.
fn target(output: &Output) -> String {
    let [path, name, pattern] = output.destination_parts();
    format!("{path}{name}/{pattern}")
}

fn places_by_task(spec: &JobSpec) -> impl Iterator<Item = Place> {
    let outputs = spec.staging.iter().flat_map(|staging| &staging.outputs);
    let by_index = outputs.filter(|output| !is_per_job(&target(output)));
    by_index.filter_map(Place::of)
}

fn has_same_rows(one: &JobSpec, other: &JobSpec) -> bool {
    let [own, others] = [one, other].map(|spec| spec.array.as_ref().map(|array| &array.entries));
    one.attachments().entries == other.attachments().entries && own == others
}

/// The destination without its query, which may be secret.
fn shown(output: &Output) -> String {
    let before_query = output.destination.split('?').next().unwrap_or_default();
    format!("{before_query:.200}")
}

/// The names of a path before the first one with a placeholder or a wildcard, and that one.
fn split_at_variable(target: &str) -> (Vec<&str>, &str) {
    let names = target.split('/').filter(|name| !name.is_empty());
    let variable = names.clone().find(|name| name.contains(VARIABLE));
    let fixed = names.take_while(|name| !name.contains(VARIABLE));
    (fixed.collect(), variable.unwrap_or_default())
}

/// The index of the task that may have written a name, such as 7 for `7.txt` and `{task}.txt`.
/// `7.bam` counts too if the job has a task 7, whose file would seem to belong to it. Where the
/// template does not tell, any name may be that of any task.
fn index_in(name: &str, template: &str, has_task: impl Fn(u32) -> bool) -> Option<u32> {
    let parts = template.split_once(TASK);
    let Some((prefix, suffix)) = parts.filter(|(prefix, _)| !prefix.contains(VARIABLE)) else {
        return Some(u32::MAX);
    };
    let rest = name.strip_prefix(prefix)?;
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digits).rev().find_map(|length| {
        let (index, end) = rest.split_at(length);
        let is_padded = index.len() > 1 && index.starts_with('0');
        let index = index.parse().ok()?;
        let fits = match suffix.split_once(VARIABLE) {
            Some((literal, _)) => end.starts_with(literal),
            None => end == suffix,
        };
        (fits || length == digits && !is_padded && has_task(index)).then_some(index)
    })
}

/// True for a rerun or a correction that has a task for each index up to `highest`, and whose
/// inherited tasks keep their indices. It leaves no file of another sample.
fn replaces_in_place(spec: &JobSpec, highest: u32) -> bool {
    let lineage = spec.attachments().lineage();
    let mut inherited = lineage.planned.iter().flat_map(|plan| &plan.inherited);
    lineage.rerun_of.is_some()
        && spec.has_task(highest)
        && inherited.all(|tasks| tasks.first == tasks.source.index)
}

fn is_per_job(target: &str) -> bool {
    braced_names(target).any(|name| name == "job")
}

/// True if tasks have samples, and their destinations depend on their places in the sheet. A column
/// beside the index, as in `{row.group}/{task}`, does not change that.
fn is_by_index(spec: &JobSpec, target: &str) -> bool {
    let has_samples = spec.attachments().entries.is_some()
        || spec.array.iter().any(|array| !array.entries.is_empty());
    has_samples && braced_names(target).any(|name| name == "task") && !is_per_job(target)
}

fn quota_warning(state: &State, owner: &UserName, specs: &[JobSpec]) -> Option<String> {
    let needs_quota = |spec: &&JobSpec| !spec.attachments().lineage().keep.is_empty();
    specs.iter().find(needs_quota)?;
    let used = state.kept_usage(owner).0;
    let quota = state.keep_quota().0;
    if used < quota / 100 * FULL_PERCENT {
        return None;
    }
    Some(format!(
        "only {} of your quota of {} for kept results and logs are left, and more will wait \
         on its nodes; make room with goctl keep --remove JOB",
        size(quota.saturating_sub(used)),
        size(quota)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_a_task_could_have_written_have_an_index() {
        for (name, template, index) in [
            ("7.txt", "{task}.txt", Some(7)),
            ("s12", "s{task}", Some(12)),
            ("3-a.out", "{task}-*.out", Some(3)),
            ("7.csv", "{task}.txt", Some(7)),
            ("12.csv", "{task}.txt", None),
            ("README", "{task}", None),
            ("2024_notes", "{task}", None),
            ("01_raw", "{task}", None),
            ("any", "*", Some(u32::MAX)),
        ] {
            let found = index_in(name, template, |index| index < 10);
            assert_eq!(found, index, "{name} {template}");
        }
    }
}
