//! The file of `nextflow run -with-trace`, with raw or readable values.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{Span, SpanRelativeTo, Unit};
use model::{Bytes, MilliCpus, Millis, Resources};

use super::{Line, ReadOptions, Trace, TraceJob};
use crate::error::Error;
use crate::statistics::round;

const SIZE_UNITS: [&str; 5] = ["B", "KB", "MB", "GB", "TB"];
/// Above any size or time in a real trace, and far below an overflow.
const VALUE_MAX: f64 = 1e15;

struct Row<'a> {
    header: &'a csv::StringRecord,
    line: Line<'a>,
}

pub(super) fn has_header(text: &str) -> bool {
    first_line(text).to_lowercase().contains("realtime") && !first_line(text).starts_with(';')
}

pub(super) fn parse(text: &str, options: &ReadOptions) -> Result<Trace, Error> {
    let delimiter = b"\t;"
        .iter()
        .copied()
        .find(|byte| first_line(text).as_bytes().contains(byte))
        .unwrap_or(b',');
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .trim(csv::Trim::All)
        .flexible(true)
        .from_reader(text.as_bytes());
    let invalid = |line, error: csv::Error| Error::Line {
        line,
        message: error.to_string(),
    };
    let header = reader.headers().map_err(|error| invalid(1, error))?.clone();
    let mut trace = Trace::default();
    for (number, record) in (2..)
        .zip(reader.records())
        .step_by(options.every.get())
        .take(options.jobs_max)
    {
        let record = record.map_err(|error| invalid(number, error))?;
        if record.iter().all(str::is_empty) {
            continue;
        }
        let row = Row {
            header: &header,
            line: Line {
                number,
                fields: record.iter().collect(),
            },
        };
        row.line.expect_fields(header.len(), "the header")?;
        match row.job()? {
            Ok(job) => trace.jobs.push(job),
            Err(reason) => trace.skip(reason),
        }
    }
    Ok(trace)
}

fn first_line(text: &str) -> &str {
    text.trim_start()
        .split(['\r', '\n'])
        .next()
        .unwrap_or_default()
}

impl Row<'_> {
    /// The job, or why the row is left out.
    fn job(&self) -> Result<Result<TraceJob, &'static str>, Error> {
        let values = [
            self.value(&["submit", "start"], time)?,
            self.value(&["realtime"], duration)?,
            self.value(&["memory"], size)?,
            self.value(&["peak_rss"], size)?,
        ];
        if self
            .column(&["status"])
            .is_ok_and(|column| self.line.fields[column] != "COMPLETED")
        {
            return Ok(Err("their status is not COMPLETED"));
        }
        let [Some(submitted), Some(runtime), Some(memory), Some(peak)] = values else {
            return Ok(Err("submit, realtime, memory or peak_rss has no value"));
        };
        let optional = |name, parse| {
            self.column(&[name])
                .map_or(Ok(None), |_| self.value(&[name], parse))
        };
        let resources = Resources {
            cpu: MilliCpus(optional("cpus", |_| None)?.unwrap_or(1) * 1000),
            memory: Bytes(memory),
            ..Resources::default()
        };
        let mut job = TraceJob::new(Millis(submitted), "nextflow", resources, Millis(runtime));
        // The end of a long name has the process, and its beginning the workflows around it.
        let name = self.line.fields[self.column(&["process", "name"])?]
            .split('(')
            .next()
            .unwrap_or_default()
            .trim();
        job.spec.name = name
            .get(name.len().saturating_sub(model::limits::NAME_BYTES_MAX)..)
            .unwrap_or(name)
            .into();
        job.spec.time_limit = optional("time", duration)?.map(|limit| Millis(limit.max(runtime)));
        job.peaks = vec![Bytes(peak)];
        Ok(Ok(job))
    }

    /// The position of the first of these columns that the file has.
    fn column(&self, names: &[&str]) -> Result<usize, Error> {
        names
            .iter()
            .find_map(|name| {
                self.header
                    .iter()
                    .position(|found| found.eq_ignore_ascii_case(name))
            })
            .ok_or_else(|| Error::Line {
                line: 1,
                message: format!("no column {}: add it to trace.fields of Nextflow", names[0]),
            })
    }

    /// A raw number, or a text that `parse` reads. `None` if Nextflow did not know the value.
    fn value(&self, names: &[&str], parse: fn(&str) -> Option<f64>) -> Result<Option<u64>, Error> {
        let column = self.column(names)?;
        let text = self.line.fields[column];
        if matches!(text, "" | "-") {
            return Ok(None);
        }
        let value = text
            .parse()
            .ok()
            .or_else(|| parse(text))
            .filter(|value| (0.0..VALUE_MAX).contains(value));
        value.map(|value| Some(round(value))).ok_or_else(|| {
            self.line.invalid(
                column + 1,
                names[0],
                "is not like 3.5 GB, 1m 40s or 2026-01-31 10:00:00",
            )
        })
    }
}

fn time(text: &str) -> Option<f64> {
    Some(
        Offset::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()?
            .as_millisecond() as f64,
    )
}

fn duration(text: &str) -> Option<f64> {
    text.parse::<Span>()
        .ok()?
        .total((Unit::Millisecond, SpanRelativeTo::days_are_24_hours()))
        .ok()
}

fn size(text: &str) -> Option<f64> {
    let (number, unit) = text.split_once(' ')?;
    let power = SIZE_UNITS.iter().position(|known| *known == unit)?;
    Some(number.parse::<f64>().ok()? * (1_u64 << (10 * power)) as f64)
}
