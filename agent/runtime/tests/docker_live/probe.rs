//! Tests of the engine's health probe, and of removing attempts that were never started.

use agent_core::container::ContainerState;
use runtime::Runtime;

use crate::fixture::{Fixture, argv, assignment, docker, run, script, socket};

#[tokio::test]
async fn probe_succeeds_and_removes_its_container() {
    let fixture = Fixture::new().await;
    for _ in 0..2 {
        fixture.runtime.probe().await.unwrap();
    }
    let name = format!("name=gd-{}-probe", &fixture.config.cluster.to_string()[..8]);
    let remaining = run(docker(socket()).args(["ps", "--all", "--quiet", "--filter", &name]));
    assert_eq!(remaining, "");
    assert_eq!(fixture.runtime.list().await.unwrap(), []);
}

#[tokio::test]
async fn only_never_started_containers_are_discarded() {
    let fixture = Fixture::new().await;
    let created = fixture.attempt_dir(1, 10);
    let spec = assignment(&created, script("echo never"));
    fixture.runtime.create(&spec, &created).await.unwrap();
    for removed in [true, false] {
        assert_eq!(
            fixture.runtime.remove_unstarted(&created).await.unwrap(),
            removed
        );
        assert_eq!(fixture.state(&created).await, None);
    }
    let running = fixture.attempt_dir(2, 10);
    let sleep_job = argv(&["sleep", "600"]);
    fixture.launch(&running, sleep_job).await.unwrap();
    assert!(!fixture.runtime.remove_unstarted(&running).await.unwrap());
    assert!(matches!(
        fixture.state(&running).await,
        Some(ContainerState::Running(_))
    ));
    let exited = fixture.attempt_dir(3, 10);
    fixture.run(&exited, script("exit 4")).await;
    assert!(!fixture.runtime.remove_unstarted(&exited).await.unwrap());
    assert!(matches!(
        fixture.state(&exited).await,
        Some(ContainerState::Exited { .. })
    ));
}
