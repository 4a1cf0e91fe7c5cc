//! Counts the processes that the OOM killer has killed, and tells those of job sessions apart.
//!
//! The kernel counts kills for the whole cgroup, and names no victim. But sessions have the highest
//! `oom_score_adj`, which adds the memory limit to their size. While one of their processes lives,
//! the kernel therefore kills one of the job only if that alone is about as large as the limit.
//! In doubt, a kill is that of the job.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::rc::Rc;

use rustix::process::{DumpableBehavior, set_dumpable_behavior};

use crate::memory_peak::count_oom_kills;
use crate::processes::process_ids;

/// The `oom_score_adj` of the processes of sessions.
const FIRST_VICTIM: i32 = 1_000;
/// From this part of the limit, in percent, a process may be killed before those of sessions. The
/// kernel rounds the limit down to thousands of pages.
const LARGE_PROCESS_PERCENT: u64 = 90;

/// The kills in the cgroup of one attempt.
#[derive(Default)]
pub(crate) struct OomKills {
    counter: Option<Rc<File>>,
    /// `None` if all kills count for the job.
    limit_bytes: Option<u64>,
    count: u64,
    /// A kill has happened that no process of a session explains.
    has_unexplained: bool,
    /// The processes of sessions that were seen after a kill.
    session_pids: BTreeSet<i32>,
    /// The most memory that one of the other processes has had.
    job_peak_bytes: u64,
}

/// A process of a session.
#[derive(Clone, Copy)]
struct SessionProcess {
    pid: i32,
    /// False once it has exited or was killed.
    is_alive: bool,
}

/// Makes the calling process and its descendants the first victims. It must have closed the shim's
/// files, because only a dumpable process can write its own score.
pub(crate) fn become_first_victim() -> io::Result<()> {
    set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    fs::write("/proc/self/oom_score_adj", FIRST_VICTIM.to_string())
}

impl OomKills {
    pub(crate) fn new(counter: Option<Rc<File>>, limit_bytes: Option<u64>) -> OomKills {
        OomKills {
            counter,
            limit_bytes,
            ..OomKills::default()
        }
    }

    /// Reads the counter. Must be called before a session starts, and from then on before a process
    /// is reaped.
    pub(crate) fn update(&mut self, has_had_sessions: bool) {
        let count = self.counter.as_deref().and_then(count_oom_kills);
        let Some(count) = count.filter(|count| *count > self.count) else {
            return;
        };
        let sessions = if has_had_sessions {
            process_ids().filter_map(session_process).collect()
        } else {
            Vec::new()
        };
        self.record(count, &sessions);
    }

    /// Reads the counter for the last time.
    pub(crate) fn close(&mut self, has_had_sessions: bool) {
        self.update(has_had_sessions);
        self.counter = None;
    }

    /// Records a reaped process, whose peak includes those of the descendants that it has reaped.
    pub(crate) fn on_exit(&mut self, pid: i32, resident_peak_bytes: u64) {
        if !self.session_pids.remove(&pid) {
            self.job_peak_bytes = self.job_peak_bytes.max(resident_peak_bytes);
        }
    }

    pub(crate) fn has_any(&self) -> bool {
        self.count > 0
    }

    /// True if there were kills, and none of a process of the job. Only reaped processes count.
    pub(crate) fn only_of_sessions(&self) -> bool {
        let is_small = |limit: u64| self.job_peak_bytes < limit / 100 * LARGE_PROCESS_PERCENT;
        self.has_any() && !self.has_unexplained && self.limit_bytes.is_some_and(is_small)
    }

    /// A living process of a session explains all new kills. One that has just ended explains one:
    /// its own, or that of the child for which it has waited.
    fn record(&mut self, count: u64, sessions: &[SessionProcess]) {
        let mut unexplained = count - self.count;
        for process in sessions {
            let is_new = self.session_pids.insert(process.pid);
            if process.is_alive {
                unexplained = 0;
            } else if is_new {
                unexplained = unexplained.saturating_sub(1);
            }
        }
        self.has_unexplained |= unexplained > 0;
        self.count = count;
    }
}

fn session_process(pid: i32) -> Option<SessionProcess> {
    let number = |file: &str| -> Option<i32> {
        let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
        text.trim().parse().ok()
    };
    (number("oom_score_adj")? == FIRST_VICTIM).then(|| SessionProcess {
        pid,
        is_alive: number("oom_score").is_some_and(|score| score > 0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALIVE: SessionProcess = SessionProcess {
        pid: 7,
        is_alive: true,
    };
    const ENDED: SessionProcess = SessionProcess {
        pid: 7,
        is_alive: false,
    };

    /// Each reading has the counter and the processes of sessions. The limit is 1,000 bytes.
    fn only_of_sessions(readings: &[(u64, &[SessionProcess])], program_peak: u64) -> bool {
        let mut kills = OomKills::new(None, Some(1_000));
        for (count, sessions) in readings {
            kills.record(*count, sessions);
        }
        kills.on_exit(2, program_peak);
        kills.only_of_sessions()
    }

    #[test]
    fn kill_is_that_of_a_session_only_with_evidence() {
        assert!(only_of_sessions(&[(3, &[ALIVE])], 500));
        assert!(only_of_sessions(&[(1, &[ENDED])], 500));
        assert!(!only_of_sessions(&[(1, &[])], 500));
        assert!(!only_of_sessions(&[(1, &[]), (2, &[ALIVE])], 500));
        assert!(!only_of_sessions(&[(2, &[ENDED])], 500));
        assert!(!only_of_sessions(&[(1, &[ALIVE]), (2, &[ENDED])], 500));
        assert!(!only_of_sessions(&[(1, &[ALIVE])], 950));
    }

    #[test]
    fn peak_of_a_session_is_not_that_of_the_job() {
        let mut kills = OomKills::new(None, Some(1_000));
        kills.record(1, &[ENDED]);
        kills.on_exit(ENDED.pid, 990);
        assert!(kills.only_of_sessions());
    }
}
