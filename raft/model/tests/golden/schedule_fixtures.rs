//! Samples of schedules and their commands.

use model::command::{AdvanceSchedule, ChangeSchedule, RunAction, ScheduleChange};
use model::jobs::attempt::Outcome;
use model::jobs::schedule::{NextRun, Overlap, Run, RunResult, Schedule, ScheduleSpec};
use model::{Command, JobId, LogIndex, Timestamp};

const NEXT: NextRun = NextRun {
    due_at: Timestamp(1_500_000_060_000),
    computed_at: Timestamp(1_500_000_000_000),
};

fn spec(overlap: Overlap) -> ScheduleSpec {
    ScheduleSpec {
        template: "align".into(),
        cron: "0 2 * * *".into(),
        time_zone: "Europe/Paris".into(),
        overlap,
    }
}

pub(crate) fn schedule() -> Schedule {
    let results = [
        RunResult::Postponed("no response".into()),
        RunResult::Skipped("disabled".into()),
        RunResult::Submitted(JobId(300), Some(Outcome::Failed)),
    ];
    let runs = results.map(|result| Run {
        due_at: Timestamp(1_400_000_000_000),
        at: NEXT.computed_at,
        result,
    });
    Schedule {
        user: "alice".into(),
        name: "nightly".into(),
        spec: spec(Overlap::Skip),
        next: Some(NEXT),
        revision: LogIndex(700),
        last_job: Some(JobId(300)),
        runs: runs.into(),
        lacks_read: false,
    }
}

pub(crate) fn commands() -> Vec<Command> {
    let changes = [
        ScheduleChange::Put(spec(Overlap::Allow), NEXT),
        ScheduleChange::Pause,
        ScheduleChange::Resume(NEXT),
        ScheduleChange::Remove {
            template: "align".into(),
        },
    ];
    let changes = changes.map(|change| {
        Command::ChangeSchedule(Box::new(ChangeSchedule {
            user: "alice".into(),
            name: "nightly".into(),
            change,
        }))
    });
    let actions = [
        RunAction::Submit(crate::fixtures::spec().into()),
        RunAction::Skip("disabled".into()),
        RunAction::Postpone("no response".into()),
        RunAction::Discard,
    ];
    let advances = actions.map(|action| {
        Command::AdvanceSchedule(Box::new(AdvanceSchedule {
            user: "alice".into(),
            name: "nightly".into(),
            revision: LogIndex(700),
            action,
            next: NEXT,
        }))
    });
    [changes, advances].concat()
}
