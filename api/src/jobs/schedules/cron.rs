//! Computes the times of a cron expression in a time zone.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds};
use model::Timestamp;
use model::jobs::schedule::{NextRun, ScheduleSpec};
use model::limits::CRON_BYTES_MAX;

use crate::convert::time_zone;
use crate::service::error::Error;

/// The fields of an expression, with their ranges.
const FIELDS: [&str; 5] = [
    "minute (0-59)",
    "hour (0-23)",
    "day of the month (1-31)",
    "month (1-12, JAN-DEC)",
    "day of the week (0-7, SUN-SAT)",
];

/// The first run after `now`. May search through centuries, so call it on a blocking thread.
pub(super) fn next_run(spec: &ScheduleSpec, now: Timestamp) -> Result<NextRun, Error> {
    let cron = parse(&spec.cron)?;
    let zone = time_zone(&spec.time_zone)?;
    let search = || {
        let start = jiff::Timestamp::from_second(i64::try_from(now.0 / 1000).ok()?).ok()?;
        let next = cron
            .find_next_occurrence(&start.to_zoned_datetime(zone), false)
            .ok()?;
        u64::try_from(next.timestamp().as_millisecond())
            .ok()
            .map(Timestamp)
    };
    let due_at = search().ok_or_else(|| invalid(format!("`{}` matches no date", spec.cron)))?;
    Ok(NextRun {
        due_at,
        computed_at: now,
    })
}

fn parse(text: &str) -> Result<Cron, Error> {
    if text.len() > CRON_BYTES_MAX || !text.is_ascii() {
        return Err(invalid(format!(
            "must have at most {CRON_BYTES_MAX} characters, all ASCII"
        )));
    }
    for (field, (step_max, period)) in text.split_whitespace().zip([(60, "hour"), (24, "day")]) {
        let step = field
            .rsplit_once('/')
            .and_then(|(_, step)| step.parse::<u32>().ok());
        if step.is_some_and(|step| step > step_max) {
            return Err(invalid(format!(
                "`{field}` is too long a step: it begins again every {period}"
            )));
        }
    }
    let parser = CronParser::builder()
        .seconds(Seconds::Disallowed)
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .build();
    parser.parse(text).map_err(|error| {
        let fields = Vec::from_iter(text.split_whitespace());
        if fields.len() != FIELDS.len() {
            return invalid(format!("`{text}` must have 5 fields, not {}", fields.len()));
        }
        // The parser does not name the field, so each is tried alone.
        let wrong = (0..FIELDS.len()).find(|&index| {
            let mut alone = ["*"; 5];
            alone[index] = fields[index];
            parser.parse(&alone.join(" ")).is_err()
        });
        invalid(match wrong {
            Some(index) if fields[index].starts_with("0/") => {
                format!("write `*{}` for `{}`", &fields[index][1..], fields[index])
            }
            Some(index) => format!("`{}` is not a valid {}", fields[index], FIELDS[index]),
            None => error.to_string(),
        })
    })
}

fn invalid(message: String) -> Error {
    let hint = "write minute, hour, day, month and weekday: '30 2 * * *' is every night at 02:30";
    Error::invalid("cron", message, hint)
}
