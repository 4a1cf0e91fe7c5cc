//! Tests of what a container executes: scripts, argument vectors and environment variables.

use agent_core::runtime_error::RuntimeError;
use model::jobs::spec::Program;
use runtime::Runtime;

use crate::fixture::{Fixture, argv, assignment, docker, program, read_text, run, script, socket};

#[tokio::test]
async fn arguments_are_passed_unchanged() {
    let fixture = Fixture::new().await;
    let arguments = ["a b", "", "$HOME", "'\"\\", "*", "-n", "naïve\n2nd"];
    let expected: String = arguments.iter().map(|word| format!("<{word}>")).collect();
    let args: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();

    let attempt_dir = fixture.attempt_dir(1, 10);
    let source = "for a in \"$@\"; do printf '<%s>' \"$a\"; done";
    fixture
        .run(
            &attempt_dir,
            program(Program::Script {
                text: source.into(),
                args: args.clone(),
            }),
        )
        .await;
    assert_eq!(read_text(&attempt_dir.stdout()), expected);

    let attempt_dir = fixture.attempt_dir(2, 10);
    let mut printf_args = vec!["printf".to_owned(), "<%s>".to_owned()];
    printf_args.extend(args);
    fixture
        .run(&attempt_dir, program(Program::Exec(printf_args)))
        .await;
    assert_eq!(read_text(&attempt_dir.stdout()), expected);
}

#[tokio::test]
async fn script_shebang_selects_interpreter() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    fixture
        .run(
            &attempt_dir,
            script("#!/bin/awk -f\nBEGIN { print 6 * 7 }\n"),
        )
        .await;
    assert_eq!(read_text(&attempt_dir.stdout()), "42\n");
}

#[tokio::test]
async fn empty_argv_runs_image_command() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let exit = fixture.run(&attempt_dir, argv(&[])).await;
    assert_eq!(exit.code, Some(0), "a shell without input exits with 0");
}

#[tokio::test]
async fn entrypoint_gets_arguments_but_not_scripts() {
    let fixture = Fixture::new().await;
    let image = format!("godocker/entry-{}:1", fixture.config.cluster);
    let container = format!("entry-{}", fixture.config.cluster);
    run(docker(socket()).args(["create", "--name", &container, crate::fixture::IMAGE]));
    let commit_args = [
        "commit",
        "--change",
        "ENTRYPOINT [\"echo\", \"entry\"]",
        &container,
        &image,
    ];
    run(docker(socket()).args(commit_args));
    run(docker(socket()).args(["rm", &container]));
    let mut outputs = Vec::new();
    for (job, mut spec) in (1..).zip([argv(&["x"]), script("echo script")]) {
        spec.image.clone_from(&image);
        let attempt_dir = fixture.attempt_dir(job, 10);
        fixture.run(&attempt_dir, spec).await;
        outputs.push(read_text(&attempt_dir.stdout()));
        fixture.runtime.remove(&attempt_dir).await.unwrap();
    }
    run(docker(socket()).args(["rmi", &image]));
    assert_eq!(outputs, ["entry x\n", "script\n"]);
}

#[tokio::test]
async fn environment_has_user_and_cluster_variables() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(12, 10);
    let mut spec = script("env");
    spec.env = vec![("A".into(), "first".into()), ("B".into(), "x=y z".into())];
    spec.resources.cpu = model::MilliCpus(1500);
    fixture.run(&attempt_dir, spec).await;
    let output = read_text(&attempt_dir.stdout());
    for line in [
        "A=first",
        "B=x=y z",
        "GODOCKER_JID=12",
        "GODOCKER_PWD=/mnt/go-docker",
        "GODOCKER_HOME=/mnt/go-docker",
        "GO_JOB_ID=12",
        "GO_TASK_ID=0",
        "GO_ATTEMPT=1",
        "GO_CPUS=2",
        "GO_CPU_LIMIT=1.5",
        "OMP_NUM_THREADS=2",
        "HOME=/mnt/go-docker",
        "USER=ada",
        "LOGNAME=ada",
        "LANG=C.UTF-8",
        "TMPDIR=/tmp",
        "GO_MEMORY=67108864",
        "GO_JOBDIR=/mnt/go-docker",
    ] {
        assert!(
            output.lines().any(|variable| variable == line),
            "{line} is not in {output}"
        );
    }
}

#[tokio::test]
async fn failed_exec_differs_from_exit_code_126_and_127() {
    let fixture = Fixture::new().await;
    let cases = [
        (argv(&["/no/such/program"]), 127),
        (argv(&["no-such-program"]), 127),
        (argv(&["/etc/passwd"]), 126),
        (script("#!/no/such/interpreter\n"), 127),
    ];
    for (job, (spec, expected)) in (1..).zip(cases) {
        let attempt_dir = fixture.attempt_dir(job, 10);
        fixture
            .runtime
            .create(&assignment(&attempt_dir, spec), &attempt_dir)
            .await
            .unwrap();
        match fixture.runtime.start(&attempt_dir).await {
            Err(RuntimeError::StartFailed { code, reason }) => {
                assert_eq!(code, expected, "{reason}")
            }
            other => panic!("case {job}: expected {expected}, got {other:?}"),
        }
    }
    for (job, exit_code) in [(10, 126), (11, 127)] {
        let attempt_dir = fixture.attempt_dir(job, 10);
        fixture
            .launch(&attempt_dir, script(&format!("exit {exit_code}")))
            .await
            .unwrap();
    }
}
