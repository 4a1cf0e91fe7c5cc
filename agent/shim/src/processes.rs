//! The processes of the job, from `/proc`.

use std::ffi::CStr;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use shim::request::ProcessExit;

use crate::FAILED;

/// A process of the job.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) name: String,
    pub(crate) parent: i32,
    pub(crate) session: i32,
}

/// Lists all before it returns: what a signal handler starts must not get the signal too.
pub(crate) fn process_ids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.collect::<Vec<_>>().into_iter()
}

pub(crate) fn processes() -> impl Iterator<Item = Process> {
    process_ids().filter_map(|pid| {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The kernel cuts a long name, also within a character.
        parse_stat(&String::from_utf8_lossy(&stat))
    })
}

/// Parses `/proc/PID/stat`. The name may contain spaces and parentheses.
fn parse_stat(stat: &str) -> Option<Process> {
    let (pid, rest) = stat.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;
    let field = |index| rest.split(' ').nth(index)?.parse().ok();
    Some(Process {
        pid: pid.parse().ok()?,
        name: name.into(),
        parent: field(1)?,
        session: field(3)?,
    })
}

/// Does not read `stat`, which waits while the process is in `execve`: the shim must not block.
pub(crate) fn is_named(pid: i32, name: &CStr) -> bool {
    let own = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    own.strip_suffix(b"\n") == Some(name.to_bytes())
}

pub(crate) fn process_exit(status: ExitStatus) -> ProcessExit {
    let byte = |number| u8::try_from(number).unwrap_or(u8::MAX);
    let signal = status.signal();
    let code = status.code().or(signal.map(|signal| 128 + signal));
    ProcessExit {
        code: code.map_or(FAILED, byte),
        signal: signal.map(byte),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_process_cannot_change_other_fields() {
        let expected = Process {
            pid: 7,
            name: "a) S 1 1 (b".into(),
            parent: 5,
            session: 3,
        };
        assert_eq!(parse_stat("7 (a) S 1 1 (b) R 5 4 3 0 -1"), Some(expected));
    }
}
