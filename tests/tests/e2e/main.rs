//! End-to-end tests: clusters of real processes, used through `goctl` and the REST API.
#![allow(clippy::unwrap_used, reason = "tests")]

mod backup;
mod certificates;
mod cluster;
mod docs;
mod downgrade;
mod files;
mod fixture;
mod history;
mod influxdb;
mod interactive;
mod job_sessions;
mod jobs;
mod ldap_login;
mod local_node;
mod metrics;
mod misconfiguration;
mod monitoring;
mod notifications;
mod peer_protocol;
mod scheduler_plugin;
mod service;
mod shutdown;
mod simulate;
mod ssh;
mod upgrade;

#[allow(dead_code, reason = "shared with the tests of the identity package")]
#[path = "../../../api/identity/tests/providers/ldap/ca.rs"]
mod ca;
#[allow(dead_code, reason = "shared with the tests of the identity package")]
#[path = "../../../api/identity/tests/providers/ldap/slapd.rs"]
mod slapd;
