//! Notifications: the leader delivers the messages in the outboxes, by mail or to webhooks.
//!
//! A message leaves its outbox only after its delivery, so a new leader sends it again. Deliveries
//! are tasks with timeouts, and their number is limited for each channel and user: a slow webhook
//! delays neither mail nor the webhooks of others.

mod delivery;
mod mail;
pub(crate) mod metrics;
mod text;
mod webhook;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::backoff::Backoff;
use model::limits::{NOTIFICATION_TEXT_BYTES_MAX, NOTIFICATION_UPDATES_MAX};
use model::notifications::{DeliveryFailure, NotificationPolicy, UpdateNotifications};
use model::store::ReplicatedStore;
use model::text::truncated_to;
use model::{Command, Millis, State, Timestamp};
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use transport::tls::SecretCipher;

use super::context::LeaderContext;
use delivery::{Delivery, DeliveryError, Target};
use mail::Mailer;
use metrics::DeliveryMetrics;
use webhook::WebhookClient;

/// Interval at which outboxes and time limits are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The check of time limits pauses at least this many times as long as it took.
const TIME_CHECK_PAUSE_FACTOR: u32 = 20;
/// Concurrent connections to the mail server.
const MAILS_MAX: usize = 4;
/// Concurrent requests to webhooks.
const WEBHOOKS_MAX: usize = 64;
/// Concurrent deliveries of one user on one channel.
const PER_USER_MAX: usize = 2;
/// A message that still fails at this age is dropped.
const MESSAGE_AGE_MAX: Millis = Millis::seconds(24 * 3600);
/// Backoff after a failed delivery.
const BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(1),
    max: Duration::from_secs(600),
};

/// What the delivery loop needs besides [`LeaderContext`].
#[derive(Clone)]
pub(super) struct Notifier {
    pub(super) cipher: Option<Arc<SecretCipher>>,
    pub(super) metrics: Arc<DeliveryMetrics>,
}

/// Proposes the checks of tasks that have used a share of their time limit, until dropped.
pub(super) async fn check_time_limits(ctx: LeaderContext) {
    loop {
        let (state, started) = (ctx.raft.read(), Instant::now());
        let now = cluster_time(&ctx, &state);
        let mut update = UpdateNotifications::default();
        if state.policy().notifications.is_enabled() {
            let Ok(due) = spawn_blocking(move || state.due_time_checks(now)).await else {
                return;
            };
            update.time_checks = due;
        } else {
            drop(state);
        }
        let pause = CHECK_INTERVAL.max(started.elapsed() * TIME_CHECK_PAUSE_FACTOR);
        if !update.time_checks.is_empty() {
            ctx.propose(Command::UpdateNotifications(update)).await;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Delivers messages until dropped, or until a delivery panics.
pub(super) async fn deliver(ctx: LeaderContext, notifier: Notifier) {
    let mut dispatcher = Dispatcher {
        notifier,
        clients: None,
        statuses: BTreeMap::new(),
        failures: BTreeMap::new(),
        tasks: JoinSet::new(),
    };
    let mut next_update = tokio::time::Instant::now();
    loop {
        let state = ctx.raft.read();
        if dispatcher.start_deliveries(&state).await.is_err() {
            return;
        }
        drop(state);
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(next_update) => {
                let state = ctx.raft.read();
                let update = dispatcher.update(&state, cluster_time(&ctx, &state));
                if !update.outboxes.is_empty() {
                    ctx.propose(Command::UpdateNotifications(update)).await;
                }
                next_update = tokio::time::Instant::now() + CHECK_INTERVAL;
            }
            Some(joined) = dispatcher.tasks.join_next() => {
                let Ok((delivery, result)) = joined else { return };
                dispatcher.record(&delivery, result, ctx.raft.now());
            }
        }
    }
}

/// The time at which `apply` would see a command now.
fn cluster_time(ctx: &LeaderContext, state: &State) -> Timestamp {
    ctx.raft.now().max(state.now())
}

/// The clients for one version of the policy, or why they cannot be created.
struct Clients {
    policy: Arc<NotificationPolicy>,
    mail: Result<Mailer, DeliveryError>,
    webhook: Result<WebhookClient, DeliveryError>,
}

/// What this leader has done with a message.
enum Status {
    Sending {
        failures: u32,
    },
    Failed {
        failures: u32,
        retry_at: Instant,
    },
    /// Delivered or dropped, but still in its outbox.
    Done,
}

struct Dispatcher {
    notifier: Notifier,
    clients: Option<Arc<Clients>>,
    /// By message id.
    statuses: BTreeMap<String, Status>,
    /// The result of the last delivery of a message, if it failed. By message id.
    failures: BTreeMap<String, DeliveryFailure>,
    tasks: JoinSet<(Delivery, Result<(), DeliveryError>)>,
}

impl Dispatcher {
    /// The outboxes that can advance or have a new failure. Forgets messages that have left theirs.
    fn update(&mut self, state: &State, now: Timestamp) -> UpdateNotifications {
        let messages = state.outboxes().filter_map(|(_, it)| it.message.as_ref());
        let ids: BTreeSet<&String> = messages.map(|message| &message.id).collect();
        self.statuses.retain(|id, _| ids.contains(id));
        self.failures.retain(|id, _| ids.contains(id));
        let mut update = UpdateNotifications::default();
        for (key, outbox) in state.outboxes() {
            let id = outbox.message.as_ref().map(|message| &message.id);
            let done = id.filter(|id| matches!(self.statuses.get(*id), Some(Status::Done)));
            let recorded = outbox.failure.as_ref().map(|(_, failure)| failure);
            let failure = id.and_then(|id| self.failures.get(id));
            let failure = failure.filter(|failure| recorded != Some(failure));
            let can_advance = outbox.can_advance(&state.policy().notifications, now);
            if done.is_some() || failure.is_some() || can_advance {
                update.outboxes.push((key.clone(), done.cloned()));
                (update.failures).extend(failure.map(|failure| (key.clone(), failure.clone())));
            }
            if update.outboxes.len() == NOTIFICATION_UPDATES_MAX {
                break;
            }
        }
        update
    }

    /// Starts as many deliveries as the limits allow, those with the fewest failures first.
    async fn start_deliveries(&mut self, state: &State) -> Result<(), JoinError> {
        if state.outboxes().next().is_none() {
            return Ok(());
        }
        let clients = self.clients(state).await?;
        let (now, mut due, mut sending) = (Instant::now(), Vec::new(), Vec::new());
        for (key, outbox) in state.outboxes() {
            let Some(message) = &outbox.message else {
                continue;
            };
            match self.statuses.get(&message.id) {
                None => due.push((0, key, &outbox.recipient, message)),
                Some(Status::Failed { failures, retry_at }) if *retry_at <= now => {
                    due.push((*failures, key, &outbox.recipient, message));
                }
                Some(Status::Sending { .. }) => {
                    sending.push((outbox.recipient.is_webhook(), &key.0));
                }
                Some(Status::Failed { .. } | Status::Done) => {}
            }
        }
        due.sort_by_key(|(failures, _, _, message)| (*failures, message.created_at));
        for (failures, key, recipient, message) in due {
            let is_webhook = recipient.is_webhook();
            let channel = sending.iter().filter(|(other, _)| *other == is_webhook);
            let max = if is_webhook { WEBHOOKS_MAX } else { MAILS_MAX };
            if channel.clone().count() >= max
                || channel.filter(|(_, user)| **user == key.0).count() >= PER_USER_MAX
            {
                continue;
            }
            sending.push((is_webhook, &key.0));
            (self.statuses).insert(message.id.clone(), Status::Sending { failures });
            let cipher = self.notifier.cipher.as_deref();
            let delivery = Delivery::new(state, cipher, &key.0, recipient, message);
            self.tasks.spawn(send(clients.clone(), delivery));
        }
        Ok(())
    }

    /// The clients for the current policy. A change of the policy ends all backoffs.
    async fn clients(&mut self, state: &State) -> Result<Arc<Clients>, JoinError> {
        let policy = &state.policy().notifications;
        if let Some(clients) = self.clients.as_ref().filter(|it| *it.policy == *policy) {
            return Ok(clients.clone());
        }
        let (policy, cipher) = (Arc::new(policy.clone()), self.notifier.cipher.clone());
        // Reads the CA certificates of the system.
        let create = move || Clients {
            mail: Mailer::new(&policy, cipher.as_deref()),
            webhook: WebhookClient::new(policy.clone()),
            policy,
        };
        let clients = Arc::new(spawn_blocking(create).await?);
        (self.statuses).retain(|_, status| !matches!(status, Status::Failed { .. }));
        Ok(self.clients.insert(clients).clone())
    }

    fn record(&mut self, delivery: &Delivery, result: Result<(), DeliveryError>, now: Timestamp) {
        let (id, user) = (&delivery.message.id, &delivery.user.0);
        let Some(status) = self.statuses.get_mut(id) else {
            return;
        };
        let Status::Sending { failures } = *status else {
            return;
        };
        let is_expired = now.since(delivery.message.created_at) >= MESSAGE_AGE_MAX;
        let to = delivery.recipient.key();
        *status = Status::Done;
        match &result {
            Ok(()) => self.failures.remove(id),
            Err(error) => self
                .failures
                .insert(id.clone(), failure(delivery, error, is_expired)),
        };
        let result = match result {
            Ok(()) => metrics::SENT,
            Err(DeliveryError::Retryable(reason)) if !is_expired => {
                if failures == 0 {
                    tracing::warn!(id, user, to, reason, "cannot send a notification, retrying");
                }
                let failures = failures.saturating_add(1);
                let retry_at = Instant::now() + BACKOFF.delay(failures);
                *status = Status::Failed { failures, retry_at };
                metrics::FAILED
            }
            Err(DeliveryError::Retryable(reason) | DeliveryError::Permanent(reason)) => {
                tracing::warn!(
                    id,
                    user,
                    to,
                    reason,
                    "cannot send a notification, dropping it"
                );
                metrics::DROPPED
            }
        };
        self.notifier.metrics.record(&delivery.recipient, result);
    }
}

/// What the owner of a message learns of an error. Errors of the site's mail server that do not
/// concern the address are only for administrators.
fn failure(delivery: &Delivery, error: &DeliveryError, is_expired: bool) -> DeliveryFailure {
    let reason = match error {
        DeliveryError::Retryable(_) if !delivery.recipient.is_webhook() => {
            "the mail server has not accepted it; administrators can see why"
        }
        DeliveryError::Retryable(reason) | DeliveryError::Permanent(reason) => reason,
    };
    DeliveryFailure {
        message: delivery.message.id.clone(),
        reason: truncated_to(reason.into(), NOTIFICATION_TEXT_BYTES_MAX),
        is_dropped: is_expired || matches!(error, DeliveryError::Permanent(_)),
    }
}

async fn send(clients: Arc<Clients>, delivery: Delivery) -> (Delivery, Result<(), DeliveryError>) {
    let send = async {
        match delivery.target.as_ref().map_err(Clone::clone)? {
            Target::Mail(address) => {
                let mailer = clients.mail.as_ref().map_err(Clone::clone)?;
                Box::pin(mailer.send(address, &delivery)).await
            }
            Target::Webhook { url, key } => {
                let client = clients.webhook.as_ref().map_err(Clone::clone)?;
                client.send(url, key, &delivery).await
            }
        }
    };
    let result = send.await;
    (delivery, result)
}
