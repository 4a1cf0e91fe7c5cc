//! Runs a declared study: two steps for each sample, which has an input on a volume, and a merge.

use std::path::Path;

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, Layout};

use crate::command::{self, start_cluster};
use crate::engine::socket;
use crate::report::Report;

const COMPARED_SAMPLES: usize = 1_000;
const LARGE_SAMPLES: usize = 100_000;
const RUNS: usize = 5;

const STUDY: &str = r#"study: speed
jobs:
- name: one
  script: "mkdir a; read n <$sample; echo $((n * k)) >a/n"
  each_row: s.csv
  input: ["data/raw/{row.sample}"]
  watch: []
- name: two
  script: "mkdir b; read n <a/n; echo $sample $n >b/n"
  each_row: s.csv
  results_of: ["one_{task}:a"]
  watch: []
- name: merge
  script: "find b -name n -exec cat {} + | sort >table"
  results_of: ["two:b"]
  watch: []
"#;

const SNAKEFILE: &str = r#"import csv
FACTORS = {row["sample"]: row["k"] for row in csv.DictReader(open("s.csv"))}

rule merge:
    input: expand("b/{sample}", sample=FACTORS)
    output: "expected"
    shell: "cat b/* | sort >{output}"

rule two:
    input: "a/{sample}"
    output: "b/{sample}"
    shell: "read n <{input}; echo {wildcards.sample} $n >{output}"

rule one:
    input: "data/raw/{sample}"
    output: "a/{sample}"
    params: k=lambda wildcards: FACTORS[wildcards.sample]
    shell: "read n <{input}; echo $((n * {params.k})) >{output}"
"#;

const RUN: &str = "$GOCTL study run study.yaml --cpu 1 --mem 64M --download table";

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    compare_with_snakemake(report)?;
    let samples = std::env::var("PLAN_SAMPLES").map_or(Ok(LARGE_SAMPLES), |text| text.parse())?;
    let small = seconds_without_change(samples / 10)?;
    let large = seconds_without_change(samples)?;
    report.add_ratio("unchanged_study_time_tenfold", large / small);
    report.add_ratio("unchanged_study_to_3_seconds", large / 3.0);
    Ok(())
}

fn compare_with_snakemake(report: &mut Report) -> anyhow::Result<()> {
    std::env::var("SNAKEMAKE").context("SNAKEMAKE is not set: use make bench")?;
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 1,
        runtime: "docker",
        extra_args: vec!["--docker-socket".into(), socket()?],
    })?;
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let study = STUDY.replace("  watch: []", "  image: godocker/busybox:1");
    prepare(&cluster, dir, &study, COMPARED_SAMPLES)?;
    std::fs::write(dir.join("Snakefile"), SNAKEFILE)?;
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir, line)?.seconds);
    for (name, edit) in [
        ("first_study_to_snakemake", "true"),
        ("unchanged_study_to_snakemake", "true"),
        ("edited_study_to_snakemake", "sed -i 's/^s7,1/s7,5/' s.csv"),
    ] {
        seconds(edit)?;
        let peer = seconds("$SNAKEMAKE --quiet --cores $(nproc)")?;
        let own = seconds(RUN)?;
        seconds("sort table | cmp - expected")?;
        report.add_ratio(name, peer / own);
    }
    Ok(())
}

/// The median time of a run that finds nothing to do.
fn seconds_without_change(samples: usize) -> anyhow::Result<f64> {
    let cluster = start_cluster(3)?;
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    prepare(&cluster, dir, STUDY, samples)?;
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir, line)?.seconds);
    seconds(RUN)?;
    let mut times = Vec::new();
    for _ in 0..RUNS {
        times.push(seconds(RUN)?);
    }
    seconds("$GOCTL study -o json")?;
    let study: serde_json::Value = serde_json::from_slice(&std::fs::read(dir.join("stdout"))?)?;
    let version = study.pointer("/0/version");
    ensure!(version == Some(&1.into()), "it has changed: {study}");
    let table = std::fs::read_to_string(dir.join("table"))?;
    ensure!(table.lines().count() == samples, "the table lacks samples");
    times.sort_by(f64::total_cmp);
    Ok(times[RUNS / 2])
}

fn prepare(cluster: &Cluster, dir: &Path, study: &str, samples: usize) -> anyhow::Result<()> {
    std::fs::write(dir.join("study.yaml"), study)?;
    let line = format!(
        "mkdir -p data/raw; chmod 755 .
        for n in $(seq {samples}); do echo $n >data/raw/s$n; done
        (echo sample,k; seq -f s%.0f,1 {samples}) >s.csv
        $GOCTL admin volume set data --path $PWD/data --mount /data --rw"
    );
    command::measure(cluster, dir, &line).map(drop)
}
