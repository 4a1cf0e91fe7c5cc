//! `[influxdb]`: metrics export by the leader.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Maximum of `interval_seconds`.
const INTERVAL_SECONDS_MAX: u64 = 3_600;

/// `[influxdb]`: metrics export by the leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct InfluxConfig {
    /// `http://host:port` or `https://…`; empty: no export.
    pub url: String,
    /// Database; InfluxDB 1 only.
    pub database: String,
    /// Organisation; InfluxDB 2 only.
    pub org: String,
    /// Bucket; InfluxDB 2 only.
    pub bucket: String,
    /// User name, if the server requires a password.
    pub user: String,
    /// File with the user's password.
    pub password_file: PathBuf,
    /// File with an API token, instead of a user.
    pub token_file: PathBuf,
    /// CA certificate (PEM) of the server; empty: the system's CA certificates.
    pub ca_file: PathBuf,
    /// Seconds between two writes.
    pub interval_seconds: u64,
}

impl Default for InfluxConfig {
    fn default() -> Self {
        InfluxConfig {
            url: String::new(),
            database: String::new(),
            org: String::new(),
            bucket: String::new(),
            user: String::new(),
            password_file: PathBuf::new(),
            token_file: PathBuf::new(),
            ca_file: PathBuf::new(),
            interval_seconds: 10,
        }
    }
}

impl InfluxConfig {
    /// True if a URL is configured.
    pub fn is_enabled(&self) -> bool {
        !self.url.is_empty()
    }

    /// Returns the first invalid key and the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        if !self.is_enabled() {
            return None;
        }
        let rest = self.url.split_once("://");
        let plain = |rest: &str| !rest.is_empty() && !rest.contains(['@', '?', '#']);
        if !rest.is_some_and(|(scheme, rest)| matches!(scheme, "http" | "https") && plain(rest)) {
            let reason = "use `http://host:8086` or `https://…`, without user, password or query";
            return Some(("influxdb.url", reason.into()));
        }
        let bucket = !self.org.is_empty() && !self.bucket.is_empty();
        let any_bucket = !self.org.is_empty() || !self.bucket.is_empty();
        if self.database.is_empty() != bucket || any_bucket != bucket {
            let reason = "set it for InfluxDB 1, or `org` and `bucket` for InfluxDB 2";
            return Some(("influxdb.database", reason.into()));
        }
        if self.user.is_empty() != is_empty(&self.password_file) {
            let reason = "set both `user` and `password_file`, or neither";
            return Some(("influxdb.password_file", reason.into()));
        }
        if !self.user.is_empty() && !is_empty(&self.token_file) {
            let reason = "set a token or a user, not both";
            return Some(("influxdb.token_file", reason.into()));
        }
        if !(1..=INTERVAL_SECONDS_MAX).contains(&self.interval_seconds) {
            let reason = format!("must be 1 to {INTERVAL_SECONDS_MAX}");
            return Some(("influxdb.interval_seconds", reason));
        }
        None
    }
}

fn is_empty(path: &Path) -> bool {
    path.as_os_str().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_target_is_rejected_with_its_key() {
        let good = InfluxConfig {
            url: "http://influx:8086".into(),
            database: "godocker".into(),
            ..InfluxConfig::default()
        };
        assert_eq!(
            (
                InfluxConfig::default().invalid_field(),
                good.invalid_field()
            ),
            (None, None)
        );
        type Change = fn(&mut InfluxConfig);
        let cases: [(Change, &str); 9] = [
            (|c| c.url = "influx:8086".into(), "influxdb.url"),
            (|c| c.url = "http://me:secret@influx".into(), "influxdb.url"),
            (|c| c.url = "ftp://influx".into(), "influxdb.url"),
            (|c| c.database.clear(), "influxdb.database"),
            (|c| c.org = "lab".into(), "influxdb.database"),
            (
                |c| (c.org, c.bucket) = ("lab".into(), "b".into()),
                "influxdb.database",
            ),
            (|c| c.user = "me".into(), "influxdb.password_file"),
            (|c| c.interval_seconds = 0, "influxdb.interval_seconds"),
            (
                |c| {
                    c.user = "me".into();
                    c.password_file = "/p".into();
                    c.token_file = "/t".into();
                },
                "influxdb.token_file",
            ),
        ];
        for (change, key) in cases {
            let mut changed = good.clone();
            change(&mut changed);
            assert_eq!(changed.invalid_field().map(|(key, _)| key), Some(key));
        }
    }
}
