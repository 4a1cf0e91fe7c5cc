//! The policy for notifications: the mail server, and which addresses users may reach.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
pub use primitives::SmtpSecurity;
use serde::{Deserialize, Serialize};

use crate::ip_network::{IpNetwork, any_contains, is_allowed};
use crate::limits::{
    CA_BYTES_MAX, MAIL_ADDRESS_BYTES_MAX, MAIL_INTERVAL_MAX, MAIL_INTERVAL_MIN, NAME_BYTES_MAX,
    NOTIFICATION_LIST_MAX, WEBHOOK_URL_BYTES_MAX,
};
use crate::name::is_domain;
use crate::name::is_printable_name;
use crate::projects::AccessList;
use crate::unit::Millis;

/// The cluster-wide policy for notifications. By default, nothing can be sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NotificationPolicy {
    /// The mail server; `None`: no mail.
    pub smtp: Option<Smtp>,
    /// Domains in which users may name any address. That of their account is always allowed.
    pub mail_domains: Vec<String>,
    /// Time between two mails of one user to one address, after a burst.
    pub mail_interval: Millis,
    /// Who may use webhooks.
    pub webhook_access: AccessList,
    /// Networks (CIDR) that webhooks must not reach, besides those that are not global.
    pub internal_networks: Vec<String>,
    /// Networks (CIDR) that webhooks may reach even if they are internal.
    pub allowed_networks: Vec<String>,
    /// CA certificates (PEM) that are trusted besides those of the system; may be empty.
    pub ca_pem: String,
}

/// A mail server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Smtp {
    /// Its host name or IP address.
    pub host: String,
    /// Its TCP port.
    pub port: u16,
    /// How the connection is encrypted.
    pub security: SmtpSecurity,
    /// The address of the sender.
    pub from: String,
    /// The user name; empty: no login.
    pub login: String,
    /// The password, encrypted by a head for [`Smtp::aad`]; empty without a login.
    pub ciphertext: Vec<u8>,
}

impl Default for NotificationPolicy {
    fn default() -> Self {
        NotificationPolicy {
            smtp: None,
            mail_domains: Vec::new(),
            mail_interval: Millis::seconds(600),
            webhook_access: AccessList::default(),
            internal_networks: Vec::new(),
            allowed_networks: Vec::new(),
            ca_pem: String::new(),
        }
    }
}

impl NotificationPolicy {
    /// True if there is a mail server, or somebody may use webhooks.
    pub fn is_enabled(&self) -> bool {
        self.smtp.is_some() || self.webhook_access != AccessList::default()
    }

    /// True if every user may send mail to this address.
    pub fn allows_mail_to(&self, address: &str) -> bool {
        let is_listed = |domain: &str| {
            (self.mail_domains.iter()).any(|listed| listed.eq_ignore_ascii_case(domain))
        };
        mail_domain(address).is_some_and(is_listed)
    }

    /// True if webhooks may connect to this address. `is_local`: it is one of the sending node.
    pub fn allows_webhook_to(&self, address: IpAddr, is_local: bool) -> bool {
        let allow_public = !any_contains(&self.internal_networks, address);
        is_allowed(address, is_local, &self.allowed_networks, allow_public)
    }

    /// The first invalid field, with what is wrong.
    pub(crate) fn error(&self) -> Option<(&'static str, String)> {
        let is_network: fn(&str) -> bool = |text| text.parse::<IpNetwork>().is_ok();
        let network = "a network such as 10.1.0.0/16";
        let lists = [
            (
                "internal_networks",
                &self.internal_networks,
                is_network,
                network,
            ),
            (
                "allowed_networks",
                &self.allowed_networks,
                is_network,
                network,
            ),
            (
                "mail_domains",
                &self.mail_domains,
                is_domain,
                "a domain such as example.org",
            ),
        ];
        for (field, list, is_valid, what) in lists {
            if list.len() > NOTIFICATION_LIST_MAX {
                return Some((field, format!("at most {NOTIFICATION_LIST_MAX} entries")));
            }
            if let Some(index) = list.iter().position(|text| !is_valid(text)) {
                return Some((field, format!("entry {} is not {what}", index + 1)));
            }
        }
        if !(MAIL_INTERVAL_MIN..=MAIL_INTERVAL_MAX).contains(&self.mail_interval) {
            let (min, max) = (MAIL_INTERVAL_MIN.0 / 1000, MAIL_INTERVAL_MAX.0 / 1000);
            return Some(("mail_interval_seconds", format!("{min} to {max}")));
        }
        let has_certificate = self.ca_pem.contains("-----BEGIN CERTIFICATE-----");
        let is_pem = has_certificate && !self.ca_pem.contains("PRIVATE KEY");
        if self.ca_pem.len() > CA_BYTES_MAX || !(self.ca_pem.is_empty() || is_pem) {
            let message = format!("PEM certificates without keys, at most {CA_BYTES_MAX} bytes");
            return Some(("ca_pem", message));
        }
        self.smtp.as_ref()?.error()
    }
}

impl Smtp {
    /// The additional authenticated data of the password. It binds the password to the server, so
    /// that nobody can read it by naming a server of their own.
    pub fn aad(&self) -> String {
        format!("smtp {} {} {}", self.host, self.port, self.login)
    }

    fn error(&self) -> Option<(&'static str, String)> {
        let has_login = !self.login.is_empty();
        let (field, message) = if !is_domain(&self.host) && self.host.parse::<IpAddr>().is_err() {
            ("smtp.host", "must be a host name or an IP address".into())
        } else if self.port == 0 {
            ("smtp.port", "1 to 65535".into())
        } else if mail_domain(&self.from).is_none() {
            (
                "smtp.from",
                "must be an address such as jobs@example.org".into(),
            )
        } else if has_login && !is_printable_name(&self.login) {
            (
                "smtp.login",
                format!("at most {NAME_BYTES_MAX} printable bytes"),
            )
        } else if has_login && self.security == SmtpSecurity::None {
            (
                "smtp.security",
                "a login requires `starttls` or `tls`".into(),
            )
        } else if has_login == self.ciphertext.is_empty() {
            (
                "smtp.password",
                "login and password require each other".into(),
            )
        } else {
            return None;
        };
        Some((field, message))
    }
}

/// What is wrong with the URL of a webhook. Its address is checked for each request.
pub(crate) fn webhook_url_error(url: &str) -> Option<String> {
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let authority = rest.and_then(|rest| rest.split(['/', '?', '#']).next());
    let is_valid = authority.is_some_and(|host| !host.is_empty() && !host.contains(['@', '\\']))
        && url.len() <= WEBHOOK_URL_BYTES_MAX
        && url.bytes().all(|byte| byte.is_ascii_graphic());
    let max = WEBHOOK_URL_BYTES_MAX;
    (!is_valid).then(|| format!("must be an http(s) URL without a login, at most {max} bytes"))
}

/// The domain of a plain mail address; `None` for any other text. `%`, `!` and quotes are not
/// allowed, because mail servers may forward such addresses to another domain.
pub(crate) fn mail_domain(address: &str) -> Option<&str> {
    let (local, domain) = address.split_once('@')?;
    let is_valid_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"_+-'".contains(&byte);
    let is_atom = |atom: &str| !atom.is_empty() && atom.bytes().all(is_valid_byte);
    let is_valid = address.len() <= MAIL_ADDRESS_BYTES_MAX && local.split('.').all(is_atom);
    (is_valid && is_domain(domain)).then_some(domain)
}
