//! Programs loaded from arguments, scripts and job files.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use super::*;

#[test]
fn job_files_in_toml_yaml_and_json_are_equivalent() {
    let dir = tempfile::tempdir().unwrap();
    let forms = [
        (
            "job.toml",
            "argv = [\"sort\"]\ncpu = 1.5\n[env]\nA = \"1\"\n",
        ),
        ("job.yaml", "argv: [sort]\ncpu: 1.5\nenv: {A: '1'}\n"),
        ("job.json", r#"{"argv":["sort"],"cpu":1.5,"env":{"A":"1"}}"#),
    ];
    for (name, text) in forms {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        let job = JobArgs {
            file: Some(path),
            ..JobArgs::default()
        };
        let Program::Description(request) = load_program(
            &job,
            &crate::environment::Environment::default(),
            &mut std::io::empty(),
            &mut Vec::new(),
        )
        .unwrap() else {
            panic!("{name} is not read as a job file");
        };
        assert_eq!(
            (&request.argv[..], request.cpu),
            (&["sort".to_owned()][..], Some(1.5))
        );
        assert_eq!(request.env["A"], "1");
    }
}

#[test]
fn script_from_stdin_has_no_name_and_accepts_arguments() {
    let job = JobArgs {
        argv: ["-", "x", "--y"].map(String::from).into(),
        ..JobArgs::default()
    };
    let program = load_program(
        &job,
        &crate::environment::Environment::default(),
        &mut "echo $1\n".as_bytes(),
        &mut Vec::new(),
    )
    .unwrap();
    let expected = Program::Script {
        origin: "standard input".into(),
        name: None,
        text: "echo $1\n".into(),
        args: vec!["x".into(), "--y".into()],
    };
    assert_eq!(program, expected);
}

#[test]
fn wrap_creates_a_shell_script() {
    let job = JobArgs {
        wrap: Some("echo a | wc".into()),
        ..JobArgs::default()
    };
    let Program::Script { text, name, .. } = load_program(
        &job,
        &crate::environment::Environment::default(),
        &mut std::io::empty(),
        &mut Vec::new(),
    )
    .unwrap() else {
        panic!("not a script");
    };
    assert_eq!((text.as_str(), name), ("#!/bin/sh\necho a | wc\n", None));
}
