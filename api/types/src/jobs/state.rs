//! The states of jobs, and the reasons why they are pending.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// State of a job or task. The first seven states are active, the others are final.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum JobState {
    /// Waiting to be scheduled.
    Pending,
    /// Not scheduled until it is released.
    Held,
    /// Assigned to a node, not running yet.
    Starting,
    /// Running.
    Running,
    /// Its processes are frozen until it is resumed.
    Suspended,
    /// Being cancelled, requeued or preempted; the container has not stopped yet.
    Stopping,
    /// The node is down, so it is not known whether the job still runs.
    Unknown,
    /// Exited with code 0.
    Succeeded,
    /// Exited with another code, or was terminated by a signal.
    Failed,
    /// Cancelled on request.
    Cancelled,
    /// Stopped at its time limit.
    TimedOut,
    /// The kernel's OOM killer has killed one of its processes.
    OutOfMemory,
    /// The container image could not be pulled.
    ImagePullFailed,
    /// The program could not be started.
    StartFailed,
    /// The node or its container engine failed, not the job.
    SystemError,
    /// The node went down, and the job may not be requeued.
    NodeFailed,
    /// Never started, because it would have exceeded a quota.
    QuotaExceeded,
    /// Stopped because it exceeded its output limit.
    OutputLimitExceeded,
    /// Stopped because it exceeded the disk limit of its job directory.
    DiskLimitExceeded,
    /// Never started, because its dependency can no longer be satisfied.
    DependencyFailed,
    /// Never started, because an input could not be fetched.
    InputFailed,
    /// Exited with code 0, but an output could not be copied.
    OutputFailed,
    /// Stopped for a job of a queue with a higher priority, or because its node was drained.
    Preempted,
    /// Stopped because a user requeued the job, or its gang starts again. Only attempts have this
    /// state.
    Requeued,
}

impl JobState {
    /// Every state of a job or task, active ones first.
    pub const ALL: [JobState; 23] = [
        JobState::Pending,
        JobState::Held,
        JobState::Starting,
        JobState::Running,
        JobState::Suspended,
        JobState::Stopping,
        JobState::Unknown,
        JobState::Succeeded,
        JobState::Failed,
        JobState::Cancelled,
        JobState::TimedOut,
        JobState::OutOfMemory,
        JobState::ImagePullFailed,
        JobState::StartFailed,
        JobState::SystemError,
        JobState::NodeFailed,
        JobState::QuotaExceeded,
        JobState::OutputLimitExceeded,
        JobState::DiskLimitExceeded,
        JobState::DependencyFailed,
        JobState::InputFailed,
        JobState::OutputFailed,
        JobState::Preempted,
    ];

    /// Name of the state in JSON.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Parses the name of a state in JSON.
    pub fn from_name(name: &str) -> Option<JobState> {
        JobState::ALL
            .into_iter()
            .find(|state| state.as_str() == name)
    }

    /// True if the state is final.
    pub fn is_finished(self) -> bool {
        self >= JobState::Succeeded
    }
}

/// Why a pending job has not started. Later versions may add codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub enum ReasonCode {
    /// Every node that is large enough is busy.
    Resources,
    /// Jobs with a higher priority are scheduled first.
    Priority,
    /// The job waits for other jobs.
    Dependency,
    /// The job is held, or the array is suspended.
    Held,
    /// The begin time, or the end of the delay of an `after` condition, has not been reached.
    BeginTime,
    /// The array runs as many tasks at once as it may.
    ArrayLimit,
    /// A quota of the user, project or queue is used up.
    Quota,
    /// Other jobs use the licenses that the job requests.
    Licenses,
    /// The queue starts no jobs.
    QueueStopped,
    /// The nodes that could run the job are down or drained.
    NodesUnavailable,
    /// The job requests more than any node has, or more than its quotas allow. It cannot start.
    Unsatisfiable,
    /// The owner may no longer run the job: the account is disabled, or access was revoked.
    Denied,
    /// The job waits before its next attempt: after a failure, or for the rest of its gang.
    Backoff,
    /// The job would run into a maintenance window, or a reservation for others.
    Reservation,
    /// A code that this client does not know.
    #[serde(other)]
    Other,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_names_match_their_json() {
        for state in JobState::ALL {
            let json = serde_json::to_string(&state).unwrap();
            assert_eq!(json, format!("\"{}\"", state.as_str()));
            assert_eq!(JobState::from_name(state.as_str()), Some(state));
        }
        assert_eq!(JobState::from_name("done"), None);
    }

    #[test]
    fn active_states_are_not_final() {
        let finished: Vec<_> = JobState::ALL
            .into_iter()
            .filter(|s| s.is_finished())
            .collect();
        let active = [
            "pending",
            "held",
            "starting",
            "running",
            "suspended",
            "stopping",
            "unknown",
        ];
        assert_eq!(finished.len(), JobState::ALL.len() - active.len());
        assert!(
            active
                .iter()
                .all(|name| !JobState::from_name(name).unwrap().is_finished())
        );
    }
}
