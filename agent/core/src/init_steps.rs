//! The progress of an attempt through its init steps.
//!
//! A runtime knows one container of an attempt at a time. The persisted [`InitStepPhase`] says
//! which step that container belongs to, so that a restarted worker neither repeats nor skips one.

use model::jobs::attempt::Usage;
use model::jobs::execution::InitStepResult;
use serde::{Deserialize, Serialize};

/// The init steps of a running attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InitStepProgress {
    /// The steps that have ended. Their number is the index of the current step.
    pub ended: Vec<InitStepResult>,
    /// What they have used together.
    pub usage: Usage,
    /// Why output of one of them is missing.
    pub missing_output: Option<String>,
    /// Whose container the runtime has.
    pub phase: InitStepPhase,
}

/// See [`InitStepProgress::phase`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum InitStepPhase {
    /// The current step has started.
    #[default]
    Started,
    /// The container of the previous step may still exist. The current one has none.
    Ended,
    /// The previous container is removed. That of the current step may exist, and may have started.
    Next,
}

impl InitStepProgress {
    /// True until the job's own program has started. `main_step` is its index.
    pub fn is_before_main(&self, main_step: usize) -> bool {
        self.ended.len() < main_step || self.phase != InitStepPhase::Started
    }
}

/// The usage of the `previous` steps and the `current` one together.
pub fn total_usage(previous: Usage, current: Usage) -> Usage {
    Usage {
        cpu_micros: previous.cpu_micros.saturating_add(current.cpu_micros),
        memory_peak: previous.memory_peak.max(current.memory_peak),
        processes_peak: previous.processes_peak.max(current.processes_peak),
        io_read: model::Bytes(previous.io_read.0.saturating_add(current.io_read.0)),
        io_written: model::Bytes(previous.io_written.0.saturating_add(current.io_written.0)),
        ..current
    }
}

#[cfg(test)]
mod tests {
    use model::jobs::assignment::StopCause;
    use model::jobs::attempt::{ExitStatus, StartInfo};

    use super::*;
    use crate::container::ContainerState;
    use crate::next_action::{Action, container_action};
    use crate::progress::{AttemptProgress, Running};

    fn action(
        phase: InitStepPhase,
        state: Option<&ContainerState>,
        stop: Option<StopCause>,
    ) -> Action {
        let running = Running {
            started: StartInfo::default(),
            boot_ms: 0,
            control: Default::default(),
            steps: InitStepProgress {
                phase,
                ..InitStepProgress::default()
            },
        };
        container_action(&AttemptProgress::Running(running), state, stop)
    }

    #[test]
    fn main_step_begins_only_with_its_start() {
        for (ended, phase, is_before_main) in [
            (0, InitStepPhase::Started, true),
            (1, InitStepPhase::Ended, true),
            (1, InitStepPhase::Next, true),
            (1, InitStepPhase::Started, false),
        ] {
            let steps = InitStepProgress {
                ended: vec![InitStepResult::default(); ended],
                phase,
                ..InitStepProgress::default()
            };
            assert_eq!(steps.is_before_main(1), is_before_main, "{ended} {phase:?}");
        }
    }

    #[test]
    fn container_of_an_ended_step_is_not_taken_for_the_next() {
        let exited = ContainerState::Exited {
            start_info: StartInfo::default(),
            exit: ExitStatus::default(),
            killed_by_engine: false,
            shim: None,
        };
        for state in [None, Some(&exited)] {
            assert_eq!(
                action(InitStepPhase::Ended, state, None),
                Action::RemoveInitStep
            );
        }
        assert_eq!(action(InitStepPhase::Next, None, None), Action::Create);
        let is_final = |action| matches!(action, Action::Finalize(_));
        assert!(is_final(action(InitStepPhase::Next, Some(&exited), None)));
        assert!(is_final(action(InitStepPhase::Started, None, None)));
        for phase in [InitStepPhase::Ended, InitStepPhase::Next] {
            assert!(is_final(action(phase, None, Some(StopCause::Cancel))));
        }
    }
}
