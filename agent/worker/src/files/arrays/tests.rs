//! Tests of the records and directories of silent tasks.
#![allow(clippy::unwrap_used, reason = "tests")]

use model::jobs::array::ArrayTask;
use model::jobs::assignment::ExitReport;
use model::jobs::attempt::Outcome;
use model::jobs::spec::{JobSpec, Program};
use model::{ClusterId, FencingToken, Timestamp};

use super::*;
use crate::files::attempt_dirs::AttemptDirs;

const IDS: (u32, u32) = (65_534, 65_534);

/// A task that has exited.
struct Task {
    array: Arc<ArrayFiles>,
    dir: AttemptDir,
    summary: Summary,
}

fn assignment(index: u32) -> Assignment {
    let program = Program::Script {
        text: "true".into(),
        args: Vec::new(),
    };
    Assignment {
        attempt: JobId(1).task_at(index).attempt(1),
        fencing_token: FencingToken(1),
        node: "n1".into(),
        owner: "ada".into(),
        ids: None,
        spec: Arc::new(JobSpec {
            program,
            ..JobSpec::default()
        }),
        hidden_paths: Vec::new(),
        visible_paths: Vec::new(),
        mounts: Vec::new(),
        staging: None,
        gpus: Vec::new(),
        stop_on_lease_expiry: false,
        array: Some(ArrayTask {
            count: 64,
            ..ArrayTask::default()
        }),
    }
}

fn storage(root: &tempfile::TempDir) -> AttemptDirs {
    AttemptDirs::new(root.path().into(), ClusterId([7; 16]))
}

fn run(storage: &AttemptDirs, index: u32) -> Task {
    let assignment = assignment(index);
    let array = storage.arrays.join(&assignment, IDS).unwrap();
    let dir = storage.attempt_dir(assignment.attempt, assignment.fencing_token);
    array.create_dir(&dir).unwrap();
    for (path, text) in [
        (dir.stdout(), ""),
        (dir.stderr(), ""),
        (dir.work().join(SCRIPT), "true"),
    ] {
        fs::write(path, text).unwrap();
    }
    set_mode(&dir.work().join(SCRIPT), SCRIPT_MODE).unwrap();
    let mut report =
        ExitReport::without_start(Timestamp(1_700_000_000_000), Outcome::Succeeded, "");
    (report.status.code, report.usage.cpu_micros) = (Some(0), index.into());
    Task {
        array,
        dir,
        summary: Summary::of(&assignment, &report),
    }
}

impl Task {
    fn is_replaced(&self) -> bool {
        self.array
            .replace_dir(&self.dir, &self.summary, 3)
            .is_ok_and(|bytes| bytes.is_some())
            && self.array.reuse_dir(&self.dir).is_ok()
    }
}

#[test]
fn directory_stays_if_it_was_written_to_or_asked_for() {
    let root = tempfile::tempdir().unwrap();
    let storage = storage(&root);
    for (index, file) in (1..).zip([
        "stdout.log",
        "stderr.log",
        "usage.json",
        "work/.a",
        "work/cmd.sh",
    ]) {
        let task = run(&storage, index);
        fs::write(task.dir.dir.join(file), "text").unwrap();
        assert!(
            !task.is_replaced() && task.dir.dir.join(file).exists(),
            "{file}"
        );
    }
    for (index, file) in (10..).zip(["work", "work/cmd.sh"]) {
        let task = run(&storage, index);
        set_mode(&task.dir.dir.join(file), 0o700).unwrap();
        assert!(!task.is_replaced(), "{file}");
    }
    let task = run(&storage, 0);
    storage.arrays.keep(task.dir.attempt);
    assert!(!task.is_replaced());
}

#[test]
fn record_outlasts_a_power_failure_until_it_expires() {
    let root = tempfile::tempdir().unwrap();
    let task = run(&storage(&root), 1_000_000);
    assert!(task.is_replaced());
    task.array.records().unwrap().set_len(0).unwrap();
    let restarted = storage(&root);
    restarted.arrays.recover(&task.dir, &task.summary).unwrap();
    assert_eq!(restarted.read_meta(assignment(7).attempt).unwrap(), None);
    restarted.gc(Duration::ZERO, |name| name == "1").unwrap();
    assert!(restarted.arrays.restore(&task.dir).unwrap());
    assert_eq!(
        serde_json::from_slice::<Summary>(&fs::read(task.dir.summary()).unwrap()).unwrap(),
        task.summary
    );
    restarted.gc(Duration::ZERO, |_| false).unwrap();
    assert_eq!(restarted.read_meta(task.dir.attempt).unwrap(), None);
}

#[test]
fn stored_record_does_not_change() {
    let root = tempfile::tempdir().unwrap();
    let task = run(&storage(&root), 1);
    assert!(task.is_replaced());
    let bytes = fs::read(root.path().join("arrays/1/records")).unwrap();
    assert_eq!(
        bytes[128..139],
        [1, 0, 0, 0x80, 0xd0, 0x95, 0xff, 0xbc, 0x31, 1, 0]
    );
}

#[test]
fn short_logs_stay_with_their_task() {
    let root = tempfile::tempdir().unwrap();
    let storage = storage(&root);
    let tasks = [(1, ["a", "bc"]), (2, ["", "d"])].map(|(index, logs)| {
        let task = run(&storage, index);
        fs::write(task.dir.stdout(), logs[0]).unwrap();
        fs::write(task.dir.stderr(), logs[1]).unwrap();
        assert!(task.is_replaced());
        (task, logs)
    });
    for (task, logs) in &tasks {
        storage.arrays.recover(&task.dir, &task.summary).unwrap();
        assert!(storage.arrays.restore(&task.dir).unwrap());
        let found =
            [task.dir.stdout(), task.dir.stderr()].map(|log| fs::read_to_string(log).unwrap());
        assert_eq!(found, *logs, "the logs have changed");
    }
    assert_eq!(storage.arrays.log_usage()[0].1.bytes, Some(4));
    storage
        .arrays
        .erase_log(assignment(1).attempt, LogStream::Stdout)
        .unwrap();
    let file = root.path().join("arrays/1/logs");
    assert_eq!(fs::read(&file).unwrap(), b"\0bcd");
    fs::write(file, "\0bcx").unwrap();
    let is_read = |index| {
        storage
            .arrays
            .open_log(assignment(index).attempt, LogStream::Stderr)
            .is_ok()
    };
    assert!(is_read(1) && !is_read(2));
    drop(tasks);
    let full = storage.with_min_free(u64::MAX);
    for (in_use, left) in [("1", 1), ("2", 0)] {
        full.gc_to_min_free(Duration::ZERO, |name| name == in_use);
        assert_eq!(full.arrays.log_usage().len(), left);
    }
}
