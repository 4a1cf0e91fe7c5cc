//! Tells users how much of a kept job is stored, and what helps if something is not.

use api_types::files::kept::{self as api, KeptState};
use model::files::kept::{Damage, KeepStatus, KeptJob, Outlook};
use model::{JobId, State};
use notation::format::size;

use crate::convert::time;

/// A job is kept only if its parts are, and the jobs from which it inherits.
pub(crate) fn to_api(state: &State, job: JobId, kept: &KeptJob) -> api::KeptJob {
    let mut own = of_own_tasks(state, job, kept);
    for source in state.inherited_jobs(job) {
        let other = state.kept_job(source).filter(|other| {
            own.paths
                .iter()
                .all(|path| other.request.all_paths().contains(path))
        });
        let mut status = KeptState::Incomplete;
        let mut message = Some(format!("it is not kept: use goctl keep {job}"));
        if let Some(other) = other {
            // Its results do not need the files that it was given.
            let mut results = other.clone();
            results.request.uploads.clear();
            let other = of_own_tasks(state, source, &results);
            own.empty_paths
                .retain(|path| other.empty_paths.contains(path));
            status = other.state;
            message = other.message;
        }
        if own.state == KeptState::Kept {
            own.state = status;
            own.message =
                message.map(|text| format!("job {source}, which has some of its results: {text}"));
        }
    }
    own
}

fn of_own_tasks(state: &State, job: JobId, kept: &KeptJob) -> api::KeptJob {
    let summary = kept
        .copy
        .as_ref()
        .map(|copy| copy.summary.clone())
        .unwrap_or_default();
    let lacks_upload = || {
        kept.request.uploads.iter().any(|id| {
            state
                .uploads()
                .get(&kept.owner, *id)
                .is_none_or(|upload| !upload.is_complete)
        })
    };
    let incomplete = |message: String| (KeptState::Incomplete, Some(message));
    let (status, message) = match (&kept.status, summary.gap) {
        (KeepStatus::Pending | KeepStatus::Removed, _) => (KeptState::Pending, None),
        _ if let Some(damage) = &kept.damage => incomplete(describe(job, damage)),
        (KeepStatus::OverQuota(room), _) => (
            KeptState::Blocked,
            Some(format!(
                "{} needs more than the {} that are left of the quota of {}. Its nodes keep the \
                 files until there is room: use goctl keep --remove JOB, or ask an administrator",
                beyond_quota(kept),
                size(room.0),
                size(state.keep_quota().0)
            )),
        ),
        (KeepStatus::Failed(reason), _) => (
            KeptState::Blocked,
            Some(format!(
                "{reason}. Its nodes keep the files, and the cluster tries again"
            )),
        ),
        _ if state.is_copy_lost(job) => incomplete(format!(
            "the heads have lost a part of it: goctl keep {job} copies what its nodes still have"
        )),
        (KeepStatus::AwaitsNodes(_), gap) => incomplete(format!(
            "{}. They are added when their nodes respond",
            gap.unwrap_or_default()
        )),
        (KeepStatus::Done, Some(gap)) => incomplete(gap),
        (KeepStatus::Done, None) if lacks_upload() => incomplete(
            "its results and logs are kept, but the cluster lacks its upload, sheet or \
             environment: submit any job with the same files"
                .into(),
        ),
        (KeepStatus::Done, None) => (KeptState::Kept, None),
    };
    api::KeptJob {
        job: job.0,
        name: kept.request.name.clone(),
        repairs: Some(state.original_of(job).0).filter(|original| *original != job.0),
        paths: kept.request.all_paths(),
        on_volume: kept
            .request
            .on_volume
            .as_ref()
            .map(|keep_on| api::KeptOnVolume {
                folder: format!("{}/{job}", keep_on.destination()),
                paths: keep_on.paths.clone(),
                files: summary.published.files,
                size_bytes: summary.published.bytes,
            }),
        state: status,
        message,
        empty_paths: summary.empty_paths,
        files: summary.files,
        size_bytes: summary.size.0,
        inputs_removed: kept.has_released_inputs,
        keeper: kept.keeper.as_ref().map(|user| user.0.clone()),
        kept_at: kept.copy.as_ref().map(|copy| time(copy.at)),
    }
}

/// What of a job waits for room, as the subject of a sentence.
fn beyond_quota(kept: &KeptJob) -> String {
    match kept.recipe() {
        Some(copied) if !copied.paths.is_empty() => {
            format!(
                "only {} is stored, because all of it",
                copied.paths.join(", ")
            )
        }
        Some(_) | None => "it".into(),
    }
}

fn describe(job: JobId, damage: &Damage) -> String {
    let reason = &damage.reason;
    match damage.outlook {
        Outlook::Repairing => {
            format!("its copy is damaged, and is repaired as soon as its nodes respond: {reason}")
        }
        Outlook::Lost | Outlook::NodesDiffer => format!(
            "a part of its copy is lost: {reason}. An administrator may have it in a backup; \
             goctl keep {job} tries again. After goctl keep --remove {job}, you can read and keep \
             what its nodes still have"
        ),
    }
}
