//! Reads the logs and the list of an array's tasks, beside `find` and `cat` on their node.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use crate::command::{self, Cost, start_cluster};
use crate::report::{Report, print_line};

/// Tasks of the smaller array, unless `READ_TASKS` is set. The larger has ten times as many.
const TASKS: usize = 5_000;
/// What the proxy adds to each round trip: more than the time of a command varies.
const ROUND_TRIP: Duration = Duration::from_millis(500);
/// Each command counts with the median of this many runs.
const RUNS: usize = 3;

/// A command, and the names of its figures.
struct Reader {
    line: &'static str,
    /// Its time divided by that of `find` and `cat`, for the smaller and the larger array.
    to_find: [&'static str; 2],
    time_growth: &'static str,
    memory_growth: &'static str,
    round_trips: &'static str,
}

macro_rules! reader {
    ($name:literal, $line:literal) => {
        Reader {
            line: $line,
            to_find: [
                concat!("array_", $name, "_small_to_find"),
                concat!("array_", $name, "_large_to_find"),
            ],
            time_growth: concat!("array_", $name, "_time_tenfold"),
            memory_growth: concat!("array_", $name, "_memory_tenfold"),
            round_trips: concat!("array_", $name, "_round_trips"),
        }
    };
}

const READERS: [Reader; 3] = [
    reader!("logs", "$GOCTL logs '1_*'"),
    reader!("ps", "$GOCTL ps --no-headers -n 0 '1_*'"),
    reader!("sacct", "$GOCTL slurm sacct -n -X -j 1"),
];

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let smaller = std::env::var("READ_TASKS").map_or(Ok(TASKS), |text| text.parse())?;
    let mut of_smaller = Vec::<Cost>::new();
    for (size, tasks) in [smaller, 10 * smaller].into_iter().enumerate() {
        let cluster = start_cluster(3)?;
        let dir = tempfile::tempdir()?;
        // With a file, each task keeps its directory, which `find` needs.
        let script = "echo one line; : >file";
        let submit = format!("$GOCTL submit --wait --mem 32M --array 1-{tasks} --wrap '{script}'");
        command::measure(&cluster, dir.path(), &submit)?;
        let median = |line: &str| {
            let runs = (0..RUNS).map(|_| command::measure(&cluster, dir.path(), line));
            let mut runs = runs.collect::<anyhow::Result<Vec<_>>>()?;
            let lines = std::fs::read_to_string(dir.path().join("stdout"))?
                .lines()
                .count();
            ensure!(
                lines == tasks,
                "{line} printed {lines} lines for {tasks} tasks"
            );
            runs.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
            let cost = runs[RUNS / 2];
            print_line(&format!(
                "{tasks} tasks: {:.2} s, {:.0} MiB: {line:.70}",
                cost.seconds, cost.peak_mib
            ));
            Ok(cost)
        };
        let node = cluster.node("worker-1")?.data_dir.display();
        let find = median(&format!(
            "find '{node}/attempts' -name stdout.log -exec cat {{}} +"
        ))?;
        let head = cluster
            .node("head-1")?
            .api
            .as_deref()
            .context("head-1 has no API")?;
        let proxy = delaying_proxy(head.trim_start_matches("https://").into())?;
        for (index, reader) in READERS.iter().enumerate() {
            let cost = median(reader.line)?;
            let mut add = |metric, value| report.add_ratio(metric, value);
            add(reader.to_find[size], cost.seconds / find.seconds);
            let Some(small) = of_smaller.get(index) else {
                of_smaller.push(cost);
                continue;
            };
            add(reader.time_growth, cost.seconds / small.seconds);
            add(reader.memory_growth, cost.peak_mib / small.peak_mib);
            let delayed = median(&format!(
                "GOCTL_SERVER=https://127.0.0.1:{proxy} {}",
                reader.line
            ))?;
            add(
                reader.round_trips,
                (delayed.seconds - cost.seconds) / ROUND_TRIP.as_secs_f64(),
            );
        }
    }
    Ok(())
}

/// Forwards connections to `upstream` until this process ends, and returns its port.
fn delaying_proxy(upstream: String) -> anyhow::Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || -> std::io::Result<()> {
        loop {
            let (client, _) = listener.accept()?;
            let server = TcpStream::connect(&upstream)?;
            forward(client.try_clone()?, server.try_clone()?);
            forward(server, client);
        }
    });
    Ok(port)
}

/// Delivers each chunk half a round trip after it has arrived.
fn forward(mut from: TcpStream, mut to: TcpStream) {
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender
                .send((Instant::now() + ROUND_TRIP / 2, buffer[..count].to_vec()))
                .is_ok()
        {}
    });
    thread::spawn(move || {
        to.set_nodelay(true)?;
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&chunk)?;
        }
        to.shutdown(Shutdown::Write)
    });
}
