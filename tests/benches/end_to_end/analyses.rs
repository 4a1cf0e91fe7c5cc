//! The page of a run with many samples, and a search among many kept jobs.

use std::time::{Duration, Instant};

use anyhow::ensure;
use api_types::files::kept::KeptList;
use serde_json::json;

use crate::Bench;
use crate::command::{self, start_cluster};
use crate::report::{millis, print_line};
use crate::rest::HeadClient;

const KEPT_JOBS: usize = 20_000;
const SAMPLES_PER_KEPT_JOB: usize = 12;
/// The kept jobs of one submission. The leader copies each of them.
const BATCH_JOBS: usize = 1_000;
const RUNS: usize = 9;
const GOAL: Duration = Duration::from_millis(200);
/// One sample in a hundred fails.
const ANALYSIS: &str = r#"
form: {title: Count, samples: {n: number}, report: table}
jobs:
- {name: count, each_sample: true, mem: 32M, script: "echo $n | tee n; [ $((n % 100)) != 7 ]"}
- {name: report, results_of: ["count:n"], script: "cat n/* > table"}
"#;

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let kept = std::env::var("KEPT_JOBS").map_or(Ok(KEPT_JOBS), |text| text.parse())?;
    let samples = kept / 2;
    let cluster = start_cluster(3)?;
    let dir = tempfile::tempdir()?;
    let run = |line: &str| command::measure(&cluster, dir.path(), line).map(drop);
    std::fs::write(dir.path().join("count.yaml"), ANALYSIS)?;
    run(&format!(
        "(echo sample,n; seq {samples} | sed 's/.*/mouse&,&/') >s.csv"
    ))?;
    run("$GOCTL template set count --batch count.yaml")?;
    run("! $GOCTL analysis run count --each-row s.csv --wait")?;
    let client = HeadClient::of_leader(&cluster)?;
    let page = bench
        .runtime
        .block_on(median(&client, "/runs/1", "samples have failed"))?;
    bench
        .report
        .add_ratio("run_page_to_200_ms", page.div_duration_f64(GOAL));

    // The run has two kept jobs. The oldest of the others is the only one that matches.
    let search = bench.runtime.block_on(async {
        keep_jobs(&client, kept - 2).await?;
        median(&client, "/results?search=LIVER0X7", "study 0<").await
    })?;
    bench
        .report
        .add_ratio("result_search_to_200_ms", search.div_duration_f64(GOAL));
    Ok(())
}

/// They are cancelled before their start, which leaves their records and samples as they are. The
/// leader settles 20 jobs of a user in a second, and goes on with that during the search.
async fn keep_jobs(client: &HeadClient, count: usize) -> anyhow::Result<()> {
    for batch in Vec::from_iter(0..count).chunks(BATCH_JOBS) {
        let jobs = batch.iter().map(|number| {
            let rows = (0..SAMPLES_PER_KEPT_JOB).map(|row| [format!("Liver{number}x{row}")]);
            json!({
                "name": format!("study {number}"), "argv": ["true"], "hold": true, "keep": ["out"],
                "columns": ["sample"], "rows": Vec::from_iter(rows),
            })
        });
        let body = json!({ "jobs": Vec::from_iter(jobs) });
        let submitted: serde_json::Value = client.post("/jobs:batch", &body).await?;
        let ids = (submitted["first"].as_u64().unwrap_or_default()..).take(batch.len());
        let body = json!({ "ids": Vec::from_iter(ids) });
        let _: serde_json::Value = client.post("/jobs:cancel", &body).await?;
    }
    let kept: KeptList = client.get("/kept").await?;
    ensure!(kept.items.len() == count + 2, "{} jobs", kept.items.len());
    Ok(())
}

/// The median time of a page that has a text. A head reads each job once, so the first requests
/// are printed, and do not count until one has that text.
async fn median(client: &HeadClient, path: &str, text: &str) -> anyhow::Result<Duration> {
    let mut times = Vec::new();
    for number in 1.. {
        let start = Instant::now();
        let response = client.page(path).send().await?.error_for_status()?;
        let is_complete = response.text().await?.contains(text);
        let time = start.elapsed();
        if times.is_empty() {
            print_line(&format!("{path}, request {number}: {:.0} ms", millis(time)));
        }
        ensure!(is_complete || number < RUNS, "{path} lacks `{text}`");
        times.extend(is_complete.then_some(time));
        if times.len() == RUNS {
            break;
        }
    }
    times.sort();
    Ok(times[RUNS / 2])
}
