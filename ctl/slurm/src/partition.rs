//! The queue of a job, from `--partition` and `--qos`.

use api_types::jobs::request::JobRequest;
use api_types::scheduling::why::Explanation;
use reqwest::Method;

use super::context::Context;
use super::options::{Options, invalid, items};
use super::sinfo::DEFAULT_QUEUE;
use ctl::client::Request;
use ctl::error::{CliError, ErrorKind};

/// The queues that a job may go to. `rules` are those of the site: `[PARTITION/]QOS=[QUEUE]`.
pub(super) fn candidates(options: &Options, rules: &[String]) -> Result<Vec<String>, CliError> {
    let mut partitions = items(options.get("partition").unwrap_or_default());
    let Some(qos) = options.get("qos").filter(|_| !rules.is_empty()) else {
        return Ok(partitions.into_iter().map(String::from).collect());
    };
    if partitions.is_empty() {
        partitions.push(DEFAULT_QUEUE);
    }
    let rules = Vec::from_iter(rules.iter().filter_map(|rule| rule.split_once('=')));
    let find = |wanted: &str| {
        rules
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(wanted))
    };
    let mut queues = Vec::from_iter(partitions.into_iter().filter_map(|partition| {
        let (_, queue) = find(&format!("{partition}/{qos}")).or_else(|| find(qos))?;
        Some(if queue.is_empty() { partition } else { queue }.to_owned())
    }));
    queues.dedup();
    if queues.is_empty() {
        let known = Vec::from_iter(rules.iter().map(|(key, _)| *key)).join(", ");
        return Err(invalid("qos", qos, &format!("one of {known}")));
    }
    Ok(queues)
}

/// Of the queues that accept the job, the first in which it is expected to start earliest. Also
/// returns notices about those that do not.
pub(super) async fn choose(
    context: &Context<'_>,
    queues: &[String],
    request: &JobRequest,
) -> Result<(Option<String>, Vec<String>), CliError> {
    let (mut starts, mut notices) = (Vec::new(), Vec::new());
    for queue in queues.iter().filter(|_| queues.len() > 1) {
        // What does not depend on the queue would hide the estimate.
        let candidate = JobRequest {
            queue: Some(queue.clone()),
            hold: false,
            dependency: None,
            ..request.clone()
        };
        let wait = match explain(context, candidate).await {
            Ok(explanation) => seconds_until_start(&explanation),
            Err(error)
                if matches!(
                    error.kind,
                    ErrorKind::Forbidden
                        | ErrorKind::NotFound
                        | ErrorKind::Usage
                        | ErrorKind::Conflict
                ) =>
            {
                notices.push(format!("not in partition {queue}: {}", error.message));
                continue;
            }
            Err(error) => return Err(error),
        };
        starts.push((wait.unwrap_or(i64::MAX), queue));
        if wait == Some(0) {
            break;
        }
    }
    let best = starts
        .into_iter()
        .min_by_key(|(wait, _)| *wait)
        .map(|(_, queue)| queue)
        .or(queues.first());
    Ok((best.cloned(), notices))
}

/// Asks when a job would start.
pub(super) async fn explain(
    context: &Context<'_>,
    mut request: JobRequest,
) -> Result<Explanation, CliError> {
    // Mail does not decide whether a job is submitted.
    (request.notify, request.mail_user) = (None, None);
    let check = Request::new(Method::POST, "/jobs:check").body(&request)?;
    context.client.request_json(&check.idempotent()).await
}

fn seconds_until_start(explanation: &Explanation) -> Option<i64> {
    let second = |text: &str| text.parse().ok().map(jiff::Timestamp::as_second);
    Some(second(&explanation.start.as_ref()?.expected)? - second(&explanation.time)?)
}
