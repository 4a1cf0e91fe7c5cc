//! Charts as SVG, which need no JavaScript. Their styles are in `assets/css/chart.css`.
//!
//! Screen readers get a summary of a chart, so a page should have its numbers in text too.

use maud::{Markup, html};

/// Series that have a colour of their own. If there are more, the last colour is for their sum.
const SERIES_MAX: usize = 6;
/// Labels below the bars. As many fit on a phone.
const AXIS_LABELS_MAX: usize = 4;
/// Fewer bars are as wide as this many.
const SLOTS_MIN: usize = 7;
/// Lowest top of the axis, so that its values have at most two decimal places.
const AXIS_TOP_MIN: f64 = 0.02;
/// Height of the bars' area, and of the text above and below it, in pixels.
const PLOT_HEIGHT: f64 = 160.0;
const TEXT_HEIGHT: f64 = 20.0;

/// Values that have one colour, one for each bar. Missing values are 0.
#[derive(Clone)]
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) values: Vec<f64>,
}

impl Series {
    fn at(&self, bar: usize) -> f64 {
        self.values.get(bar).copied().map_or(0.0, drawable)
    }
}

fn drawable(value: f64) -> f64 {
    if value.is_finite() && value > 0.0 {
        value
    } else {
        0.0
    }
}

/// Vertical bars with an axis and a legend. `bars` are their short names, such as dates; the caller
/// limits their number. `series` are stacked from the bottom, so the largest should be first.
/// `format` writes a value with its unit.
pub(crate) fn stacked_bars(
    label: &str,
    bars: &[String],
    series: &[Series],
    format: impl Fn(f64) -> String,
) -> Markup {
    let series = merge_rest(series, bars.len());
    let height_of = |bar| series.iter().map(|series| series.at(bar)).sum::<f64>();
    let highest = (0..bars.len()).max_by(|a, b| height_of(*a).total_cmp(&height_of(*b)));
    let top = axis_top(highest.map_or(0.0, height_of));
    let summary = match highest.filter(|bar| height_of(*bar) > 0.0) {
        Some(bar) => format!("highest is {} at {}", format(height_of(bar)), bars[bar]),
        None => "all values are 0".into(),
    };
    let y = |value: f64| TEXT_HEIGHT + PLOT_HEIGHT * (1.0 - value / top);
    // In percent of the width. The first tenth is for the values of the axis.
    let slot = 88.0 / bars.len().max(SLOTS_MIN) as f64;
    let x = |bar: usize, offset: f64| format!("{:.2}%", 11.0 + slot * (bar as f64 + offset));
    let label_step = bars.len().max(SLOTS_MIN).div_ceil(AXIS_LABELS_MAX);
    html! {
        figure .chart {
            svg role="img" aria-label={ (label) ": " (summary) } width="100%"
                height=(PLOT_HEIGHT + 2.0 * TEXT_HEIGHT) {
                @for value in [0.0, top / 2.0, top] {
                    line x1="0" x2="100%" y1=(y(value)) y2=(y(value)) {}
                }
                @for (bar, name) in bars.iter().enumerate() {
                    @for (index, part, upper) in stack(&series, bar) {
                        rect class={ "series-" (index + 1) } x=(x(bar, 0.1))
                            width=(format!("{:.2}%", slot * 0.8)) y=(format!("{:.1}", y(upper)))
                            height=(format!("{:.1}", PLOT_HEIGHT * part.at(bar) / top)) {
                            title { (name) ", " (part.name) ": " (format(part.at(bar))) }
                        }
                    }
                    @if bar % label_step == 0 {
                        text x=(x(bar, 0.5)) y=(y(0.0) + 15.0) text-anchor="middle" { (name) }
                    }
                }
                @for value in [top / 2.0, top] { text x="0" y=(y(value) - 4.0) { (format(value)) } }
            }
            figcaption {
                @for (index, part) in series.iter().enumerate() {
                    span class={ "clip series-" (index + 1) } { (part.name) }
                }
            }
        }
    }
}

/// The series that have a value in a bar, with their index and the height at which they end.
fn stack(series: &[Series], bar: usize) -> impl Iterator<Item = (usize, &Series, f64)> {
    let parts = series.iter().enumerate();
    let parts = parts.filter(move |(_, part)| part.at(bar) > 0.0);
    parts.scan(0.0, move |upper, (index, part)| {
        *upper += part.at(bar);
        Some((index, part, *upper))
    })
}

/// Returns at most [`SERIES_MAX`] series with the same sums.
fn merge_rest(series: &[Series], bars: usize) -> Vec<Series> {
    if series.len() <= SERIES_MAX {
        return series.to_vec();
    }
    let (first, rest) = series.split_at(SERIES_MAX - 1);
    let sum = |bar| rest.iter().map(|series| series.at(bar)).sum();
    let others = Series {
        name: format!("{} others", rest.len()),
        values: (0..bars).map(sum).collect(),
    };
    first.iter().cloned().chain([others]).collect()
}

/// The lowest round number that is at least `highest`, and whose half is round too.
fn axis_top(highest: f64) -> f64 {
    if highest <= 0.0 {
        return 2.0;
    }
    if highest <= AXIS_TOP_MIN {
        return AXIS_TOP_MIN;
    }
    let power = 10_f64.powf(highest.log10().floor());
    let mut tops = [2.0, 4.0, 6.0, 8.0].into_iter().map(|step| step * power);
    tops.find(|top| *top >= highest).unwrap_or(10.0 * power)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(name: &str, values: &[f64]) -> Series {
        let (name, values) = (name.into(), values.into());
        Series { name, values }
    }

    #[test]
    fn series_without_a_colour_are_summed() {
        let many: Vec<_> = (0..9).map(|_| series("a", &[1.0])).collect();
        let chart = stacked_bars("Jobs", &["Monday".into()], &many, |n| n.to_string()).0;
        assert_eq!(chart.matches("<rect").count(), SERIES_MAX);
        assert!(chart.contains("Monday, 4 others: 4<"), "{chart}");
        assert!(chart.contains("Jobs: highest is 9 at Monday"), "{chart}");
    }

    #[test]
    fn odd_values_give_valid_coordinates() {
        for values in [&[][..], &[0.0], &[f64::NAN, -1.0, f64::INFINITY, 1e-9]] {
            let bars = vec![String::new(); values.len()];
            let bars = stacked_bars("", &bars, &[series("a", values)], |n| n.to_string());
            let svg = bars.into_string();
            assert!(!svg.contains("NaN") && !svg.contains("inf"), "{svg}");
        }
    }
}
