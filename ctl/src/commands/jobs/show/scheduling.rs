//! The lines of `show` about the nodes and the priority of a job.

use api_types::jobs::Job;
use api_types::scheduling::priority::Priority;

use super::{Field, shortened};
use crate::client::{Client, Request};
use crate::output::format;

/// Requests the priority of a job that has pending tasks. The job is shown even if that fails.
pub(super) async fn read_priority(client: &Client, job: &Job) -> Option<Priority> {
    job.reason_code?;
    let request = Request::get(format!("/jobs/{}/priority", job.id));
    client.request_json(&request).await.ok()
}

/// The lines about labels, hosts and priority.
pub(super) fn fields(job: &Job, priority: Option<&Priority>) -> [Field; 5] {
    let list = |words: &Vec<String>| (!words.is_empty()).then(|| shortened(&words.join(", ")));
    let (spec, array) = (job.spec.as_ref(), job.array.as_ref());
    let why = format!("goctl why {}", job.reference());
    [
        ("requires", spec.and_then(|spec| list(&spec.constraints))),
        ("prefers", spec.and_then(|spec| list(&spec.preferences))),
        ("hosts", array.and_then(|array| list(&array.hosts))),
        ("priority", priority.map(describe)),
        ("see also", job.reason_code.map(|_| why)),
    ]
}

fn describe(priority: &Priority) -> String {
    let nice = priority.nice;
    let first = match (priority.points, priority.ticket_share) {
        (Some(points), _) => format!("{points:.0} points; higher goes first"),
        (None, Some(share)) => format!("ticket share {share:.4}; lower goes first"),
        (None, None) => "in the order of submission".into(),
    };
    let mut lines = vec![first];
    lines.extend(priority.factors.iter().map(|factor| {
        let name = format::sanitize(&factor.name.replace('_', " "));
        let (points, value, weight) = (factor.points, factor.value, factor.weight);
        format!("{name:10} {points:6.0} = {value:.3} x {weight}")
    }));
    lines.extend((nice > 0).then(|| match priority.points {
        Some(_) => format!("{:10} {:6}", "nice", -i32::from(nice)),
        None => format!("after all jobs with a nice value below {nice}"),
    }));
    if priority.is_fallback {
        lines.push("a program orders the jobs; these points count only while it fails".into());
    }
    lines.join("\n")
}
