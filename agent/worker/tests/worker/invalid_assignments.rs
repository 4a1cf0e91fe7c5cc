//! Tests that a node rejects invalid assignments and starts nothing for them.
//!
//! Heads already reject invalid job specs (`api/tests/rest/privileged_jobs.txt`). These assignments
//! come from a compromised head or one with another version.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_core::session_state::SessionState;
use model::cluster::policy::Network;
use model::jobs::assignment::{Assignment, AttemptEvent, Mount};
use model::jobs::attempt::Outcome;
use model::jobs::gang::GangNode;
use model::jobs::spec::{JobSpec, Program, VolumeMount};
use model::scheduling::placement::PlacementSpec;
use model::users::UnixIds;
use model::users::secret::SecretRef;
use model::{Bytes, ClusterId, FencingToken, JobId, MilliCpus, Millis, Resources};
use runtime::mock::MockRuntime;
use tokio::sync::mpsc;
use worker::{AttemptDirs, Runner, RunnerOptions, StateDb};

/// Longer than any step takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

type InvalidCase = (&'static str, fn(&mut Assignment, &mut JobSpec));

/// An expected part of the error message, and the change that makes an assignment invalid.
const CASES: [InvalidCase; 71] = [
    ("as root on the node", |a, _| ids(a).uid = 0),
    ("as root on the node", |a, _| ids(a).gid = 0),
    ("as root on the node", |a, _| ids(a).groups = vec![100, 0]),
    ("no valid uid or gid", |a, _| ids(a).uid = u32::MAX),
    ("no valid uid or gid", |a, _| ids(a).gid = u32::MAX),
    ("no valid uid or gid", |a, _| ids(a).groups = vec![u32::MAX]),
    ("no owner or number", |a, _| a.owner = "".into()),
    ("no owner or number", |a, _| a.attempt.number = 0),
    ("got 2 mounts", |a, _| a.mounts.push(a.mounts[0].clone())),
    ("got 0 mounts", |a, _| a.mounts.clear()),
    ("requests 0 volumes", |_, spec| spec.volumes.clear()),
    ("duplicate mount path /data", |a, spec| {
        a.mounts.push(a.mounts[0].clone());
        spec.volumes.push(VolumeMount {
            name: "other".into(),
            ..spec.volumes[0].clone()
        });
    }),
    ("not be `/`", |a, _| host(a, "/")),
    ("not be `/`", |a, _| host(a, "//")),
    ("not be `/`", |a, _| host(a, "/./")),
    ("not be `/`", |a, _| host(a, "/proc")),
    ("not be `/`", |a, _| host(a, "//proc/1/root")),
    ("not be `/`", |a, _| host(a, "/./sys")),
    ("not be `/`", |a, _| host(a, "/dev/")),
    ("not be `/`", |a, _| host(a, "/dev/sda")),
    ("not be `/`", |a, _| host(a, "/run/docker.sock")),
    ("not be `/`", |a, _| host(a, "/var//run")),
    ("not be `/`", |a, _| host(a, "/var/lib/docker/volumes")),
    ("not be `/`", |a, _| host(a, "/var/lib/containerd")),
    ("not be `/`", |a, _| host(a, "/boot")),
    ("absolute", |a, _| host(a, "/srv/../etc")),
    ("absolute", |a, _| host(a, "srv")),
    ("absolute", |a, _| host(a, "")),
    ("absolute", |a, _| host(a, "/srv:/etc:rw")),
    ("absolute", |a, _| host(a, "/srv\0")),
    ("not be `/`", |a, _| target(a, "/")),
    ("not be `/`", |a, _| target(a, "/proc/sys")),
    ("not be `/`", |a, _| target(a, "//dev")),
    ("not be `/`", |a, _| target(a, "/mnt/go-docker")),
    ("not be `/`", |a, _| target(a, "/mnt/./go-docker/x")),
    ("not be `/`", |a, _| target(a, "/run/secrets")),
    ("absolute", |a, _| target(a, "/data/../etc")),
    ("absolute", |a, _| target(a, "data")),
    ("absolute", |a, _| target(a, "/data:rw")),
    ("sub path differs", |a, _| {
        a.mounts[0].sub_path = String::new()
    }),
    ("sub path differs", |a, _| {
        a.mounts[0].sub_path = "../..".into()
    }),
    ("writable", |_, spec| spec.volumes[0].read_only = true),
    ("writable", |_, spec| spec.run_as_root = true),
    ("volumes[0].sub_path", |a, spec| {
        a.mounts[0].sub_path = "../../etc".into();
        spec.volumes[0].sub_path = "../../etc".into();
    }),
    ("ports[0]", |_, spec| spec.ports = vec![0]),
    ("ports[1]", |_, spec| spec.ports = vec![80, 80]),
    ("17 ports", |_, spec| spec.ports = (1..=17).collect()),
    ("disk_limit", |_, spec| spec.disk_limit = Some(Bytes(1))),
    ("secrets[0]", |_, spec| secret(spec, "../../etc/shadow")),
    ("secrets[0]", |_, spec| secret(spec, "/etc/shadow")),
    ("image", |_, spec| spec.image = "--privileged".into()),
    ("image", |_, spec| {
        spec.image = "a:1 --volume /:/host".into()
    }),
    ("env.GO_JOB_ID", |_, spec| {
        spec.env = vec![("GO_JOB_ID".into(), "1".into())]
    }),
    ("env.A", |_, spec| {
        spec.env = vec![("A".into(), "1\0B=2".into())]
    }),
    ("args[0]", |_, spec| {
        spec.program = Program::Script {
            text: "true".into(),
            args: vec!["a\0b".into()],
        };
    }),
    ("entrypoint", |_, spec| {
        spec.entrypoint = Some(vec!["/bin/sh\0".into()])
    }),
    ("resources.memory", |_, spec| {
        spec.resources.memory = Bytes(0)
    }),
    ("resources.cpu", |_, spec| spec.resources.cpu = MilliCpus(0)),
    ("grace_period", |_, spec| {
        spec.grace_period = Millis(u64::MAX)
    }),
    ("network: `host`", |a, spec| {
        a.mounts[0].writable = false;
        (spec.network, spec.run_as_root) = (Some(Network::Host), true);
    }),
    ("ports: not allowed", |_, spec| {
        (spec.network, spec.ports) = (Some(Network::Host), vec![80])
    }),
    ("requires 2 hosts, got 0", |a, spec| gang(a, spec).clear()),
    ("requires 2 hosts, got 3", |a, spec| {
        gang(a, spec).push(GangNode::default())
    }),
    ("requires 0 hosts", |a, _| {
        gang(a, &mut JobSpec::default());
    }),
    ("not one of 2 ranks", |a, spec| {
        gang(a, spec);
        a.attempt.task.index = 2;
    }),
    ("host 1", |a, spec| gang(a, spec)[1].name = "a,b".into()),
    ("host 1", |a, spec| gang(a, spec)[1].address.clear()),
    ("host 1", |a, spec| gang(a, spec)[1].address = "a\nb".into()),
    ("host 1", |a, spec| gang(a, spec)[1].address = "$(a)".into()),
    ("host 1", |a, spec| gang(a, spec)[1].address = "-v".into()),
    ("host 1", |a, spec| {
        gang(a, spec)[1].address = "a".repeat(301)
    }),
];

/// Makes it a valid task of a gang on two nodes, and returns them.
fn gang<'a>(assignment: &'a mut Assignment, spec: &mut JobSpec) -> &'a mut Vec<GangNode> {
    spec.placement = Some(Arc::new(PlacementSpec {
        nodes: Some(2),
        ..PlacementSpec::default()
    }));
    let hosts = Arc::make_mut(&mut assignment.array.get_or_insert_default().hosts);
    hosts.extend(
        [("n1", "n1.lab"), ("n2", "fd00::2")].map(|(name, address)| GangNode {
            name: name.into(),
            address: address.into(),
            cpu: MilliCpus(1_000),
        }),
    );
    hosts
}

fn ids(assignment: &mut Assignment) -> &mut UnixIds {
    assignment.ids.as_mut().unwrap()
}

fn host(assignment: &mut Assignment, path: &str) {
    assignment.mounts[0].host_path = path.into();
}

fn target(assignment: &mut Assignment, path: &str) {
    assignment.mounts[0].mount_path = path.into();
}

fn secret(spec: &mut JobSpec, file: &str) {
    spec.secrets = vec![SecretRef {
        name: "key".into(),
        file: file.into(),
        owner: None,
    }];
}

fn spec() -> JobSpec {
    JobSpec {
        name: "job".into(),
        image: "debian:12".into(),
        program: Program::Exec(vec!["true".into()]),
        resources: Resources {
            cpu: MilliCpus(1_000),
            memory: Bytes::mebi(64),
            gpus: 0,
            ..Resources::default()
        },
        volumes: vec![VolumeMount {
            name: "data".into(),
            read_only: false,
            sub_path: "part".into(),
        }],
        ..JobSpec::default()
    }
}

fn valid(job: u64) -> Assignment {
    Assignment {
        attempt: JobId(job).task().attempt(1),
        fencing_token: FencingToken(job),
        owner: "alice".into(),
        ids: Some(UnixIds {
            uid: 1_000,
            gid: 1_000,
            groups: vec![100],
        }),
        spec: Arc::new(spec()),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: vec![Mount {
            host_path: "/srv/data".into(),
            sub_path: "part".into(),
            mount_path: "/data".into(),
            writable: true,
        }],
        staging: None,
        node: "n1".into(),
        stop_on_lease_expiry: false,
        array: None,
        gpus: Vec::new(),
    }
}

fn invalid(job: u64, change: fn(&mut Assignment, &mut JobSpec)) -> Assignment {
    let (mut assignment, mut spec) = (valid(job), spec());
    change(&mut assignment, &mut spec);
    assignment.spec = Arc::new(spec);
    assignment
}

fn start(dir: &Path) -> Runner {
    let runtime = MockRuntime::new(&dir.join("mock"), Some(dir.join("trace"))).unwrap();
    let (state_db, recovered) = StateDb::open(&dir.join("state_db")).unwrap();
    let options = RunnerOptions {
        watcher: None,
        uploads: None,
        storage: AttemptDirs::new(dir.join("attempts"), ClusterId([1; 16])),
        default_ids: (65_534, 65_534),
        usage_interval: Duration::from_secs(60),
        volumes: worker::Volumes::none(),
        secrets: worker::SecretsClient::new(),
        cores: None,
        scratch: Default::default(),
        calls: None,
        hooks: None,
        proxy: Default::default(),
    };
    let (failed, _) = mpsc::channel(1);
    Runner::start(Arc::new(runtime), state_db, options, recovered, failed)
}

#[test]
fn valid_assignment_is_accepted() {
    assert_eq!(valid(1).invalid_reason(), None);
    let rank = invalid(1, |assignment, spec| _ = gang(assignment, spec));
    assert_eq!(rank.invalid_reason(), None);
}

#[tokio::test]
async fn invalid_assignments_fail_with_reason_and_never_start() {
    let dir = tempfile::tempdir().unwrap();
    let runner = start(dir.path());
    let assignments = (1..).zip(CASES);
    let assignments: Vec<_> = assignments
        .map(|(job, (_, change))| invalid(job, change))
        .collect();
    runner.assign(assignments, || true).await.unwrap();
    let (mut outbox, mut session) = (runner.outbox_changes(), SessionState::default());
    let mut exits = BTreeMap::new();
    let receive = async {
        while exits.len() < CASES.len() {
            for update in runner.pending_updates(&mut session) {
                let AttemptEvent::Exited(exit) = update.event else {
                    panic!("{update:?}: the attempt started");
                };
                exits.insert(update.attempt.task.job.0, exit);
            }
            if exits.len() < CASES.len() {
                outbox.changed().await.unwrap();
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, receive).await.unwrap();
    for ((job, exit), (expected, _)) in exits.iter().zip(CASES) {
        assert_eq!(exit.outcome, Outcome::StartFailed, "{job}: {exit:?}");
        let message = exit.message.as_str();
        assert!(
            message.contains(expected),
            "{job}: `{expected}` is not in: {message}"
        );
    }
    let trace = std::fs::read_to_string(dir.path().join("trace")).unwrap_or_default();
    assert_eq!(trace, "");
}
