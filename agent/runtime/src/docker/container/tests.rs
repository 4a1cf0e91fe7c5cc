//! Tests of the request that creates a container, as the engine receives it.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::PathBuf;
use std::sync::Arc;

use model::jobs::assignment::Mount;
use model::jobs::spec::{JobSpec, Program};
use model::{Bytes, JobId, MilliCpus, NodeId, Resources};

use super::*;

fn attempt_dir() -> AttemptDir {
    let attempt = JobId(12).task().attempt(2);
    AttemptDir {
        attempt,
        fencing_token: FencingToken(77),
        dir: PathBuf::from("/var/lib/attempts/12-0-2"),
    }
}

fn config() -> DockerConfig {
    let cluster = ClusterId(*b"\xab\xcd\xef\x01 and more...");
    DockerConfig::new("unix:///run/docker.sock".into(), cluster, NodeId(3))
}

fn image() -> Image {
    Image {
        id: "sha256:1234".into(),
        entrypoint: vec!["/bin/entry".into()],
        cmd: vec!["usual".into()],
        ..Image::default()
    }
}

fn request_json(assignment: &Assignment) -> serde_json::Value {
    request_on(&config(), &[], assignment)
}

/// The request on a node with this configuration, whose engine lists these devices.
fn request_on(
    config: &DockerConfig,
    cdi_devices: &[String],
    assignment: &Assignment,
) -> serde_json::Value {
    let context = HostContext {
        limits: HostLimits {
            cgroup_parent: Some("/godocker-abcdef01/12-0-2"),
            cpus: MilliCpus(2_000),
            cdi_devices,
        },
        image: &image(),
        mounts: &[ReadOnlyMount::of_shim("/var/lib/shim".into())],
    };
    let body = create_body(config, context, assignment, &attempt_dir());
    serde_json::to_value(body).unwrap()
}

fn assignment(program: Program) -> Assignment {
    let resources = Resources {
        cpu: MilliCpus(1500),
        memory: Bytes::mebi(64),
        gpus: 0,
        ..Resources::default()
    };
    let env = vec![
        ("GO_JOB_ID".into(), "forged".into()),
        ("A".into(), "b".into()),
    ];
    Assignment {
        attempt: attempt_dir().attempt,
        fencing_token: attempt_dir().fencing_token,
        owner: serde_json::from_str("\"ada\"").unwrap(),
        ids: Some(UnixIds {
            uid: 1000,
            gid: 1001,
            groups: vec![2000, 2001],
        }),
        spec: Arc::new(JobSpec {
            program,
            resources,
            env,
            ..JobSpec::default()
        }),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: vec![Mount {
            host_path: "/srv/data".into(),
            sub_path: String::new(),
            mount_path: "/data".into(),
            writable: false,
        }],
        staging: None,
        gpus: Vec::new(),
        node: "n1".into(),
        stop_on_lease_expiry: false,
        array: None,
    }
}

/// Lists every setting, so that a new one must be added here deliberately.
#[test]
fn container_has_exactly_these_settings() {
    let mut request = request_json(&assignment(Program::default()));
    let host = request["HostConfig"].take();
    let expected = serde_json::json!({
        "AutoRemove": false,
        "CapDrop": ["ALL"],
        "CgroupParent": "/godocker-abcdef01/12-0-2",
        "CgroupnsMode": "private",
        "GroupAdd": ["2000", "2001"],
        "IpcMode": "private",
        "LogConfig": {"Type": "none"},
        "Memory": 67_108_864,
        "MemorySwap": 67_108_864,
        "Mounts": [
            {"Type": "bind", "Source": "/var/lib/attempts/12-0-2/work",
                "Target": "/mnt/go-docker", "ReadOnly": false},
            {"Type": "bind", "Source": "/srv/data", "Target": "/data", "ReadOnly": true},
            {"Type": "bind", "Source": "/var/lib/shim", "Target": "/.godocker", "ReadOnly": true},
        ],
        "NanoCpus": 1_500_000_000,
        "NetworkMode": "none",
        "PidsLimit": 4096,
        "Privileged": false,
        "RestartPolicy": {"Name": "no"},
        "SecurityOpt": ["no-new-privileges"],
        "ShmSize": 67_108_864,
    });
    assert_eq!(host, expected);
    assert_eq!(request["User"], "1000:1001");
    let entrypoint = serde_json::json!(["/.godocker/goshim", "init"]);
    assert_eq!(request["Entrypoint"], entrypoint);
    let mut keys: Vec<_> = request.as_object().unwrap().keys().cloned().collect();
    keys.sort();
    assert_eq!(request["Image"], "sha256:1234");
    assert_eq!(
        request["Healthcheck"],
        serde_json::json!({"Test": ["NONE"]})
    );
    assert_eq!(
        keys,
        [
            "Cmd",
            "Entrypoint",
            "Env",
            "Healthcheck",
            "HostConfig",
            "Hostname",
            "Image",
            "Labels",
            "NetworkDisabled",
            "StopSignal",
            "User",
            "WorkingDir"
        ]
    );
}

#[test]
fn root_job_has_few_capabilities_and_no_groups() {
    let mut assignment = assignment(Program::default());
    let spec = Arc::make_mut(&mut assignment.spec);
    (spec.run_as_root, spec.network) = (true, Some(Network::Bridge));
    let mut request = request_json(&assignment);
    assert_eq!(request["User"], "0:0");
    let host = request["HostConfig"].take();
    assert_eq!(host["CapDrop"], serde_json::json!(["ALL"]));
    assert_eq!(host["CapAdd"], serde_json::json!(ROOT_CAPABILITIES));
    assert_eq!(host.get("GroupAdd"), None);
    assert_eq!(host["NetworkMode"], "godocker");
    assert_eq!(
        host["SecurityOpt"],
        serde_json::json!(["no-new-privileges"])
    );
}

#[test]
fn host_network_adds_no_privileges() {
    let mut assignment = assignment(Program::default());
    let mut expected = request_json(&assignment);
    Arc::make_mut(&mut assignment.spec).network = Some(Network::Host);
    expected.as_object_mut().unwrap().remove("Hostname");
    expected.as_object_mut().unwrap().remove("NetworkDisabled");
    let host = expected["HostConfig"].as_object_mut().unwrap();
    host["NetworkMode"] = "host".into();
    assert_eq!(request_json(&assignment), expected);
}

#[test]
fn container_requests_exactly_its_gpus_and_prefers_cdi() {
    let mut assignment = assignment(Program::default());
    assignment.gpus = vec!["0".into(), "2".into()];
    let requests = |kind: &str, listed: &str| {
        let config = DockerConfig {
            gpu_cdi_kind: kind.into(),
            ..config()
        };
        let listed = Vec::from_iter(listed.split_whitespace().map(String::from));
        request_on(&config, &listed, &assignment)["HostConfig"]["DeviceRequests"].take()
    };
    let cdi = |kind| {
        let ids = [0, 2].map(|id| format!("{kind}={id}"));
        serde_json::json!([{"Driver": "cdi", "DeviceIDs": ids}])
    };
    let listed = "a.com/gpu=0 a.com/gpu=1 a.com/gpu=2 a.com/gpu=all";
    assert_eq!(requests("", listed), cdi("a.com/gpu"), "listed devices");
    assert_eq!(requests("b.com/gpu", listed), cdi("b.com/gpu"));
    let nvidia = serde_json::json!([
        {"Driver": "nvidia", "DeviceIDs": ["0", "2"], "Capabilities": [["gpu"]]}
    ]);
    for unusable in ["", "a.com/gpu=0", "a.com/gpu=0 a.com/gpu=2 b.com/gpu=2"] {
        assert_eq!(requests("", unusable), nvidia, "unusable list {unusable}");
    }
}

#[test]
fn only_containers_on_the_host_network_get_rdma() {
    let device = "/dev/infiniband/uverbs0";
    let config = DockerConfig {
        rdma_devices: vec![device.into()],
        ..config()
    };
    let host_config = |network| {
        let mut assignment = assignment(Program::default());
        Arc::make_mut(&mut assignment.spec).network = Some(network);
        request_on(&config, &[], &assignment)["HostConfig"].take()
    };
    let on_host = host_config(Network::Host);
    let devices = serde_json::json!([
        {"PathOnHost": device, "PathInContainer": device, "CgroupPermissions": "rw"}
    ]);
    assert_eq!(on_host["Devices"], devices);
    assert_eq!(on_host["Ulimits"][0]["Name"], "memlock");
    for isolated in [Network::None, Network::Bridge].map(host_config) {
        let granted = [isolated.get("Devices"), isolated.get("Ulimits")];
        assert_eq!(granted, [None; 2], "RDMA without the host network");
    }
}

#[test]
fn cpu_limit_is_capped_at_host_cpus() {
    let mut assignment = assignment(Program::default());
    Arc::make_mut(&mut assignment.spec).resources.cpu = MilliCpus(64_000);
    assert_eq!(
        request_json(&assignment)["HostConfig"]["NanoCpus"],
        2_000_000_000u64
    );
}

#[test]
fn script_replaces_entrypoint_and_argv_keeps_it() {
    let strings = |strings: &[&str]| strings.iter().map(|word| (*word).to_owned()).collect();
    let run = |program: Program, entrypoint: Option<Vec<String>>| {
        let spec = JobSpec {
            program,
            entrypoint,
            ..JobSpec::default()
        };
        image().config().command(&spec)
    };
    let script = |text: &str| Program::Script {
        text: text.into(),
        args: vec!["x".into()],
    };
    let direct = run(script("#!/usr/bin/env bash\n"), None);
    assert_eq!(direct, ["/mnt/go-docker/cmd.sh", "x"]);
    let shell = run(script("echo"), None);
    assert_eq!(shell, ["/bin/sh", "/mnt/go-docker/cmd.sh", "x"]);
    let argv = |args: &[&str]| Program::Exec(strings(args));
    let custom_entrypoint = || Some(strings(&["/bin/x", "y"]));
    assert_eq!(run(argv(&["a", "b c"]), None), ["/bin/entry", "a", "b c"]);
    assert_eq!(run(argv(&[]), None), ["/bin/entry", "usual"]);
    assert_eq!(run(argv(&["a"]), custom_entrypoint()), ["/bin/x", "y", "a"]);
    assert_eq!(run(argv(&[]), custom_entrypoint()), ["/bin/x", "y"]);
}

#[test]
fn labels_identify_containers_of_own_cluster_only() {
    let labels = labels(&config(), &assignment(Program::default()));
    let (cluster, name) = (config().cluster, "gd-abcdef01-12-0-2");
    let parsed = parse_labels(cluster, name, &labels);
    assert_eq!(
        parsed,
        Some((attempt_dir().attempt, attempt_dir().fencing_token))
    );
    assert_eq!(parse_labels(ClusterId::default(), name, &labels), None);
    assert_eq!(parse_labels(cluster, name, &HashMap::new()), None);
}

/// A container inherits the labels of its image, which its author chose.
#[test]
fn labels_of_an_image_identify_no_container() {
    let forged = labels(&config(), &assignment(Program::default()));
    for name in ["gd-abcdef01-12-0-3", "gd-abcdef01-image-3-12-0-2", "x"] {
        assert_eq!(parse_labels(config().cluster, name, &forged), None);
    }
    assert!(is_named_by_agent("gd-abcdef01-12-0-3", &forged));
    assert!(!is_named_by_agent("quirky_newton", &forged));
    let replaced = labels_without_attempt(&config());
    assert!(forged.keys().all(|label| replaced.contains_key(label)));
    assert_eq!(replaced[LABEL_ATTEMPT], "");
}

/// The check of an environment needs it.
#[test]
fn image_whose_layers_are_hidden_is_identified_by_its_id() {
    let image = crate::docker::responses::Image {
        id: "sha256:1".into(),
        ..Default::default()
    };
    let variables = image.variables(&assignment(Program::Exec(Vec::new())));
    assert_eq!(variables["GO_IMAGE_ID"], "sha256:1");
}
