//! `goctl usage report` and `goctl eff`.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::Home;

fn row(key: &str, attempts: u64, core_hours: f64, used: f64) -> Value {
    json!({"group": key, "attempts": attempts, "failed": 1, "core_hours": core_hours,
        "memory_gib_hours": 2.5, "core_hours_used": used, "memory_peak_bytes": 1_u64 << 30,
        "io_read_bytes": 0, "io_written_bytes": 1024, "wait_hours": 0.25, "elapsed_hours": 3.0})
}

fn job() -> Value {
    json!({"id": 7, "name": "align", "owner": "ada", "state": "succeeded", "cpu": 4.0,
        "memory_bytes": 1_u64 << 30, "submitted_at": "2026-11-26T09:59:00Z",
        "usage": {"cpu_seconds": 100.0, "memory_bytes": 0, "memory_peak_bytes": 1_u64 << 28,
            "processes": 0, "processes_peak": 1, "io_read_bytes": 0, "io_written_bytes": 0},
        "attempts": [{"id": "7_0#1", "number": 1, "node": "n", "state": "succeeded",
            "assigned_at": "2026-11-26T09:59:59Z", "started_at": "2026-11-26T10:00:00Z",
            "finished_at": "2026-11-26T10:01:40Z"}]})
}

fn cluster(_: usize, request: &ReceivedRequest) -> Response {
    match request.route().as_str() {
        "GET /usage" => Response::json(
            200,
            &json!({"since": "2026-11-01T00:00:00Z", "until": "2026-11-26T00:00:00Z",
                "by": "project",
                "items": [row("lab", 3, 10.0, 5.0), row("default", 1, 0.0, 0.0)],
                "total": row("total", 4, 10.0, 5.0)}),
        ),
        "GET /jobs/7" => Response::json(200, &job()),
        _ => Response::problem(404, "NOT_FOUND", "no such thing"),
    }
}

#[test]
fn report_total_is_omitted_in_csv() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let args = [
        "usage",
        "report",
        "--by",
        "project",
        "--since",
        "2026-11-01",
        "--project",
        "lab",
        "--utc",
    ];
    let table = home.run(&args).success().to_owned();
    let keys: Vec<&str> = table
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    assert_eq!(keys, ["GROUP", "lab", "default", "total"], "{table}");
    assert!(table.contains("50%"), "{table}");
    let csv = home
        .run(&[&args[..], &["-o", "csv"]].concat())
        .success()
        .to_owned();
    let expected = "group,attempts,failed,core_hours,core_hours_used,memory_gib_hours,\
        gpu_hours,memory_peak_bytes,wait_hours,elapsed_hours,io_read_bytes,io_written_bytes\n\
        lab,3,1,10,5,2.5,0,1073741824,0.25,3,0,1024\n\
        default,1,1,0,0,2.5,0,1073741824,0.25,3,0,1024\n";
    assert_eq!(csv, expected);
    let request = &head.requests()[0].path;
    assert_eq!(
        request,
        "/usage?by=project&project=lab&since=2026-11-01T00%3A00%3A00Z"
    );
    let json = home.run(&[&args[..], &["-o", "json"]].concat());
    let json: Value = serde_json::from_str(json.success()).unwrap();
    assert_eq!(json[0]["core_hours"], 10.0);
}

#[test]
fn eff_suggests_smaller_requests() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let report = home.run(&["eff", "7"]).success().to_owned();
    assert!(report.contains("--cpu 2 --mem 320M"), "{report}");
    let none = home.run(&["eff", "8"]);
    assert_eq!(none.code, 3, "{none:?}");
    let wrong = home.run(&["usage", "report", "--by", "colour"]);
    assert_eq!(wrong.code, 2, "{wrong:?}");
}
