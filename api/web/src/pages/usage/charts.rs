//! The charts of a report, over time.

use api_types::history::usage::UsageRow;
use jiff::ToSpan;
use maud::{Markup, html};
use notation::format;

use super::period::Period;
use crate::ui;
use crate::ui::chart::{Series, stacked_bars};

/// Bars of a chart. In longer periods, a bar is for whole weeks.
const BARS_MAX: usize = 62;

/// Draws the rows of a report by day.
pub(super) fn charts(period: Period, rows: &[UsageRow]) -> Markup {
    let days = period.index(period.last).unwrap_or_default() + 1;
    let (step, unit) = match days.div_ceil(7 * BARS_MAX) {
        _ if days <= BARS_MAX => (1, "day".into()),
        1 => (7, "week".into()),
        weeks => (7 * weeks, format!("{weeks} weeks")),
    };
    let pattern = if days > 366 { "%-d %b %Y" } else { "%-d %b" };
    let name = |index: usize| {
        let offset = i32::try_from(index).unwrap_or_default().days();
        let day = period.first.saturating_add(offset);
        day.strftime(pattern).to_string()
    };
    let bars: Vec<_> = (0..days).step_by(step).map(name).collect();
    let series = |name: &str, value: fn(&UsageRow) -> f64| {
        let mut values = vec![0.0; bars.len()];
        for row in rows {
            let day = row.group.parse().ok().and_then(|day| period.index(day));
            if let Some(sum) = day.and_then(|day| values.get_mut(day / step)) {
                *sum += value(row);
            }
        }
        let name = name.into();
        Series { name, values }
    };
    let hours = [
        series("used", |row| row.core_hours_used.min(row.core_hours)),
        series("allocated, but not used", |row| {
            (row.core_hours - row.core_hours_used).max(0.0)
        }),
    ];
    let attempts = [
        series("succeeded or cancelled", |row| {
            row.attempts.saturating_sub(row.failed) as f64
        }),
        series("failed", |row| row.failed as f64),
    ];
    let chart = |what: &str, series: &[Series], is_outcome: bool| {
        let label = format!("{what} per {unit}");
        let bars = stacked_bars(&label, &bars, series, number);
        ui::card(&label, html! { div .outcomes[is_outcome] { (bars) } })
    };
    html! {
        div .columns { (chart("Core-hours", &hours, false)) (chart("Attempts", &attempts, true)) }
    }
}

fn number(value: f64) -> String {
    match value > 0.0 && value < 0.005 {
        true => "less than 0.01".into(),
        false => format::hours(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_of_a_long_period_are_summed() {
        let rows = ["2026-01-08", "2026-01-14", "2026-01-15"].map(|day| UsageRow {
            group: day.into(),
            attempts: 2,
            ..UsageRow::default()
        });
        let year = Period::parse(Some("2026-01-01"), Some("2026-12-31")).unwrap();
        let chart = charts(year, &rows).0;
        assert!(
            chart.contains("Attempts per week: highest is 4 at 8 Jan"),
            "{chart}"
        );
        let all = Period::parse(Some("1970-01-01"), Some("9999-12-31")).unwrap();
        assert!(charts(all, &rows).0.contains("highest is 6"));
    }
}
