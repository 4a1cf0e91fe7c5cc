//! A job behaves the same in every image of `data/shapes.txt`, in its own container and in a warm
//! one.

use std::time::{Duration, Instant};

use agent_core::container::{ContainerState, Signal};
use model::jobs::attempt::ContainerUse;
use model::jobs::spec::{ContainerReuse, JobSpec};
use runtime::Runtime;

use crate::built_image::{Finished, ImageBuilder, rows};
use crate::fixture::{Fixture, TEST_TIMEOUT, argv, read_text};

/// How many shapes are tested unless the variable `SHAPES` says otherwise.
const SHAPES_DEFAULT: usize = 10;
/// The output of `tool report`.
const REPORT: &str = "ids=65534:65534 parent=1 dir=/mnt/go-docker writable=1 shm=1 input=0 \
                      variable=job reaped=1\rready";

/// Starts the image's command, reads its output while it runs, and sends it SIGTERM.
async fn report(fixture: &Fixture, job: u64, spec: JobSpec) -> Result<Finished, String> {
    let attempt_dir = fixture.writable_dir(job);
    let started = fixture.launch(&attempt_dir, spec).await;
    let started = started.map_err(|error| error.to_string())?;
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !read_text(&attempt_dir.stdout()).ends_with("ready") {
        let state = fixture.state(&attempt_dir).await;
        if !matches!(state, Some(ContainerState::Running(_))) || Instant::now() > deadline {
            return Err(format!("{state:?}: {}", read_text(&attempt_dir.stderr())));
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let sent = fixture.runtime.signal(&attempt_dir, Signal::Term).await;
    sent.unwrap();
    let task = fixture.finish(&attempt_dir, started).await;
    match (task.exit.code, &*task.stdout, &*task.stderr) {
        (Some(7), REPORT, "terminated") => Ok(task),
        other => Err(format!("{other:?}")),
    }
}

#[tokio::test]
async fn job_behaves_the_same_in_every_shape_of_image() {
    let shapes = rows(include_str!("data/shapes.txt"));
    assert!(shapes.len() >= 50);
    let count = std::env::var("SHAPES").map_or(SHAPES_DEFAULT, |it| it.parse().unwrap());
    // The images are removed after the containers.
    let (builder, mut images) = (ImageBuilder::new(), Vec::new());
    let fixture = Fixture::new().await;
    let (mut jobs, mut failures) = (1.., Vec::new());
    for [name, container, command, instructions] in shapes.into_iter().take(count) {
        let instructions = instructions.split(" ; ").filter(|it| !it.is_empty());
        let default = [r#"CMD ["/tool", "report"]"#];
        let instructions: Vec<&str> = default.into_iter().chain(instructions).collect();
        let image = builder.build(name, command, &instructions);
        for container_reuse in [ContainerReuse::Fresh, ContainerReuse::Warm] {
            let spec = JobSpec {
                image: image.0.clone(),
                env: vec![("FROM_JOB".into(), "job".into())],
                container_reuse,
                ..argv(&[])
            };
            let task = report(&fixture, jobs.next().unwrap(), spec).await;
            match (container_reuse, container, task.map(|it| it.started.reuse)) {
                (ContainerReuse::Fresh, _, Ok(None))
                | (ContainerReuse::Warm, "warm", Ok(Some(ContainerUse::Warm)))
                | (ContainerReuse::Warm, "fresh", Ok(Some(ContainerUse::Fresh(_)))) => {}
                other => failures.push(format!("{name}: {other:?}")),
            }
        }
        images.push(image);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
