//! Converts the retry options of a job request, and back.

use api_types::jobs::request::JobRequest;
use api_types::problem::FieldError;
use model::jobs::retry::{Cause, MemoryGrowth, Retry};
use model::jobs::spec::JobSpec;
use model::{Bytes, Millis};

/// Sets `retry` and `requeue` of a spec. [`JobSpec::validate`] checks their limits.
pub(super) fn to_spec(request: &JobRequest, spec: &mut JobSpec) -> Result<(), FieldError> {
    let (factor, max) = (request.retry_memory_factor, request.retry_memory_max_bytes);
    spec.requeue = request.requeue.unwrap_or_default();
    if max.is_some() && factor.is_none() {
        let message = "requires a factor by which the memory grows";
        return Err(error(
            "retry_memory_max_bytes",
            message,
            "set one, such as 2",
        ));
    }
    let Some(text) = &request.retry else {
        let field = factor.map(|_| "retry_memory_factor");
        let field = field.or(request.retry_delay_seconds.map(|_| "retry_delay_seconds"));
        let hint = "say how often and when to retry, for example 3:oom";
        return field.map_or(Ok(()), |field| Err(error(field, "requires retries", hint)));
    };
    let mut retry: Retry = text.parse().map_err(|message: String| {
        error("retry", &message, "use for example 3 or 3:node,oom,exit=75")
    })?;
    let delay = request.retry_delay_seconds;
    retry.delay = delay.map_or(retry.delay, Millis::seconds);
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates, and the result is validated"
    )]
    let percent = factor.map(|factor| (factor * 100.0).round() as u32);
    let max = max.map(Bytes);
    retry.memory = percent.map(|percent| MemoryGrowth { percent, max });
    let retries_node = retry.causes.contains(&Cause::Node);
    spec.requeue = request.requeue.unwrap_or(retries_node);
    spec.retry = Some(Box::new(retry));
    Ok(())
}

/// Adds the retry options of a spec to a request.
pub(super) fn to_request(spec: &JobSpec, request: JobRequest) -> JobRequest {
    let Some(retry) = &spec.retry else {
        return request;
    };
    JobRequest {
        retry: Some(retry.to_string()),
        retry_delay_seconds: Some(retry.delay.0.div_ceil(1_000)),
        retry_memory_factor: retry.memory.map(|growth| f64::from(growth.percent) / 100.0),
        retry_memory_max_bytes: retry.memory.and_then(|growth| Some(growth.max?.0)),
        ..request
    }
}

fn error(field: &str, message: &str, hint: &str) -> FieldError {
    FieldError {
        field: field.into(),
        message: message.into(),
        hint: hint.into(),
    }
}
