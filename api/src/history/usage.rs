//! Accounting reports.

use std::collections::BTreeMap;

use api_types::history::usage::{self as api, UsageReport, UsageRow};
use jiff::tz::TimeZone;
use model::history::accounting::{UsageBy, UsageQuery, UsageTotals};
use model::jobs::image;
use model::name::is_valid_name;
use model::resource::ResourceTime;
use model::users::{Role, Scope};
use model::{Millis, Timestamp};

use crate::convert;
use crate::front_end::extract::{Json, Query};
use crate::limits::SCAN_DAYS;
use crate::projects::quota;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Number of days that a report covers by default.
const DEFAULT_DAYS: u64 = 30;
/// Days of a report in a time zone. Each is a scan of its own.
const LOCAL_DAYS_MAX: u64 = 3_660;
/// Milliseconds per day.
const DAY: u64 = 86_400_000;
/// 1 January 2025. Only imports and wrong clocks give older records, so one scan covers all earlier
/// time, instead of hundreds of empty ones since 1970.
const FIRST_RECORDS: Timestamp = Timestamp(1_735_689_600_000);

/// Report the resource usage of finished attempts.
///
/// Users see their own usage, project managers also that of their projects, operators that of all
/// users.
#[utoipa::path(
    get, path = "/usage", tag = "usage", params(api::UsageQuery),
    responses((status = 200, body = UsageReport)),
)]
pub(crate) async fn report(
    caller: Caller,
    Query(query): Query<api::UsageQuery>,
) -> Result<Json<UsageReport>, Error> {
    Ok(Json(caller.usage_report(query).await?))
}

impl Caller {
    /// Reports the resource usage of finished attempts.
    pub(crate) async fn usage_report(&self, query: api::UsageQuery) -> Result<UsageReport, Error> {
        self.require(Scope::Read, Role::User)?;
        let now = self.service.now();
        let parse = |field: &str, text: &Option<String>, default_time: Timestamp| match text {
            Some(text) => convert::parse_time(field, text),
            None => Ok(default_time),
        };
        let until = parse("until", &query.until, now.plus(Millis(1)))?;
        let default_time = Timestamp(until.0.saturating_sub(DEFAULT_DAYS * DAY));
        let since = parse("since", &query.since, default_time)?;
        if since >= until {
            let message = "must be before `until`";
            return Err(Error::invalid("since", message, "use an earlier time"));
        }
        let managed_projects = self.managed_projects(&query);
        let owner = self.usage_owner(&query, !managed_projects.is_empty())?;
        let since = match &query.project {
            Some(name) if !self.can_view_all() && owner.as_ref() != Some(&self.name().0) => {
                since.max(self.project_created_at(name).min(until))
            }
            Some(_) | None => since,
        };
        // The report shows that it begins later if earlier records are purged.
        let purged = self.service.state().meta().purged.accounting;
        let since = since.max(purged.time.min(until));
        let zone = query
            .time_zone
            .as_deref()
            .map(convert::time_zone)
            .transpose()?;
        let by = query.by.unwrap_or_default();
        let usage_query = UsageQuery {
            by,
            since,
            until,
            owner: owner.map(|name| name.as_str().into()),
            project: query.project,
        };
        let mut sums = BTreeMap::new();
        for part in self.visible_parts(usage_query, &managed_projects).await? {
            let rows = match &zone {
                Some(zone) if by == UsageBy::Day => self.sums_by_local_day(part, zone).await?,
                Some(_) | None => self.usage_sums(part).await?,
            };
            UsageTotals::merge(&mut sums, rows);
        }
        let total = sums
            .values()
            .fold(UsageTotals::default(), |total, sum| total.plus(sum));
        let mut items: Vec<UsageRow> = sums.iter().map(|(key, sum)| row(by, key, sum)).collect();
        items.sort_by(|one, other| other.core_hours.total_cmp(&one.core_hours));
        let total = row(UsageBy::User, "total", &total);
        Ok(UsageReport {
            since: convert::time(since),
            until: convert::time(until),
            by,
            items,
            total,
            managed_projects,
        })
    }

    /// The projects that a query adds to the caller's own usage.
    fn managed_projects(&self, query: &api::UsageQuery) -> Vec<String> {
        let is_own = query.user.as_ref() == Some(&self.name().0);
        if query.include_managed != Some(true)
            || query.project.is_some()
            || is_own
            || self.can_view_all()
        {
            return Vec::new();
        }
        let state = self.service.state();
        let managed = state
            .projects()
            .filter(|project| project.managers.contains(self.name()));
        managed.map(|project| project.name.clone()).collect()
    }

    /// Splits the query of a manager into disjoint ones: the `managed` projects since their
    /// creation, and the manager's other attempts.
    async fn visible_parts(
        &self,
        query: UsageQuery,
        managed: &[String],
    ) -> Result<Vec<UsageQuery>, Error> {
        if managed.is_empty() {
            return Ok(vec![query]);
        }
        let mut parts = Vec::from_iter(managed.iter().map(|project| UsageQuery {
            since: query.since.max(self.project_created_at(project)),
            project: Some(project.clone()),
            ..query.clone()
        }));
        if query.owner.is_some() {
            return Ok(parts);
        }
        let own = UsageQuery {
            owner: Some(self.name().clone()),
            ..query
        };
        let by_project = UsageQuery {
            by: UsageBy::Project,
            ..own.clone()
        };
        for project in self.usage_sums(by_project).await?.into_keys() {
            let mut part = own.clone();
            if managed.contains(&project) {
                part.until = part.until.min(self.project_created_at(&project));
            }
            part.project = Some(project);
            parts.push(part);
        }
        Ok(parts)
    }

    /// Each row is the report of one day in a time zone.
    async fn sums_by_local_day(
        &self,
        query: UsageQuery,
        zone: &TimeZone,
    ) -> Result<BTreeMap<String, UsageTotals>, Error> {
        let midnight = |day: u64| {
            let utc = jiff::Timestamp::from_millisecond((day * DAY).try_into().ok()?).ok()?;
            let local = zone.to_timestamp(TimeZone::UTC.to_datetime(utc)).ok()?;
            local.as_millisecond().try_into().ok().map(Timestamp)
        };
        let (first, last) = (
            query.since.0 / DAY,
            query.until.min(self.service.now()).0 / DAY,
        );
        if last.saturating_sub(first) > LOCAL_DAYS_MAX {
            let message = format!("a report in a time zone has at most {LOCAL_DAYS_MAX} days");
            return Err(Error::invalid("since", message, "use a later time"));
        }
        let mut rows = BTreeMap::new();
        for day in first.saturating_sub(1)..=last + 1 {
            let since = query.since.max(midnight(day).unwrap_or_default());
            let until = query.until.min(midnight(day + 1).unwrap_or_default());
            let sums = self
                .usage_sums(UsageQuery {
                    since,
                    until,
                    ..query.clone()
                })
                .await?;
            let sum = sums.into_values().reduce(|sum, other| sum.plus(&other));
            rows.extend(sum.map(|sum| (day.to_string(), sum)));
        }
        Ok(rows)
    }

    /// Reads the accounting records in pieces, so that concurrent reports take turns.
    async fn usage_sums(&self, query: UsageQuery) -> Result<BTreeMap<String, UsageTotals>, Error> {
        // Reports of one user run one after the other, those of different users take turns.
        let limits = &self.service.admission;
        let permit = self.permit(&limits.reports)?;
        let _active = permit.active().await;
        // No records are in the future, except for clock skew.
        let newest = self
            .service
            .now()
            .max(self.service.state().now())
            .plus(Millis(DAY));
        let until = query.until.min(newest);
        let mut from = query.since;
        let mut sums = BTreeMap::new();
        while from < until {
            let end = from
                .max(FIRST_RECORDS)
                .plus(Millis(SCAN_DAYS * DAY))
                .min(until);
            let piece = UsageQuery {
                since: from,
                until: end,
                ..query.clone()
            };
            let _scan_permit = limits.scans.acquire().await;
            UsageTotals::merge(&mut sums, self.service.store().usage(piece).await?);
            from = end;
        }
        Ok(sums)
    }

    /// Creation time of a project. Managers must not see the usage of an earlier project of the
    /// same name.
    fn project_created_at(&self, project: &str) -> Timestamp {
        let state = self.service.state();
        let project = state.project(project);
        project.map_or(Timestamp(0), |project| project.created_at)
    }

    /// The user whose attempts the caller may query; `None` for all users.
    fn usage_owner(
        &self,
        query: &api::UsageQuery,
        includes_managed: bool,
    ) -> Result<Option<String>, Error> {
        if let Some(name) = query.user.as_ref().filter(|name| !is_valid_name(name)) {
            let shown: String = name.chars().take(40).collect();
            let message = format!("`{shown}` is not a valid user name");
            let hint = "use letters, digits, `.`, `_` and `-`, at most 128 bytes";
            return Err(Error::invalid("user", message, hint));
        }
        let own = self.name().0.clone();
        let manages = query.project.as_ref();
        let manages = manages.is_some_and(|name| self.service.state().manages(self.name(), name));
        match &query.user {
            user if self.can_view_all() || manages || includes_managed => Ok(user.clone()),
            Some(user) if *user != own => {
                let detail = "only operators and project managers can see the usage of other users";
                let error = Error::forbidden(detail, "omit it to see your own usage");
                Err(error.with_field("user"))
            }
            Some(_) | None => Ok(Some(own)),
        }
    }
}

pub(crate) fn row(by: UsageBy, key: &str, sum: &UsageTotals) -> UsageRow {
    let key = match by {
        UsageBy::Day => day(key),
        UsageBy::Image => image::familiar(key),
        UsageBy::User | UsageBy::Project | UsageBy::Queue | UsageBy::Node | UsageBy::State => {
            key.to_owned()
        }
    };
    let (core_hours, gib_hours) = quota::resource_time(&sum.charged);
    let hours = quota::hours;
    UsageRow {
        group: key,
        attempts: sum.attempts,
        failed: sum.failed,
        core_hours,
        memory_gib_hours: gib_hours,
        gpu_hours: hours(sum.gpu_time.0),
        gpu_hours_unused: (sum.gpu_unused.0 > 0).then(|| hours(sum.gpu_unused.0)),
        core_hours_used: std::time::Duration::from_micros(sum.cpu_micros).as_secs_f64() / 3600.0,
        memory_peak_bytes: sum.memory_peak.0,
        io_read_bytes: sum.io_read.0,
        io_written_bytes: sum.io_written.0,
        wait_hours: hours(sum.wait_time.0),
        elapsed_hours: hours(sum.elapsed.0),
        memory_gib_hours_unused: (sum.memory_peak.0 > 0).then(|| {
            quota::resource_time(&ResourceTime {
                cpu: 0,
                memory: sum.memory_unused,
                gpus: 0,
            })
            .1
        }),
    }
}

/// Formats a day number as a date.
fn day(number: &str) -> String {
    let millis = number.parse::<u64>().unwrap_or(0).saturating_mul(DAY);
    let time = convert::time(Timestamp(millis));
    time.split('T').next().unwrap_or_default().to_owned()
}
