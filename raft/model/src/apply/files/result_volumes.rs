//! Sends consumers to the nodes that have the volumes of their producers (ADR 67).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::id::JobId;
use crate::jobs::spec::JobSpec;
use crate::limits::JOB_VOLUMES_MAX;
use crate::state::State;
use crate::users::UserName;

impl State {
    /// Sets the volumes on which new jobs read results. A job that may not use a volume, or fits no
    /// node with it, gets copies through a head instead.
    pub(super) fn resolve_result_volumes(&self, by: &UserName, specs: &mut [JobSpec]) {
        let mut by_step = BTreeMap::new();
        for (id, spec) in (self.meta.next_job..).zip(specs) {
            let lineage = spec.attachments().lineage();
            let mut wanted = BTreeSet::new();
            for producer in lineage.producers() {
                let of_step = by_step.entry(producer);
                wanted.extend(
                    of_step
                        .or_insert_with(|| self.volumes_of_step(producer))
                        .clone(),
                );
            }
            if let Some(keep_on) = spec.keep_on() {
                let step = lineage.repairs.unwrap_or(JobId(id));
                let own = by_step
                    .entry(step)
                    .or_insert_with(|| self.volumes_of_step(step));
                own.insert(keep_on.volume.clone());
                own.extend(self.volumes_of_jobs(lineage.source_jobs()));
            }
            wanted.retain(|name| self.volume_access(by, spec, name).is_ok());
            if wanted.is_empty() {
                continue;
            }
            set_volumes(spec, wanted.into_iter().take(JOB_VOLUMES_MAX).collect());
            let resources = spec.least_resources();
            if self
                .nodes()
                .all(|node| node.mismatch(spec, &resources).is_some())
            {
                set_volumes(spec, Vec::new());
            }
        }
    }

    /// The volumes with results of a job, of its repairs, and of the jobs from which they inherit.
    pub fn volumes_of_step(&self, step: JobId) -> BTreeSet<String> {
        let sources = self.result_sources(step, None).into_iter();
        self.volumes_of_jobs(sources.flat_map(|job| self.inherited_jobs(job).chain([job])))
    }

    fn volumes_of_jobs(&self, jobs: impl IntoIterator<Item = JobId>) -> BTreeSet<String> {
        jobs.into_iter()
            .filter_map(|job| self.kept_job(job)?.request.on_volume.as_ref())
            .map(|keep_on| keep_on.volume.clone())
            .collect()
    }
}

fn set_volumes(spec: &mut JobSpec, volumes: Vec<String>) {
    if let Some(attachments) = &mut spec.attachments
        && let Some(lineage) = &mut Arc::make_mut(attachments).lineage
    {
        lineage.volumes = volumes;
    }
}
