//! Sample values of the scheduler's policy, reservations, associations and alarms.

use model::cluster::alarm::Alarm;
use model::command::{LabelNode, SetAlarm};
use model::jobs::assignment::NotStarted;
use model::jobs::control::StopReason;
use model::scheduling::association::{Association, RuntimeSample};
use model::scheduling::decay::DecayedUsage;
use model::scheduling::placement::Strategy;
use model::scheduling::policy::{PolicyKind, SchedulerPolicy, Weights};
use model::scheduling::reservation::Reservation;
use model::{Command, Millis, NodeId, Timestamp};

use crate::fixtures::resources;
use crate::form;
use crate::harness::{Samples, variants};
use crate::policy_fixtures::access_list;

pub(crate) fn policy() -> SchedulerPolicy {
    SchedulerPolicy {
        kind: PolicyKind::Exec("/opt/policy".into()),
        weights: Weights {
            fair_share: 300,
            age: 301,
            size: 302,
            queue: 303,
            project: 304,
        },
        half_life: Millis(70_001),
        max_age: Millis(70_002),
        backfill_depth: 305,
        max_wait: Millis(70_003),
        assumed_time_limit: Millis(70_004),
        strategy: Strategy::Spread,
        plugin_timeout: Millis(306),
        user_priorities: [("alice".into(), 60)].into(),
    }
}

pub(crate) fn reservation() -> Reservation {
    Reservation {
        name: "course".into(),
        description: "first week".into(),
        starts_at: Timestamp(1_700_000_000_000),
        ends_at: Timestamp(1_700_000_900_000),
        nodes: Some([NodeId(17)].into()),
        access: access_list(),
    }
}

/// Its average is computed, so the golden file also holds the arithmetic that all heads must share.
pub(crate) fn association() -> Association {
    let mut usage = DecayedUsage::default();
    for now in [1_700_000_000_000, 1_700_000_100_000] {
        usage.set_allocated(resources(), Timestamp(now), policy().half_life);
    }
    Association {
        usage,
        promoted_job: None,
        promoted_at: Some(Timestamp(1_700_000_000_500)),
        runtimes: vec![RuntimeSample {
            time_limit: Some(Millis(70_005)),
            elapsed: Millis(70_006),
        }],
    }
}

pub(crate) fn alarm() -> Alarm {
    Alarm {
        name: "scheduler_plugin".into(),
        since: Timestamp(1_700_000_000_000),
        message: "no answer".into(),
    }
}

pub(crate) fn commands() -> Vec<Command> {
    vec![
        Command::SetSchedulerPolicy(Box::new(policy())),
        Command::LabelNode(LabelNode {
            node: NodeId(17),
            labels: [("rack".into(), Some("r1".into())), ("ssd".into(), None)].into(),
        }),
        Command::PutReservation(reservation()),
        Command::RemoveReservation("course".into()),
        Command::SetAlarm(SetAlarm {
            name: alarm().name,
            message: Some(alarm().message),
        }),
    ]
}

pub(crate) fn enums(samples: &mut Samples) {
    let all = variants!(PolicyKind: Multifactor, Fifo, FairshareOriginal, Exec);
    let kinds = [
        PolicyKind::Multifactor,
        PolicyKind::Fifo,
        PolicyKind::FairshareOriginal,
        policy().kind,
    ];
    samples.put_all(all, &kinds, &form());
    let all = variants!(Strategy: Pack, Spread);
    samples.put_all(all, &[Strategy::Pack, Strategy::Spread], &form());
    let all = variants!(StopReason: Requeue, GangRestart, Preemption, DrainDeadline, NodeDown);
    let reasons = [
        StopReason::Requeue("alice".into()),
        StopReason::GangRestart,
        StopReason::Preemption,
        StopReason::DrainDeadline,
        StopReason::NodeDown,
    ];
    samples.put_all(all, &reasons, &form());
    for cause in [
        NotStarted::GivenBack,
        NotStarted::PrologFailed,
        NotStarted::NodeFault,
        NotStarted::Withheld,
    ] {
        let mut report = crate::fixtures::exit_report();
        report.not_started = Some(cause);
        report.results.get_or_insert_default().outputs_copied = Some(false);
        samples.put(&format!("ExitReport/{cause:?}"), &report, &form());
    }
    put_lives(samples);
}

fn put_lives(samples: &mut Samples) {
    use model::jobs::life::{LifeRecord, OmittedAttempts, Period};
    use model::{Bytes, Millis, Timestamp};

    let suspensions = vec![Period {
        from: Timestamp(1),
        length: Millis(2),
    }];
    let omitted = OmittedAttempts {
        count: 3,
        from: Timestamp(4),
        to: Timestamp(5),
        ran: Millis(6),
        suspended: Millis(7),
        cpu_micros: 8,
        memory_peak: Bytes(9),
        io_read: Bytes(10),
        io_written: Bytes(11),
    };
    let mut result = crate::fixtures::attempt_result();
    result.record = Some(Box::new(LifeRecord {
        eligible_at: Timestamp(12),
        time_limit: Some(Millis(13)),
        suspensions: suspensions.clone(),
        omitted: Some(omitted),
        gpus: Vec::new(),
    }));
    samples.put("AttemptResult/life", &result, &form());
    let mut attempt = crate::fixtures::attempt();
    let control = attempt.control.get_or_insert_default();
    control.timed_out_at = Some(Millis(14));
    control.own_requeue = Some(Err("no".into()));
    control.suspensions = suspensions;
    control.signals[1] = 15;
    control.suspension.get_or_insert_default().is_cpu_uncharged = true;
    samples.put("Attempt/life", &attempt, &form());
    samples.put(
        "DesiredState/life",
        &attempt.desired_state(&crate::fixtures::spec()),
        &form(),
    );
    let array = model::jobs::array::Array {
        gang_run: Some((Timestamp(16), Millis(17))),
        ..crate::fixtures::array()
    };
    let job = model::jobs::Job {
        aged_since: Timestamp(18),
        array: Some(array.into()),
        ..Default::default()
    };
    samples.put("Job/life", &job, &form());
}
