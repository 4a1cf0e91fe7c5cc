//! Tests authorization: every command with every role and every single scope. The golden samples
//! include every command.

use std::collections::{BTreeMap, BTreeSet};

use model::command::{AuditedCommand, InitCluster, PutUser, Rejection, Reply};
use model::users::permission::Subject;
use model::users::{Role, Scope, Token, TokenId, UserName};
use model::{Caller, ClusterId, Command, Credential, EntryMeta, LogIndex, State, Timestamp};

use crate::commands;
use crate::fixtures::{node_info, timeouts};

/// The scope and role that each command requires; `-`: clients cannot send it.
const TABLE: &str = "
    SubmitJobs jobs user
    CancelJobs jobs user
    UpdateJobs jobs user
    ControlJobs jobs user
    PutTemplate jobs user
    ChangeUpload jobs user
    ChangeResults jobs user
    SetDefaultProject account user
    RecordCopy - -
    RecordRepair - -
    SetAside - -
    DropSetAside - -
    ChangeImage jobs user
    PinImage - -
    Observe - -
    DrainGpu admin operator
    RescanVolume admin admin
    ChangeSchedule jobs user
    AdvanceSchedule - -
    RemoveTemplate jobs user
    MarkJobLost admin operator
    DrainNode admin operator
    LabelNode admin operator
    PutReservation admin operator
    RemoveReservation admin operator
    SetRaftRole admin admin
    RemoveNode admin admin
    CreateJoinToken admin admin
    RevokeJoinToken admin admin
    PutUser admin admin
    SetPassword account user
    CreateToken account user
    RevokeToken account user
    RevokeTokens account user
    RotateToken account user
    PutSshKey account user
    RemoveSshKey account user
    PutMember account user
    PutSecret account user
    RemoveSecret account user
    PutVolume admin admin
    RemoveVolume admin admin
    PutProject admin admin
    RemoveProject admin admin
    PutQueue admin admin
    RemoveQueue admin admin
    SetQuota admin admin
    ResetUsage admin admin
    SetJobPolicy admin admin
    SetSchedulerPolicy admin admin
    SetTimeouts admin admin
    SetNotificationPolicy admin admin
    SetRetention admin admin
    SetAnnouncement admin admin
    PutIdentityProvider admin admin
    RemoveIdentityProvider admin admin
    ChangeCa admin admin
    ImportJobs admin admin
    SetSoftwarePolicy admin admin
    SetWebPolicy admin admin
    SetSafetyPolicy admin admin
    GiveResults admin admin
    SetApp admin admin
    RebindUser admin admin
    ReportCertificate - -
    InitCluster - -
    CommitPlan - -
    UpdateAttempts - -
    RegisterNode - -
    UpdateNodeStatus - -
    RedeemJoinToken - -
    Expire - -
    ExpireBy - -
    SetAlarm - -
    AuthorizeBackup admin admin
    RecordBackup - -
    Recover - -
    PurgeHistory - -
    ClearPreviousLeases - -
    ReportNodeCondition - -
    SyncUser - -
    Audited - -
    ReportDiskUsage - -
    RecordActions - -
    UpdateNotifications - -
    SetClusterVersion - -
";

const ROLES: [Role; 3] = [Role::User, Role::Operator, Role::Admin];

/// The variant name of a command, from its `Debug` output.
fn variant_name(command: &Command) -> String {
    let text = format!("{command:?}");
    let end = text.find(|letter: char| !letter.is_alphanumeric());
    text[..end.unwrap_or(text.len())].to_owned()
}

/// Creates a cluster in which `user` has this role, and the token `t` with these scopes.
fn cluster(user: &UserName, role: Role, scopes: BTreeSet<Scope>) -> State {
    let mut state = State::default();
    let token = Token {
        id: TokenId("t".into()),
        user: user.clone(),
        expires_at: Timestamp(u64::MAX),
        scopes,
        ..Token::default()
    };
    let init = InitCluster {
        cluster: ClusterId([7; 16]),
        name: "lab".into(),
        head_name: "h1".into(),
        head_key: [1; 32],
        head_info: node_info(),
        admin: "first".into(),
        admin_password: String::new(),
        timeouts: timeouts(),
    };
    let put_user = PutUser {
        name: user.clone(),
        role,
        ..PutUser::default()
    };
    for command in [
        Command::InitCluster(init),
        Command::PutUser(put_user),
        Command::CreateToken(token),
    ] {
        let (reply, _) = apply(&mut state, command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }
    state
}

fn apply(state: &mut State, command: Command) -> (Reply, bool) {
    let at = EntryMeta {
        index: LogIndex(9),
        time: Timestamp(1),
    };
    let (reply, changes) = state.apply(at, command);
    (reply, changes.dirty.is_empty())
}

/// True if authorization denies a command that the user sends with the token `t`.
fn is_denied(state: &mut State, user: &UserName, command: Command) -> bool {
    let (reply, unchanged) = apply(
        state,
        Command::Audited(AuditedCommand {
            details: Default::default(),
            caller: Caller {
                user: user.clone(),
                credential: Credential::Token(TokenId("t".into())),
            },
            source_ip: String::new(),
            request: "PUT /x".into(),
            precondition: None,
            command: Box::new(command),
        }),
    );
    let Reply::Rejected(Rejection::Forbidden { what }) = reply else {
        return false;
    };
    let denied = ["lacks the scope", "lacks the role", "clients may not send"];
    let denied = denied.iter().any(|text| what.contains(text));
    assert!(!denied || unchanged, "{what}");
    denied
}

#[test]
fn every_command_requires_its_scope_and_role() {
    let rows = TABLE.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        Some((fields.next()?, (fields.next()?, fields.next()?)))
    });
    let table: BTreeMap<&str, (&str, &str)> = rows.collect();
    let mut tested = BTreeSet::new();
    for command in commands::values() {
        let name = variant_name(&command);
        let (scope, role) = table[&*name];
        let subject = command.permission().map(|permission| permission.subject);
        let user = match subject {
            Some(Subject::Caller(user) | Subject::Managed(user)) => user.clone(),
            Some(Subject::Any) | None => "alice".into(),
        };
        for has_role in ROLES {
            for has_scope in Scope::ALL {
                let mut state = cluster(&user, has_role, [has_scope].into());
                let denied = is_denied(&mut state, &user, command.clone());
                let role = ROLES.iter().find(|candidate| candidate.as_str() == role);
                let allowed = scope == has_scope.as_str() && role.is_some_and(|r| has_role >= *r);
                assert_eq!(
                    denied, !allowed,
                    "{name} as {has_role:?} with {has_scope:?}"
                );
            }
        }
        tested.insert(name);
    }
    let listed: BTreeSet<String> = table.keys().map(|name| (*name).to_owned()).collect();
    assert_eq!(tested, listed);
}
