//! A task in a warm container has the restrictions of a single container, and sees nothing of the
//! tasks before it.

use std::time::{Duration, Instant};

use agent_core::attempt_dir::AttemptDir;
use agent_core::container::Signal;
use model::jobs::attempt::ContainerUse;
use model::jobs::spec::{ContainerReuse, JobSpec};
use runtime::Runtime;

use crate::built_image::{BuiltImage, Finished, ImageBuilder, rows};
use crate::fixture::{Fixture, TEST_TIMEOUT, assignment, docker, read_text, run, script, socket};

/// Fills an image with BusyBox and with files that the job's user may change.
const IMAGE_FILES: &str = "shell; mkdir -p etc tmp var/tmp volume open/dir; chmod 1777 tmp var/tmp
    echo 'nobody:x:65534:65534::/:/bin/sh' > etc/passwd
    echo original > open/file; chown -R 65534:65534 open volume
    touch -d yesterday open open/file";
/// Prints the first of these files of the job's cgroup that exists, with cgroup v1 or v2.
const CGROUP_FUNCTION: &str =
    "cgroup() { cat /sys/fs/cgroup/memory/$1 2> /dev/null || cat /sys/fs/cgroup/$2; }";

fn task(image: &BuiltImage, container_reuse: ContainerReuse, text: &str) -> JobSpec {
    JobSpec {
        image: image.0.clone(),
        container_reuse,
        ..script(text)
    }
}

async fn wait_for_output(attempt_dir: &AttemptDir) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while read_text(&attempt_dir.stdout()).is_empty() {
        let errors = read_text(&attempt_dir.stderr());
        assert!(errors.is_empty() && Instant::now() < deadline, "{errors}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn next_task_finds_nothing_that_a_task_has_left() {
    let cases = rows(include_str!("data/leftovers.txt"));
    let image = ImageBuilder::new().build("leftovers", IMAGE_FILES, &["VOLUME /volume"]);
    let fixture = Fixture::new().await;
    // Only equal jobs share a container, so all have the same script and read their command.
    let text = format!("{CGROUP_FUNCTION}\n. ./command");
    let (mut jobs, mut failures, mut possible) = (1.., Vec::new(), 0);
    let mut run = |command: String| {
        let job = jobs.next().unwrap();
        std::fs::write(fixture.writable_dir(job).work().join("command"), command).unwrap();
        fixture.run_task(job, task(&image, ContainerReuse::Warm, &text))
    };
    for [container, leave, find] in cases {
        // The first task shows that the second command finds what the first one leaves.
        let first = run(format!("{{ {leave}; }} || exit 100\n{find}")).await;
        let next = run(find.into()).await;
        let is_denied = container == "denied";
        possible += usize::from(!is_denied);
        let is_warm = [&first, &next].map(|it| it.started.reuse == Some(ContainerUse::Warm));
        let is_same = first.started.container == next.started.container;
        for (has_failed, what) in [
            (is_warm != [true; 2], "not in a warm container"),
            (
                first.exit.code != Some(if is_denied { 100 } else { 0 }),
                "wrong exit of first task",
            ),
            (next.exit.code != Some(1), "found by the next task"),
            (next.exit.oom_killed, "the next task has an OOM kill"),
            (container != "any" && !is_same, "the container was replaced"),
        ] {
            if has_failed {
                let (reuse, errors) = (&first.started.reuse, [&first.stderr, &next.stderr]);
                failures.push(format!("{leave}: {what} ({reuse:?}, {errors:?})"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(possible >= 30);
}

#[tokio::test]
async fn warm_task_has_the_restrictions_of_a_single_container() {
    let image = ImageBuilder::new().build("profile", IMAGE_FILES, &["ENV FROM_IMAGE=1"]);
    let fixture = Fixture::new().await;
    let spec = |reuse| task(&image, reuse, include_str!("data/profile.sh"));
    let single = fixture.run_task(1, spec(ContainerReuse::Fresh)).await;
    for line in [
        "Seccomp:\t2",
        "NoNewPrivs:\t1",
        "pids.max: 4096",
        "device: /dev/null",
    ] {
        assert!(single.stdout.contains(line), "{line}: {}", single.stdout);
    }
    let only_in = |one: &str, other: &str| -> Vec<String> {
        let lines = one
            .lines()
            .filter(|it| !other.lines().any(|line| line == *it));
        lines.map(Into::into).collect()
    };
    let mut containers = Vec::new();
    for job in [2, 3] {
        let warm = fixture.run_task(job, spec(ContainerReuse::Warm)).await;
        assert_eq!(warm.started.reuse, Some(ContainerUse::Warm));
        assert!(
            warm.stdout == single.stdout && warm.stderr == single.stderr,
            "only single: {:#?}\nonly warm: {:#?}\n{}",
            only_in(&single.stdout, &warm.stdout),
            only_in(&warm.stdout, &single.stdout),
            warm.stderr,
        );
        containers.push(warm.started.container);
    }
    assert_eq!(containers[0], containers[1]);
}

#[tokio::test]
async fn container_of_the_next_task_is_started_while_a_task_runs() {
    let image = ImageBuilder::new().build("spare", IMAGE_FILES, &[]);
    let fixture = Fixture::new().await;
    let text = "cat /open/file; echo changed > /open/file; [ $GO_JOB_ID != 2 ] || sleep 600";
    let spec = || task(&image, ContainerReuse::Warm, text);
    let label = format!("label=godocker.cluster={}", fixture.config.cluster);
    let list = ["ps", "--format={{.Names}}", "--filter", &label];
    let tasks = async {
        let first = fixture.run_task(1, spec()).await.started;
        let attempt_dir = fixture.writable_dir(2);
        let second = fixture.launch(&attempt_dir, spec()).await.unwrap();
        wait_for_output(&attempt_dir).await;
        let is_spare = |name: &&str| *name != first.container && *name != second.container;
        let spare = loop {
            if let Some(name) = run(docker(socket()).args(list)).lines().find(is_spare) {
                break name.to_owned();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        let killed = fixture.runtime.signal(&attempt_dir, Signal::Kill).await;
        killed.unwrap();
        fixture.finish(&attempt_dir, second).await;
        let third = fixture.run_task(3, spec()).await;
        assert_eq!(third.started.container, spare);
        assert_eq!(third.stdout, "original\n");
    };
    tokio::select! {
        () = fixture.runtime.prepare_containers() => panic!("it never returns"),
        result = tokio::time::timeout(TEST_TIMEOUT, tasks) => result.unwrap(),
    }
}

#[tokio::test]
async fn files_outside_the_job_directory_count_towards_the_disk_limit() {
    let image = ImageBuilder::new().build("layer", IMAGE_FILES, &[]);
    let fixture = Fixture::new().await;
    let text = "touch /tmp/in-tmp /open/in-layer; echo up; sleep 600";
    for (job, reuse) in [(1, ContainerReuse::Fresh), (2, ContainerReuse::Warm)] {
        let (attempt_dir, spec) = (fixture.writable_dir(job), task(&image, reuse, text));
        let started = fixture.launch(&attempt_dir, spec).await.unwrap();
        wait_for_output(&attempt_dir).await;
        let dirs = fixture.runtime.extra_files(&attempt_dir).await.unwrap();
        let exists = |path: &str| dirs.iter().any(|dir| dir.join(path).exists());
        assert!(exists("open/in-layer"), "{reuse:?}: {dirs:?}");
        assert!(exists("in-tmp") || exists("tmp/in-tmp"), "{dirs:?}");
        let killed = fixture.runtime.signal(&attempt_dir, Signal::Kill).await;
        killed.unwrap();
        fixture.finish(&attempt_dir, started).await;
    }
}

#[tokio::test]
async fn each_warm_task_has_its_own_host_name() {
    let image = ImageBuilder::new().build("host-name", IMAGE_FILES, &[]);
    let fixture = Fixture::new().await;
    let script = "echo $(hostname) $HOSTNAME $(cat /etc/hostname) \
        $(grep -w $HOSTNAME /etc/hosts | wc -l)";
    // Newer engines leave `/etc/hostname` empty in a container without a network.
    let fresh = task(&image, ContainerReuse::Fresh, "cat /etc/hostname");
    let has_file = !fixture.run_task(3, fresh).await.stdout.is_empty();
    let mut containers = Vec::new();
    for job in [1, 2] {
        let warm = fixture
            .run_task(job, task(&image, ContainerReuse::Warm, script))
            .await;
        let names = format!("{job}-0-1 ").repeat(if has_file { 3 } else { 2 });
        assert_eq!(warm.stdout, format!("{names}1\n"));
        containers.push(warm.started.container);
    }
    assert_eq!(containers[0], containers[1]);
}

/// Older engines give `/dev` the permissions that it has in the image.
#[tokio::test]
async fn task_that_can_write_to_dev_gets_its_own_container() {
    let image = ImageBuilder::new().build("open-dev", "shell; mkdir -m 777 dev", &[]);
    let fixture = Fixture::new().await;
    let spec = task(
        &image,
        ContainerReuse::Warm,
        "touch /dev/left && echo written",
    );
    let finished = fixture.run_task(1, spec).await;
    let is_warm = finished.started.reuse == Some(ContainerUse::Warm);
    assert_eq!(finished.stdout, if is_warm { "" } else { "written\n" });
}

/// Runs a task of an array. Also returns the start time of its shim.
async fn run_in_slot(
    fixture: &Fixture,
    image: &BuiltImage,
    index: u32,
    command: &str,
) -> (Finished, String) {
    let mut dir = fixture.writable_dir(index.into());
    dir.attempt = model::JobId(1).task_at(index).attempt(1);
    std::fs::write(dir.work().join("command"), command).unwrap();
    let text = format!("{CGROUP_FUNCTION}\ncut -d' ' -f22 /proc/1/stat > shim\n. ./command");
    let mut assignment = assignment(&dir, task(image, ContainerReuse::Warm, &text));
    assignment.array = Some(Default::default());
    fixture.runtime.create(&assignment, &dir).await.unwrap();
    let started = fixture.runtime.start(&dir).await.unwrap();
    assert_eq!(started.reuse, Some(ContainerUse::Warm));
    (
        fixture.finish(&dir, started).await,
        read_text(&dir.work().join("shim")),
    )
}

#[tokio::test]
async fn next_task_of_a_slot_finds_nothing_that_a_task_has_left() {
    let image = ImageBuilder::new().build("slot", IMAGE_FILES, &["VOLUME /volume"]);
    let fixture = Fixture::new().await;
    let mut same_shim = 0;
    for (case, [container, leave, find]) in (1..).zip(rows(include_str!("data/leftovers.txt"))) {
        let command = format!("{{ {leave}; }} || exit 100\n{find}");
        let (first, shim) = run_in_slot(&fixture, &image, 2 * case, &command).await;
        let (next, next_shim) = run_in_slot(&fixture, &image, 2 * case + 1, find).await;
        let code = if container == "denied" { 100 } else { 0 };
        assert_eq!(
            (first.exit.code, next.exit.code),
            (Some(code), Some(1)),
            "{leave}: {}",
            first.stderr
        );
        same_shim += usize::from(shim == next_shim);
    }
    assert!(same_shim >= 15, "{same_shim}");
}

#[tokio::test]
async fn tasks_of_a_slot_have_the_restrictions_of_a_single_container() {
    let image = ImageBuilder::new().build("slot-profile", IMAGE_FILES, &[]);
    let fixture = Fixture::new().await;
    let profile = include_str!("data/profile.sh");
    let lines = |task: Finished| {
        // The filter is split in two, and tasks of arrays have more variables.
        let is_compared =
            |line: &&str| !line.starts_with("Seccomp_filters") && !line.starts_with("variable");
        Vec::from_iter(task.stdout.lines().filter(is_compared).map(String::from))
    };
    let single = lines(
        fixture
            .run_task(9, task(&image, ContainerReuse::Fresh, profile))
            .await,
    );
    let mut last_shim = String::new();
    for index in 10..30 {
        let (task, shim) = run_in_slot(&fixture, &image, index, profile).await;
        assert_eq!(lines(task), single);
        if shim == last_shim {
            return;
        }
        last_shim = shim;
    }
    panic!("no shim has run two tasks");
}
