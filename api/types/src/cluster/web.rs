//! The policy for browsers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The policy for browsers: the address of the cluster, apps, and the ways to log in.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WebPolicy {
    /// Where browsers reach the heads: `https://HOST[:PORT]`. Needed for apps and single sign-on.
    pub url: Option<String>,
    /// Domain whose subdomains all lead to the heads. Each app gets one.
    pub app_domain: Option<String>,
    /// Seconds after which an idle app is cancelled. 0: apps are treated like other jobs.
    #[serde(default)]
    pub app_idle_timeout_seconds: u64,
    /// True if only administrators with a local account may use a password.
    #[serde(default)]
    pub deny_passwords: bool,
    /// Seconds after its creation at which every login and token expires at the latest; at least
    /// 60. Setting it also shortens existing tokens.
    /// Omitting it removes it only with `GoDocker-Revision: 3` or higher.
    pub max_token_lifetime_seconds: Option<u64>,
    /// True if an app receives only the cookies that its own responses have set. Omitted:
    /// unchanged.
    pub isolate_app_cookies: Option<bool>,
}
