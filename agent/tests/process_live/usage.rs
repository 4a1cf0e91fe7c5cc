//! Peak memory and written bytes of attempts that are sampled only at their end.

use model::jobs::attempt::Usage;
use runtime::Runtime;
use runtime::shim::ShimState;

use crate::fixture::{Fixture, script};

/// Needs 100M for a moment, and then has more page cache than that.
const SHORT_LIVED_FILE: &str =
    "head -c 100M /dev/zero >/dev/shm/file; rm /dev/shm/file; head -c 200M /dev/zero >file";

async fn usage_of(text: &str) -> Usage {
    usage_at_version(3, text).await
}

async fn usage_at_version(version: u8, text: &str) -> Usage {
    // `/tmp` may be in memory.
    let fixture = Fixture::below("/var/lib");
    fixture
        .runtime
        .shims()
        .unwrap()
        .set_cluster_version(version);
    let attempt_dir = fixture.start(&script(1, text)).await;
    assert_eq!(fixture.wait_exit(&attempt_dir).await.code, Some(0));
    let usage = fixture.runtime.usage(&attempt_dir).await.unwrap();
    fixture.remove_and_verify(&attempt_dir).await;
    usage
}

#[tokio::test]
async fn later_page_cache_hides_no_peak_of_several_processes() {
    let hold = "dd if=/dev/zero bs=20M count=1 | sleep 1";
    let write = "dd if=/dev/zero of=file bs=1M count=80";
    let usage = usage_of(&format!("{hold} & {hold}; wait; {write}")).await;
    assert!(
        (40..60).contains(&(usage.memory_peak.0 >> 20)),
        "peak: {usage:?}"
    );
    let usage = usage_of(write).await;
    assert!(
        usage.memory_peak.0 < 10 << 20,
        "the cache counts: {usage:?}"
    );
}

#[tokio::test]
async fn later_page_cache_hides_no_short_lived_file_in_memory() {
    // At version 2, the shim measures nothing.
    for version in [3, 2] {
        let usage = usage_at_version(version, SHORT_LIVED_FILE).await;
        assert!(
            usage.memory_peak.0 >= 95 << 20,
            "peak at version {version}: {usage:?}"
        );
    }
}

#[tokio::test]
async fn mapped_file_counts_after_its_process_has_exited() {
    let map = "import mmap; file = open('file'); mmap.mmap(file.fileno(), 0, prot=1)[::4096]";
    let text = format!("head -c 60M /dev/zero >file; /usr/bin/python3 -c \"{map}\"");
    let usage = usage_of(&text).await;
    assert!(usage.memory_peak.0 >= 60 << 20, "mapped file: {usage:?}");
}

#[tokio::test]
async fn written_bytes_count_before_they_reach_the_disk() {
    let usage = usage_of("head -c 20M /dev/zero >file; rm file").await;
    assert!(
        (20..25).contains(&(usage.io_written.0 >> 20)),
        "written: {usage:?}"
    );
}

/// Its `goagent` may be replaced by a release that cannot read it.
#[tokio::test]
async fn shim_records_no_usage_in_a_cluster_of_version_2() {
    let fixture = Fixture::new();
    let shims = fixture.runtime.shims().unwrap();
    shims.set_cluster_version(2);
    let attempt_dir = fixture.start(&script(1, "true")).await;
    fixture.wait_exit(&attempt_dir).await;
    let state = shims.shim(&attempt_dir).status().unwrap().unwrap().state;
    let is_old = matches!(&state, ShimState::Exited(exit) if exit.usage == Default::default());
    assert!(is_old, "needs version 3: {state:?}");
    fixture.remove_and_verify(&attempt_dir).await;
}
