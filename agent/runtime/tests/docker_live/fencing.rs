//! Tests of fencing tokens, idempotent calls, and recovery after a restart of the agent.

use agent_core::container::{ContainerState, ContainerStatus};
use agent_core::runtime_error::RuntimeError;
use runtime::Runtime;
use tokio::time::timeout;

use crate::fixture::{Fixture, TEST_TIMEOUT, argv, assignment, docker, script, socket};

#[tokio::test]
async fn every_step_is_idempotent() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let spec = assignment(&attempt_dir, script("echo once"));
    assert_eq!(fixture.state(&attempt_dir).await, None);
    for _ in 0..2 {
        fixture.runtime.create(&spec, &attempt_dir).await.unwrap();
    }
    assert_eq!(
        fixture.state(&attempt_dir).await,
        Some(ContainerState::Created)
    );
    let started = fixture.runtime.start(&attempt_dir).await.unwrap();
    assert!(started.at.0 > 0 && !started.container.is_empty());
    assert!(started.image_digest.starts_with("sha256:"), "{started:?}");
    timeout(TEST_TIMEOUT, fixture.runtime.wait(&attempt_dir))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        fixture.runtime.start(&attempt_dir).await.unwrap(),
        started,
        "a container that has run is not started again"
    );
    fixture.runtime.create(&spec, &attempt_dir).await.unwrap();
    assert_eq!(crate::fixture::read_text(&attempt_dir.stdout()), "once\n");
    for _ in 0..2 {
        fixture.runtime.remove(&attempt_dir).await.unwrap();
    }
    assert_eq!(fixture.state(&attempt_dir).await, None);
    assert!(matches!(
        fixture.runtime.wait(&attempt_dir).await,
        Err(RuntimeError::NotFound)
    ));
    assert!(matches!(
        fixture.runtime.start(&attempt_dir).await,
        Err(RuntimeError::NotFound)
    ));
}

/// The agent has crashed between the start of the container and the launch of its shim.
#[tokio::test]
async fn container_that_was_not_launched_runs_its_job_once() {
    let mut fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let spec = assignment(&attempt_dir, script("echo once"));
    fixture.runtime.create(&spec, &attempt_dir).await.unwrap();
    let name = fixture.runtime.container_name(&attempt_dir);
    crate::fixture::run(docker(socket()).args(["start", &name]));
    let state = fixture.state(&attempt_dir).await;
    assert_eq!(state, Some(ContainerState::Created));
    fixture.restart().await;
    assert_eq!(fixture.state(&attempt_dir).await, None);
    fixture.run(&attempt_dir, script("echo once")).await;
    assert_eq!(crate::fixture::read_text(&attempt_dir.stdout()), "once\n");
}

#[tokio::test]
async fn newer_fencing_token_replaces_older_container() {
    let fixture = Fixture::new().await;
    let (older, newer) = (fixture.attempt_dir(1, 10), fixture.attempt_dir(1, 20));
    fixture
        .launch(&older, script("echo older\nsleep 600"))
        .await
        .unwrap();
    fixture
        .runtime
        .create(&assignment(&newer, script("echo newer")), &newer)
        .await
        .unwrap();
    assert_eq!(
        fixture.state(&older).await,
        None,
        "the older container is removed"
    );
    assert_eq!(fixture.state(&newer).await, Some(ContainerState::Created));

    let result = fixture
        .runtime
        .create(&assignment(&older, script("echo")), &older)
        .await;
    assert!(
        matches!(result, Err(RuntimeError::InvalidRequest { .. })),
        "{result:?}"
    );
    fixture.runtime.remove(&older).await.unwrap();
    assert_eq!(
        fixture.state(&newer).await,
        Some(ContainerState::Created),
        "an older fencing token cannot remove a newer container"
    );

    fixture.runtime.start(&newer).await.unwrap();
    timeout(TEST_TIMEOUT, fixture.runtime.wait(&newer))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(crate::fixture::read_text(&newer.stdout()), "newer\n");
}

#[tokio::test]
async fn foreign_container_with_same_name_is_kept() {
    let fixture = Fixture::new().await;
    let attempt_dir = fixture.attempt_dir(1, 10);
    let name = fixture.runtime.container_name(&attempt_dir);
    let image = crate::fixture::IMAGE;
    crate::fixture::run(docker(socket()).args(["create", "--name", &name, image, "true"]));
    let result = fixture
        .runtime
        .create(&assignment(&attempt_dir, script("echo")), &attempt_dir)
        .await;
    fixture.runtime.remove(&attempt_dir).await.unwrap();
    let removed_name = crate::fixture::run(docker(socket()).args(["rm", &name]));
    assert!(
        matches!(result, Err(RuntimeError::InvalidRequest { .. })),
        "{result:?}"
    );
    assert_eq!(
        removed_name.trim(),
        name,
        "the foreign container still exists"
    );
}

#[tokio::test]
async fn restarted_agent_lists_only_its_own_containers() {
    let mut fixture = Fixture::new().await;
    let (created, running, exited) = (
        fixture.attempt_dir(1, 11),
        fixture.attempt_dir(2, 12),
        fixture.attempt_dir(3, 13),
    );
    let spec = assignment(&created, script("echo"));
    fixture.runtime.create(&spec, &created).await.unwrap();
    fixture
        .launch(&running, argv(&["sleep", "600"]))
        .await
        .unwrap();
    fixture.run(&exited, script("exit 4")).await;

    let mut other_node = fixture.config.clone();
    other_node.node = model::NodeId(99);
    other_node.shims = fixture.attempts.path().join("other-shims");
    let other_node = runtime::docker::DockerRuntime::connect(other_node)
        .await
        .unwrap();
    assert_eq!(
        other_node.list().await.unwrap(),
        [],
        "another node of the same cluster"
    );
    let other_cluster = Fixture::new().await;
    assert_eq!(
        other_cluster.runtime.list().await.unwrap(),
        [],
        "another cluster"
    );

    fixture.restart().await;
    let mut statuses = fixture.runtime.list().await.unwrap();
    statuses.sort_by_key(|status| status.attempt);
    let [first, second, third] = statuses.as_slice() else {
        panic!("expected three containers: {statuses:?}")
    };
    let identity = |status: &ContainerStatus| (status.attempt, status.fencing_token);
    assert_eq!(identity(first), (created.attempt, created.fencing_token));
    assert_eq!(first.state, ContainerState::Created);
    assert_eq!(identity(second), (running.attempt, running.fencing_token));
    assert!(
        matches!(second.state, ContainerState::Running(_)),
        "{second:?}"
    );
    assert_eq!(identity(third), (exited.attempt, exited.fencing_token));
    let ContainerState::Exited { exit, .. } = &third.state else {
        panic!("not exited: {third:?}")
    };
    assert_eq!(exit.code, Some(4));
}
