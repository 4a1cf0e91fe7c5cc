//! Script commands about notifications: their policy, the leader's updates, and the outboxes.

use std::fmt::Write;

use anyhow::{Result, bail};
use model::notifications::{
    DeliveryFailure, Digest, NotificationPolicy, NotifyEvent, NotifySpec, Smtp, SmtpSecurity,
    UpdateNotifications,
};
use model::projects::AccessList;
use model::{Command, State};

use super::args::Args;
use super::world::World;

/// Notifications that are printed of one digest: the last ones.
const SHOWN_MAX: usize = 3;

/// Parses a command, `None` if the name is unknown.
pub(super) fn parse(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    let state = &world.replica.state;
    Ok(Some(match name {
        "notification-policy" => Command::SetNotificationPolicy(Box::new(policy(args))),
        // With `delivered`, every message is acknowledged; with `id=`, only the one with that id.
        // `failure=` is the reason why every message is retried, or with `delivered` dropped.
        "advance-outboxes" => {
            let (is_delivered, id) = (args.flag("delivered"), args.option("id"));
            let outboxes = state.outboxes().map(|(key, outbox)| {
                let own = outbox.message.as_ref().map(|message| message.id.clone());
                (key.clone(), own.filter(|_| is_delivered).or(id.clone()))
            });
            let reason = args.option("failure");
            let failures = state.outboxes().filter_map(|(key, outbox)| {
                let failure = DeliveryFailure {
                    message: id.clone().or(Some(outbox.message.clone()?.id))?,
                    reason: reason.clone()?,
                    is_dropped: is_delivered,
                };
                Some((key.clone(), failure))
            });
            Command::UpdateNotifications(UpdateNotifications {
                outboxes: outboxes.collect(),
                failures: failures.collect(),
                time_checks: Vec::new(),
            })
        }
        "check-times" => Command::UpdateNotifications(UpdateNotifications {
            outboxes: Vec::new(),
            failures: Vec::new(),
            time_checks: state.due_time_checks(world.now()),
        }),
        _ => return Ok(None),
    }))
}

fn policy(args: &mut Args) -> NotificationPolicy {
    let smtp = args.option("smtp").map(|host| Smtp {
        host,
        port: 25,
        security: SmtpSecurity::None,
        from: "jobs@lab".into(),
        login: String::new(),
        ciphertext: Vec::new(),
    });
    NotificationPolicy {
        smtp,
        mail_domains: list(args, "domains"),
        webhook_access: AccessList {
            everyone: args.flag("webhooks"),
            ..AccessList::default()
        },
        internal_networks: list(args, "internal"),
        allowed_networks: list(args, "allowed"),
        ..NotificationPolicy::default()
    }
}

fn list(args: &mut Args, name: &str) -> Vec<String> {
    let text = args.option(name);
    let items = text.iter().flat_map(|text| text.split(','));
    items.map(str::to_owned).collect()
}

/// Parses `notify=begin,end mail_user= webhook=` of a job.
pub(super) fn spec(args: &mut Args) -> Result<Option<Box<NotifySpec>>> {
    let mut spec = NotifySpec {
        mail_user: args.option("mail_user"),
        webhook: args.option("webhook"),
        ..NotifySpec::default()
    };
    for name in list(args, "notify") {
        spec.events.insert(match name.as_str() {
            "begin" => NotifyEvent::Begin,
            "end" => NotifyEvent::End,
            "fail" => NotifyEvent::Fail,
            "idle" => NotifyEvent::Idle,
            "time50" => NotifyEvent::Time50,
            "time80" => NotifyEvent::Time80,
            other => bail!("unknown event `{other}`"),
        });
    }
    Ok((!spec.events.is_empty()).then(|| Box::new(spec)))
}

/// Prints the message and the next digest of each outbox.
pub(super) fn outboxes(state: &State) -> Result<String> {
    let mut out = String::new();
    for ((user, to), outbox) in state.outboxes() {
        writeln!(out, "{user} to {to}")?;
        if let Some(message) = &outbox.message {
            write_digest(&mut out, &message.id, &message.digest)?;
        }
        if let Some((_, failure)) = &outbox.failure {
            let state = if failure.is_dropped {
                "dropped"
            } else {
                "retried"
            };
            writeln!(out, "  {state}: {}", failure.reason)?;
        }
        if outbox.next.total() > 0 {
            write_digest(&mut out, "next", &outbox.next)?;
        }
    }
    Ok(out)
}

fn write_digest(out: &mut String, name: &str, digest: &Digest) -> Result<()> {
    let listed = digest.items.len();
    writeln!(out, "  {name}: {:?}, {listed} listed", digest.counts)?;
    for item in digest.items.iter().skip(listed.saturating_sub(SHOWN_MAX)) {
        let (job, kind, tasks, message) = (item.job, item.kind, &item.tasks, &item.message);
        let line = format!("    job {job} {kind:?} {tasks:?} {message}");
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

/// Prints those of the addresses that webhooks may reach.
pub(super) fn reachable(state: &State, args: &mut Args) -> Result<String> {
    let mut out = String::from("reachable:");
    for address in args.rest() {
        if (state.policy().notifications).allows_webhook_to(address.parse()?, false) {
            write!(out, " {address}")?;
        }
    }
    Ok(out + "\n")
}
