//! Commands about what users save: uploads, templates, studies, schedules and apps.

use model::command::{
    AdvanceSchedule, ChangeImage, ChangeResults, ChangeSchedule, ChangeUpload, CopyStep,
    ImageChange, RemoveTemplate, RepairStep, ResultsChange, RunAction, ScheduleChange, SetApp,
    UploadChange,
};
use model::files::image_pin::ImagePin;
use model::files::kept::{CopySummary, Damage, KeepRequest};
use model::files::stored_image::full_name;
use model::files::upload::Digest;
use model::history::{JobHistory, SetAside};
use model::jobs::dependency::Parent;
use model::jobs::schedule::{NextRun, ScheduleSpec};
use model::jobs::study::StudyChange;
use model::jobs::task::FinishedTask;
use model::since;
use model::users::UserName;
use model::{Bytes, Command, JobId, LogIndex, Millis, State};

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
        match (self.rng.below(22), state.schedule(&user, &name)) {
            (19.., _) => self.image_command(state, user),
            (12.., _) => self.results_command(state, user),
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
            (11, _) => samples::put_analysis(user, self.rng.choose(["default", "lab"])),
            _ if state.template(&user, &name).is_none() => samples::put_template(user),
            (6..=9, Some(schedule)) => Command::AdvanceSchedule(Box::new(AdvanceSchedule {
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

    /// A version of a study for a submission of `count` jobs. It may be stale, or remove the study.
    pub(super) fn study_change(
        &mut self,
        state: &State,
        user: &UserName,
        count: u32,
    ) -> Option<Box<StudyChange>> {
        let has_keys = state.uploads().get(user, Digest([1; 32])).is_some();
        if !state.has(since::STUDIES) || !has_keys || !self.rng.chance(70) {
            return None;
        }
        let old = state.study(user, "cohort").map(|study| study.keys);
        let job = match self.rng.chance(70) {
            true => Parent::BatchIndex(count.saturating_sub(1)),
            false => Parent::Job(self.job(state)),
        };
        let keys = Digest([self.rng.choose([1, 1, 2]); 32]);
        Some(Box::new(StudyChange {
            sources: vec![model::JobId(1)],
            name: "cohort".into(),
            replaces: old.filter(|_| self.rng.chance(90)),
            keys: self.rng.chance(90).then_some(keys),
            steps: vec![("align".into(), job)],
            uploads: Vec::new(),
        }))
    }

    fn image_command(&mut self, state: &State, user: UserName) -> Command {
        let id = Digest([self.rng.choose([1, 3, 4]); 32]);
        let change = match self.rng.below(9) {
            0..3 => ImageChange::Create(id, Default::default(), vec![samples::part(1).blob]),
            3..5 => ImageChange::Complete(id),
            5 => ImageChange::Remove,
            6 => ImageChange::Share("default".into(), self.rng.chance(70)),
            _ => {
                let job = state.jobs().last().cloned().unwrap_or_default();
                let pin = ImagePin {
                    id: Some(id),
                    ..ImagePin::default()
                };
                return Command::PinImage(job.id, (job.spec.image.clone(), pin).into());
            }
        };
        let name = full_name(&user, self.rng.choose(["tool", "tool:2", "Tool"]));
        Command::ChangeImage(Box::new(ChangeImage { user, name, change }))
    }

    pub(super) fn results_command(&mut self, state: &State, user: UserName) -> Command {
        let first = state
            .unsettled_kept_jobs()
            .chain(state.kept_jobs_from(JobId(0)))
            .next();
        let job = first
            .map(|(job, _)| job)
            .unwrap_or(JobId(1 + self.rng.below(2)));
        let kept = state.kept_job(job);
        let draft = kept.and_then(|kept| kept.draft).unwrap_or_default().id;
        let change = |change| {
            Command::ChangeResults(Box::new(ChangeResults {
                user: user.clone(),
                job,
                change,
            }))
        };
        let step = match self.rng.below(if kept.is_some() { 22 } else { 6 }) {
            0 if self.rng.chance(30) => {
                let colleague = self.rng.choose(["root", "bob"]).into();
                return Command::GiveResults(user, colleague);
            }
            0 => {
                return Command::SetDefaultProject(
                    user,
                    self.rng.choose(["default", "lab"]).into(),
                );
            }
            1 => {
                return change(ResultsChange::Share {
                    step: None,
                    guest: "root".into(),
                    name: "qc".into(),
                });
            }
            2 if self.rng.chance(50) => {
                let title = self.rng.choose(["Livers", "", "two\nlines"]);
                return change(ResultsChange::SetTitle(title.into()));
            }
            2 => return change(ResultsChange::Unshare("root".into())),
            3..6 => {
                return change(ResultsChange::Keep(KeepRequest {
                    on_volume: None,
                    name: "qc".into(),
                    paths: vec![self.rng.choose(["out", ".", "a/b", ".."]).into()],
                    uploads: vec![Digest([1; 32])],
                }));
            }
            6 => return change(ResultsChange::Release),
            16 => return Command::DropSetAside,
            17 => {
                let task = FinishedTask {
                    id: job.task_at(0),
                    finished_at: self.now,
                    attempts: Vec::new(),
                    cancel: None,
                };
                let record = JobHistory::Task(task);
                return Command::SetAside(vec![SetAside {
                    owner: user,
                    record,
                }]);
            }
            18.. => {
                let copy = kept.and_then(|kept| kept.copy.clone()).unwrap_or_default();
                let step = self.repair_step(copy.location.id, draft);
                return Command::RecordRepair(job, step.into());
            }
            7 => CopyStep::Deleted(draft),
            number if number == 8 || draft == LogIndex(0) => CopyStep::Begin {
                is_in_bucket: self.rng.chance(30),
            },
            9 => CopyStep::Fail(draft, "full".into()),
            10..13 => CopyStep::Batch(draft, vec![samples::part(1).blob]),
            _ => CopyStep::Finish(
                draft,
                CopySummary {
                    size: Bytes(self.rng.choose([100, 100, u64::MAX])),
                    ..CopySummary::default()
                },
                Vec::new(),
            ),
        };
        Command::RecordCopy(job, step.into())
    }

    fn repair_step(&mut self, copy: LogIndex, draft: LogIndex) -> RepairStep {
        match self.rng.below(6) {
            0 => RepairStep::Intact(copy),
            1 => RepairStep::Begin {
                is_in_bucket: self.rng.chance(30),
            },
            2 => RepairStep::Finish(draft, CopySummary::default()),
            3 => RepairStep::Fail(draft, Damage::new("no node".into())),
            _ => RepairStep::Damaged(copy, "other bytes".into()),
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
