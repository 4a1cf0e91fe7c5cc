//! Job requests built from arguments, scripts and job files.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use api_types::jobs::request::{ContainerReuse, PullPolicy, SecretRef, VolumeMount};
use jiff::tz::TimeZone;

use super::*;

fn script(text: &str) -> Program {
    Program::Script {
        origin: "job.sh".into(),
        name: Some("job".into()),
        text: text.into(),
        args: vec!["a b".into()],
    }
}

/// A client with one variable.
struct Laptop;

impl Client for Laptop {
    fn variable(&self, name: &str) -> Result<String, UsageError> {
        let value = (name == "HOME").then(|| "/home/ada".into());
        value.ok_or_else(|| UsageError::new("not set"))
    }

    fn entries(&self, _: &Path, _: EntriesFormat) -> Result<Vec<String>, UsageError> {
        Err(UsageError::new("not found"))
    }

    fn time_zone(&self) -> Result<TimeZone, UsageError> {
        Ok(TimeZone::UTC)
    }
}

fn options(line: &str) -> JobOptions {
    LineParser::default()
        .parse(&shlex::split(line).unwrap())
        .unwrap()
}

fn build(program: Program, typed: &JobOptions) -> JobRequest {
    build_request(program, typed, true, &Laptop).unwrap()
}

#[test]
fn directives_are_applied_to_the_request() {
    let text = "#!/bin/bash\n#GO --name align -i bwa:1 --cpu 0.5 --mem 2G --time 1h30m\n\n\
        # a remark\n#GO -v genomes:ro -v home -e A=1 --env HOME --tag x --tag y --pull never\n\
        #GO --requeue --grace 5s --fresh\n#GO --warm\necho\n";
    let request = build(script(text), &JobOptions::default());
    let expected = JobRequest {
        name: Some("align".into()),
        tags: vec!["x".into(), "y".into()],
        image: Some("bwa:1".into()),
        pull: Some(PullPolicy::Never),
        container_reuse: Some(ContainerReuse::Warm),
        script: Some(text.into()),
        args: vec!["a b".into()],
        env: [
            ("A".into(), "1".into()),
            ("HOME".into(), "/home/ada".into()),
        ]
        .into(),
        cpu: Some(0.5),
        memory_bytes: Some(2 << 30),
        time_limit_seconds: Some(5_400),
        grace_period_seconds: Some(5),
        requeue: Some(true),
        volumes: vec![
            VolumeMount {
                name: "genomes".into(),
                read_only: true,
                sub_path: String::new(),
            },
            VolumeMount {
                name: "home".into(),
                read_only: false,
                sub_path: String::new(),
            },
        ],
        ..JobRequest::default()
    };
    assert_eq!(request, expected);
}

#[test]
fn typed_options_override_directives_and_later_lines_earlier_ones() {
    let text = "#GO --cpu 1 --mem 1G -e A=1 -e B=1 -v data\n#GO --mem 2G\n";
    let typed = &options("--cpu 8 -e B=2 -v data:ro");
    let request = build(script(text), typed);
    assert_eq!(
        (request.cpu, request.memory_bytes),
        (Some(8.0), Some(2 << 30))
    );
    assert_eq!(
        request.env,
        [("A".into(), "1".into()), ("B".into(), "2".into())].into()
    );
    assert_eq!(
        request.volumes,
        [VolumeMount {
            name: "data".into(),
            read_only: true,
            sub_path: String::new(),
        }]
    );
}

#[test]
fn file_name_is_the_default_job_name() {
    assert_eq!(
        build(script("true\n"), &JobOptions::default())
            .name
            .as_deref(),
        Some("job")
    );
    let typed = &options("--name other");
    assert_eq!(
        build(script("#GO --name third\n"), typed).name.as_deref(),
        Some("other")
    );
}

#[test]
fn job_file_is_changed_only_by_typed_options() {
    let description = JobRequest {
        argv: vec!["true".into()],
        cpu: Some(2.0),
        memory_bytes: Some(7),
        ..JobRequest::default()
    };
    let typed = &options("--cpu 4");
    let request = build(Program::Description(Box::new(description.clone())), typed);
    assert_eq!(
        request,
        JobRequest {
            cpu: Some(4.0),
            ..description
        }
    );
}

#[test]
fn script_can_have_an_entrypoint() {
    let typed = &options("--entrypoint 'sh -c'");
    let request = build_request(script("true\n"), typed, true, &Laptop).unwrap();
    assert_eq!(request.entrypoint.unwrap(), ["sh", "-c"]);
}

/// If two secrets use the same file, the typed one replaces the other.
#[test]
fn typed_secrets_are_merged_with_directives() {
    let text = "#!/bin/sh\n#GO --secret db --secret key=id\n";
    let one = |name: &str, file: &str| SecretRef {
        name: name.into(),
        file: file.into(),
    };
    let typed = &options("--secret other=db");
    let request = build(script(text), typed);
    assert_eq!(request.secrets, [one("key", "id"), one("other", "db")]);
}

#[test]
fn negative_nice_values_are_sent_because_the_server_explains_the_limit() {
    let request = build(script("#GO --nice -5\n"), &JobOptions::default());
    assert_eq!(request.nice, Some(-5));
}

#[test]
fn fields_in_errors_are_replaced_with_options() {
    let cases = [
        ("time_limit_seconds", "--time"),
        ("volumes[0].name", "--volume"),
        ("env.HOME", "--env HOME"),
        ("tags[3]", "--tag"),
        ("begin_delay_seconds", "--begin"),
        (IDEMPOTENCY_KEY, "--idempotency-key"),
        ("rows[2]", "--each-row"),
        ("columns", "--each-row"),
        ("uploads[0]", "--upload"),
        ("argv", "argv"),
    ];
    for (field, expected) in cases {
        assert_eq!(option_of(field), expected);
    }
}

#[test]
fn second_directory_of_a_volume_does_not_replace_the_first() {
    let request = build(script("#GO -v data/a -v data/b\n"), &JobOptions::default());
    assert_eq!(request.volumes.len(), 2);
}

#[test]
fn only_windows_line_endings_are_converted() {
    let windows = |text: &str| unix_lines(text.into());
    assert_eq!(
        windows("#!/bin/sh\r\ntrue\r\n"),
        ("#!/bin/sh\ntrue\n".into(), true)
    );
    let data = "#!/bin/sh\nprintf 'a\r\nb'\n";
    assert_eq!(windows(data), (data.into(), false));
    assert_eq!(windows("one line\r"), ("one line\r".into(), false));
}

#[test]
fn scripts_of_a_remote_client_reach_nothing_on_this_computer() {
    let remote = |line: &str| {
        let (program, client) = (
            script(&format!("#GO {line}\n")),
            RemoteClient(TimeZone::UTC),
        );
        build_request(program, &JobOptions::default(), true, &client).unwrap_err()
    };
    for line in [
        "--env PATH",
        "--each-line /etc/passwd",
        "--from-json -",
        "--each-row a.csv",
    ] {
        assert!(remote(line).message.contains("only goctl can"), "{line}");
    }
    for line in [
        "--help",
        "-h",
        "--version",
        "--file /etc/passwd",
        "--env-file x",
        "@x",
    ] {
        assert!(remote(line).message.contains("unexpected"), "{line}");
    }
}

#[test]
fn local_begin_time_is_in_the_zone_of_the_client() {
    let client = RemoteClient(TimeZone::fixed(jiff::tz::offset(2)));
    let program = script("#GO --begin 2026-11-01T12:00\n");
    let request = build_request(program, &JobOptions::default(), true, &client).unwrap();
    assert_eq!(request.begin_at.unwrap(), "2026-11-01T10:00:00Z");
}
