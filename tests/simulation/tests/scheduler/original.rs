//! `fairshare-original` against the results of the original GO-Docker's plugin on random cases.
//!
//! `GODOCKER_FAIRSHARE_VECTORS` names further files like `fairshare_vectors.json`, separated as in
//! `PATH`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use model::format::encode;
use model::projects::quota::{DailyUsage, QuotaSubject, UsageHistory};
use model::scheduling::policy::PolicyKind;
use model::{Bytes, JobId, MilliCpus, Millis, RecordKey, State, Timestamp};
use scheduler::policy::original::OriginalFairShare;
use serde::Deserialize;

use crate::cluster::{Cluster, ENDLESS, START, job_record, spec, with_records};

/// The files have six decimals.
const ROUNDING: f64 = 0.5e-6 + 1e-12;

#[derive(Deserialize)]
struct Vector {
    tasks: Vec<Task>,
    users_prio: BTreeMap<String, u8>,
    projects_prio: BTreeMap<String, u8>,
    usage_days_ago: Vec<Usage>,
    /// In the order in which the tasks start.
    expected: Vec<Expected>,
}

#[derive(Deserialize)]
struct Task {
    id: u64,
    user: String,
    project: String,
    wait_s: f64,
}

/// CPUs, GiB and seconds of one day.
#[derive(Deserialize)]
struct Usage {
    kind: Kind,
    id: String,
    day: u32,
    cpu: f64,
    ram: f64,
    time: f64,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    User,
    Group,
}

#[derive(Deserialize)]
struct Expected {
    id: u64,
    ticket_share: f64,
}

#[test]
fn every_vector_has_the_order_and_the_ticket_shares_of_the_original() {
    check_file(
        "fairshare_vectors.json",
        include_str!("fairshare_vectors.json"),
    );
    let further = std::env::var_os("GODOCKER_FAIRSHARE_VECTORS").unwrap_or_default();
    for path in std::env::split_paths(&further).filter(|path| path != Path::new("")) {
        let name = path.display().to_string();
        let text = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{name}: {error}"));
        check_file(&name, &text);
    }
}

fn check_file(name: &str, text: &str) {
    let vectors: Vec<Vector> =
        serde_json::from_str(text).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert!(!vectors.is_empty(), "{name} has no vectors");
    for (number, mut vector) in vectors.into_iter().enumerate() {
        vector.tasks.sort_by_key(|task| task.id);
        vector.check(&format!("{name}, vector {number}"));
    }
}

impl Vector {
    fn check(&self, name: &str) {
        let state = self.state();
        let plan = scheduler::plan(&state, &Default::default(), START);
        let jobs: Vec<JobId> = plan.placements.iter().map(|it| it.task.job).collect();
        let ids: BTreeMap<_, _> = (1..).map(JobId).zip(&self.tasks).collect();
        let order: Vec<u64> = jobs.iter().map(|job| ids[job].id).collect();
        let expected: Vec<u64> = self.expected.iter().map(|it| it.id).collect();
        assert_eq!(order, expected, "{name}");
        let (policy, tolerance) = (OriginalFairShare::new(&state, START), self.tolerance());
        for (job, Expected { id, ticket_share }) in jobs.iter().zip(&self.expected) {
            let share = policy.ticket_share(state.job(*job).unwrap());
            let is_equal = (share - ticket_share).abs() <= tolerance;
            assert!(is_equal, "{name}, task {id}: {share}, not {ticket_share}");
        }
    }

    /// The state has milliseconds. Finer waits change a share by at most this much.
    fn tolerance(&self) -> f64 {
        let waits = self.tasks.iter().map(|task| task.wait_s);
        let is_exact = |wait: f64| (scaled(wait, 1e3) as f64 - wait * 1e3).abs() < 1e-6;
        match waits.clone().all(is_exact) {
            true => ROUNDING,
            false => ROUNDING + 0.1 * 0.001 / waits.fold(1.0, f64::max),
        }
    }

    /// A cluster with room for all tasks. Commands cannot produce the times of submission, which
    /// are not in the order of the ids, nor usage without CPUs, so those are loaded as records.
    fn state(&self) -> State {
        let mut cluster = Cluster::new();
        cluster.add_node(self.tasks.len().max(1) as u64, 1 << 20, &[]);
        for (name, priority) in &self.projects_prio {
            cluster.put_project(name, |project| project.priority = *priority);
        }
        let priorities = self.users_prio.iter();
        let priorities = priorities.map(|(name, priority)| (cluster.user(name), *priority));
        let priorities = priorities.collect();
        cluster.set_scheduler(|policy| {
            (policy.kind, policy.user_priorities) = (PolicyKind::FairshareOriginal, priorities);
        });
        let mut records = self.usage_records();
        for (index, task) in self.tasks.iter().enumerate() {
            cluster.put_project(&task.project, |_| {});
            // In a class, a lower id means a longer wait. Tasks that break this get another class.
            let earlier = self.tasks[..index].iter();
            let younger = earlier.filter(|other| other.wait_s < task.wait_s).count();
            let mut spec = spec(1, 1 + younger as u64);
            spec.project.clone_from(&task.project);
            let id = cluster.submit(&task.user, spec, ENDLESS);
            let mut job = cluster.job(id).clone();
            job.submitted_at = Timestamp(START.0 - scaled(task.wait_s, 1e3));
            records.extend([job_record(&job)]);
        }
        with_records(cluster.state(), records)
    }

    fn usage_records(&self) -> BTreeMap<RecordKey, Vec<u8>> {
        let today = u32::try_from(START.0 / 86_400_000).unwrap();
        let mut subjects: BTreeMap<_, BTreeMap<u32, DailyUsage>> = BTreeMap::new();
        for usage in &self.usage_days_ago {
            let subject = match usage.kind {
                Kind::User => QuotaSubject::User(usage.id.as_str().into()),
                Kind::Group => QuotaSubject::Project(usage.id.clone()),
            };
            let days = subjects.entry(subject).or_default();
            let day = days.entry(today - usage.day).or_default();
            day.requested.cpu = MilliCpus(scaled(usage.cpu, 1e3));
            day.requested.memory = Bytes(scaled(usage.ram, f64::from(1 << 30)));
            day.elapsed = Millis(scaled(usage.time, 1e3));
        }
        let records = subjects.into_iter().map(|(subject, days)| {
            let days = days.into_iter().collect();
            (
                RecordKey::UsageHistory(subject),
                encode(&UsageHistory { days }),
            )
        });
        records.collect()
    }
}

/// The nearest integer to `value × unit`.
fn scaled(value: f64, unit: f64) -> u64 {
    Duration::from_secs_f64((value * unit).round()).as_secs()
}
