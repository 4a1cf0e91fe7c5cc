//! Seeded causes of failure, each among changes that do not matter.

use fastrand::Rng;
use model::command::{Command, LabelNode};
use model::jobs::attempt::Outcome::{self, *};
use model::nodes::NodeRole;
use model::{JobId, NodeId};
use serde_json::{Value, json};

use crate::multi_tenancy::put;
use crate::support::TestHead;
use crate::why::get;
use crate::workload::{end, start_on, submitted};

/// Six nodes, of which the first two are in the old rack.
struct Site {
    head: TestHead,
    nodes: Vec<NodeId>,
    rng: Rng,
}

/// What a task may fail by.
struct Task {
    index: u32,
    node: usize,
    order: usize,
    digest: &'static str,
    luck: f64,
}

impl Site {
    async fn new(seed: u64) -> Site {
        let head = TestHead::new().await;
        let mut nodes = Vec::new();
        for number in 0..6 {
            let node = head.join(&format!("node{number}"), NodeRole::Worker).await;
            let labels = [(
                "rack".into(),
                Some(if number < 2 { "old" } else { "new" }.into()),
            )]
            .into();
            head.apply(Command::LabelNode(LabelNode { node, labels }))
                .await;
            nodes.push(node);
        }
        Site {
            head,
            nodes,
            rng: Rng::with_seed(seed),
        }
    }

    /// Runs a job with a new sample, on any node. `changes` may name its digest and node.
    async fn job(&mut self, changes: &Value, outcome: Outcome) -> JobId {
        let sample = format!("SRR{}", self.rng.u32(1000..));
        let mut job = json!({"name": format!("align {sample}"), "argv": [], "args": [sample],
            "script": "set -e\nbwa mem $1\n", "env": {"GENOME": "hg38", "MODE": "fast"},
            "cpu": 2, "time_limit_seconds": self.rng.u32(3000..4000)});
        let fields = job.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        let digest = fields
            .remove("digest")
            .map_or("sha256:aaa", |_| "sha256:bbb");
        let node = fields
            .remove("on_first_node")
            .map_or(self.rng.usize(1..6), |_| 0);
        job["env"]["BATCH"] = json!(sample);
        let id = submitted(&self.head, "alice", job).await;
        start_on(&self.head, id.task(), self.nodes[node], digest).await;
        end(&self.head, id.task(), outcome, 700).await;
        id
    }

    async fn successes(&mut self, count: usize) {
        for _ in 0..count {
            self.job(&json!({}), Succeeded).await;
        }
    }

    async fn array(&mut self, fails: impl Fn(&Task) -> bool) -> JobId {
        let rows = Vec::from_iter((0..60).map(|index| {
            [
                format!("s{index}"),
                ["mouse", "rat", "fly"][index % 3].into(),
            ]
        }));
        let id = submitted(
            &self.head,
            "alice",
            json!({"columns": ["sample", "species"], "rows": rows}),
        )
        .await;
        let mut indices = Vec::from_iter(0..60);
        self.rng.shuffle(&mut indices);
        for (order, index) in indices.into_iter().enumerate() {
            let task = Task {
                index,
                order,
                node: self.rng.usize(..6),
                digest: ["sha256:aaa", "sha256:bbb"][self.rng.usize(..2)],
                luck: self.rng.f64(),
            };
            start_on(
                &self.head,
                id.task_at(index),
                self.nodes[task.node],
                task.digest,
            )
            .await;
            end(
                &self.head,
                id.task_at(index),
                if fails(&task) { Failed } else { Succeeded },
                700,
            )
            .await;
        }
        id
    }

    async fn diagnosis(&self, user: &str, id: JobId) -> Value {
        get(&self.head, user, &format!("/jobs/{id}/diagnosis")).await
    }

    async fn assert_first(&self, id: JobId, expected: &str) {
        let found = self.diagnosis("alice", id).await;
        assert!(
            found["suspects"][0]["message"]
                .as_str()
                .is_some_and(|text| text.contains(expected)),
            "{expected}: {found}"
        );
    }
}

#[tokio::test]
async fn change_that_breaks_a_job_is_named_first() {
    let causes = [
        (json!({"digest": true}), Failed, "has moved from aaa to bbb"),
        (json!({"image": "debian:13"}), Failed, r#"is "debian:13""#),
        (
            json!({"image": "debian:l2", "script": "bwa"}),
            ImagePullFailed,
            "debian:l2",
        ),
        (
            json!({"script": "set -e\nbwa men $1\n"}),
            Failed,
            "line 2 of the script",
        ),
        (
            json!({"script": "set -e\nbwa\u{a0}mem $1\n"}),
            Failed,
            "bwa\\u{a0}mem",
        ),
        (
            json!({"env": {"GENOME": "hg19", "MODE": "fast"}}),
            Failed,
            r#"GENOME was "hg38", is "hg19""#,
        ),
        (
            json!({"env": {"GENOME": "hg38"}}),
            Failed,
            r#"MODE was "fast", is missing"#,
        ),
        (
            json!({"memory_bytes": 512 << 20, "digest": true}),
            OutOfMemory,
            r#"was "1G", is "512M""#,
        ),
        (json!({"memory_bytes": 512 << 20}), Failed, "512M"),
        (json!({}), OutOfMemory, "more than 1G; job 4 needed 700M"),
        (
            json!({"time_limit_seconds": 60, "digest": true}),
            TimedOut,
            r#"is "60 s""#,
        ),
        (
            json!({"cpu": 0.5, "time_limit_seconds": 5000}),
            TimedOut,
            "cpu: was",
        ),
        (
            json!({"disk_limit_bytes": 1 << 20}),
            DiskLimitExceeded,
            "disk limit",
        ),
        (
            json!({"workdir": "/tmp", "memory_bytes": 1500 << 20}),
            Failed,
            "workdir",
        ),
    ];
    for (seed, (changes, outcome, expected)) in (0..).zip(causes) {
        let mut site = Site::new(seed).await;
        site.successes(4).await;
        let id = site.job(&changes, outcome).await;
        site.assert_first(id, expected).await;
    }
}

#[tokio::test]
async fn attempt_to_mend_a_failure_does_not_hide_its_cause() {
    let mut site = Site::new(1).await;
    site.successes(4).await;
    site.job(&json!({"digest": true}), Failed).await;
    let id = site
        .job(&json!({"digest": true, "script": "set -x"}), Failed)
        .await;
    site.assert_first(id, "has moved").await;
}

#[tokio::test]
async fn bad_node_is_named_once_chance_does_not_explain_it() {
    let mut site = Site::new(1).await;
    for round in 1..=4 {
        site.successes(4).await;
        let id = site.job(&json!({"on_first_node": true}), Failed).await;
        assert_eq!(
            site.diagnosis("alice", id).await["suspects"][0]["code"] == "node",
            round == 4
        );
    }
}

#[tokio::test]
async fn what_failed_tasks_share_is_named_first() {
    type Fails = fn(&Task) -> bool;
    let causes: [(Fails, &str); 6] = [
        (
            |task| task.node == 3 || task.luck < 0.03,
            "ran on node3, but none",
        ),
        (|task| task.node < 2, "nodes with rack=old"),
        (
            |task| task.digest.ends_with('b') && task.luck < 0.8,
            "had the image bbb",
        ),
        (
            |task| task.index % 3 == 1,
            "all 20 failed tasks have species=rat",
        ),
        (|task| task.index >= 50, "index from 50 to 59"),
        (|task| (20..32).contains(&task.order), "started between"),
    ];
    for (seed, (fails, expected)) in (0..).zip(causes) {
        let mut site = Site::new(seed).await;
        let id = site.array(fails).await;
        site.assert_first(id, expected).await;
    }
}

#[tokio::test]
async fn random_failures_get_no_explanation() {
    for seed in 1..=20 {
        let mut site = Site::new(seed).await;
        site.successes(4).await;
        for id in [
            site.job(&json!({}), Failed).await,
            site.array(|task| task.luck < 0.03 * seed as f64).await,
        ] {
            assert_eq!(
                site.diagnosis("alice", id).await["suspects"],
                json!([]),
                "seed {seed}"
            );
        }
    }
}

#[tokio::test]
async fn colleague_learns_nothing_of_hidden_jobs_or_of_the_variables_of_sbatch() {
    let mut site = Site::new(1).await;
    put(
        &site.head,
        "/projects/lab",
        &json!({"members": ["alice"], "managers": ["bob"]}),
    )
    .await;
    let job =
        |project, genome| json!({"project": project, "compat": "slurm", "env": {"G": genome}});
    let shared = site.job(&job("lab", "hg18"), Succeeded).await;
    let private = site.job(&job("default", "hg19"), Succeeded).await;
    let id = site.job(&job("lab", "hg38"), Failed).await;
    for (user, success) in [("alice", private), ("bob", shared)] {
        let found = site.diagnosis(user, id).await;
        assert_eq!(found["last_success"], success.0);
        assert_eq!(found.to_string().contains("hg"), user == "alice");
    }
}
