//! LDAP server addresses. Every address uses TLS: `ldaps://`, or `ldap://` with StartTLS.

use std::fmt;

use rustls::pki_types::ServerName;

/// How TLS is established.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TlsMode {
    /// On connect.
    Implicit,
    /// With a StartTLS request.
    StartTls,
}

/// The address of an LDAP server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Address {
    pub(crate) tls_mode: TlsMode,
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The name that the server's certificate must be valid for: the host as configured.
    pub(crate) name: ServerName<'static>,
}

const SCHEMES: [(&str, TlsMode, u16); 2] = [
    ("ldaps://", TlsMode::Implicit, 636),
    ("ldap://", TlsMode::StartTls, 389),
];

impl Address {
    /// Parses `ldaps://HOST[:PORT]` or `ldap://HOST[:PORT]`.
    pub(crate) fn parse(text: &str) -> Result<Address, String> {
        let invalid = || format!("`{text}` is not ldaps://HOST[:PORT] or ldap://HOST[:PORT]");
        let scheme = SCHEMES.iter().find(|(scheme, ..)| text.starts_with(scheme));
        let (scheme, tls_mode, default_port) = *scheme.ok_or_else(invalid)?;
        let test_ca = text[scheme.len()..].trim_end_matches('/');
        let (host, port) = match test_ca.strip_prefix('[') {
            Some(bracketed) => {
                let (host, rest) = bracketed.split_once(']').ok_or_else(invalid)?;
                let port = if rest.is_empty() {
                    None
                } else {
                    rest.strip_prefix(':')
                };
                if !rest.is_empty() && port.is_none() {
                    return Err(invalid());
                }
                (host, port)
            }
            None => match test_ca.split_once(':') {
                Some((host, port)) => (host, Some(port)),
                None => (test_ca, None),
            },
        };
        let is_digits = |port: &str| port.bytes().all(|b| b.is_ascii_digit());
        let port = match port {
            Some(port) if is_digits(port) => port.parse().map_err(|_| invalid())?,
            Some(_) => return Err(invalid()),
            None => default_port,
        };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| invalid())?;
        Ok(Address {
            tls_mode,
            host: host.to_owned(),
            port,
            name,
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} port {}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_addresses_are_parsed() {
        for (text, tls_mode, host, port) in [
            ("ldaps://a.example", TlsMode::Implicit, "a.example", 636),
            ("ldap://a.example/", TlsMode::StartTls, "a.example", 389),
            (
                "ldaps://10.0.0.1:1636",
                TlsMode::Implicit,
                "10.0.0.1",
                1_636,
            ),
            ("ldap://[::1]:3389", TlsMode::StartTls, "::1", 3_389),
            ("ldaps://[::1]", TlsMode::Implicit, "::1", 636),
        ] {
            let address = Address::parse(text).unwrap();
            assert_eq!(
                (address.tls_mode, &*address.host, address.port),
                (tls_mode, host, port)
            );
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "",
            "a.example",
            "http://a",
            "ldapi://%2frun",
            "ldaps://",
            "ldaps://a:b",
            "ldaps://a:",
            "ldaps://a:70000",
            "ldaps://a:+1",
            "ldaps://a/dc=b",
            "ldaps://u@a",
            "ldaps://[::1",
            "ldaps://[::1]x",
            "ldaps://a b",
            "LDAPS://a",
            "ldaps://a?x",
        ] {
            let address = Address::parse(text);
            assert!(address.is_err(), "{text}: {address:?}");
        }
    }
}
