//! `goctl simulate`, which needs no cluster.

use serde_json::Value;

use crate::home::Home;

const TRACE: &str = "1 0 0 100 4 -1 -1 4 100 -1 1 1 -1 -1 -1 -1 -1 -1
2 10 0 50 4 -1 -1 4 60 -1 1 2 -1 -1 -1 -1 -1 -1
3 20 0 50 5 -1 -1 5 60 -1 1 2 -1 -1 -1 -1 -1 -1
";

#[test]
fn trace_is_reported_as_csv_json_and_plots() {
    let home = Home::new();
    home.write("t.swf", TRACE);
    let command = "simulate --trace t.swf --nodes 2 --cpus 2 --policy easy --estimates 9";
    let output = home.run(&format!("{command} -o json --plots out"));
    output.assert_exit(0, &["never ran under easy: 1 (too few nodes"]);
    let json: Value = serde_json::from_str(output.success()).unwrap();
    assert_eq!(json[0]["wait_mean_seconds"], 45.0);
    assert_eq!(json[0]["estimates"]["waited"]["jobs"], 1);
    assert!(home.read("out/waits.svg").contains("easy"));
    let csv = format!("{command} -o csv --columns policy,wait,waited");
    assert_eq!(
        home.run(&csv).success(),
        "policy,wait_mean_seconds,waited_jobs\neasy,45,1\n"
    );
}

#[test]
fn invalid_input_and_failing_programs_are_errors() {
    let home = Home::new();
    home.write("t.swf", TRACE.replace("2 10", "2 ten"));
    let cases = [
        ("--trace t.swf", 2, "t.swf: line 2: field 2 (submit time)"),
        ("--synthetic --policy lifo", 2, "--policy lifo: must be"),
        (
            "--from-cluster --since 1d --until 2d",
            2,
            "is later than --until",
        ),
        ("--synthetic --load 0.9", 2, "percentage"),
        ("--synthetic --since 1d", 2, "cannot be used with"),
        (
            "--synthetic --policy exec:/bin/false",
            1,
            "exec:/bin/false failed",
        ),
    ];
    for (options, code, message) in cases {
        let output = home.run(&format!("simulate {options}"));
        output.assert_exit(code, &[message]);
    }
}

#[test]
fn program_may_have_a_relative_path() {
    let home = Home::new();
    home.write("policy", "not executable");
    let output = home.run("simulate --synthetic --jobs 3 --policy exec:policy");
    output.assert_exit(1, &["exec:policy failed", "Permission denied"]);
}
