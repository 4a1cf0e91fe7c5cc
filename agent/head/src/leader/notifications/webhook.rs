//! Sends messages to webhooks, signed as in the specification Standard Webhooks.
//!
//! Users choose the URL, so the client must not reach internal addresses. Its resolver checks the
//! very addresses that it then connects to. It follows no redirect, uses no proxy, and does not
//! read the body of a response.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_core::clock;
use agent_core::error_chain::error_chain;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use model::Timestamp;
use model::notifications::{Notification, NotificationKind, NotificationPolicy};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Certificate, StatusCode, Url};
use serde_json::{Map, Value, json};
use sha2::Sha256;
use transport::message::SecretBytes;

use super::delivery::{Delivery, DeliveryError};
use super::text;

/// Timeout for a request, until the headers of the response.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(15);

/// HTTP client for all webhooks.
pub(super) struct WebhookClient {
    http: reqwest::Client,
    policy: Arc<NotificationPolicy>,
}

/// Resolves host names, and fails if any address of a name is internal.
struct CheckingResolver(Arc<NotificationPolicy>);

/// The policy does not allow an address. Users see this error, so it does not name the address.
#[derive(Debug, thiserror::Error)]
#[error("the host has an internal address")]
struct InternalAddress;

impl WebhookClient {
    /// Creates a client. Blocks while it reads the system's CA certificates.
    pub(super) fn new(policy: Arc<NotificationPolicy>) -> Result<WebhookClient, DeliveryError> {
        let ca = Certificate::from_pem_bundle(&model::pem::normalize(policy.ca_pem.as_bytes()))
            .map_err(request_error)?;
        let http = reqwest::Client::builder()
            .timeout(WEBHOOK_TIMEOUT)
            .redirect(Policy::none())
            .no_proxy()
            .dns_resolver(CheckingResolver(policy.clone()))
            .pool_max_idle_per_host(0)
            .tls_certs_merge(ca)
            .user_agent(agent_core::USER_AGENT);
        let http = http.build().map_err(request_error)?;
        Ok(WebhookClient { http, policy })
    }

    pub(super) async fn send(
        &self,
        url: &str,
        key: &SecretBytes,
        delivery: &Delivery,
    ) -> Result<(), DeliveryError> {
        let permanent = |error: &dyn Error| DeliveryError::Permanent(error.to_string());
        let url = Url::parse(url).map_err(|error| permanent(&error))?;
        // Addresses do not pass through the resolver. `Url` has normalized forms such as `0x7f.1`.
        let host = url.host_str().unwrap_or_default();
        if let Ok(address) = host.trim_matches(['[', ']']).parse() {
            check(&self.policy, address).map_err(|error| permanent(&error))?;
        }
        let (id, body) = (&delivery.message.id, payload(delivery).to_string());
        let seconds = clock::now().0 / 1000;
        let mut mac = Hmac::<Sha256>::new_from_slice(&key.0)
            .map_err(|error| DeliveryError::Permanent(error.to_string()))?;
        mac.update(format!("{id}.{seconds}.{body}").as_bytes());
        let signature = STANDARD.encode(mac.finalize().into_bytes());
        let request = (self.http.post(url))
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", format!("v1,{signature}"))
            .body(body);
        match request.send().await.map_err(request_error)?.status() {
            status if status.is_success() => Ok(()),
            StatusCode::GONE => Err(DeliveryError::Permanent(StatusCode::GONE.to_string())),
            status => Err(DeliveryError::Retryable(status.to_string())),
        }
    }
}

impl Resolve for CheckingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let policy = self.0.clone();
        Box::pin(async move {
            let addresses: Vec<_> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            for address in &addresses {
                check(&policy, address.ip())?;
            }
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

fn check(policy: &NotificationPolicy, address: IpAddr) -> Result<(), InternalAddress> {
    match policy.allows_webhook_to(address, transport::is_local_address(address)) {
        true => Ok(()),
        false => Err(InternalAddress),
    }
}

/// Omits the URL, whose path often contains a token.
fn request_error(error: reqwest::Error) -> DeliveryError {
    let error = error.without_url();
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    match causes.find(|cause| cause.is::<InternalAddress>()) {
        Some(cause) => DeliveryError::Permanent(cause.to_string()),
        None => DeliveryError::Retryable(error_chain(&error)),
    }
}

/// The body of a request, as documented in `docs/src/user/notifications.md`.
fn payload(delivery: &Delivery) -> Value {
    let digest = &delivery.message.digest;
    let counts = digest.counts.iter();
    let counts = counts.map(|(kind, count)| (kind_name(*kind), Value::from(*count)));
    json!({
        "type": "job.notifications",
        "timestamp": time(delivery.message.created_at),
        "text": text::subject(&delivery.cluster, digest),
        "data": {
            "cluster": delivery.cluster,
            "user": delivery.user.0,
            "total": digest.total(),
            "counts": counts.collect::<Map<_, _>>(),
            "items": digest.items.iter().map(item).collect::<Vec<_>>(),
        },
    })
}

fn item(notification: &Notification) -> Value {
    let tasks = notification.tasks.iter();
    let tasks = tasks.map(|(outcome, count)| (outcome.as_str().into(), Value::from(*count)));
    json!({
        "job": notification.job.0,
        "name": notification.name,
        "event": kind_name(notification.kind),
        "time": time(notification.at),
        "node": Some(&notification.node).filter(|node| !node.is_empty()),
        "elapsed_seconds": notification.elapsed.map(|elapsed| elapsed.0 / 1000),
        "exit_code": notification.exit.code,
        "signal": notification.exit.signal,
        "tasks": Some(tasks.collect::<Map<_, _>>()).filter(|tasks| !tasks.is_empty()),
        "text": text::sentence(notification),
    })
}

fn kind_name(kind: NotificationKind) -> String {
    match kind {
        NotificationKind::Started => "started".into(),
        NotificationKind::Idle => "idle".into(),
        NotificationKind::NodeFull => "node_full".into(),
        NotificationKind::TimeUsed(percent) => format!("time{percent}"),
        NotificationKind::Finished(outcome) => outcome.as_str().into(),
    }
}

/// Formats a time as RFC 3339 in UTC.
fn time(at: Timestamp) -> String {
    let millis = i64::try_from(at.0).unwrap_or(i64::MAX);
    let at = jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX);
    format!("{at:.3}")
}
