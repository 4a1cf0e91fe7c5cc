//! The transition function of the state machine: the only code that modifies the state.
//!
//! It is total and deterministic, with one file per group of commands. An invalid command from a
//! client, node or stale leader is answered with a [`Rejection`] or ignored; a failed `assert!` is
//! a bug.

mod cluster;
mod files;
mod history;
mod jobs;
mod nodes;
mod notifications;
mod projects;
mod scheduling;
mod users;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};

pub use self::history::audit::rejection_message;
use crate::change::{ChangeSet, Event};
use crate::command::{Command, ObjectKind, Rejection, Reply};
use crate::id::{EntryMeta, JobId, NodeId};
use crate::jobs::Job;
use crate::jobs::array::Array;
use crate::jobs::dependency::Trigger;
use crate::jobs::task::Task;
use crate::limits;
use crate::name::is_valid_name;
use crate::nodes::{Node, NodeStatus};
use crate::state::State;
use crate::table::RecordKey;
use crate::unit::Timestamp;
use crate::users::caller::Caller;
use crate::users::{Role, User, UserName};

impl State {
    /// Applies one log entry and returns its reply and changes.
    ///
    /// The same state and entry give the same result on every head. A rejected command changes only
    /// the cluster time.
    pub fn apply(&mut self, at: EntryMeta, command: Command) -> (Reply, ChangeSet) {
        let mut context = ApplyContext {
            changes: ChangeSet::default(),
            at,
            caller: None,
            triggers: BTreeSet::new(),
            state: self,
        };
        context.advance_clock();
        let reply = context.dispatch(command).unwrap_or_else(Reply::Rejected);
        context.mark_dependents();
        let mut changes = context.changes;
        changes.dirty.sort_unstable();
        changes.dirty.dedup();
        #[cfg(debug_assertions)]
        self.debug_check();
        (reply, changes)
    }
}

/// The context of one entry being applied: the state, the entry and the changes so far.
struct ApplyContext<'a> {
    state: &'a mut State,
    at: EntryMeta,
    changes: ChangeSet,
    /// The API client that sent the command; `None` for the cluster's own commands.
    caller: Option<Caller>,
    /// Changes of parents whose dependents have not been marked yet.
    triggers: BTreeSet<(JobId, Trigger)>,
}

impl ApplyContext<'_> {
    fn dispatch(&mut self, command: Command) -> Result<Reply, Rejection> {
        let is_init = matches!(command, Command::InitCluster(_));
        if is_init == self.state.is_initialized() {
            let what = if is_init {
                "the cluster is already initialized"
            } else {
                "the cluster is not initialized"
            };
            return Err(Rejection::FailedPrecondition { what: what.into() });
        }
        self.execute(command)
    }

    fn execute(&mut self, command: Command) -> Result<Reply, Rejection> {
        match command {
            Command::InitCluster(init) => self.init_cluster(init),
            Command::SubmitJobs(submit) => self.submit_jobs(submit),
            Command::CancelJobs(cancel) => self.cancel_jobs(&cancel),
            Command::UpdateJobs(update) => self.update_jobs(&update),
            Command::ControlJobs(control) => self.control_jobs(&control),
            Command::CommitPlan(plan) => self.commit_plan(&plan),
            Command::UpdateAttempts(update) => self.update_attempts(update),
            Command::MarkJobLost(mark) => self.mark_job_lost(&mark),
            Command::RegisterNode(register) => self.register_node(register),
            Command::UpdateNodeStatus(update) => self.update_node_status(&update),
            Command::DrainNode(drain) => self.drain_node(drain),
            Command::Observe(node, observation) => self.observe(node, *observation),
            Command::DrainGpu(node, gpu, reason) => self.drain_gpu(node, gpu, reason),
            Command::RescanVolume(name, unmounted) => {
                self.rescan_volume(&name, unmounted.as_deref())
            }
            Command::SetRaftRole(set) => self.set_raft_role(&set),
            Command::RemoveNode(remove) => self.remove_node(&remove),
            Command::CreateJoinToken(create) => self.create_join_token(create),
            Command::RedeemJoinToken(redeem) => self.redeem_join_token(redeem),
            Command::PutUser(put) => self.put_user(put),
            Command::SetPassword(set) => self.set_password(set),
            Command::CreateToken(token) => self.create_token(token),
            Command::RevokeToken(revoke) => self.revoke_token(&revoke),
            Command::PutVolume(volume) => self.put_volume(volume),
            Command::RemoveVolume(name) => self.remove_volume(&name),
            Command::SetTimeouts(timeouts) => self.set_timeouts(timeouts),
            Command::Expire => Ok(self.expire(self.now())),
            Command::ExpireBy(time) => Ok(self.expire(time.min(self.now()))),
            Command::RevokeJoinToken(id) => self.revoke_join_token(id),
            Command::ClearPreviousLeases(clear) => Ok(self.clear_previous_leases(&clear)),
            Command::ReportNodeCondition(report) => self.report_node_condition(report),
            Command::PutProject(project) => self.put_project(project),
            Command::RemoveProject(name) => self.remove_project(&name),
            Command::PutMember(put) => self.put_member(&put),
            Command::PutQueue(queue) => self.put_queue(queue),
            Command::RemoveQueue(name) => self.remove_queue(&name),
            Command::SetQuota(set) => self.set_quota(&set),
            Command::ResetUsage(subject) => self.reset_usage(subject),
            Command::SetJobPolicy(job_policy) => self.set_job_policy(job_policy),
            Command::SetRetention(retention) => self.set_retention(retention),
            Command::SetAnnouncement(announcement) => self.set_announcement(announcement),
            Command::PurgeHistory(point) => Ok(self.purge_history(point)),
            Command::SyncUser(sync) => self.sync_user(sync),
            Command::PutIdentityProvider(provider) => self.put_identity_provider(provider),
            Command::RemoveIdentityProvider(name) => self.remove_identity_provider(&name),
            Command::PutSshKey(key) => self.put_ssh_key(key),
            Command::RemoveSshKey(remove) => self.remove_ssh_key(remove),
            Command::RotateToken(rotate) => self.rotate_token(&rotate),
            Command::Audited(audited) => self.audited(audited),
            Command::PutSecret(secret) => self.put_secret(secret),
            Command::RemoveSecret(remove) => self.remove_secret(&remove),
            Command::ReportDiskUsage(report) => self.report_disk_usage(&report),
            Command::RecordActions(actions) => self.record_actions(actions),
            Command::SetClusterVersion(version) => Ok(self.set_cluster_version(version)),
            Command::RevokeTokens(user) => self.revoke_tokens(&user),
            Command::SetNotificationPolicy(policy) => self.set_notification_policy(*policy),
            Command::UpdateNotifications(update) => self.update_notifications(update),
            Command::SetSchedulerPolicy(policy) => self.set_scheduler_policy(*policy),
            Command::LabelNode(label) => self.label_node(label),
            Command::PutReservation(reservation) => self.put_reservation(reservation),
            Command::RemoveReservation(name) => self.remove_reservation(&name),
            Command::SetAlarm(set) => self.set_alarm(set),
            Command::PutTemplate(template) => self.put_template(template),
            Command::RemoveTemplate(remove) => self.remove_template(remove),
            Command::ChangeSchedule(change) => self.change_schedule(*change),
            Command::AdvanceSchedule(advance) => self.advance_schedule(*advance),
            Command::ChangeCa(change) => self.change_ca(change),
            Command::ReportCertificate(report) => self.report_certificate(report),
            Command::AuthorizeBackup => Ok(Reply::Done),
            Command::RecordBackup(taken_at) => Ok(self.record_backup(taken_at)),
            Command::Recover(recover) => self.recover(*recover),
            Command::ChangeUpload(change) => self.change_upload(*change),
            Command::SetSoftwarePolicy(policy) => self.set_software_policy(*policy),
            Command::ChangeResults(change) => self.change_results(*change),
            Command::GiveResults(from, to) => self.give_results(&from, &to),
            Command::ChangeImage(change) => self.change_image(*change),
            Command::RecordRepair(job, step) => self.record_repair(job, *step),
            Command::SetAside(records) => Ok(self.set_aside(records)),
            Command::DropSetAside => Ok(self.drop_set_aside()),
            Command::PinImage(job, pin) => Ok(self.pin_image(job, &pin.0, pin.1)),
            Command::RecordCopy(job, step) => self.record_copy(job, *step),
            Command::SetDefaultProject(user, project) => self.set_default_project(user, project),
            Command::SetWebPolicy(policy) => self.set_web_policy(*policy),
            Command::SetSafetyPolicy(policy) => Ok(self.set_safety_policy(*policy)),
            Command::SetApp(app) => self.set_app(app),
            Command::RebindUser(rebind) => self.rebind_user(rebind),
            Command::ImportJobs(import) => self.import_jobs(import),
        }
    }

    /// Advances the cluster time to that of the entry. It does not move backwards if a new leader's
    /// clock is slightly behind. If it is ahead by more than the allowed clock skew, a wrong clock
    /// had set it, and it is reset.
    fn advance_clock(&mut self) {
        let (time, now) = (self.at.time, self.state.meta.now);
        if time > now || now.since(time) > limits::CLOCK_SKEW_MAX {
            self.state.meta.now = time;
            self.mark_dirty(RecordKey::Meta);
        }
    }

    fn now(&self) -> Timestamp {
        self.state.meta.now
    }

    fn mark_dirty(&mut self, key: RecordKey) {
        self.changes.dirty.push(key);
    }

    fn emit(&mut self, event: Event) {
        self.changes.events.push(event);
    }

    /// Changes a job in place; `None` if it does not exist.
    fn update_job<T>(&mut self, id: JobId, change: impl FnOnce(&mut Job) -> T) -> Option<T> {
        self.mark_dirty(RecordKey::Job(id));
        self.state.update_job(id, change)
    }

    /// Changes an array in place; `None` if the job is not an array.
    fn update_array<T>(&mut self, id: JobId, change: impl FnOnce(&mut Array) -> T) -> Option<T> {
        self.update_job(id, |job| job.array.as_deref_mut().map(change))?
    }

    fn put_task(&mut self, task: Task) {
        self.mark_dirty(RecordKey::Task(task.id));
        self.state.put_task(task);
    }

    /// Returns an unfinished job that the user may cancel and update.
    fn controlled_job(&self, id: JobId, by: &UserName, is_operator: bool) -> Option<&Job> {
        let may_control = |job: &&Job| {
            is_operator || job.owner == *by || self.state.manages(by, &job.spec.project)
        };
        self.state.job(id).filter(may_control)
    }

    fn put_node(&mut self, node: Node) {
        if node.status != NodeStatus::NotReady && self.state.node_conditions.remove_mut(&node.id) {
            self.mark_dirty(RecordKey::NodeCondition(node.id));
        }
        self.mark_dirty(RecordKey::Node(node.id));
        self.state.put_node(node);
    }

    /// Returns an enabled user account.
    fn user(&self, name: &UserName) -> Result<&User, Rejection> {
        let user = self.state.users.get(name).filter(|user| !user.disabled);
        user.ok_or_else(|| not_found(ObjectKind::User, name))
    }

    /// Checks that an account is enabled and has a role.
    fn require_role(&self, name: &UserName, role: Role, what: &str) -> Result<(), Rejection> {
        if self.has_role(self.user(name)?, role) {
            return Ok(());
        }
        let what = format!("{name} may not {what}");
        Err(Rejection::Forbidden { what })
    }

    fn node(&self, id: NodeId) -> Result<Node, Rejection> {
        self.state
            .nodes
            .get(&id)
            .cloned()
            .ok_or_else(|| not_found(ObjectKind::Node, id))
    }
}

fn not_found(kind: ObjectKind, name: impl core::fmt::Display) -> Rejection {
    Rejection::NotFound {
        kind,
        name: name.to_string(),
    }
}

fn limit_exceeded(name: &str, limit: usize) -> Rejection {
    Rejection::LimitExceeded {
        name: name.into(),
        limit: limit as u64,
    }
}

fn invalid(field: &str, message: impl Into<String>) -> Rejection {
    Rejection::Invalid {
        field: field.into(),
        message: message.into(),
    }
}

fn forbidden(what: String) -> Rejection {
    Rejection::Forbidden { what }
}

fn check_name(name: &str) -> Result<(), Rejection> {
    if is_valid_name(name) {
        return Ok(());
    }
    let max = limits::NAME_BYTES_MAX;
    let message = format!("letters, digits, `.`, `_` and `-`, at most {max} bytes");
    Err(invalid("name", message))
}
