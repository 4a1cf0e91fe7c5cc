//! Random lives of jobs: every view agrees with a list of what each task did in each second.

use api::Backend;
use model::command::{CommitPlan, ControlAction, ControlJobs, Placement};
use model::jobs::assignment::AttemptEvent;
use model::jobs::attempt::{Outcome, StartInfo};
use model::jobs::control::ControlEvent;
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::{Command, Millis, NodeId, TaskId};
use serde_json::Value;

use crate::cluster::{Cluster, task};

/// What each task reports as its CPU time in each attempt.
const CPU_SECONDS: u64 = 3;

/// One attempt of a job, a task or a whole gang. Each task has 2 CPUs and 2 GiB.
#[derive(Default)]
struct Attempt {
    id: String,
    tasks: u64,
    running: Vec<u64>,
    suspended: Vec<u64>,
    end: u64,
}

struct Lives {
    cluster: Cluster,
    nodes: [NodeId; 2],
    seed: u64,
    attempts: Vec<Attempt>,
}

impl Lives {
    fn new(seed: u64) -> Lives {
        let cluster = Cluster::new();
        let nodes = [cluster.head.node, cluster.join("n2", NodeRole::Worker)];
        Lives {
            cluster,
            nodes,
            seed,
            attempts: Vec::new(),
        }
    }

    fn below(&mut self, end: u64) -> u64 {
        self.seed = self
            .seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.seed >> 33) % end
    }

    fn now(&self) -> u64 {
        self.cluster.head.backend.now().0 / 1000
    }

    fn pass_time(&mut self) -> std::ops::Range<u64> {
        let (from, seconds) = (self.now(), 10 + self.below(2_000));
        self.cluster.advance(seconds);
        from..from + seconds
    }

    fn request(&self, tasks: &[TaskId], action: ControlAction) {
        self.cluster.apply(Command::ControlJobs(ControlJobs {
            jobs: vec![tasks[0].job],
            tasks: (tasks.len() == 1).then(|| tasks[0].index.into()),
            by: "alice".into(),
            action,
            caller: Some(tasks[0]),
        }));
    }

    fn start(&self, tasks: &[TaskId]) {
        let placements = tasks
            .iter()
            .zip(self.nodes)
            .map(|(&task, node)| Placement {
                task,
                node,
                deadline: None,
            })
            .collect();
        self.cluster.apply(Command::CommitPlan(CommitPlan {
            placements,
            ..CommitPlan::default()
        }));
        for task in tasks {
            self.cluster.report(
                *task,
                AttemptEvent::Running(StartInfo {
                    at: self.cluster.head.backend.now(),
                    ..StartInfo::default()
                }),
            );
        }
    }

    fn suspend(&self, tasks: &[TaskId]) {
        self.request(tasks, ControlAction::Suspend);
        let state = self.cluster.head.store.read();
        for task in tasks {
            let id = state
                .task(*task)
                .unwrap()
                .1
                .attempt()
                .unwrap()
                .suspension()
                .unwrap()
                .id;
            self.cluster
                .report(*task, AttemptEvent::Control(ControlEvent::Frozen(id)));
        }
    }

    fn live(&mut self, id: &str, tasks: &[TaskId], requeues: u64) {
        for left in (0..=requeues).rev() {
            self.pass_time();
            self.start(tasks);
            let mut attempt = Attempt {
                id: id.into(),
                tasks: tasks.len() as u64,
                ..Attempt::default()
            };
            attempt.running.extend(self.pass_time());
            for _ in 0..self.below(3) {
                self.suspend(tasks);
                attempt.suspended.extend(self.pass_time());
                self.request(tasks, ControlAction::Resume);
                attempt.running.extend(self.pass_time());
            }
            if left > 0 {
                self.request(tasks, ControlAction::Requeue);
            }
            for task in tasks {
                self.cluster.exit_with(*task, 0, |report| {
                    report.usage.cpu_micros = CPU_SECONDS * 1_000_000
                });
            }
            attempt.end = self.now();
            self.attempts.push(attempt);
        }
    }

    fn sum(&self, of_task: impl Fn(&Attempt) -> usize) -> f64 {
        self.attempts
            .iter()
            .map(|attempt| attempt.tasks as f64 * of_task(attempt) as f64)
            .sum()
    }

    fn sacct_sum(&self, options: &str) -> f64 {
        let text = self
            .cluster
            .ok(&format!("slurm sacct -nXPD -o CPUTimeRAW {options}"));
        text.lines().map(|line| line.parse::<f64>().unwrap()).sum()
    }

    fn check_rows(&self) {
        let rows = self.attempts.iter().map(|own| {
            let (ran, suspended, used) = (
                own.running.len(),
                clock(own.suspended.len() as u64),
                clock(CPU_SECONDS * own.tasks),
            );
            format!(
                "{}|{}|{}|{ran}|{suspended}|{used}\n",
                own.id,
                time(own.running[0]),
                time(own.end)
            )
        });
        assert_eq!(
            self.cluster.ok(
                "slurm sacct -nXPD -S 2025-01-01 -o JobID,Start,End,ElapsedRaw,Suspended,TotalCPU"
            ),
            String::from_iter(rows)
        );
        for attempts in self.attempts.chunk_by(|one, other| one.id == other.id) {
            let last = attempts.last().unwrap();
            let job =
                serde_json::from_value(self.cluster.json(&format!("show {}", last.id))).unwrap();
            // The web UI and its export print this.
            let ran = notation::outcome::run_seconds(&job, jiff::Timestamp::now());
            assert_eq!(ran, Some(last.running.len() as u64), "show {}", last.id);
            assert_near(
                column(
                    &self.cluster.json(&format!("eff {}", last.id)),
                    "elapsed_seconds",
                ),
                last.running.len() as f64,
                "eff",
            );
        }
    }

    fn check_period(&self, from: u64, to: u64) {
        let (since, until) = (time(from), time(to));
        let ran = self.sum(|own| {
            own.running
                .iter()
                .filter(|second| (from..to).contains(second))
                .count()
        });
        assert_eq!(
            self.sacct_sum(&format!("-T -S {since} -E {until}")),
            2.0 * ran
        );
        let ended = |own: &Attempt| usize::from((from..to).contains(&own.end));
        let (since, until) = (time(from + 9 * 3600), time(to + 9 * 3600));
        let report = self.cluster.json(&format!(
            "usage report --since {since} --until {until} --by day --time-zone Asia/Tokyo"
        ));
        let (ran, suspended) = (
            self.sum(|own| ended(own) * own.running.len()),
            self.sum(|own| ended(own) * own.suspended.len()),
        );
        for (name, seconds) in [
            ("elapsed_hours", ran),
            ("core_hours", 2.0 * ran),
            ("memory_gib_hours", 2.0 * (ran + suspended)),
        ] {
            assert_near(column(&report, name) * 3600.0, seconds, name);
        }
        for day in report.as_array().unwrap() {
            let is_on_day = |own: &Attempt| {
                time(own.end + 9 * 3600).starts_with(day["group"].as_str().unwrap())
            };
            assert_eq!(
                column(day, "attempts"),
                self.sum(|own| ended(own) * usize::from(is_on_day(own)))
            );
        }
    }

    fn check_quota_and_share(&self) {
        let get = |path| {
            self.cluster
                .runtime
                .block_on(self.cluster.head.request("alice", "GET", path, ""))
                .expect(200)
        };
        let used = column(&get("/users/alice/quota")["used"], "core_hours");
        assert_near(
            used * 3600.0,
            2.0 * self.sum(|own| own.running.len()),
            "quota",
        );
        let shares = get("/fairshare");
        let (half_life, now) = (column(&shares, "half_life_seconds"), self.now());
        let weight = |second: u64| 0.5_f64.powf((now - second) as f64 / half_life);
        let seconds = self.attempts.iter().flat_map(|own| {
            own.running
                .iter()
                .map(|second| 2.0 * own.tasks as f64 * (weight(second + 1) - weight(*second)))
        });
        let own = shares["items"]
            .as_array()
            .unwrap()
            .iter()
            .find(|row| row["user"] == "alice")
            .unwrap();
        assert_near(column(&own["average"], "cpu"), seconds.sum(), "fair share");
    }
}

fn time(second: u64) -> String {
    jiff::Timestamp::from_second(second.cast_signed())
        .unwrap()
        .strftime("%FT%T")
        .to_string()
}

fn clock(seconds: u64) -> String {
    time(seconds).split_off("1970-01-01T".len())
}

/// The value of an object, or the sum over a list of them.
fn column(value: &Value, name: &str) -> f64 {
    match value.as_array() {
        Some(rows) => rows.iter().map(|row| column(row, name)).sum(),
        None => value[name]
            .as_f64()
            .unwrap_or_else(|| panic!("no {name} in {value}")),
    }
}

#[track_caller]
fn assert_near(found: f64, expected: f64, view: &str) {
    assert!(
        (found - expected).abs() <= expected * 1e-6,
        "{view} has {found}, not {expected}"
    );
}

#[test]
fn all_views_agree_with_random_lives() {
    let only = std::env::var("SEED").ok().map(|seed| seed.parse().unwrap());
    for seed in only.map_or(1..=4, |seed| seed..=seed) {
        println!("SEED={seed}");
        let mut lives = Lives::new(seed);
        let begin = lives.now();
        for options in ["", "--array 0-1", "--nodes 2"] {
            lives.cluster.submit(&format!("--cpu 2 {options}"));
        }
        for (id, tasks) in [
            ("1", &[task(1, 0)][..]),
            ("2_0", &[task(2, 0)]),
            ("2_1", &[task(2, 1)]),
            ("3", &[task(3, 0), task(3, 1)]),
        ] {
            let requeues = lives.below(4);
            lives.live(id, tasks, requeues);
        }
        lives.check_rows();
        lives.check_quota_and_share();
        let end = lives.pass_time().end;
        let middle = begin + 1 + lives.below(end - begin - 1);
        for (from, to) in [(begin, middle), (middle, end), (begin, end)] {
            lives.check_period(from, to);
        }
        let mut later = Vec::from_iter(
            lives
                .attempts
                .iter()
                .filter(|own| own.end >= middle)
                .map(|own| format!("{}\n", own.id)),
        );
        later.dedup();
        assert_eq!(
            lives
                .cluster
                .ok(&format!("slurm sacct -nXP -o JobID -S {}", time(middle))),
            later.concat()
        );
    }
}

#[test]
fn thousands_of_requeues_keep_a_small_record_and_their_total() {
    let mut lives = Lives::new(1);
    let job = lives.cluster.submit("--cpu 2");
    lives.live("1", &[job], 2_000);
    let shown = lives.cluster.json("show 1");
    assert_eq!(
        (&shown["state"], &shown["attempt"]),
        (&"succeeded".into(), &"1_0#2001".into())
    );
    assert_eq!(shown["attempts"].as_array().unwrap().len(), 21);
    assert!(lives.cluster.ok("show 1").contains("1980 earlier ones"));
    assert_eq!(
        lives.sacct_sum("-j 1"),
        2.0 * lives.sum(|own| own.running.len())
    );
    let inside = time(lives.attempts[5].end);
    lives
        .cluster
        .run(&format!("slurm sacct -DT -S {inside}"))
        .assert_exit(1, &["only the sum"]);
}

#[test]
fn tight_loop_of_requeues_is_slowed_down() {
    let lives = Lives::new(1);
    let job = lives.cluster.submit("");
    let backoffs = Vec::from_iter((0..18).map(|_| {
        lives.start(&[job]);
        lives.request(&[job], ControlAction::Requeue);
        lives.cluster.exit(job, 0);
        let state = lives.cluster.head.store.read();
        let Millis(backoff) = state
            .task(job)
            .unwrap()
            .1
            .not_before()
            .unwrap()
            .since(state.now());
        backoff / 1000
    }));
    assert_eq!(backoffs[9..], [0, 1, 2, 4, 8, 16, 32, 60, 60]);
}

#[test]
fn cancelled_job_whose_handler_succeeds_is_no_fault_of_the_cluster() {
    let cluster = Cluster::new();
    let job = cluster.submit("");
    cluster.start(job);
    cluster.ok("cancel 1");
    cluster.exit_with(job, 0, |report| report.outcome = Outcome::Cancelled);
    cluster.run("wait 1").assert_exit(143, &[]);
}

#[test]
fn task_that_waits_again_has_one_row_for_each_period() {
    let lives = Lives::new(1);
    let (cluster, first) = (&lives.cluster, lives.cluster.submit("--array 0-2"));
    lives.start(&[first]);
    cluster.advance(100);
    lives.request(&[first], ControlAction::Requeue);
    cluster.exit(first, 0);
    for (options, rows) in [
        ("".into(), "1_[0-2]|PENDING\n"),
        ("-s RQ".into(), "1_0|REQUEUED\n"),
        ("-D".into(), "1_0|REQUEUED\n1_0|PENDING\n1_[1-2]|PENDING\n"),
        (
            format!("-E {}", time(lives.now() - 50)),
            "1_0|REQUEUED\n1_[1-2]|PENDING\n",
        ),
    ] {
        assert_eq!(
            cluster.ok(&format!("slurm sacct -nXP -j 1 -o JobID,State {options}")),
            rows
        );
    }
}
