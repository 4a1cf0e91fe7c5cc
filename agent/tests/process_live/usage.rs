//! Peak memory and written bytes of attempts that are sampled only at their end.

use model::jobs::attempt::Usage;
use runtime::Runtime;

use crate::fixture::{Fixture, script};

/// Needs 100M for a moment, and then has more page cache than that.
const SHORT_LIVED_FILE: &str =
    "head -c 100M /dev/zero >/dev/shm/file; rm /dev/shm/file; head -c 200M /dev/zero >file";

async fn usage_of(text: &str) -> Usage {
    // `/tmp` may be in memory.
    let fixture = Fixture::below("/var/lib");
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
    let usage = usage_of(SHORT_LIVED_FILE).await;
    assert!(usage.memory_peak.0 >= 95 << 20, "peak: {usage:?}");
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
