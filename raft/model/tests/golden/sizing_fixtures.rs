//! Samples of what automatic memory and time, and `--debug`, add to records.

use model::jobs::array::Array;
use model::jobs::control::{Control, DesiredState};
use model::jobs::execution::Execution;
use model::jobs::sizing::{ArrayUsage, AutoMemory, Basis, Growth, Sizing, UsageProfile};
use model::jobs::spec::JobSpec;
use model::projects::Queue;
use model::{Bytes, JobId, Millis, Timestamp};

use crate::form;
use crate::harness::Samples;

pub(crate) fn records(samples: &mut Samples, name: &str) {
    let mut profile = UsageProfile {
        job: JobId(7),
        at: Timestamp(8),
        ..UsageProfile::default()
    };
    profile.samples.add(Bytes::mebi(300), Some(Millis(9_000)));
    samples.put(name, &profile, &form());
    let usage = Some(Box::new(ArrayUsage {
        samples: profile.samples,
        tasks_until_change: 2,
    }));
    samples.put(
        "array.usage",
        &Array {
            usage,
            ..Array::default()
        },
        &form(),
    );
    let sizing = Some(Box::new(Sizing {
        memory: Some(AutoMemory {
            initial: Bytes(1),
            max: Bytes(2),
            is_max_given: false,
            no_rerun: false,
        }),
        estimates_time: true,
        is_memory_default: false,
        runtime: Some(Millis(3)),
        basis: Some(Basis {
            job: Some(JobId(4)),
            tasks: 5,
            peak: Bytes(6),
            longest: Millis(7),
        }),
    }));
    samples.put(
        "spec.sizing",
        &JobSpec {
            sizing,
            ..JobSpec::default()
        },
        &form(),
    );
    let auto = AutoMemory {
        initial: Bytes(1),
        max: Bytes(2),
        is_max_given: false,
        no_rerun: true,
    };
    samples.put("auto_memory.no_rerun", &auto, &form());
    let growth = Some(Growth {
        first: Bytes(1),
        needed: Bytes(2),
        granted: Bytes(3),
    });
    samples.put(
        "control.growth",
        &Control {
            growth,
            kept: Some((4, Timestamp(5))),
            ..Control::default()
        },
        &form(),
    );
    samples.put(
        "desired_state.growth",
        &DesiredState {
            growth,
            is_kept: true,
            ..DesiredState::default()
        },
        &form(),
    );
    samples.put(
        "execution.debug",
        &Execution {
            debug: true,
            ..Execution::default()
        },
        &form(),
    );
    samples.put(
        "queue.auto_memory",
        &Queue {
            auto_memory: true,
            ..Queue::default_queue()
        },
        &form(),
    );
}
