//! Random commands that change, suspend, resume, requeue and preempt jobs, and reports about them.

use model::command::{ControlAction, ControlJobs, UpdateAttempts, UpdateJobs};
use model::jobs::assignment::{AttemptEvent, StatusUpdate};
use model::jobs::attempt::StartInfo;
use model::jobs::control::ControlEvent;
use model::{Bytes, Command, Millis, State};

use super::CommandGenerator;

impl CommandGenerator {
    pub(super) fn update(&mut self, state: &State) -> UpdateJobs {
        UpdateJobs {
            jobs: vec![self.job(state)],
            by: self.user(),
            hold: self.rng.choose([None, Some(true), Some(false)]),
            max_running: self.rng.choose([None, None, Some(0), Some(1)]),
            time_limit: self
                .rng
                .choose([None, None, None, Some(0), Some(2_000)])
                .map(Millis),
            nice: self.rng.choose([None, None, Some(5)]),
            queue: self
                .rng
                .choose([None, None, Some("night"), Some("")])
                .map(Into::into),
            tags: self.rng.chance(20).then(|| vec!["late".into()]),
        }
    }

    /// Sometimes returns a command about an active attempt, mostly the next one in a suspension.
    pub(super) fn control_command(&mut self, state: &State) -> Option<Command> {
        let active = state
            .tasks()
            .filter_map(|(job, task)| Some((job, task.id, task.attempt()?)));
        let (job, task, attempt) = self.rng.pick(&active.collect::<Vec<_>>())?;
        let by = if self.rng.chance(70) {
            job.owner.clone()
        } else {
            self.user()
        };
        let suspension = attempt.suspension().map(|suspension| suspension.id);
        let event = match (self.rng.below(30), suspension) {
            (0..4, _) if attempt.started().is_none() => AttemptEvent::Running(StartInfo::default()),
            (0..7, Some(id)) if attempt.frozen_at().is_none() => {
                AttemptEvent::Control(ControlEvent::Frozen(id - self.rng.choose([0, 0, 0, 1])))
            }
            (7, Some(id)) => AttemptEvent::Control(ControlEvent::NotFrozen(id, "no".into())),
            (8, _) => {
                let time = Millis(self.rng.choose([1_000, 7_200_000, u64::MAX]));
                AttemptEvent::Control(ControlEvent::ExtensionRequested(time))
            }
            (14..18, _) if job.spec.auto_memory().is_some() => AttemptEvent::Control(
                ControlEvent::MemoryNeeded(Bytes::mebi(self.rng.choose([100, 1_500, 9_000]))),
            ),
            (18, _) if state.meta().version >= 3 => {
                AttemptEvent::Control(ControlEvent::TimedOut(attempt.time_limit(&job.spec)?))
            }
            (9, _) => {
                return Some(Command::UpdateJobs(UpdateJobs {
                    jobs: vec![job.id],
                    by,
                    time_limit: Some(Millis(self.rng.choose([500, 60_000, 7_200_000]))),
                    ..UpdateJobs::default()
                }));
            }
            (11..14, _) => {
                let id = task.attempt(attempt.number);
                return Some(self.preemption_command(state, id, attempt.node));
            }
            (number @ (0..4 | 10), _) => {
                let action = match (number, suspension) {
                    (10, _) => ControlAction::Requeue,
                    (1.., Some(_)) => ControlAction::Resume,
                    _ => ControlAction::Suspend,
                };
                let (jobs, tasks) = (vec![job.id], self.rng.chance(50).then(|| task.index.into()));
                return Some(Command::ControlJobs(ControlJobs {
                    jobs,
                    tasks,
                    by,
                    action,
                    caller: (state.meta().version >= 3 && self.rng.chance(40)).then_some(task),
                }));
            }
            _ => return None,
        };
        let update = StatusUpdate {
            attempt: task.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
            event,
        };
        self.sent_updates.push((attempt.node, update.clone()));
        let updates = vec![(attempt.node, update)];
        Some(Command::UpdateAttempts(UpdateAttempts { updates }))
    }
}
