//! Commands about what users save: uploads, templates, schedules and apps.

use model::command::{
    AdvanceSchedule, ChangeSchedule, ChangeUpload, RemoveTemplate, RunAction, ScheduleChange,
    SetApp, UploadChange,
};
use model::files::upload::Digest;
use model::jobs::schedule::{NextRun, ScheduleSpec};
use model::{Command, JobId, LogIndex, Millis, State};

use super::CommandGenerator;
use crate::samples;

impl CommandGenerator {
    pub(super) fn saved_command(&mut self, state: &State) -> Command {
        let user = self.rng.choose(["root", "root", "root", "ada"]).into();
        let name = String::from(samples::TEMPLATE);
        let next = NextRun {
            due_at: self.now.plus(Millis(60_000)),
            computed_at: self.now,
        };
        match (self.rng.below(12), state.schedule(&user, &name)) {
            (0..4, _) => Command::ChangeUpload(Box::new(ChangeUpload {
                user,
                id: Digest([self.rng.choose([1, 1, 2]); 32]),
                change: self.upload_change(state),
            })),
            (4, _) => Command::SetApp(SetApp {
                name,
                definition: self.rng.chance(70).then(|| "{}".into()),
            }),
            (5, _) => Command::RemoveTemplate(RemoveTemplate { user, name }),
            _ if state.template(&user, &name).is_none() => samples::put_template(user),
            (6..10, Some(schedule)) => Command::AdvanceSchedule(Box::new(AdvanceSchedule {
                user,
                name,
                revision: LogIndex(schedule.revision.0 - self.rng.choose([0, 0, 0, 1])),
                action: match self.rng.below(6) {
                    0 => RunAction::Skip("no".into()),
                    1 => RunAction::Postpone("later".into()),
                    2 => RunAction::Discard,
                    _ => RunAction::Submit(self.spec().into()),
                },
                next,
            })),
            (_, schedule) => {
                let template = name.clone();
                let change = match schedule.map(|_| self.rng.below(4)) {
                    Some(0) => ScheduleChange::Pause,
                    Some(1) => ScheduleChange::Resume(next),
                    Some(2) => ScheduleChange::Remove { template },
                    _ => ScheduleChange::Put(
                        ScheduleSpec {
                            template,
                            ..ScheduleSpec::default()
                        },
                        next,
                    ),
                };
                Command::ChangeSchedule(Box::new(ChangeSchedule { user, name, change }))
            }
        }
    }

    fn upload_change(&mut self, state: &State) -> UploadChange {
        let number = self.rng.choose([1, 2]);
        match self.rng.below(9) {
            0..3 => samples::create_upload(number),
            3..5 => UploadChange::Complete,
            5 => UploadChange::Remove,
            6 => UploadChange::SetLost {
                is_lost: self.rng.chance(70),
                build: None,
            },
            7 => UploadChange::Build {
                name: "environment.yml".into(),
                spec: self.spec().into(),
            },
            _ => UploadChange::Built {
                build: JobId(state.meta().next_job.saturating_sub(1)),
                installed: Default::default(),
                parts: vec![samples::part(number)],
            },
        }
    }
}
