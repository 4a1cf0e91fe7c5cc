//! A schedule with a fixed interval, which every head runs that acts as leader.
//!
//! Checked: a due time has one run, and the jobs of the schedule do not overlap.

use anyhow::{Result, ensure};
use model::command::{AdvanceSchedule, ChangeSchedule, RunAction, ScheduleChange};
use model::jobs::schedule::{NextRun, Overlap, ScheduleSpec};
use model::{ChangeSet, Command, Event, Millis, RecordKey, Timestamp};

use super::World;
use super::heads::Waiter;
use super::workload::small_job;
use crate::samples::{TEMPLATE, put_template};

const OWNER: &str = "bob";
const INTERVAL: Millis = Millis(1_500);

impl World {
    pub(super) fn run_schedule(&mut self) {
        if let Some(command) = self.command_of_owner() {
            self.call(&command, Waiter::None);
        }
        for head in 0..self.heads.len() {
            let now = self.heads[head].clock.wall(self.now);
            let due = self.heads[head]
                .state
                .schedules()
                .find(|schedule| schedule.needs_advance(now))
                .cloned();
            let Some((term, schedule)) = self.heads[head].leading_term.zip(due) else {
                continue;
            };
            let action = if schedule.next.is_some_and(|next| next.due_at <= now) {
                RunAction::Submit(small_job(TEMPLATE).into())
            } else {
                RunAction::Discard
            };
            let advance = AdvanceSchedule {
                user: schedule.user,
                name: schedule.name,
                revision: schedule.revision,
                action,
                next: next_run(now),
            };
            self.propose(
                head,
                term,
                &Command::AdvanceSchedule(advance.into()),
                Waiter::None,
            );
        }
    }

    /// Creates the schedule, and pauses it once faults have stopped.
    fn command_of_owner(&self) -> Option<Command> {
        let (state, user) = (self.log.state(), OWNER.into());
        let change = match state.schedule(&user, TEMPLATE) {
            Some(schedule) if self.healed && schedule.next.is_some() => ScheduleChange::Pause,
            Some(_) => return None,
            None if state.template(&user, TEMPLATE).is_none() => return Some(put_template(user)),
            None => ScheduleChange::Put(
                ScheduleSpec {
                    template: TEMPLATE.into(),
                    overlap: Overlap::Skip,
                    ..ScheduleSpec::default()
                },
                next_run(state.now()),
            ),
        };
        Some(Command::ChangeSchedule(Box::new(ChangeSchedule {
            user,
            name: TEMPLATE.into(),
            change,
        })))
    }

    pub(super) fn check_run(
        &mut self,
        advance: &AdvanceSchedule,
        changes: &ChangeSet,
    ) -> Result<()> {
        if !changes
            .dirty
            .iter()
            .any(|key| matches!(key, RecordKey::Schedule(..)))
        {
            self.cover("a second run of a schedule was rejected");
            return Ok(());
        }
        ensure!(
            self.ground_truth.runs.insert(advance.revision),
            "schedule: a due time has two runs"
        );
        if changes
            .events
            .iter()
            .any(|event| matches!(event, Event::JobsSubmitted { .. }))
        {
            self.cover("a schedule submitted a job");
            self.users.scheduled_jobs += 1;
        }
        let active = self
            .log
            .state()
            .jobs()
            .filter(|job| job.spec.name == TEMPLATE);
        ensure!(active.count() <= 1, "schedule: two of its jobs overlap");
        Ok(())
    }
}

fn next_run(now: Timestamp) -> NextRun {
    NextRun {
        due_at: now.plus(INTERVAL),
        computed_at: now,
    }
}
