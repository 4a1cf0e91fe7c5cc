//! The permission that each command requires. [`crate::apply`] checks it when the command is
//! committed.

use super::{Role, Scope, UserName};
use crate::command::{Command, ImageChange, ResultsChange};

/// The permission that a command requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Permission<'a> {
    /// The required scope of the credential.
    pub scope: Scope,
    /// The minimum role of the account.
    pub role: Role,
    /// The account that the command acts for.
    pub subject: Subject<'a>,
}

/// The account that a command acts for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject<'a> {
    /// No account, or any.
    Any,
    /// The caller's own, regardless of their role.
    Caller(&'a UserName),
    /// The caller's own, or any account if the caller is an administrator.
    Managed(&'a UserName),
}

impl Command {
    /// The permission that an API client needs to send this command; `None` if clients cannot send
    /// it.
    pub fn permission(&self) -> Option<Permission<'_>> {
        let permission = match self {
            Command::SubmitJobs(submit) => managed(Scope::Jobs, &submit.by),
            Command::CancelJobs(cancel) => own(Scope::Jobs, &cancel.by),
            Command::UpdateJobs(update) => own(Scope::Jobs, &update.by),
            Command::ControlJobs(control) => own(Scope::Jobs, &control.by),
            Command::ChangeImage(image) if image.change == ImageChange::Remove => {
                managed(Scope::Jobs, &image.user)
            }
            Command::ChangeImage(image) => own(Scope::Jobs, &image.user),
            Command::ChangeUpload(change) => own(Scope::Jobs, &change.user),
            Command::ChangeSchedule(change) if change.change.is_stop() => {
                managed(Scope::Jobs, &change.user)
            }
            Command::ChangeSchedule(change) => own(Scope::Jobs, &change.user),
            Command::ChangeResults(results) => for_results(&results.change, &results.user),
            Command::SetDefaultProject(user, _) => managed(Scope::Account, user),
            Command::PutTemplate(template) => own(Scope::Jobs, &template.user),
            Command::RemoveTemplate(remove) => own(Scope::Jobs, &remove.user),
            Command::MarkJobLost(mark) => as_role(Role::Operator, Subject::Caller(&mark.by)),
            Command::DrainNode(_)
            | Command::DrainGpu(..)
            | Command::LabelNode(_)
            | Command::PutReservation(_)
            | Command::RemoveReservation(_) => as_role(Role::Operator, Subject::Any),
            Command::CreateJoinToken(create) => as_role(Role::Admin, Subject::Caller(&create.by)),
            Command::SetPassword(set) => managed(Scope::Account, &set.user),
            Command::RevokeTokens(user) => managed(Scope::Account, user),
            Command::RevokeToken(revoke) => match &revoke.user {
                Some(user) => own(Scope::Account, user),
                None => admin(),
            },
            Command::CreateToken(token) => own(Scope::Account, &token.user),
            Command::RotateToken(rotate) => own(Scope::Account, &rotate.user),
            Command::PutSshKey(key) => own(Scope::Account, &key.user),
            Command::RemoveSshKey(remove) => managed(Scope::Account, &remove.user),
            Command::PutMember(put) => own(Scope::Account, &put.by),
            Command::PutSecret(secret) => own(Scope::Account, &secret.changed_by),
            Command::RemoveSecret(remove) => own(Scope::Account, &remove.by),
            Command::SetRaftRole(_)
            | Command::RemoveNode(_)
            | Command::RevokeJoinToken(_)
            | Command::PutUser(_)
            | Command::PutVolume(_)
            | Command::RemoveVolume(_)
            | Command::RescanVolume(..)
            | Command::SetTimeouts(_)
            | Command::SetRetention(_)
            | Command::SetAnnouncement(_)
            | Command::AuthorizeBackup
            | Command::ImportJobs(_)
            | Command::PutProject(_)
            | Command::RemoveProject(_)
            | Command::PutQueue(_)
            | Command::RemoveQueue(_)
            | Command::SetQuota(_)
            | Command::ResetUsage(_)
            | Command::SetJobPolicy(_)
            | Command::SetSoftwarePolicy(_)
            | Command::SetWebPolicy(_)
            | Command::SetSafetyPolicy(_)
            | Command::GiveResults(..)
            | Command::SetApp(_)
            | Command::RebindUser(_)
            | Command::SetSchedulerPolicy(_)
            | Command::PutIdentityProvider(_)
            | Command::SetNotificationPolicy(_)
            | Command::ChangeCa(_)
            | Command::RemoveIdentityProvider(_) => admin(),
            Command::InitCluster(_)
            | Command::CommitPlan(_)
            | Command::UpdateAttempts(_)
            | Command::RegisterNode(_)
            | Command::UpdateNodeStatus(_)
            | Command::RedeemJoinToken(_)
            | Command::AdvanceSchedule(_)
            | Command::Expire
            | Command::ExpireBy(_)
            | Command::SetAlarm(_)
            | Command::RecordBackup(_)
            | Command::RecordCopy(..)
            | Command::RecordRepair(..)
            | Command::SetAside(_)
            | Command::DropSetAside
            | Command::PinImage(..)
            | Command::Observe(..)
            | Command::Recover(_)
            | Command::PurgeHistory(_)
            | Command::ClearPreviousLeases(_)
            | Command::ReportNodeCondition(_)
            | Command::SyncUser(_)
            | Command::Audited(_)
            | Command::ReportDiskUsage(_)
            | Command::ReportCertificate(_)
            | Command::RecordActions(_)
            | Command::UpdateNotifications(_)
            | Command::SetClusterVersion(_) => return None,
        };
        Some(permission)
    }
}

fn for_results<'a>(change: &ResultsChange, user: &'a UserName) -> Permission<'a> {
    match change {
        ResultsChange::Keep(_)
        | ResultsChange::Share { .. }
        | ResultsChange::Withdraw(_)
        | ResultsChange::Trim(_)
        | ResultsChange::ReleaseInputs
        | ResultsChange::RemoveCheckpoints
        | ResultsChange::SetTitle(_)
        | ResultsChange::Read(_)
        | ResultsChange::EditTask(_)
        | ResultsChange::Edit => own(Scope::Jobs, user),
        ResultsChange::Release | ResultsChange::Unshare(_) => managed(Scope::Jobs, user),
    }
}

fn own(scope: Scope, user: &UserName) -> Permission<'_> {
    Permission {
        scope,
        role: Role::User,
        subject: Subject::Caller(user),
    }
}

fn managed(scope: Scope, user: &UserName) -> Permission<'_> {
    Permission {
        subject: Subject::Managed(user),
        ..own(scope, user)
    }
}

fn as_role(role: Role, subject: Subject<'_>) -> Permission<'_> {
    Permission {
        scope: Scope::Admin,
        role,
        subject,
    }
}

fn admin() -> Permission<'static> {
    as_role(Role::Admin, Subject::Any)
}
