//! SVG plots with one line for each schedule.

use std::collections::BTreeMap;

use model::Millis;
use plotters::prelude::{
    BLACK, ChartBuilder, Color, IntoDrawingArea, LineSeries, PathElement, RGBColor, SVGBackend,
    Text, WHITE,
};

use crate::cluster::Cluster;
use crate::error::Error;
use crate::schedule::Schedule;
use crate::statistics::{mean, percentile, round, seconds};

/// Width and height in pixels, without the legend below.
const SIZE: (u32, u32) = (720, 360);
const LEGEND_ROW_HEIGHT: u32 = 18;
const FONT: (&str, u32) = ("sans-serif", 15);
/// The points of a line over time.
const TIME_STEPS: u64 = 48;
/// The palette of Okabe and Ito, which people with colour blindness can tell apart.
const COLORS: [RGBColor; 7] = [
    RGBColor(0, 114, 178),
    RGBColor(230, 159, 0),
    RGBColor(0, 158, 115),
    RGBColor(213, 94, 0),
    RGBColor(204, 121, 167),
    RGBColor(86, 180, 233),
    RGBColor(0, 0, 0),
];

type Points = Vec<(f64, f64)>;

struct Plot<'a> {
    title: &'a str,
    x: Axis<'a>,
    y: Axis<'a>,
    points: &'a dyn Fn(&Schedule) -> Points,
}

/// The description of an axis, and how its values are written.
type Axis<'a> = (&'a str, fn(&f64) -> String);

/// Returns the names and contents of the files.
///
/// # Errors
/// Returns an error of the drawing library.
pub fn plots(
    schedules: &[Schedule],
    cluster: &Cluster,
) -> Result<Vec<(&'static str, String)>, Error> {
    let end = schedules
        .iter()
        .map(Schedule::end)
        .max()
        .unwrap_or_default();
    let mean_wait: Axis<'_> = ("mean wait (seconds)", power_of_ten);
    let waits = Plot {
        title: "Waiting times",
        x: ("percentile of jobs", plain),
        y: ("wait (seconds)", power_of_ten),
        points: &wait_percentiles,
    };
    let users = Plot {
        title: "Waiting times by user",
        x: ("users, from the least CPU time to the most", plain),
        y: mean_wait,
        points: &waits_by_user,
    };
    let sizes = Plot {
        title: "Waiting times by size",
        x: ("CPUs needed at once, up to", power_of_two),
        y: mean_wait,
        points: &waits_by_size,
    };
    let utilisation = Plot {
        title: "Utilisation",
        x: ("hours since the first submission", plain),
        y: ("allocated CPUs (%)", plain),
        points: &|schedule| {
            let cpus = schedule
                .cpus
                .unwrap_or(cluster.cpus())
                .max(f64::MIN_POSITIVE);
            over_time(end, |from, until| {
                100.0 * schedule.allocated(from, until) / cpus
            })
        },
    };
    let memory = Plot {
        title: "Reserved memory",
        x: utilisation.x,
        y: ("GiB", plain),
        points: &|schedule| over_time(end, |from, until| schedule.reserved(from, until)),
    };
    let names = [
        "waits.svg",
        "users.svg",
        "sizes.svg",
        "utilisation.svg",
        "memory.svg",
    ];
    let files = names
        .into_iter()
        .zip([waits, users, sizes, utilisation, memory]);
    let files = files.map(|(name, plot)| match plot.draw(schedules) {
        Ok(svg) => Ok((name, svg)),
        Err(error) => Err(Error::Plot(error.to_string())),
    });
    files.collect()
}

impl Plot<'_> {
    fn draw(&self, schedules: &[Schedule]) -> Result<String, Box<dyn std::error::Error>> {
        let lines: Vec<Points> = schedules.iter().map(self.points).collect();
        let points = || lines.iter().flatten();
        let left = points().map(|it| it.0).reduce(f64::min).unwrap_or(0.0);
        let right = points().map(|it| it.0).fold(left + 1e-6, f64::max);
        let top = points().map(|it| it.1).fold(1.0, f64::max);
        let mut svg = String::new();
        {
            let rows = u32::try_from(schedules.len())?;
            let size = (SIZE.0, SIZE.1 + rows * LEGEND_ROW_HEIGHT);
            let root = SVGBackend::with_string(&mut svg, size).into_drawing_area();
            let (area, legend) = root.split_vertically(SIZE.1);
            root.fill(&WHITE)?;
            let mut chart = ChartBuilder::on(&area)
                .caption(self.title, ("sans-serif", 20))
                .margin(12)
                .x_label_area_size(44)
                .y_label_area_size(68)
                .build_cartesian_2d(left..right, 0.0..top * 1.04)?;
            chart
                .configure_mesh()
                .max_light_lines(0)
                .bold_line_style(BLACK.mix(0.1))
                .label_style(FONT)
                .x_desc(self.x.0)
                .y_desc(self.y.0)
                .x_label_formatter(&self.x.1)
                .y_label_formatter(&self.y.1)
                .y_labels(8)
                .draw()?;
            let lines = schedules.iter().zip(&lines).zip(COLORS.iter().cycle());
            for (row, ((schedule, line), color)) in (0..).zip(lines) {
                let (style, y) = (color.stroke_width(2), row * LEGEND_ROW_HEIGHT.cast_signed());
                chart.draw_series(LineSeries::new(line.iter().copied(), style))?;
                legend.draw(&PathElement::new([(80, y + 6), (104, y + 6)], style))?;
                legend.draw(&Text::new(schedule.policy.as_str(), (112, y), FONT))?;
            }
            root.present()?;
        }
        Ok(svg)
    }
}

fn wait_percentiles(schedule: &Schedule) -> Points {
    let point = |percent| Some((percent as f64, log(percentile(schedule.waits(), percent)?)));
    (0..=100).filter_map(point).collect()
}

fn waits_by_user(schedule: &Schedule) -> Points {
    let mut users = schedule.users();
    users.sort_by_key(|user| round(user.cpu_seconds));
    let points = (1..).zip(users);
    let points = points.map(|(rank, user)| (f64::from(rank), log(user.wait)));
    points.collect()
}

fn waits_by_size(schedule: &Schedule) -> Points {
    let mut sizes: BTreeMap<u64, Vec<f64>> = BTreeMap::new();
    for job in schedule.jobs.values() {
        let waits = sizes.entry(round(job.cpus.log2().ceil())).or_default();
        waits.push(job.wait);
    }
    let point = |(exponent, waits)| (exponent as f64, log(mean(waits)));
    sizes.into_iter().map(point).collect()
}

fn over_time(end: Millis, mean: impl Fn(Millis, Millis) -> f64) -> Points {
    let points = (0..TIME_STEPS).map(|step| {
        let [from, until] = [step, step + 1].map(|step| Millis(end.0 * step / TIME_STEPS));
        (seconds(from) / 3600.0, mean(from, until))
    });
    points.collect()
}

/// Waits below a second are drawn as one second.
fn log(seconds: f64) -> f64 {
    seconds.max(1.0).log10()
}

fn plain(value: &f64) -> String {
    let text = format!("{value:.4}");
    text.trim_end_matches('0').trim_end_matches('.').into()
}

fn power_of_ten(exponent: &f64) -> String {
    power(10.0, *exponent)
}

fn power_of_two(exponent: &f64) -> String {
    power(2.0, *exponent)
}

/// Only whole exponents get a label.
fn power(base: f64, exponent: f64) -> String {
    match (exponent - exponent.round()).abs() < 1e-6 {
        true => plain(&base.powf(exponent.round())),
        false => String::new(),
    }
}
