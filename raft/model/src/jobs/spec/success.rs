//! What the end of a program means for a job: whether it has succeeded, and what it leaves.

use super::JobSpec;
use crate::jobs::attempt::{ExitStatus, Outcome};
use crate::jobs::retry::Cause;
use crate::since;

/// True if jobs that are submitted at this cluster version have the rules of this file.
pub fn is_strict_version(cluster_version: u8) -> bool {
    cluster_version >= since::STRICT_SUCCESS
}

impl JobSpec {
    /// Records the cluster version at which the job is submitted.
    pub(crate) fn set_version(&mut self, cluster_version: u8) {
        if is_strict_version(cluster_version) {
            self.version = cluster_version;
        }
    }

    /// True if an attempt is out of memory once any of its processes was killed for that. An
    /// interactive shell is exempt, because its user has seen the kill.
    pub fn fails_on_oom_kill(&self) -> bool {
        self.is_strict() && !self.execution().allow_oom_kills && !self.runs_shell()
    }

    /// True if an unsuccessful attempt replaces no file with its outputs.
    pub fn protects_outputs(&self) -> bool {
        self.is_strict() && !self.execution().output_on_failure
    }

    /// True if an attempt with this end delivers no output at all, because the job retries such
    /// failures. Its files would stay among those of the attempt that succeeds.
    pub fn withholds_outputs_after(&self, outcome: Outcome, exit: &ExitStatus) -> bool {
        let mut causes = self.retry.iter().flat_map(|retry| &retry.causes);
        self.protects_outputs() && causes.any(|cause| cause.matches(outcome, exit))
    }

    /// True if the stop signal goes to all its processes, and all get the grace period. The one
    /// that saves the checkpoint is often the child of a script.
    pub fn stops_all_processes(&self) -> bool {
        self.is_strict() && self.checkpoint().is_some()
    }

    /// True if exit code 0 after its warning signal could mean either a saved state or a success.
    pub(crate) fn has_ambiguous_exit(&self) -> bool {
        self.is_strict()
            && self.checkpoint().is_some()
            && self.warning_signal.is_some()
            && self.execution().exit_after_signal.is_none()
    }

    /// True if its program asks for another attempt with this exit code, as after saving its state.
    pub(crate) fn continues_after(&self, exit_code: i32) -> bool {
        let (Some(retry), Ok(code)) = (&self.retry, u8::try_from(exit_code)) else {
            return false;
        };
        self.is_strict() && retry.causes.contains(&Cause::ExitCode(code))
    }

    fn is_strict(&self) -> bool {
        is_strict_version(self.version)
    }
}
