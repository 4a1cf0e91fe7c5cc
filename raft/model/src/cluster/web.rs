//! The policy for browsers: the address of the cluster, apps, and the ways to log in.

use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::id::{JobId, JobRef};
use crate::limits::TIME_LIMIT_MAX;
use crate::name::is_domain;
use crate::unit::{Millis, Timestamp};

/// How the host name of an app begins.
const APP_PREFIX: &str = "job-";
/// The warning comes after half of the timeout, in whole seconds.
const APP_IDLE_TIMEOUT_MIN: Millis = Millis::seconds(2);
/// A shorter limit would leave an administrator no time to lift it.
const TOKEN_LIFETIME_MIN: Millis = Millis::seconds(60);

/// The cluster-wide policy for browsers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WebPolicy {
    /// The origin at which browsers reach the heads: `https://HOST[:PORT]`, in lower case.
    pub url: Option<String>,
    /// The domain below which each app has a host name. Apps have the port of `url`.
    pub app_domain: Option<String>,
    /// An idle app is cancelled after this time. 0: apps are treated like other jobs.
    pub app_idle_timeout: Millis,
    /// Only administrators with a local account may use a password.
    pub deny_passwords: bool,
    /// No bearer token is valid for longer than this after its creation.
    #[serde(default, with = "versioned::Since::<3>")]
    pub max_token_lifetime: Option<Millis>,
    /// An app receives only the cookies that its own responses have set.
    #[serde(default, with = "versioned::Since::<3>")]
    pub isolate_app_cookies: bool,
}

impl WebPolicy {
    /// The origin of the app in a job or task.
    pub fn app_origin(&self, id: JobRef) -> Option<String> {
        let (_, port) = split_origin(self.url.as_ref()?)?;
        Some(format!(
            "https://{}.{}{port}",
            app_label(id),
            self.app_domain.as_ref()?
        ))
    }

    /// The job or task whose app has this host name, which is in lower case.
    pub fn app_at(&self, host: &str) -> Option<JobRef> {
        let (label, domain) = host.split_once('.')?;
        let mut numbers = label.strip_prefix(APP_PREFIX)?.split('-');
        let id = JobRef {
            job: JobId(numbers.next()?.parse().ok()?),
            task: numbers.next().map(str::parse).transpose().ok()?,
        };
        (self.app_domain.as_deref() == Some(domain) && app_label(id) == label).then_some(id)
    }

    /// When a token expires that is created at `created_at`, and requested until `requested`.
    pub fn token_expiry(&self, created_at: Timestamp, requested: Timestamp) -> Timestamp {
        self.max_token_lifetime
            .map_or(requested, |max| requested.min(created_at.plus(max)))
    }

    /// The first invalid field, with what is wrong.
    pub(crate) fn error(&self) -> Option<(&'static str, &'static str)> {
        let origin = self.url.as_deref().map(split_origin);
        let timeout = self.app_idle_timeout;
        Some(if origin == Some(None) {
            (
                "url",
                "must be https://HOST or https://HOST:PORT, without a path or an IPv6 address",
            )
        } else if self
            .app_domain
            .as_deref()
            .is_some_and(|domain| !is_domain(domain) || !domain.contains(char::is_alphabetic))
        {
            (
                "app_domain",
                "must be a domain such as apps.example.org, without https:// or a port",
            )
        } else if self.app_domain.is_some() && origin.is_none() {
            (
                "app_domain",
                "requires the URL of the cluster: set --url too, or --app-domain none",
            )
        } else if origin
            .flatten()
            .is_some_and(|(host, _)| self.app_at(host).is_some())
        {
            ("url", "must not be the address of an app")
        } else if timeout.0 > 0 && !(APP_IDLE_TIMEOUT_MIN..=TIME_LIMIT_MAX).contains(&timeout) {
            (
                "app_idle_timeout_seconds",
                "must be 0, or from 2 s to the longest time limit",
            )
        } else if self
            .max_token_lifetime
            .is_some_and(|max| max < TOKEN_LIFETIME_MIN)
        {
            (
                "max_token_lifetime_seconds",
                "must be at least 60 s; `none` removes the limit",
            )
        } else {
            return None;
        })
    }
}

fn app_label(id: JobRef) -> String {
    match id.task {
        Some(index) => format!("{APP_PREFIX}{}-{index}", id.job),
        None => format!("{APP_PREFIX}{}", id.job),
    }
}

/// The host of an origin, and its port with the colon, which may be empty.
fn split_origin(url: &str) -> Option<(&str, &str)> {
    let authority = url.strip_prefix("https://")?;
    let (host, port) = authority.split_at(authority.find(':').unwrap_or(authority.len()));
    let is_port = |text: &str| text.parse::<u16>().is_ok() && !text.starts_with(['0', '+']);
    (is_domain(host) && port.strip_prefix(':').is_none_or(is_port)).then_some((host, port))
}
