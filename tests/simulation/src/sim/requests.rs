//! Requests of every kind for jobs in any state, and most often for those that are being stopped.

use model::command::{CancelJobs, ControlAction, ControlJobs, UpdateJobs};
use model::jobs::signal::Signal;
use model::{Command, Millis};

use super::World;
use super::heads::Waiter;

impl World {
    pub(super) fn request_anything(&mut self) {
        let state = self.log.state();
        let ending = state
            .tasks()
            .filter(|(job, task)| job.is_ending(task))
            .map(|(job, task)| (task.id, job.owner.clone()));
        let held = state
            .jobs()
            .find(|job| job.held_by.is_some())
            .map(|job| (job.id.task(), job.owner.clone()));
        let mut targets = Vec::from_iter(ending);
        if self.rng.chance(20) {
            targets.extend(state.jobs().map(|job| (job.id.task(), job.owner.clone())));
        }
        let held = held.filter(|_| self.rng.chance(30));
        let releases = held.is_some();
        let other = self
            .rng
            .pick(&targets)
            .filter(|_| !self.healed && self.is_upgraded());
        let Some((task, by)) = held.or(other) else {
            return;
        };
        let (jobs, tasks) = (
            vec![task.job],
            self.rng.chance(30).then(|| task.index.into()),
        );
        let update = UpdateJobs {
            jobs: jobs.clone(),
            by: by.clone(),
            ..UpdateJobs::default()
        };
        let command = match self.rng.below(8) {
            _ if releases => Command::UpdateJobs(UpdateJobs {
                hold: Some(false),
                ..update
            }),
            0 | 1 => Command::UpdateJobs(UpdateJobs {
                hold: Some(true),
                ..update
            }),
            2 | 3 => Command::UpdateJobs(UpdateJobs {
                time_limit: Some(Millis(3_000)),
                ..update
            }),
            4 => Command::CancelJobs(CancelJobs {
                jobs,
                tasks,
                by,
                reason: String::new(),
                grace: None,
                signal: Signal::Usr1,
            }),
            _ => Command::ControlJobs(ControlJobs {
                jobs,
                tasks,
                by,
                action: self
                    .rng
                    .choose([ControlAction::Requeue, ControlAction::Suspend]),
                caller: self.rng.chance(50).then_some(task),
            }),
        };
        self.call(&command, Waiter::None);
    }
}
