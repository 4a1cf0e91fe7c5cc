//! `rerun`: options that are inherited from the old job, and their removal.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, job};

/// Options, and the fields that they remove.
const REMOVALS: [(&str, &str); 20] = [
    (
        "--retry=0",
        "retry retry_delay_seconds retry_memory_factor retry_memory_max_bytes",
    ),
    (
        "--retry-mem=none",
        "retry_memory_factor retry_memory_max_bytes",
    ),
    ("--retry-mem-max=none", "retry_memory_max_bytes"),
    ("--signal=none", "signal"),
    ("--time=none", "time_limit_seconds"),
    ("-d none", "dependency"),
    ("--begin=none", "begin_at"),
    ("--mail-user=none", "mail_user"),
    ("--webhook=none", "webhook"),
    (
        "--webhook=none --mail-user=none",
        "webhook mail_user notify",
    ),
    ("--tag=none", "tags"),
    ("--input=none", "inputs"),
    ("--output=none", "outputs"),
    ("--license=none", "licenses"),
    ("--volume=none", "volumes"),
    ("--secret=none", "secrets"),
    ("--publish=none", "ports"),
    ("--max-failures=none", "max_failures"),
    ("--output-limit=none", "output_limit_bytes"),
    ("--disk-limit=none", "disk_limit_bytes"),
];

fn spec() -> Value {
    json!({
        "argv": ["true"], "retry": "3:oom", "retry_delay_seconds": 5, "retry_memory_factor": 2.0,
        "retry_memory_max_bytes": 9, "signal": "USR1@60", "time_limit_seconds": 90,
        "dependency": "afterok:1", "begin_at": "2030-01-01T00:00:00Z", "notify": ["end"],
        "mail_user": "a@lab", "webhook": "ci", "inputs": [{"source": "a/b", "path": "b"}],
        "outputs": [{"path": "c", "destination": "a/c"}], "licenses": {"matlab": 1},
        "volumes": [{"name": "a", "read_only": true}], "secrets": [{"name": "key"}], "ports": [80],
        "max_failures": 1, "output_limit_bytes": 9, "disk_limit_bytes": 9, "gpus": 2,
        "gpu_model": "a100", "tags": ["old"],
    })
}

/// The request that `rerun` sends for a job with [`spec`].
fn request(options: &str) -> Value {
    let head = FakeHead::new(|before, _| match before {
        0 => Response::json(200, &job(7, "failed", &json!({"spec": spec()}))),
        _ => Response::json(201, &json!({"id": 8, "name": "x", "replayed": false})),
    });
    let line = format!("rerun -q 7 {options}");
    let args: Vec<&str> = line.split(' ').collect();
    Home::with_heads(&[&head.url()]).run(&args).success();
    head.requests()[1].json()
}

#[test]
fn none_removes_an_inherited_option_and_no_other() {
    for (options, fields) in REMOVALS {
        let mut expected = spec();
        for field in fields.split(' ') {
            expected.as_object_mut().unwrap().remove(field).unwrap();
        }
        assert_eq!(request(options), expected, "{options}");
    }
}

#[test]
fn values_after_none_replace_the_inherited_ones() {
    let sent = request("--license=none -L ansys --gpus=none --notify=none --begin=+2h");
    let fields = [
        "licenses",
        "gpus",
        "gpu_model",
        "notify",
        "begin_at",
        "begin_delay_seconds",
    ];
    let expected = json!([{"ansys": 1}, 0, null, [], null, 7_200]);
    assert_eq!(json!(fields.map(|field| &sent[field])), expected);
}

#[test]
fn gang_runs_again_as_a_whole() {
    let spec = json!({"argv": ["true"], "nodes": 2, "constraints": ["ssd"], "exclusive": true});
    let states = json!([
        {"state": "failed", "count": 1, "indices": "0"},
        {"state": "cancelled", "count": 1, "indices": "1"},
    ]);
    let gang = job(
        7,
        "failed",
        &json!({"spec": spec, "array": {"count": 2, "states": states}}),
    );
    let head = FakeHead::new(move |_, request| match request.route().as_str() {
        "GET /jobs/7" => Response::json(200, &gang),
        _ => Response::json(201, &json!({"id": 8, "name": "x", "replayed": false})),
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["rerun", "-q", "7", "--failed"]);
    assert_eq!((output.success(), output.stderr.as_str()), ("8\n", ""));
    assert_eq!(head.requests()[1].json(), spec);
    let plain = [
        "rerun",
        "-q",
        "7",
        "--nodes=none",
        "--constraint=none",
        "--no-exclusive",
    ];
    home.run(&plain).success();
    assert_eq!(head.requests()[3].json(), json!({"argv": ["true"]}));
    home.run(&["rerun", "7_1"])
        .assert_exit(2, &["run only together"]);
}
