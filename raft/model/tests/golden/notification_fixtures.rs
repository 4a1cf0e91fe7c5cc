//! Sample values of notifications, for records and commands.

use model::jobs::attempt::{ExitStatus, Outcome};
use model::notifications::{
    DeliveryFailure, Digest, Message, Notification, NotificationKind, NotificationPolicy,
    NotifyEvent, Outbox, Recipient, Smtp, SmtpSecurity, UpdateNotifications,
};
use model::projects::quota::QuotaSubject;
use model::{Command, JobId, Millis, Timestamp};

use crate::form;
use crate::harness::{Samples, variants};
use crate::policy_fixtures::access_list;

const EVENTS: [NotifyEvent; 7] = [
    NotifyEvent::Begin,
    NotifyEvent::End,
    NotifyEvent::Fail,
    NotifyEvent::Time50,
    NotifyEvent::Time80,
    NotifyEvent::Time90,
    NotifyEvent::Idle,
];

const KINDS: [NotificationKind; 5] = [
    NotificationKind::Started,
    NotificationKind::TimeUsed(80),
    NotificationKind::Finished(Outcome::Failed),
    NotificationKind::Idle,
    NotificationKind::NodeFull,
];

pub(crate) fn policy() -> NotificationPolicy {
    NotificationPolicy {
        smtp: Some(Smtp {
            host: "smtp.lab".into(),
            port: 465,
            security: SmtpSecurity::Tls,
            from: "jobs@lab".into(),
            login: "jobs".into(),
            ciphertext: vec![1, 2, 3],
        }),
        mail_domains: vec!["lab".into()],
        mail_interval: Millis(300_000),
        webhook_access: access_list(),
        internal_networks: vec!["131.254.0.0/16".into()],
        allowed_networks: vec!["10.1.0.0/16".into()],
        ca_pem: "-----BEGIN CERTIFICATE-----".into(),
    }
}

fn failure() -> DeliveryFailure {
    DeliveryFailure {
        message: "msg_1_2_0".into(),
        reason: "410 Gone".into(),
        is_dropped: true,
    }
}

pub(crate) fn commands() -> Vec<Command> {
    vec![
        Command::SetNotificationPolicy(Box::new(policy())),
        Command::UpdateNotifications(UpdateNotifications {
            outboxes: vec![(("alice".into(), "account".into()), Some("msg_1_2_0".into()))],
            failures: vec![(("alice".into(), "account".into()), failure())],
            time_checks: vec![JobId(300).task_at(7)],
        }),
    ]
}

/// Adds an outbox, and all variants of the enums of notifications.
pub(crate) fn outbox(samples: &mut Samples, name: &str) {
    let mut digest = Digest::default();
    digest.add(Notification {
        job: JobId(300),
        name: "align".into(),
        kind: KINDS[2],
        at: Timestamp(1_700_000_000_000),
        is_array: true,
        node: "node17".into(),
        elapsed: Some(Millis(70_001)),
        exit: ExitStatus::default(),
        tasks: vec![(Outcome::Failed, 3)],
        message: "too many".into(),
    });
    let outbox = Outbox {
        recipient: Recipient::Account,
        message: Some(Message {
            id: "msg_1_2_0".into(),
            created_at: Timestamp(1_700_000_000_500),
            digest: digest.clone(),
        }),
        next: digest,
        refilled_at: Timestamp(1_700_000_600_000),
        failure: Some((Timestamp(1_700_000_000_900), failure())),
    };
    samples.put(name, &outbox, &form());
    let cancel = model::jobs::task::Cancel {
        by: Some("ops".into()),
        reason: "maintenance".into(),
        ..Default::default()
    };
    let array = model::jobs::array::Array {
        foreign_cancel: Some(cancel.into()),
        ..crate::fixtures::array()
    };
    samples.put("Array/foreign_cancel", &array, &form());
    let recipients = [
        Recipient::Account,
        Recipient::Mail("bob@lab".into()),
        Recipient::Webhook(QuotaSubject::Project("lab".into()), "chat".into()),
    ];
    samples.put_all(
        variants!(Recipient: Account, Mail, Webhook),
        &recipients,
        &form(),
    );
    let all = variants!(NotifyEvent: Begin, End, Fail, Time50, Time80, Time90, Idle);
    samples.put_all(all, &EVENTS, &form());
    let all = variants!(NotificationKind: Started, TimeUsed, Finished, Idle, NodeFull);
    samples.put_all(all, &KINDS, &form());
    let modes = [
        SmtpSecurity::Starttls,
        SmtpSecurity::Tls,
        SmtpSecurity::None,
    ];
    samples.put_all(
        variants!(SmtpSecurity: Starttls, Tls, None),
        &modes,
        &form(),
    );
}
