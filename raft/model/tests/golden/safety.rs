//! Samples of what keeps users apart.

use model::cluster::policy::Policy;
use model::cluster::safety::SafetyPolicy;
use model::command::AuditedCommand;
use model::files::kept::KeptJob;
use model::files::volume_view::{Directory, VolumeLack, VolumeView};
use model::history::accounting::{AuditChange, AuditDetails, AuditEvent, AuditResult};
use model::jobs::assignment::Assignment;
use model::{Caller, Command, Credential, Timestamp};

use crate::harness::Samples;
use crate::{check, fixtures, form};

fn policy() -> SafetyPolicy {
    SafetyPolicy {
        confirmed: ["job_api".into()].into(),
        ..SafetyPolicy::initial()
    }
}

pub(crate) fn commands() -> Vec<Command> {
    vec![
        Command::SetSafetyPolicy(policy().into()),
        Command::GiveResults("ada".into(), "bob".into()),
    ]
}

#[test]
fn encoding_of_what_keeps_users_apart_matches_the_golden_file() {
    let mut samples = Samples::default();
    let whole = Policy {
        safety: policy(),
        ..Policy::default()
    };
    samples.put("policy.safety", &whole, &form());
    let directory = Directory {
        target: Some("/mnt/data".into()),
        ..Directory::default()
    };
    samples.put("directory.target", &directory, &form());
    let view = VolumeView {
        aliases: ["/srv/open/$USER".into()].into(),
        ..VolumeView::default()
    };
    samples.put("view.aliases", &view, &form());
    samples.put("lack.opens_other", &VolumeLack::OpensOther, &form());
    let assignment = Assignment {
        hidden_paths: vec!["/srv/patients".into()],
        ..fixtures::assignment()
    };
    samples.put("assignment.hidden_paths", &assignment, &form());
    let assignment = Assignment {
        visible_paths: vec![("/srv/patients/ada".into(), true)],
        ..assignment
    };
    samples.put("assignment.visible_paths", &assignment, &form());
    let change = AuditChange {
        object: "user ada".into(),
        field: "role".into(),
        old: Some("user".into()),
        new: None,
    };
    let details = AuditDetails {
        users: vec!["ada".into()],
        changes: vec![change],
        omitted: 2,
    };
    let event = AuditEvent {
        time: Timestamp(7),
        actor: Default::default(),
        request: "PUT /users/ada".into(),
        result: AuditResult::Done,
        details: details.clone(),
    };
    samples.put("audit_event.details", &event, &form());
    let audited = AuditedCommand {
        caller: Caller {
            user: "root".into(),
            credential: Credential::Password,
        },
        source_ip: String::new(),
        request: event.request,
        precondition: None,
        command: Box::new(Command::Expire),
        details,
    };
    samples.put("audited.details", &audited, &form());
    let kept = KeptJob {
        keeper: Some("bob".into()),
        ..KeptJob::default()
    };
    samples.put("kept.keeper", &kept, &form());
    check(&samples, "safety");
}
