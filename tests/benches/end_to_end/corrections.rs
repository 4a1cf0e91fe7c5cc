//! Plans the correction of one sample of a large study: an array, its merge and a report.

use anyhow::ensure;

use crate::command::{self, start_cluster};
use crate::report::Report;

const SAMPLES: usize = 100_000;
const RUNS: usize = 5;

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let samples = std::env::var("PLAN_SAMPLES").map_or(Ok(SAMPLES), |text| text.parse())?;
    let small = planning_seconds(samples / 10)?;
    let large = planning_seconds(samples)?;
    report.add_ratio("correction_time_tenfold", large / small);
    report.add_ratio("correction_to_one_second", large);
    Ok(())
}

/// The median time of the command, which also reads and uploads a sheet that is new each time.
fn planning_seconds(samples: usize) -> anyhow::Result<f64> {
    let cluster = start_cluster(3)?;
    let dir = tempfile::tempdir()?;
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir.path(), line)?.seconds);
    seconds(&format!("(echo sample,n; seq -f s%.0f,1 {samples}) >s.csv"))?;
    for step in [
        "--mem 32M --each-row s.csv --wrap 'echo $n >n'",
        "--results-of 1:n --wrap 'ls n | wc -l >table'",
        "--results-of 2:table --wrap 'cp table report'",
    ] {
        seconds(&format!("$GOCTL submit --wait {step}"))?;
    }
    let mut times = Vec::new();
    for run in 0..RUNS {
        seconds(&format!("sed -i 's/^s7,.*/s7,2{run}/' s.csv"))?;
        times.push(seconds(
            "$GOCTL rerun --changed 1 --each-row s.csv --with-consumers --dry-run",
        )?);
        let plan = std::fs::read_to_string(dir.path().join("stdout"))?;
        let expected = format!("runs 1 of {samples} tasks; edited: s7\n");
        ensure!(
            plan.contains(&expected) && plan.lines().count() == 3,
            "the plan is: {plan}"
        );
    }
    times.sort_by(f64::total_cmp);
    Ok(times[RUNS / 2])
}
