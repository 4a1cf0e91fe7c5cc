//! Tests of the conversion of job requests.

use model::MilliCpus;

use super::*;

fn name_of(request: JobRequest) -> String {
    spec_from_api(request, "")
        .map(|spec| spec.name)
        .unwrap_or_default()
}

#[test]
fn default_name_comes_from_the_program() {
    let script = Some("#!/bin/bash\n#GO --cpu 2\n\n  /usr/bin/bwa mem x\n".into());
    assert_eq!(
        name_of(JobRequest {
            script,
            ..JobRequest::default()
        }),
        "bwa"
    );
    let argv = vec!["/bin/sleep".into(), "1".into()];
    assert_eq!(
        name_of(JobRequest {
            argv,
            ..JobRequest::default()
        }),
        "sleep"
    );
    let image = Some("registry.lab/tools/samtools:1.2".into());
    assert_eq!(
        name_of(JobRequest {
            image,
            ..JobRequest::default()
        }),
        "samtools:1.2"
    );
    let argv = vec!["é".repeat(200)];
    assert!(
        name_of(JobRequest {
            argv,
            ..JobRequest::default()
        })
        .len()
            <= NAME_BYTES_MAX
    );
}

#[test]
fn specification_converts_back_to_the_same_request() {
    let original = JobRequest {
        image: Some("debian:12".into()),
        script: Some("#!/bin/sh\ntrue\n".into()),
        args: vec!["a b".into()],
        env: [("A".into(), "1".into())].into(),
        cpu: Some(0.25),
        time_limit_seconds: Some(60),
        nice: Some(100),
        array: Some("1:10:4%2".into()),
        only_tasks: Some("2-9".into()),
        dependency: Some("afterok:3:2".into()),
        begin_at: Some("2027-01-01T00:00:00Z".into()),
        ..JobRequest::default()
    };
    let converted = spec_from_api(original, "").unwrap();
    assert_eq!(converted.resources.cpu, MilliCpus(250));
    assert_eq!(converted.nice, 100);
    assert_eq!(spec_from_api(spec_to_api(&converted), ""), Ok(converted));
}

#[test]
fn terminal_needs_no_command_and_has_limits() {
    let convert = |json: &str| spec_from_api(serde_json::from_str(json).unwrap_or_default(), "");
    let shell = convert(r#"{"terminal": {}}"#).unwrap_or_default();
    assert!(shell.runs_shell() && shell.name == "shell");
    assert_eq!(spec_from_api(spec_to_api(&shell), ""), Ok(shell));
    for (json, field) in [
        (r#"{"terminal": {"columns": 0}}"#, "terminal"),
        (r#"{"terminal": {}, "array": "1-2"}"#, "terminal"),
        (r#"{"terminal": {}, "nodes": 2}"#, "terminal"),
        (
            r#"{"terminal": {"detach_timeout_seconds": 0}}"#,
            "terminal.detach_timeout_seconds",
        ),
    ] {
        let errors = convert(json).err().unwrap_or_default();
        assert!(errors.iter().any(|error| error.field == field), "{json}");
    }
}

#[test]
fn nice_can_only_lower_the_priority() {
    assert_eq!(
        [None, Some(0), Some(10_000)].map(nice),
        [Some(0), Some(0), Some(10_000)]
    );
    for wrong in [-1, 10_001, 65_536, i64::MIN, i64::MAX] {
        let request = JobRequest {
            argv: vec!["true".into()],
            nice: Some(wrong),
            ..JobRequest::default()
        };
        let errors = spec_from_api(request, "jobs[3].").unwrap_err();
        let expected = field_error(
            "jobs[3].nice",
            "must be 0 to 10000",
            "use a number in this range: priorities can only be lowered",
        );
        assert_eq!(errors, [expected], "{wrong}");
    }
}

#[test]
fn cpu_is_rounded_to_thousandths() {
    assert_eq!(milli_cpus(1.5), Some(MilliCpus(1500)));
    assert_eq!(milli_cpus(0.1), Some(MilliCpus(100)));
    assert_eq!(milli_cpus(-0.1), None);
    assert_eq!(milli_cpus(f64::NAN), None);
    assert_eq!(milli_cpus(f64::INFINITY), None);
}
