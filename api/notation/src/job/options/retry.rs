//! Job options for retries.

use api_types::jobs::request::JobRequest;
use clap::Args;

use crate::parse;
use crate::parse::update::{Update, clearable, text_or_none};

/// When failed tasks are retried. Each option has the name of its field in [`JobRequest`].
#[derive(Args, Clone, Debug, Default)]
pub struct RetryOptions {
    /// Retry each task up to COUNT times; 0: never. Causes: node, image, input, oom, timeout, exit,
    /// exit=CODE, for example 3:oom,exit=75 [default causes: node,image,oom,exit]
    #[arg(long, value_name = "COUNT[:CAUSES]", value_parser = retry)]
    pub retry: Option<Update<String>>,
    /// Time before the first retry; it doubles with each further one [default: 10s]
    #[arg(long = "retry-delay", value_name = "TIME", value_parser = parse::positive_seconds)]
    pub retry_delay_seconds: Option<u64>,
    /// Multiply the memory of a task that is retried after it ran out of memory, for example 2x
    #[arg(long = "retry-mem", value_name = "FACTOR", value_parser = clearable(factor))]
    pub retry_memory_factor: Option<Update<f64>>,
    /// Do not let the memory grow beyond this size, for example 64G
    #[arg(long = "retry-mem-max", value_name = "SIZE", value_parser = clearable(parse::memory))]
    pub retry_memory_max_bytes: Option<Update<u64>>,
}

impl RetryOptions {
    /// Applies the options to a request. Removing one also removes those that require it.
    pub(super) fn apply(&self, request: &mut JobRequest) {
        let is_removed = self.retry == Some(Update::Clear);
        if is_removed {
            request.retry_delay_seconds = None;
        }
        if is_removed || self.retry_memory_factor == Some(Update::Clear) {
            (request.retry_memory_factor, request.retry_memory_max_bytes) = (None, None);
        }
        if self.retry.is_some() {
            // The cause `node` overrides an earlier `--no-requeue`, such as that of a rerun's job.
            request.requeue.take_if(|requeue| !*requeue);
        }
        request.retry = Update::apply(self.retry.clone(), request.retry.take());
        request.retry_delay_seconds = self.retry_delay_seconds.or(request.retry_delay_seconds);
        let (factor, max) = (self.retry_memory_factor, self.retry_memory_max_bytes);
        request.retry_memory_factor = Update::apply(factor, request.retry_memory_factor);
        request.retry_memory_max_bytes = Update::apply(max, request.retry_memory_max_bytes);
    }
}

/// Parses `COUNT[:CAUSES]`, which the server checks. 0 is the same as `none`.
fn retry(text: &str) -> Result<Update<String>, String> {
    text_or_none(if text == "0" { "none" } else { text })
}

/// Parses `2x`, `1.5x` or `2`.
fn factor(text: &str) -> Result<f64, String> {
    let factor = text.strip_suffix('x').unwrap_or(text).parse::<f64>().ok();
    let factor = factor.filter(|factor| factor.is_finite());
    factor.ok_or_else(|| "use a factor, for example 2x or 1.5x".into())
}
