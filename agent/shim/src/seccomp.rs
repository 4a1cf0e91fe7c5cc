//! Reads the seccomp filters that the engine has given a warm container, so that its tasks get the
//! same. The kernel shows them only to a tracer.

mod split;

use std::io::{self, Write};

use rustix::process::Pid;

use crate::kernel;

/// Writes the filters of a process to the standard output, as one [`shim::message`].
pub(crate) fn print_filters(pid: &str) -> io::Result<u8> {
    let pid = pid.parse().ok().filter(|pid| *pid > 0);
    let pid = pid.and_then(Pid::from_raw);
    let pid = pid.ok_or_else(|| io::Error::other("invalid process id"))?;
    kernel::trace_and_stop(pid)?;
    let mut filters = Vec::new();
    while let Some(filter) = kernel::read_seccomp_filter(pid, filters.len())? {
        filters.push(filter);
    }
    let mut stdout = io::stdout();
    stdout.write_all(&shim::message::encode(&filters)?)?;
    stdout.flush()?;
    Ok(0)
}

/// Installs in this process what all tasks of its slot can inherit. Returns the rest.
pub(crate) fn install_shared(filters: &[Vec<u8>]) -> io::Result<Vec<Vec<u8>>> {
    if let [filter] = filters
        && let Some((shared, rest)) = split::split(filter)
    {
        kernel::install_seccomp_filter(&shared)?;
        return Ok(vec![rest]);
    }
    Ok(filters.into())
}
