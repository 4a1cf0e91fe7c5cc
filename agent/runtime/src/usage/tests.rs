//! Tests with recorded cgroup files of v1 and v2, and with the cgroup of the test process.

use std::path::Path;

use super::*;

fn write_files(dir: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = dir.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
}

fn v1_paths(dir: &Path) -> CgroupPaths {
    CgroupPaths {
        unified: false,
        cpu: dir.join("cpuacct"),
        memory: dir.join("memory"),
        processes: dir.join("pids"),
        io: Some(dir.join("blkio")),
        freezer: Some(dir.join("freezer")),
        slot: None,
    }
}

#[test]
fn v1_usage_is_read_per_controller() {
    let dir = tempfile::tempdir().unwrap();
    let io = "8:0 Read 4096\n8:0 Write 8192\n8:0 Total 12288\n9:0 Read 1\nTotal 12289\n";
    write_files(
        dir.path(),
        &[
            ("cpuacct/cpuacct.usage", "1234567890\n"),
            ("memory/memory.usage_in_bytes", "2097152\n"),
            ("memory/memory.max_usage_in_bytes", "4194304\n"),
            (
                "memory/memory.stat",
                "cache 9\ntotal_cache 1048576\ntotal_shmem 524288\n",
            ),
            (
                "memory/memory.oom_control",
                "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n",
            ),
            ("pids/pids.current", "5\n"),
            ("pids/pids.peak", "9\n"),
            ("blkio/blkio.throttle.io_service_bytes_recursive", io),
        ],
    );
    let expected = Usage {
        cpu_micros: 1_234_567,
        memory: Bytes(1_572_864),
        memory_peak: Bytes(1_572_864),
        processes: 5,
        processes_peak: 9,
        io_read: Bytes(4097),
        io_written: Bytes(8192),
        gpu_percent: None,
    };
    let expected = UsageSample {
        usage: expected,
        page_cache: Bytes(524_288),
        total_peak: Bytes(4_194_304),
    };
    assert_eq!(v1_paths(dir.path()).read().unwrap(), expected);
    assert_eq!(v1_paths(dir.path()).oom_kills().unwrap(), 3);
}

#[test]
fn v2_usage_is_read_from_one_directory() {
    let dir = tempfile::tempdir().unwrap();
    let io = "8:0 rbytes=100 wbytes=20 rios=1 wios=1 dbytes=0 dios=0\n259:0 rbytes=11 wbytes=2\n";
    write_files(
        dir.path(),
        &[
            (
                "cpu.stat",
                "usage_usec 777\nuser_usec 700\nsystem_usec 77\n",
            ),
            ("memory.current", "1048576\n"),
            ("memory.peak", "3145728\n"),
            (
                "memory.stat",
                "anon 1\nfile 524288\nshmem 262144\nslab_reclaimable 8192\n",
            ),
            (
                "memory.events",
                "low 0\nhigh 0\nmax 8\noom 2\noom_kill 1\noom_group_kill 0\n",
            ),
            ("pids.current", "2\n"),
            ("io.stat", io),
        ],
    );
    let expected = Usage {
        cpu_micros: 777,
        memory: Bytes(778_240),
        memory_peak: Bytes(778_240),
        processes: 2,
        processes_peak: 2,
        io_read: Bytes(111),
        io_written: Bytes(22),
        gpu_percent: None,
    };
    let expected = UsageSample {
        usage: expected,
        page_cache: Bytes(270_336),
        total_peak: Bytes(3 << 20),
    };
    let paths = CgroupPaths::unified(dir.path());
    assert_eq!(paths.read().unwrap(), expected);
    assert_eq!(paths.oom_kills().unwrap(), 1);
}

#[test]
fn mapped_files_and_shared_memory_are_in_use_and_dirty_pages_are_written() {
    let v1 = "total_rss 100\ntotal_cache 900\ntotal_shmem 50\ntotal_mapped_file 400\n\
        total_dirty 300\n";
    let v2 = "anon 100\nfile 900\nshmem 50\nfile_mapped 400\nfile_dirty 300\n";
    let dir = tempfile::tempdir().unwrap();
    let files = [
        ("cpuacct/cpuacct.usage", "1"),
        ("memory/memory.usage_in_bytes", "1000"),
        ("memory/memory.stat", v1),
        ("pids/pids.current", "1"),
        ("blkio/blkio.throttle.io_service_bytes", "8:0 Write 7\n"),
        ("cpu.stat", "usage_usec 1\n"),
        ("memory.current", "1000"),
        ("memory.stat", v2),
        ("pids.current", "1"),
        ("io.stat", "8:0 wbytes=7\n"),
    ];
    write_files(dir.path(), &files);
    for paths in [v1_paths(dir.path()), CgroupPaths::unified(dir.path())] {
        let sample = paths.read().unwrap();
        assert_eq!(sample.usage.memory, Bytes(550), "mapped files are in use");
        assert_eq!(
            sample.usage.io_written,
            Bytes(307),
            "dirty pages are written"
        );
        assert_eq!(paths.mapped_files().unwrap(), Bytes(400));
    }
}

#[test]
fn outdated_statistics_do_not_turn_page_cache_into_a_peak() {
    let dir = tempfile::tempdir().unwrap();
    let files = [
        ("cpu.stat", "usage_usec 1\n"),
        ("memory.current", "50000000\n"),
        ("memory.stat", "anon 4096\nfile 0\n"),
        ("pids.current", "0\n"),
    ];
    write_files(dir.path(), &files);
    let sample = CgroupPaths::unified(dir.path()).read().unwrap();
    assert_eq!(sample.usage.memory_peak, Bytes(4_096));
}

#[test]
fn missing_peaks_default_to_current_values() {
    let dir = tempfile::tempdir().unwrap();
    write_files(
        dir.path(),
        &[
            ("cpu.stat", "usage_usec 1\n"),
            ("memory.current", "4096\n"),
            ("pids.current", "3\n"),
        ],
    );
    let sample = CgroupPaths::unified(dir.path()).read().unwrap();
    assert_eq!(
        (sample.total_peak, sample.usage.processes_peak),
        (Bytes(4096), 3)
    );
}

#[test]
fn deleted_cgroup_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let assert_gone = |paths: CgroupPaths| {
        assert!(
            matches!(paths.read(), Err(UsageError::Gone { .. })),
            "{paths:?}"
        );
        assert!(
            matches!(paths.oom_kills(), Err(UsageError::Gone { .. })),
            "{paths:?}"
        );
    };
    assert_gone(v1_paths(&dir.path().join("no")));
    assert_gone(CgroupPaths::unified(&dir.path().join("no")));
    assert!(matches!(
        CgroupPaths::of_pid(u32::MAX),
        Err(UsageError::Gone { .. })
    ));
}

#[test]
fn corrupt_file_is_named_in_error() {
    let dir = tempfile::tempdir().unwrap();
    write_files(
        dir.path(),
        &[
            ("cpu.stat", "nonsense\n"),
            ("memory.current", "1"),
            ("pids.current", "1"),
        ],
    );
    let error = CgroupPaths::unified(dir.path())
        .read()
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("cpu.stat") && error.contains("usage_usec"),
        "{error}"
    );
}

#[test]
fn merge_keeps_highest_peaks_and_latest_values() {
    let usage_of = |memory, processes| Usage {
        cpu_micros: memory,
        memory: Bytes(memory),
        memory_peak: Bytes(memory),
        processes,
        processes_peak: processes,
        ..Usage::default()
    };
    let merged = [usage_of(5, 2), usage_of(9, 1), usage_of(3, 7)]
        .into_iter()
        .fold(Usage::default(), merge);
    assert_eq!((merged.memory, merged.memory_peak), (Bytes(3), Bytes(9)));
    assert_eq!((merged.processes, merged.processes_peak), (7, 7));
    assert_eq!(merged.cpu_micros, 9, "CPU time never decreases");
}

#[test]
fn own_process_can_be_read() {
    let paths = CgroupPaths::of_pid(std::process::id()).unwrap();
    assert!(paths.memory.is_dir(), "{paths:?}");
    // The root cgroup has no `pids.current`, so check only files that every cgroup has.
    assert!(
        paths.read_cpu(&OpenFiles::default()).unwrap() > 0,
        "{paths:?}"
    );
}
