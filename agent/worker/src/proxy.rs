//! The HTTP proxy of the site, as the variables by which programs know it.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use reqwest::Url;
use serde::{Deserialize, Serialize};

const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// `[proxy]`: the HTTP proxy through which this node reaches the internet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProxyConfig {
    /// `http://host:port`, which jobs with a network get as `http_proxy` and `https_proxy`. A head
    /// uses it for registries, single sign-on, the bucket and InfluxDB. Empty: no proxy.
    pub url: String,
    /// Hosts, domains and networks that are reached directly, such as `[".lab.example.org"]`.
    /// Loopback and the nodes of a job are added.
    pub exceptions: Vec<String>,
}

#[allow(
    clippy::derivable_impls,
    reason = "the reference page is generated from this text"
)]
impl Default for ProxyConfig {
    fn default() -> Self {
        ProxyConfig {
            url: String::new(),
            exceptions: Vec::new(),
        }
    }
}

impl ProxyConfig {
    /// The first invalid key, with the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        if !self.url.is_empty() && !is_plain_server(&self.url) {
            let reason = "use `http://host:port` and nothing else; every job would see a password";
            return Some(("proxy.url", reason.into()));
        }
        let is_one_host = |text: &String| {
            !text.is_empty()
                && !text.contains("://")
                && text.chars().all(|c| c.is_ascii_graphic() && c != ',')
        };
        let invalid = self.exceptions.iter().find(|text| !is_one_host(text))?;
        let reason = format!("`{invalid}` is not one host, domain or network");
        Some(("proxy.exceptions", reason))
    }

    /// The variables for a program that also reaches `own_hosts` directly; none without a proxy.
    /// Programs differ in the case in which they read them.
    pub fn variables(&self, own_hosts: &[&str]) -> Vec<(String, String)> {
        if self.url.is_empty() {
            return Vec::new();
        }
        let mut direct = BTreeSet::from(LOOPBACK);
        direct.extend(own_hosts);
        direct.extend(self.exceptions.iter().map(String::as_str));
        let direct = Vec::from_iter(direct).join(",");
        let values = [
            ("http_proxy", &self.url),
            ("https_proxy", &self.url),
            ("no_proxy", &direct),
        ];
        let mut variables = Vec::new();
        for (name, value) in values {
            variables.push((name.to_owned(), value.clone()));
            variables.push((name.to_ascii_uppercase(), value.clone()));
        }
        variables
    }

    /// Gives a job with a network the variables that it does not set itself in either case.
    pub(crate) fn add_to(&self, mut assignment: Assignment) -> Assignment {
        if self.url.is_empty() || assignment.spec.network.unwrap_or_default() == Network::None {
            return assignment;
        }
        let mut own_hosts = vec![assignment.node.as_str()];
        for host in assignment.hosts() {
            own_hosts.extend([host.name.as_str(), host.address.as_str()]);
        }
        let mut variables = self.variables(&own_hosts);
        let env = &mut Arc::make_mut(&mut assignment.spec).env;
        variables.retain(|(name, _)| !env.iter().any(|(own, _)| own.eq_ignore_ascii_case(name)));
        env.extend(variables);
        assignment
    }
}

fn is_plain_server(text: &str) -> bool {
    let Ok(url) = Url::parse(text) else {
        return false;
    };
    // The parser would drop line breaks, and add missing slashes.
    text.starts_with(&format!("{}://", url.scheme()))
        && text
            .chars()
            .all(|c| c.is_ascii_graphic() && !"@?#".contains(c))
        && matches!(url.scheme(), "http" | "https")
        && url.path() == "/"
        && url.port() != Some(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(url: &str, exceptions: &[&str]) -> ProxyConfig {
        ProxyConfig {
            url: url.into(),
            exceptions: exceptions.iter().map(|text| (*text).into()).collect(),
        }
    }

    #[test]
    fn only_a_server_without_a_password_is_valid() {
        let field = |url, exceptions| config(url, exceptions).invalid_field().map(|(key, _)| key);
        assert_eq!(field("", &[]), None);
        assert_eq!(field("http://proxy:3128/", &[".lab", "10.0.0.0/8"]), None);
        for url in [
            "proxy:3128",
            "http:proxy",
            "socks5://proxy",
            "http://a:b@proxy",
            "http://proxy/proxy.pac",
            "http://proxy\n",
        ] {
            assert_eq!(field(url, &[]), Some("proxy.url"), "{url}");
        }
        assert_eq!(field("", &["a,b"]), Some("proxy.exceptions"));
    }
}
