//! Tells the audit log what a command changes.
//!
//! The head applies the command to a copy of the current state, and compares each record that this
//! has written, in the form of [`views`]. So side effects are recorded too, and a new setting needs
//! no code here. A change that another request makes in the meantime is missing from the old value.

mod views;

use std::collections::BTreeSet;

use model::command::{AuditedCommand, ResultsChange};
use model::history::accounting::{AuditChange, AuditDetails};
use model::id::EntryMeta;
use model::jobs::Job;
use model::since;
use model::users::permission::Subject;
use model::{Command, JobId, LogIndex, RecordKey, State};
use serde_json::Value;

use self::views::{Field, View};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Bytes of the changes of one event. Users choose parts of them, and only age purges events.
const CHANGES_BYTES_MAX: usize = 8 << 10;
/// Characters of one value.
const VALUE_CHARS_MAX: usize = 400;
/// Affected users of one event.
const USERS_MAX: usize = 1_000;
/// Jobs of one update whose old values are read.
const COMPARED_JOBS_MAX: usize = 100;
/// The fields whose values are the names of users.
const USER_FIELDS: [&str; 5] = ["users", "members", "managers", "guests", "keeper"];

#[derive(Default)]
struct Recorder {
    users: BTreeSet<String>,
    changes: Vec<AuditChange>,
    bytes: usize,
    omitted: u32,
}

impl Caller {
    /// Adds the caller, the request and its effects to a command.
    pub(crate) async fn audited_with_details(&self, command: Command) -> Result<Command, Error> {
        let state = self.service.state();
        if !state.has(since::AUDIT_DETAILS) {
            return Ok(self.audited(command));
        }
        let mut recorder = Recorder::default();
        let permission = command.permission();
        if let Some(Subject::Caller(user) | Subject::Managed(user)) =
            permission.map(|it| it.subject)
            && user != self.name()
        {
            recorder.users.insert(user.0.clone());
        }
        let may_change = |job: &&Job| {
            self.can_view_all()
                || job.owner == *self.name()
                || state.manages(self.name(), &job.spec.project)
        };
        let changeable = |ids: &[JobId]| {
            Vec::from_iter(
                ids.iter()
                    .filter_map(|id| state.job(*id))
                    .filter(may_change),
            )
        };
        match &command {
            // These are frequent, and change no setting.
            Command::SubmitJobs(_) | Command::ImportJobs(_) | Command::ChangeUpload(_) => {}
            Command::ChangeResults(results)
                if matches!(
                    results.change,
                    ResultsChange::Read(_) | ResultsChange::Edit | ResultsChange::EditTask(_)
                ) => {}
            Command::CancelJobs(cancel) => {
                recorder.name(changeable(&cancel.jobs), "cancel requested")
            }
            Command::ControlJobs(control) => {
                let action = format!("{:?} requested", control.action).to_lowercase();
                recorder.name(changeable(&control.jobs), &action);
            }
            Command::MarkJobLost(mark) => {
                recorder.name(changeable(&[mark.job.job]), "marked as lost")
            }
            Command::UpdateJobs(update) if update.jobs.len() > COMPARED_JOBS_MAX => {
                recorder.name(changeable(&update.jobs), "update requested");
            }
            _ => Box::pin(self.try_out(&command, &mut recorder)).await?,
        }
        let details = AuditDetails {
            users: recorder.users.into_iter().take(USERS_MAX).collect(),
            changes: recorder.changes,
            omitted: recorder.omitted,
        };
        Ok(Command::Audited(AuditedCommand {
            details,
            ..self.audit_of(command)
        }))
    }

    async fn try_out(&self, command: &Command, recorder: &mut Recorder) -> Result<(), Error> {
        let snapshot = self.service.linearizable_snapshot().await?;
        let at = EntryMeta {
            index: LogIndex(snapshot.index.0 + 1),
            time: self.service.now(),
        };
        let mut after = State::clone(&snapshot.data);
        let (_, written) = after.apply(at, self.audited(command.clone()));
        let shows_jobs = matches!(command, Command::UpdateJobs(_));
        let mut keys = written.dirty;
        // The fields of a job are in two records.
        for key in &mut keys {
            if let RecordKey::Spec(job) = key {
                *key = RecordKey::Job(*job);
            }
        }
        keys.retain(|key| shows_jobs || !matches!(key, RecordKey::Job(_)));
        // Revoked tokens may be many, and must not displace the change that has revoked them.
        keys.sort_by_cached_key(|key| (matches!(key, RecordKey::Token(_)), key.clone()));
        keys.dedup();
        for key in keys {
            let [old, new] = [&*snapshot.data, &after].map(|state| views::of(state, &key));
            recorder.compare(old.as_ref(), new.as_ref());
            tokio::task::consume_budget().await;
        }
        Ok(())
    }
}

impl Recorder {
    /// Records what is requested of jobs. Their nodes carry it out later.
    fn name(&mut self, jobs: Vec<&Job>, request: &str) {
        for job in jobs {
            self.users.insert(job.owner.0.clone());
            self.push(AuditChange {
                object: format!("job {}", job.id),
                new: Some(request.into()),
                ..AuditChange::default()
            });
        }
    }

    fn compare(&mut self, old: Option<&View>, new: Option<&View>) {
        let Some(any) = new.or(old) else {
            return;
        };
        let users = Vec::from_iter(old.iter().chain(&new).filter_map(|view| view.user.clone()));
        let names = old.iter().chain(&new).flat_map(|view| view.fields.keys());
        for name in BTreeSet::from_iter(names) {
            let [old, new] = [old, new].map(|view| view?.fields.get(name));
            let is_off = |field| matches!(field, None | Some(&Field::Shown(Value::Bool(false))));
            if old == new || is_off(old) && is_off(new) {
                continue;
            }
            self.users.extend(users.iter().cloned());
            if USER_FIELDS.contains(&name.rsplit('.').next().unwrap_or_default()) {
                let [old, new] = [old, new].map(|field| BTreeSet::from_iter(items(field)));
                self.users.extend(old.symmetric_difference(&new).cloned());
            }
            self.push(AuditChange {
                object: clipped(&any.object),
                field: clipped(name),
                old: old.map(|field| text(field, new)),
                new: new.map(|field| text(field, old)),
            });
        }
    }

    fn push(&mut self, change: AuditChange) {
        let values = change.old.iter().chain(&change.new);
        let texts = values.chain([&change.object, &change.field]);
        self.bytes += texts.map(String::len).sum::<usize>();
        if self.bytes <= CHANGES_BYTES_MAX {
            self.changes.push(change);
        } else {
            self.omitted = self.omitted.saturating_add(1);
        }
    }
}

/// The items of a list, or the one value of another field.
fn items(field: Option<&Field>) -> Vec<String> {
    let plain = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), String::from)
    };
    match field {
        Some(Field::Shown(Value::Array(values))) => values.iter().map(plain).collect(),
        Some(Field::Shown(value)) => vec![plain(value)],
        Some(Field::Hidden(_)) => vec!["(hidden)".into()],
        None => Vec::new(),
    }
}

/// A value. Of a list that is too long, the items that the `other` one lacks.
fn text(field: &Field, other: Option<&Field>) -> String {
    let mut own = items(Some(field));
    if own.len() > 1 && own.join(", ").chars().count() > VALUE_CHARS_MAX {
        let others = BTreeSet::from_iter(items(other));
        own.retain(|item| !others.contains(item));
        own.insert(0, "…".into());
    }
    clipped(&own.join(", "))
}

fn clipped(text: &str) -> String {
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into(),
    }
}
