//! Job options for retries.

use api_types::job_request::JobRequest;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::parse;

/// When failed tasks are retried. Each option has the name of its field in [`JobRequest`].
#[derive(Args, Clone, Debug, Default)]
pub struct RetryOptions {
    /// Retry each task up to COUNT times. Causes: node, image, input, oom, timeout, exit,
    /// exit=CODE, for example 3:oom,exit=75 [default causes: node,image,oom,exit]
    #[arg(long, value_name = "COUNT[:CAUSES]", value_parser = NonEmptyStringValueParser::new())]
    pub retry: Option<String>,
    /// Time before the first retry; it doubles with each further one [default: 10s]
    #[arg(long = "retry-delay", value_name = "TIME", value_parser = parse::positive_seconds)]
    pub retry_delay_seconds: Option<u64>,
    /// Multiply the memory of a task that is retried after it ran out of memory, for example 2x
    #[arg(long = "retry-mem", value_name = "FACTOR", value_parser = factor)]
    pub retry_memory_factor: Option<f64>,
    /// Do not let the memory grow beyond this size, for example 64G
    #[arg(long = "retry-mem-max", value_name = "SIZE", value_parser = parse::memory)]
    pub retry_memory_max_bytes: Option<u64>,
}

impl RetryOptions {
    /// Applies the options to a request.
    pub(super) fn apply(&self, request: &mut JobRequest) {
        if let Some(retry) = &self.retry {
            request.retry = Some(retry.clone());
            // The cause `node` overrides an earlier `--no-requeue`, such as that of a rerun's job.
            request.requeue.take_if(|requeue| !*requeue);
        }
        request.retry_delay_seconds = self.retry_delay_seconds.or(request.retry_delay_seconds);
        request.retry_memory_factor = self.retry_memory_factor.or(request.retry_memory_factor);
        let max = self.retry_memory_max_bytes;
        request.retry_memory_max_bytes = max.or(request.retry_memory_max_bytes);
    }
}

/// Parses `2x`, `1.5x` or `2`.
fn factor(text: &str) -> Result<f64, String> {
    let factor = text.strip_suffix('x').unwrap_or(text).parse::<f64>().ok();
    let factor = factor.filter(|factor| factor.is_finite());
    factor.ok_or_else(|| "use a factor, for example 2x or 1.5x".into())
}
