//! Converts automatic memory and time, and applies the defaults of queues for them.

use api_types::jobs::request::{DEFAULT_MEMORY_BYTES, JobRequest};
use api_types::jobs::sizing as api;
use model::Bytes;
use model::jobs::sizing::{AutoMemory, Sizing};
use model::jobs::spec::JobSpec;
use model::projects::Queue;

/// What a request leaves to its queue, before other defaults are filled in.
#[derive(Clone, Copy)]
pub(super) struct Omitted {
    memory: bool,
    time: bool,
    may_run_twice: bool,
}

impl Omitted {
    pub(super) fn by(request: &JobRequest) -> Omitted {
        Omitted {
            memory: request.memory_bytes.is_none(),
            time: request.time_limit_seconds.is_none(),
            may_run_twice: request.requeue != Some(false),
        }
    }

    /// Completes the sizing of the converted request.
    pub(super) fn apply(self, queue: &Queue, spec: &mut JobSpec) {
        let by_default =
            queue.auto_memory && self.may_run_twice && spec.needs_fixed_memory().is_none();
        if self.memory && (by_default || spec.auto_memory().is_some()) {
            let sizing = spec.sizing.get_or_insert_default();
            sizing.is_memory_default = sizing.memory.is_none();
            sizing.memory = Some(auto_memory(spec.resources.memory, false));
        }
        if !self.may_run_twice {
            let memory = spec
                .sizing
                .as_mut()
                .and_then(|sizing| sizing.memory.as_mut());
            if let Some(auto) = memory {
                auto.no_rerun = true;
            }
            spec.sizing.take_if(|sizing| **sizing == Sizing::default());
        }
        if self.time && queue.auto_time {
            spec.sizing.get_or_insert_default().estimates_time = true;
        }
    }
}

pub(super) fn from_api(request: &JobRequest) -> Option<Box<Sizing>> {
    let size = Bytes(request.memory_bytes.unwrap_or(DEFAULT_MEMORY_BYTES));
    (request.auto_memory || request.auto_time).then(|| {
        Box::new(Sizing {
            memory: request
                .auto_memory
                .then(|| auto_memory(size, request.memory_bytes.is_some())),
            estimates_time: request.auto_time,
            ..Sizing::default()
        })
    })
}

fn auto_memory(size: Bytes, is_max_given: bool) -> AutoMemory {
    AutoMemory {
        initial: size,
        max: size,
        is_max_given,
        no_rerun: false,
    }
}

/// Puts what the user has requested in place of what the cluster has chosen.
pub(super) fn add_to(mut request: JobRequest, spec: &JobSpec) -> JobRequest {
    request.auto_time = spec
        .sizing
        .as_ref()
        .is_some_and(|sizing| sizing.estimates_time);
    if let Some(auto) = spec.auto_memory() {
        request.auto_memory = spec.sizing.as_ref().is_some_and(|it| !it.is_memory_default);
        request.memory_bytes = auto.is_max_given.then_some(auto.max.0);
    }
    request
}

pub(super) fn to_api(spec: &JobSpec) -> Option<Box<api::Sizing>> {
    let sizing = spec.sizing.as_ref()?;
    Some(Box::new(api::Sizing {
        memory_bytes: sizing.memory.map(|_| spec.resources.memory.0),
        memory_max_bytes: sizing.memory.map(|auto| auto.max.0),
        no_rerun: sizing.memory.is_some_and(|auto| auto.no_rerun),
        runtime_seconds: sizing
            .runtime
            .map(|time| spec.time_limit.unwrap_or(time).min(time).0 / 1000),
        basis: sizing.basis.map(|basis| api::SizingBasis {
            job: basis.job.map(|id| id.0),
            tasks: basis.tasks,
            memory_peak_bytes: basis.peak.0,
            longest_seconds: basis.longest.0 / 1000,
        }),
    }))
}
