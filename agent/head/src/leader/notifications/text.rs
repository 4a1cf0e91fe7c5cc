//! The text of a message: what happened, why, and the commands to type next.

use model::Millis;
use model::jobs::attempt::Outcome;
use model::notifications::{Digest, Notification, NotificationKind};
use model::users::UserName;

/// One line about a message.
pub(super) fn subject(cluster: &str, digest: &Digest) -> String {
    let summary = match &digest.items[..] {
        [only] => headline(only),
        _ => format!("jobs: {}", counts(digest)),
    };
    one_line(&format!("[{cluster}] {summary}"))
}

/// The body of a mail.
pub(super) fn body(cluster: &str, user: &UserName, digest: &Digest) -> String {
    let mut lines: Vec<String> = digest.items.iter().map(sentence).collect();
    let unlisted = digest.total() - digest.items.len() as u64;
    if unlisted > 0 {
        lines.push(format!("and {unlisted} more; in total: {}", counts(digest)));
    }
    let has_full_node = digest.counts.contains_key(&NotificationKind::NodeFull);
    if has_full_node {
        lines.push(format!("To free its space, {}.", api::FULL_NODE_REMEDY));
    }
    lines.extend([String::new(), "Next:".into()]);
    let failure = digest.items.iter().find(|item| item.kind.is_failure());
    let example = failure.or(digest.items.last());
    let commands = example.into_iter().flat_map(next_commands);
    lines.extend(commands.map(|command| format!("  {command}")));
    if digest.items.len() > 1 {
        lines.push("  goctl ps -a".into());
    }
    let cluster = one_line(cluster);
    let cause = if has_full_node {
        "has results"
    } else {
        "requested this mail"
    };
    lines.push(format!("\n{user} {cause} on the cluster {cluster}.\n"));
    lines.join("\n")
}

/// Describes a notification: `job 12 "align" failed after 0:03:10 on node3: exit code 3`.
pub(super) fn sentence(item: &Notification) -> String {
    let mut text = headline(item);
    if let Some(elapsed) = item.elapsed {
        text.push_str(&format!(" after {}", duration(elapsed)));
    }
    if !item.node.is_empty() && item.kind != NotificationKind::NodeFull {
        text.push_str(&format!(" on {}", item.node));
    }
    let tasks = item.tasks.iter();
    let tasks = tasks.map(|(outcome, count)| format!("{count} {}", outcome.as_str()));
    let signal = item.exit.signal.map(|signal| format!("signal {signal}"));
    let code = item.exit.code.filter(|code| *code != 0);
    let exit = signal.or(code.map(|code| format!("exit code {code}")));
    let message = (!item.message.is_empty()).then(|| item.message.clone());
    let details: Vec<String> = tasks.chain(exit).chain(message).collect();
    if !details.is_empty() {
        text.push_str(&format!(": {}", details.join(", ")));
    }
    one_line(&text)
}

fn headline(item: &Notification) -> String {
    if item.kind == NotificationKind::NodeFull {
        return format!("node {} {}", item.node, verb(item.kind));
    }
    format!("job {} \"{}\" {}", item.job, item.name, verb(item.kind))
}

fn counts(digest: &Digest) -> String {
    let counts = digest.counts.iter().map(|(kind, count)| match kind {
        NotificationKind::Started => format!("{count} started"),
        NotificationKind::Idle => format!("{count} idle"),
        NotificationKind::NodeFull => format!("{count} about a full node"),
        NotificationKind::TimeUsed(percent) => format!("{count} at {percent}% of the time limit"),
        NotificationKind::Finished(outcome) => format!("{count} {}", outcome.as_str()),
    });
    counts.collect::<Vec<_>>().join(", ")
}

fn verb(kind: NotificationKind) -> String {
    let outcome = match kind {
        NotificationKind::Started => return "started".into(),
        NotificationKind::Idle => return "is idle".into(),
        NotificationKind::NodeFull => return "is full, and takes no new jobs".into(),
        NotificationKind::TimeUsed(percent) => return format!("used {percent}% of its time limit"),
        NotificationKind::Finished(outcome) => outcome,
    };
    let verb = match outcome {
        Outcome::Succeeded => "succeeded",
        Outcome::Failed => "failed",
        Outcome::Cancelled => "was cancelled",
        Outcome::Requeued => "was requeued",
        Outcome::Preempted => "was preempted",
        Outcome::TimedOut => "exceeded its time limit",
        Outcome::OutOfMemory => "ran out of memory",
        Outcome::ImagePullFailed => "failed to pull its image",
        Outcome::StartFailed => "failed to start",
        Outcome::SystemError | Outcome::NotStarted => "failed with a system error",
        Outcome::NodeFailed => "failed because its node went down",
        Outcome::QuotaExceeded => "exceeded a quota",
        Outcome::OutputLimitExceeded => "exceeded its output limit",
        Outcome::DiskLimitExceeded => "exceeded its disk limit",
        Outcome::DependencyFailed => "did not run because its dependency failed",
        Outcome::InputFailed => "failed to fetch an input",
        Outcome::OutputFailed => "failed to copy an output",
    };
    verb.into()
}

fn next_commands(item: &Notification) -> Vec<String> {
    if item.kind == NotificationKind::NodeFull {
        return vec!["goctl results".into()];
    }
    let id = item.job;
    let mut commands = vec![format!("goctl show {id}")];
    let NotificationKind::Finished(outcome) = item.kind else {
        commands.push(match item.kind == NotificationKind::Idle {
            true => "goctl top".into(),
            false => format!("goctl watch {id}"),
        });
        return commands;
    };
    if !item.is_array && item.elapsed.is_some() {
        commands.push(format!("goctl logs -n 20 {id}"));
    }
    let failed = if item.is_array { " --failed" } else { "" };
    commands.push(match outcome {
        Outcome::Succeeded => format!("goctl eff {id}"),
        Outcome::Cancelled if item.is_array => format!("goctl rerun --cancelled {id}"),
        Outcome::TimedOut => format!("goctl rerun{failed} {id} --time TIME"),
        Outcome::OutOfMemory => format!("goctl rerun{failed} {id} --mem SIZE"),
        Outcome::DependencyFailed => format!("goctl rerun{failed} {id} -d CONDITIONS"),
        Outcome::QuotaExceeded => "goctl quota".into(),
        _ => format!("goctl rerun{failed} {id}"),
    });
    commands
}

fn duration(length: Millis) -> String {
    let seconds = length.0 / 1000;
    format!(
        "{}:{:02}:{:02}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Replaces control characters, which users and nodes can put into messages.
fn one_line(text: &str) -> String {
    text.replace(api_types::text::is_layout_control, " ")
}
