//! The states and reasons of jobs, by their names in Slurm.

use api_types::jobs::{JobState, ReasonCode};

use super::options::{Options, invalid};
use ctl::error::CliError;

/// States of Slurm that no job has here. They are valid in filters.
const UNUSED: &str = "BF BOOT_FAIL CF CONFIGURING DL DEADLINE RD RESV_DEL_HOLD RF REQUEUE_FED \
    RH REQUEUE_HOLD RS RESIZING RV REVOKED SE SPECIAL_EXIT SI SIGNALING SO STAGE_OUT \
    ST STOPPED";

/// The name and the code of a state.
pub(super) fn names(state: JobState) -> (&'static str, &'static str) {
    match state {
        JobState::Pending | JobState::Held => ("PENDING", "PD"),
        // Tools take CONFIGURING in the output of sacct for a final state.
        JobState::Starting | JobState::Running | JobState::Unknown => ("RUNNING", "R"),
        JobState::Suspended => ("SUSPENDED", "S"),
        JobState::Stopping => ("COMPLETING", "CG"),
        JobState::Succeeded => ("COMPLETED", "CD"),
        JobState::Failed
        | JobState::ImagePullFailed
        | JobState::StartFailed
        | JobState::QuotaExceeded
        | JobState::OutputLimitExceeded
        | JobState::DiskLimitExceeded
        | JobState::InputFailed
        | JobState::OutputFailed => ("FAILED", "F"),
        JobState::Cancelled | JobState::DependencyFailed => ("CANCELLED", "CA"),
        JobState::TimedOut => ("TIMEOUT", "TO"),
        JobState::OutOfMemory => ("OUT_OF_MEMORY", "OOM"),
        JobState::SystemError | JobState::NodeFailed => ("NODE_FAIL", "NF"),
        JobState::Preempted => ("PREEMPTED", "PR"),
        JobState::Requeued => ("REQUEUED", "RQ"),
    }
}

pub(super) fn is_pending(state: JobState) -> bool {
    matches!(state, JobState::Pending | JobState::Held)
}

/// The states that an option selects; `None` if it is not given.
pub(super) fn selected(options: &Options, name: &str) -> Result<Option<Vec<JobState>>, CliError> {
    let (words, mut states) = (options.list(name), Vec::new());
    for word in &words {
        let upper = word.to_ascii_uppercase();
        let is_named = |state: &JobState| {
            let (name, code) = names(*state);
            ["ALL", name, code].contains(&upper.as_str())
        };
        let before = states.len();
        states.extend(
            JobState::ALL
                .into_iter()
                .chain([JobState::Requeued])
                .filter(is_named),
        );
        if states.len() == before && !UNUSED.split(' ').any(|unused| unused == upper) {
            return Err(invalid(name, word, "states such as PD, RUNNING or all"));
        }
    }
    Ok((!words.is_empty()).then_some(states))
}

/// Why a job waits or has failed. Always one word.
pub(super) fn reason(state: JobState, code: Option<ReasonCode>) -> &'static str {
    match state {
        JobState::Pending => code.map_or("None", pending_reason),
        JobState::Held => "JobHeldUser",
        JobState::Failed => "NonZeroExitCode",
        JobState::TimedOut => "TimeLimit",
        JobState::OutOfMemory => "OutOfMemory",
        JobState::ImagePullFailed | JobState::StartFailed | JobState::InputFailed => {
            "JobLaunchFailure"
        }
        JobState::SystemError | JobState::OutputFailed => "SystemFailure",
        JobState::Unknown | JobState::NodeFailed => "NodeDown",
        JobState::QuotaExceeded | JobState::OutputLimitExceeded | JobState::DiskLimitExceeded => {
            "AssociationResourceLimit"
        }
        JobState::DependencyFailed => "DependencyNeverSatisfied",
        JobState::Starting
        | JobState::Running
        | JobState::Suspended
        | JobState::Stopping
        | JobState::Succeeded
        | JobState::Cancelled
        | JobState::Preempted
        | JobState::Requeued => "None",
    }
}

fn pending_reason(code: ReasonCode) -> &'static str {
    match code {
        ReasonCode::Resources => "Resources",
        ReasonCode::Priority => "Priority",
        ReasonCode::Dependency => "Dependency",
        ReasonCode::Held => "JobHeldUser",
        ReasonCode::BeginTime | ReasonCode::Backoff => "BeginTime",
        ReasonCode::ArrayLimit => "JobArrayTaskLimit",
        ReasonCode::Quota => "AssociationResourceLimit",
        ReasonCode::Licenses => "Licenses",
        ReasonCode::QueueStopped => "PartitionDown",
        ReasonCode::NodesUnavailable => "ReqNodeNotAvail",
        ReasonCode::Unsatisfiable => "BadConstraints",
        ReasonCode::Denied => "InvalidAccount",
        ReasonCode::Reservation => "Reservation",
        ReasonCode::Other => "None",
    }
}
