//! Samples of all enums in records and messages, and of what agents and heads send about attempts.

use model::cluster::policy::{Network, QuotaExceededAction, RootVolumes};
use model::command::{ControlAction, ProjectRole};
use model::history::accounting::AuditResult;
use model::jobs::assignment::{AttemptEvent, StopCause};
use model::jobs::attempt::{ContainerUse, Outcome};
use model::jobs::control::ControlEvent;
use model::jobs::idle::IdleLevel;
use model::jobs::signal::Signal;
use model::jobs::spec::{ContainerReuse, Program, PullPolicy};
use model::nodes::{DesiredRaftRole, NodeRole, NodeStatus, RuntimeKind};
use model::projects::quota::QuotaSubject;
use model::users::secret::SecretKind;
use model::users::{JobRole, Role, Scope};

use crate::fixtures::{
    assignment, attempt_ref, exit_report, ports, start_info, status_update, stop,
};
use crate::form;
use crate::harness::{Samples, variants};

pub(crate) fn enums(samples: &mut Samples) {
    job_enums(samples);
    control_enums(samples);
    node_enums(samples);
    account_enums(samples);
    crate::scheduling_fixtures::enums(samples);
    let all = variants!(AttemptEvent: Running, Exited, PortsBound, Control);
    let events = [
        AttemptEvent::Running(start_info()),
        AttemptEvent::Exited(exit_report()),
        AttemptEvent::PortsBound(start_info(), ports()),
        AttemptEvent::Control(ControlEvent::Frozen(7)),
    ];
    samples.put_all(all, &events, &form());
    samples.put("assignment", &assignment(), &form());
    samples.put("stop", &stop(), &form());
    samples.put("held", &attempt_ref(), &form());
    samples.put(
        "report",
        &status_update(AttemptEvent::Exited(exit_report())),
        &form(),
    );
}

fn job_enums(samples: &mut Samples) {
    let all = variants!(Outcome: Succeeded, Failed, Cancelled, TimedOut, OutOfMemory,
        ImagePullFailed, StartFailed, SystemError, NodeFailed, NotStarted, QuotaExceeded,
        OutputLimitExceeded, DiskLimitExceeded, DependencyFailed, InputFailed, OutputFailed,
        Requeued, Preempted);
    let outcomes = [
        Outcome::Succeeded,
        Outcome::Failed,
        Outcome::Cancelled,
        Outcome::TimedOut,
        Outcome::OutOfMemory,
        Outcome::ImagePullFailed,
        Outcome::StartFailed,
        Outcome::SystemError,
        Outcome::NodeFailed,
        Outcome::NotStarted,
        Outcome::QuotaExceeded,
        Outcome::OutputLimitExceeded,
        Outcome::DiskLimitExceeded,
        Outcome::DependencyFailed,
        Outcome::InputFailed,
        Outcome::OutputFailed,
        Outcome::Requeued,
        Outcome::Preempted,
    ];
    samples.put_all(all, &outcomes, &form());
    let all = variants!(Program: Script, Exec);
    let script = Program::Script {
        text: "true\n".into(),
        args: vec!["x".into()],
    };
    let argv = Program::Exec(vec!["sleep".into(), "1".into()]);
    samples.put_all(all, &[script, argv], &form());
    let all = variants!(PullPolicy: Missing, Always, Never);
    let policies = [PullPolicy::Missing, PullPolicy::Always, PullPolicy::Never];
    samples.put_all(all, &policies, &form());
    let all = variants!(ContainerReuse: Default, Fresh, Warm);
    let options = [
        ContainerReuse::Default,
        ContainerReuse::Fresh,
        ContainerReuse::Warm,
    ];
    samples.put_all(all, &options, &form());
    let all = variants!(ContainerUse: Warm, Fresh);
    let fresh = ContainerUse::Fresh("it has GPUs".into());
    samples.put_all(all, &[ContainerUse::Warm, fresh], &form());
    let all = variants!(StopCause: Cancel, TimeLimit, LeaseExpired, Orphaned, OutputLimit,
        DiskLimit, Requeue, Memory, GpuShare);
    let causes = [
        StopCause::Cancel,
        StopCause::TimeLimit,
        StopCause::LeaseExpired,
        StopCause::Orphaned,
        StopCause::OutputLimit,
        StopCause::DiskLimit,
        StopCause::Requeue,
        StopCause::Memory,
        StopCause::GpuShare,
    ];
    samples.put_all(all, &causes, &form());
}

fn control_enums(samples: &mut Samples) {
    let all = variants!(Signal: Term, Kill, Hup, Int, Quit, Usr1, Usr2);
    samples.put_all(all, &Signal::ALL, &form());
    let all = variants!(JobRole: Owner, Manager, Operator);
    samples.put_all(
        all,
        &[JobRole::Owner, JobRole::Manager, JobRole::Operator],
        &form(),
    );
    let actions = [
        ControlAction::Suspend,
        ControlAction::Resume,
        ControlAction::Requeue,
    ];
    samples.put_all(
        variants!(ControlAction: Suspend, Resume, Requeue),
        &actions,
        &form(),
    );
    let all = variants!(ControlEvent: Frozen, NotFrozen, ExtensionRequested, Idle, StepsEnded,
        MemoryNeeded, Kept, TimedOut);
    let events = [
        ControlEvent::Frozen(7),
        ControlEvent::NotFrozen(7, "no freezer".into()),
        ControlEvent::ExtensionRequested(model::Millis(2_000)),
        ControlEvent::Idle(model::Millis(3_000)),
        ControlEvent::StepsEnded(vec![crate::fixtures::step_result()]),
        ControlEvent::MemoryNeeded(model::Bytes(900)),
        ControlEvent::Kept(3),
        ControlEvent::TimedOut(model::Millis(4_000)),
    ];
    samples.put_all(all, &events, &form());
    let levels = [IdleLevel::Active, IdleLevel::Warned, IdleLevel::TimedOut];
    let all = variants!(IdleLevel: Active, Warned, TimedOut);
    samples.put_all(all, &levels, &form());
}

fn account_enums(samples: &mut Samples) {
    let all = variants!(Scope: Read, Jobs, Account, Admin);
    samples.put_all(all, &Scope::ALL, &form());
    let all = variants!(Network: None, Bridge, Host);
    let networks = [Network::None, Network::Bridge, Network::Host];
    samples.put_all(all, &networks, &form());
    let all = variants!(QuotaExceededAction: Wait, Fail);
    samples.put_all(
        all,
        &[QuotaExceededAction::Wait, QuotaExceededAction::Fail],
        &form(),
    );
    let all = variants!(RootVolumes: ReadOnly, Denied);
    let root_volumes = [RootVolumes::ReadOnly, RootVolumes::Denied];
    samples.put_all(all, &root_volumes, &form());
    let all = variants!(ProjectRole: None, Member, Manager);
    let project_roles = [ProjectRole::None, ProjectRole::Member, ProjectRole::Manager];
    samples.put_all(all, &project_roles, &form());
    let all = variants!(QuotaSubject: User, Project);
    let subjects = [
        QuotaSubject::User("alice".into()),
        QuotaSubject::Project("lab".into()),
    ];
    samples.put_all(all, &subjects, &form());
    let all = variants!(SecretKind: File, Registry, Webhook);
    let kinds = [
        SecretKind::File,
        SecretKind::Registry {
            host: "registry.lab:5000".into(),
            login: "alice".into(),
        },
        SecretKind::Webhook {
            url: "https://chat.lab/hook".into(),
        },
    ];
    samples.put_all(all, &kinds, &form());
    let all = variants!(AuditResult: Done, Rejected, Denied, Repeated, Failed);
    let audit_results = [
        AuditResult::Done,
        AuditResult::Rejected("limit".into()),
        AuditResult::Denied {
            reason: "403".into(),
            times: 3,
        },
        AuditResult::Repeated { times: 300 },
        AuditResult::Failed {
            reason: "502".into(),
            times: 2,
        },
    ];
    samples.put_all(all, &audit_results, &form());
}

fn node_enums(samples: &mut Samples) {
    let all = variants!(Role: User, Operator, Admin);
    samples.put_all(all, &[Role::User, Role::Operator, Role::Admin], &form());
    let all = variants!(NodeRole: Head, Worker);
    samples.put_all(all, &[NodeRole::Head, NodeRole::Worker], &form());
    let all = variants!(DesiredRaftRole: None, Learner, Voter);
    let raft_roles = [
        DesiredRaftRole::None,
        DesiredRaftRole::Learner,
        DesiredRaftRole::Voter,
    ];
    samples.put_all(all, &raft_roles, &form());
    let all = variants!(NodeStatus: Initializing, Ready, Suspect, Down, NotReady);
    let statuses = [
        NodeStatus::Initializing,
        NodeStatus::Ready,
        NodeStatus::Suspect,
        NodeStatus::Down,
        NodeStatus::NotReady,
    ];
    samples.put_all(all, &statuses, &form());
    let all = variants!(RuntimeKind: Docker, Process, Mock, Plugin);
    let kinds = [
        RuntimeKind::Docker,
        RuntimeKind::Process,
        RuntimeKind::Mock,
        RuntimeKind::Plugin,
    ];
    samples.put_all(all, &kinds, &form());
}
