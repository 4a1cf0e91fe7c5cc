//! Logging of `goagent`: events on standard error, as text or JSON lines.

mod json;
mod rate;
mod recent;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use transport::message::Diagnostics;
use worker::ReadDiagnostics;

use crate::config::{Config, LogConfig};
use rate::ActivityLimit;
use recent::{Output, RecentLog};

static RECENT: RecentLog = RecentLog::new();

/// openraft warns of every unanswered message, dozens per second while a head is down. The callers
/// log the consequences.
const DEFAULTS: &str = "openraft=error";

/// Overrides the configuration: at debug level bollard logs request headers, which contain registry
/// passwords.
const FORCED: &str = "bollard::docker=info";

/// Installs the subscriber. An invalid filter is reported and replaced by `info`.
pub fn start(config: &LogConfig) {
    // The last directive for a target wins, so that the configuration can override the defaults.
    let (filter, bad) = match EnvFilter::try_new(format!("{DEFAULTS},{},{FORCED}", config.filter)) {
        Ok(filter) => (filter, None),
        Err(error) => (
            EnvFilter::new(format!("{DEFAULTS},info,{FORCED}")),
            Some(error),
        ),
    };
    let writer = tracing_subscriber::fmt()
        .with_env_filter(filter)
        // `Output` escapes all control characters, also those of colours.
        .with_ansi(false)
        .with_writer(Output::new(&RECENT));
    let limit = ActivityLimit::new();
    // A second call in one process (tests) keeps the first subscriber.
    let _ = if config.json {
        let writer = writer.event_format(json::JsonLine);
        writer.finish().with(limit).try_init()
    } else {
        writer.finish().with(limit).try_init()
    };
    if let Some(error) = bad {
        tracing::warn!(%error, filter = config.filter, "invalid log.filter, using info");
    }
}

/// Returns the function that reports this configuration and the latest lines of the log. The
/// configuration has no secrets, only the paths of their files.
pub(crate) fn diagnostics(config: &Config) -> ReadDiagnostics {
    let config = toml::to_string(config).unwrap_or_else(|error| format!("# {error}\n"));
    Box::new(move || Diagnostics {
        config: config.clone(),
        log: RECENT.text(),
    })
}
