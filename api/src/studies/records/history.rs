//! Reads the earlier versions of steps that lack samples, and of their producers.

use std::collections::BTreeSet;

use model::JobId;
use model::files::lineage::RERUNS_MAX;

use super::{JOBS_MAX, Records, Sheets, TASKS_MAX};
use crate::service::error::{Code, Error};

/// The versions of a step that are read, besides the first.
const VERSIONS_MAX: usize = 100;

/// Reads versions within the limits of a second study.
struct History<'a> {
    records: Records<'a>,
    sheets: Sheets,
    tasks: u64,
    has_reached_limit: bool,
}

impl Records<'_> {
    /// Fills the history of the study, and records of which steps it is incomplete.
    /// Call it after [`Records::add_sheets`].
    pub(in crate::studies) async fn add_history(&mut self) -> Result<(), Error> {
        let mut firsts = Vec::new();
        let mut later = Vec::new();
        for step in self.study.steps_in_need_of_history() {
            let family = self.study.jobs[&step].family();
            let (versions, last_omitted) = self.versions_between(family, step);
            if let Some(version) = last_omitted {
                self.mark_unread(family, version);
            }
            firsts.push((family, family));
            later.extend(versions.into_iter().map(|version| (family, version)));
        }
        let mut history = History {
            records: Records::new(&self.caller, self.snapshot),
            sheets: Sheets::default(),
            tasks: 0,
            has_reached_limit: false,
        };
        history.records.columns.clone_from(&self.columns);
        for (family, version) in [firsts, later].concat() {
            let Some(ids) = history.read(version).await? else {
                self.mark_unread(family, version);
                continue;
            };
            for id in ids {
                let job = history.records.study.jobs[&id].clone();
                self.study.history.insert(id, job);
            }
        }
        Ok(())
    }

    fn mark_unread(&mut self, family: JobId, version: JobId) {
        let last = self.study.last_unread.entry(family).or_default();
        *last = version.max(*last);
    }

    /// The last reruns and corrections of `first` before `step`, the newest first, and an id that
    /// no omitted one exceeds.
    fn versions_between(&self, first: JobId, step: JobId) -> (Vec<JobId>, Option<JobId>) {
        let state = &self.snapshot.data;
        let reruns = state
            .own_relatives(first)
            .map_or(&[][..], |own| &own.reruns);
        let correction = |job: &JobId| state.own_relatives(*job)?.corrected_by;
        let runs = [first].into_iter().chain(reruns.iter().copied());
        let all = runs.flat_map(|run| std::iter::successors(Some(run), correction));
        let mut versions = BTreeSet::from_iter(all.take(JOBS_MAX));
        let mut omitted = None;
        if versions.len() >= JOBS_MAX || !versions.contains(&step) {
            // The state has forgotten the run that this step corrects.
            omitted = Some(step);
        } else if reruns.len() >= RERUNS_MAX {
            omitted = reruns.first().copied();
        }
        versions.retain(|version| first < *version && *version < step);
        let mut newest_first = versions.into_iter().rev();
        let last = Vec::from_iter(newest_first.by_ref().take(VERSIONS_MAX));
        (last, omitted.max(newest_first.next()))
    }
}

impl History<'_> {
    /// Reads a job and the producers of its samples, and returns their ids. `None` if one of them
    /// or its sheet is gone, hidden or beyond the limits.
    async fn read(&mut self, version: JobId) -> Result<Option<Vec<JobId>>, Error> {
        if !self.add(version).await? {
            return Ok(None);
        }
        let mut ids = Vec::from_iter(self.records.study.jobs[&version].producers_of_samples());
        for producer in &ids {
            if !self.add(*producer).await? {
                return Ok(None);
            }
        }
        ids.push(version);
        Ok(Some(ids))
    }

    /// True if it has read a job with its rows.
    async fn add(&mut self, id: JobId) -> Result<bool, Error> {
        if self.has_reached_limit {
            return Ok(false);
        }
        let mut outcome = self.records.add(id).await.map(drop);
        if outcome.is_ok() {
            outcome = self.records.add_sheet(id, &mut self.sheets).await;
        }
        let job = self.records.study.jobs.get(&id);
        self.tasks += job.map_or(0, |job| job.tasks.len());
        self.has_reached_limit = match outcome {
            Ok(()) => self.tasks > TASKS_MAX,
            Err(error) if error.code == Code::Conflict => true,
            Err(error) => return Err(error),
        };
        Ok(!self.has_reached_limit && job.is_some_and(|job| job.sheet.index.is_some()))
    }
}
