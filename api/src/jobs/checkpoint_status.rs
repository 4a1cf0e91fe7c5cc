//! Converts the checkpoints of a job.

use api_types::files::checkpoint::{Checkpoint, Checkpoints};
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{JobRef, State};

use crate::convert::time;

/// `None` if there is nothing to tell.
pub(super) fn to_api(
    state: &State,
    owner: &UserName,
    id: JobRef,
    spec: &JobSpec,
) -> Option<Checkpoints> {
    let mut all = Checkpoints {
        resumes: spec.checkpoint()?.resumes.map(|job| job.0),
        ..Checkpoints::default()
    };
    let records = match id.task {
        Some(index) => Vec::from_iter(state.task_checkpoints(owner, id.job.task_at(index))),
        None => state
            .job_checkpoints(owner, id.job)
            .map(|(_, record)| record)
            .collect(),
    };
    for record in records {
        let stored = state.stored_checkpoints(owner, record);
        all.tasks += u64::from(stored.current.is_some());
        for one in stored.current.iter().chain(&stored.clean) {
            all.size_bytes = all.size_bytes.saturating_add(one.archive.bytes);
            all.expires_at = state.checkpoint_expiry(record).map(time);
            if id.task.is_some() || spec.array.is_none() {
                let keep_on = if one.archive.is_on_volume {
                    spec.keep_on()
                } else {
                    None
                };
                all.items.push(Checkpoint {
                    attempt: one.writer.attempt.to_string(),
                    state: one.end.as_str().into(),
                    size_bytes: one.archive.bytes,
                    file: keep_on.map(|keep_on| stored.place(keep_on, one.writer)),
                });
            }
        }
        all.loss = all.loss.or(stored.loss);
    }
    (all != Checkpoints::default()).then_some(all)
}
