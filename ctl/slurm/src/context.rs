//! What all of Slurm's commands know: the cluster, the user and the time.

use api_types::users::login::WhoAmI;
use jiff::{Timestamp, ZonedDateTime};
use serde::de::DeserializeOwned;

use super::values::Units;
use ctl::client::{Client, Request};
use ctl::error::CliError;
use ctl::session::Session;

const TIME_FORMAT: &str = "%Y-%m-%dT%H:%M:%S";

pub(super) struct Context<'a> {
    pub(super) session: &'a Session,
    pub(super) client: &'a Client,
    pub(super) me: WhoAmI,
    /// The start of the command, in the local time zone.
    pub(super) now: ZonedDateTime,
    /// What `squeue` has read of single jobs for its columns.
    pub(super) details: std::cell::RefCell<std::collections::BTreeMap<u64, Details>>,
    /// The unit of `--units` or `--noconvert`.
    pub(super) units: std::cell::Cell<Units>,
}

/// What lists do not have of a job.
#[derive(Clone, Default)]
pub(super) struct Details {
    pub(super) expected_start: Option<Timestamp>,
    pub(super) stdout: Option<String>,
    pub(super) stderr: Option<String>,
    /// Higher goes first.
    pub(super) priority: f64,
}

impl Context<'_> {
    pub(super) fn details_of(&self, job: u64) -> Details {
        self.details.borrow().get(&job).cloned().unwrap_or_default()
    }

    pub(super) async fn connect(session: &Session) -> Result<Context<'_>, CliError> {
        let client = session.client()?;
        Ok(Context {
            session,
            client,
            me: client.request_json(&Request::get("/whoami")).await?,
            now: ZonedDateTime::now(),
            details: Default::default(),
            units: Default::default(),
        })
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, CliError> {
        self.client.request_json(&Request::get(path)).await
    }

    /// The account that a user name stands for. Tools pass the name of the local user, which need
    /// not be that of the login.
    pub(super) fn account<'a>(&'a self, user: &'a str) -> &'a str {
        let me = &self.me.user;
        let is_my_uid = me.uid.is_some_and(|uid| user.parse() == Ok(uid));
        match is_my_uid || self.session.environment.user() == Some(user) {
            true => &me.name,
            false => user,
        }
    }

    /// Formats requested memory.
    pub(super) fn size(&self, bytes: u64) -> String {
        self.units.get().requested(bytes)
    }

    /// The user ID of an account. Only that of the caller is known.
    pub(super) fn uid(&self, account: &str) -> Option<u32> {
        self.me.user.uid.filter(|_| account == self.me.user.name)
    }

    /// Formats a time in the local zone, with `SLURM_TIME_FORMAT` if that is for `strftime`.
    pub(super) fn time(&self, at: Option<Timestamp>, unknown: &str) -> String {
        let Some(at) = at else {
            return unknown.into();
        };
        let at = at.to_zoned_datetime(self.now.time_zone().clone());
        let custom = self.session.environment.get("SLURM_TIME_FORMAT");
        let custom = custom.filter(|format| format.contains('%'));
        let custom = custom.and_then(|format| jiff::fmt::strtime::format(format, &at).ok());
        custom.unwrap_or_else(|| at.strftime(TIME_FORMAT).to_string())
    }
}
