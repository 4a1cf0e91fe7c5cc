//! Parsers for values on the command line: those of [`notation`], and those that only `goctl` has.

pub mod verb;

pub use notation::parse::*;

use crate::error::CliError;

/// Parses the URL of a head.
pub fn head_url(text: &str) -> Result<String, String> {
    let url = text.strip_suffix('/').unwrap_or(text);
    match check_url(url) {
        Ok(()) => Ok(url.to_owned()),
        Err(error) => Err(match error.hint {
            Some(hint) => format!("{}: {hint}", error.message),
            None => error.message,
        }),
    }
}

/// Rejects URLs that would send a token unencrypted: `http` is allowed for localhost only.
///
/// # Errors
/// Returns a usage error with the correct format.
pub fn check_url(url: &str) -> Result<(), CliError> {
    let invalid = |what: &str| {
        Err(CliError::usage(format!("`{url}` {what}")).hint("write it as https://HOST:PORT"))
    };
    let Ok(parsed) = reqwest::Url::parse(url) else {
        return invalid("is not a URL");
    };
    if !matches!(parsed.path(), "" | "/") || parsed.query().is_some() || url.ends_with('/') {
        return invalid("contains more than a host and a port");
    }
    let host = parsed.host_str().unwrap_or_default();
    match parsed.scheme() {
        "https" => Ok(()),
        "http" if matches!(host, "127.0.0.1" | "[::1]" | "localhost") => Ok(()),
        "http" => invalid("is not encrypted"),
        _ => invalid("is not an https URL"),
    }
}

/// Parses a SHA-256 fingerprint to 64 hexadecimal digits.
pub fn fingerprint(text: &str) -> Result<String, String> {
    let plain = text.trim().to_ascii_lowercase();
    let plain = plain
        .strip_prefix("sha256:")
        .unwrap_or(&plain)
        .replace(':', "");
    if plain.len() == 64 && plain.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Ok(plain);
    }
    Err("a SHA-256 has 64 hexadecimal digits, as printed by `goagent init`".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_fingerprints_are_validated() {
        assert_eq!(
            head_url("https://head1:8443/"),
            Ok("https://head1:8443".into())
        );
        assert_eq!(head_url("http://[::1]:80"), Ok("http://[::1]:80".into()));
        for text in [
            "head1",
            "ftp://h",
            "http://head1:1",
            "https://h/api",
            "https://h?x=1",
            "https://",
        ] {
            assert!(head_url(text).is_err(), "{text}");
        }
        let plain = "0a".repeat(32);
        let colons = vec!["0A"; 32].join(":");
        assert_eq!(fingerprint(&format!("sha256:{colons}")), Ok(plain));
        assert!(fingerprint("9f2c").is_err() && fingerprint(&"g".repeat(64)).is_err());
    }
}
