//! Wrappers for system calls that `rustix` does not offer safely: the only unsafe code of the shim.
//!
//! The functions that fork or change process-wide state are sound because the shim has one thread.
#![allow(unsafe_code, reason = "system calls without a safe wrapper")]

use std::fs::File;
use std::io::{self, Read};
use std::mem::offset_of;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::process::{Gid, Pid, Uid, WaitOptions};
use rustix::thread::UnshareFlags;
use shim::sandbox::Rlimit;
use shim::status::ProcessUsage;

/// Highest capability number that any kernel may use.
const CAPABILITY_MAX: libc::c_ulong = 63;
/// All descriptors of the shim are below this number.
const DESCRIPTORS_MAX: libc::c_int = 1_024;

fn check(result: impl Into<i64>) -> io::Result<i64> {
    match result.into() {
        -1 => Err(io::Error::last_os_error()),
        value => Ok(value),
    }
}

/// Forks. The child calls `child` and exits with the returned code.
pub(crate) fn fork(child: impl FnOnce() -> u8) -> io::Result<Pid> {
    // SAFETY: this is the only thread, so the child's copy of memory is consistent.
    let pid = unsafe { libc::fork() };
    check(pid)?;
    match Pid::from_raw(pid) {
        Some(pid) => Ok(pid),
        // SAFETY: does not return, and runs no destructors of the parent.
        None => unsafe { libc::_exit(child().into()) },
    }
}

/// Like [`fork`], but starts the child in a cgroup of v2: moving it there takes a lock of the whole
/// host. `child` receives false if it must still move, as when a seccomp filter denies the call.
pub(crate) fn fork_into(cgroup: Option<File>, child: impl FnOnce(bool) -> u8) -> io::Result<Pid> {
    const CLONE_INTO_CGROUP: u64 = 1 << 33;
    // Closed in both processes: through `/proc/self/fd`, a job would reach the files of the host.
    let pid = cgroup.map_or(-1, |cgroup| {
        // SAFETY: all bytes zero is a valid structure.
        let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
        args.flags = CLONE_INTO_CGROUP;
        args.exit_signal = libc::SIGCHLD.unsigned_abs().into();
        args.cgroup = cgroup.as_raw_fd().unsigned_abs().into();
        // SAFETY: as in `fork`. With one thread, the C library holds no lock that it would reset.
        unsafe { libc::syscall(libc::SYS_clone3, &raw const args, size_of_val(&args)) }
    });
    let Ok(pid @ 0..) = i32::try_from(pid) else {
        return fork(|| child(false));
    };
    match Pid::from_raw(pid) {
        Some(pid) => Ok(pid),
        // SAFETY: does not return, and runs no destructors of the parent.
        None => unsafe { libc::_exit(child(true).into()) },
    }
}

/// Reaps a child. Returns its usage, including that of the children that it has reaped; `None` if
/// there is no child, or none has exited in spite of `WNOHANG`.
pub(crate) fn reap(options: WaitOptions) -> Option<(Pid, ExitStatus, ProcessUsage)> {
    // SAFETY: all bytes zero is a valid structure.
    let (mut status, mut usage) = (0, unsafe { std::mem::zeroed::<libc::rusage>() });
    let options = options.bits().cast_signed();
    // SAFETY: both results outlive the call.
    let pid = unsafe { libc::wait4(-1, &raw mut status, options, &raw mut usage) };
    let pid = Pid::from_raw(pid.max(0))?;
    Some((pid, ExitStatus::from_raw(status), process_usage(&usage)))
}

/// The usage of this process, without its children.
pub(crate) fn own_usage() -> ProcessUsage {
    // SAFETY: all bytes zero is a valid structure.
    let mut usage = unsafe { std::mem::zeroed::<libc::rusage>() };
    // SAFETY: the result outlives the call.
    unsafe { libc::getrusage(libc::RUSAGE_SELF, &raw mut usage) };
    process_usage(&usage)
}

/// Of all descendants that were awaited: their CPU time in microseconds, and the largest peak.
pub(crate) fn usage_of_children() -> (u64, u64) {
    // SAFETY: all bytes zero is a valid structure.
    let mut usage = unsafe { std::mem::zeroed::<libc::rusage>() };
    // SAFETY: the result outlives the call.
    unsafe { libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage) };
    let micros = |time: libc::timeval| (time.tv_sec * 1_000_000 + time.tv_usec).unsigned_abs();
    (
        micros(usage.ru_utime) + micros(usage.ru_stime),
        process_usage(&usage).resident_peak_bytes,
    )
}

fn process_usage(usage: &libc::rusage) -> ProcessUsage {
    const BLOCK_BYTES: u64 = 512;
    ProcessUsage {
        resident_peak_bytes: usage.ru_maxrss.unsigned_abs().saturating_mul(1 << 10),
        written_bytes: usage.ru_oublock.unsigned_abs().saturating_mul(BLOCK_BYTES),
    }
}

/// Moves this process into new namespaces.
pub(crate) fn unshare(namespaces: UnshareFlags) -> io::Result<()> {
    // SAFETY: there is no other thread that could share the table of descriptors.
    Ok(unsafe { rustix::thread::unshare_unsafe(namespaces) }?)
}

/// Closes all descriptors except the standard streams. The caller must exit or execute a program
/// without using or dropping any object that owns one.
pub(crate) fn close_other_files() {
    // SAFETY: takes plain numbers.
    if unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, 0) } != 0 {
        // An old seccomp profile denies the call.
        for file in 3..DESCRIPTORS_MAX {
            // SAFETY: as above.
            unsafe { libc::close(file) };
        }
    }
}

/// Like [`close_other_files`], but leaves these descriptors open too.
pub(crate) fn close_files_except(open: &[libc::c_int]) {
    for file in (3..DESCRIPTORS_MAX).filter(|file| !open.contains(file)) {
        // SAFETY: takes a plain number.
        unsafe { libc::close(file) };
    }
}

/// Receives the signals of this process, which are all blocked.
pub(crate) struct Signals(File);

impl Signals {
    pub(crate) fn block_all() -> io::Result<Signals> {
        let all = set_signal_mask(libc::sigfillset)?;
        // SAFETY: the set outlives the call.
        let file = unsafe { libc::signalfd(-1, &raw const all, libc::SFD_CLOEXEC) };
        check(file)?;
        // SAFETY: the descriptor is new, and nothing else owns it.
        Ok(Signals(unsafe { OwnedFd::from_raw_fd(file) }.into()))
    }

    /// Waits for a signal.
    pub(crate) fn next(&self) -> io::Result<Signal> {
        let mut info = [0; size_of::<libc::signalfd_siginfo>()];
        (&self.0).read_exact(&mut info)?;
        let field = |at: usize| [info[at], info[at + 1], info[at + 2], info[at + 3]];
        Ok(Signal {
            number: i32::from_ne_bytes(field(offset_of!(libc::signalfd_siginfo, ssi_signo))),
            is_external: field(offset_of!(libc::signalfd_siginfo, ssi_pid)) == [0; 4],
        })
    }
}

/// A received signal.
#[derive(Clone, Copy)]
pub(crate) struct Signal {
    pub(crate) number: i32,
    /// The sender is not in this PID namespace. A hostile job can forge this.
    pub(crate) is_external: bool,
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

pub(crate) fn unblock_signals() -> io::Result<()> {
    set_signal_mask(libc::sigemptyset).map(drop)
}

fn set_signal_mask(
    fill: unsafe extern "C" fn(*mut libc::sigset_t) -> libc::c_int,
) -> io::Result<libc::sigset_t> {
    // SAFETY: all bytes zero is a valid set, and it outlives both calls.
    unsafe {
        let mut set = std::mem::zeroed();
        fill(&raw mut set);
        let previous = std::ptr::null_mut();
        check(libc::sigprocmask(
            libc::SIG_SETMASK,
            &raw const set,
            previous,
        ))?;
        Ok(set)
    }
}

/// Resets inherited ignored signals to their default, except SIGPIPE: Rust programs ignore it, and
/// [`std::process::Command`] resets it.
pub(crate) fn reset_ignored_signals() {
    for signal in (1..=libc::SIGRTMAX()).filter(|signal| *signal != libc::SIGPIPE) {
        // The kernel's structure with SIG_DFL. The C library refuses to reset its reserved signals,
        // although its `posix_spawn` ignores them.
        let (action, previous, mask_bytes) = ([0_u64; 4], 0_usize, size_of::<u64>());
        let call = libc::SYS_rt_sigaction;
        // SAFETY: the default disposition runs no code of ours; `action` outlives the call.
        unsafe { libc::syscall(call, signal, action.as_ptr(), previous, mask_bytes) };
    }
}

/// Sends a signal to a process, or to a process group if `target` is negative. There is no error
/// for a process that has exited.
pub(crate) fn kill(target: i32, signal: i32) {
    // SAFETY: takes plain numbers.
    unsafe { libc::kill(target, signal) };
}

/// Drops all capabilities from the bounding set, so that no program executed later can have any.
pub(crate) fn drop_capability_bounds() -> io::Result<()> {
    for capability in 0..=CAPABILITY_MAX {
        // SAFETY: takes plain numbers.
        match check(unsafe { libc::prctl(libc::PR_CAPBSET_DROP, capability, 0, 0, 0) }) {
            Ok(_) => {}
            // Beyond the last capability of this kernel.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) && capability > 0 => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Replaces the inherited session keyring by a new, empty one. ENOSYS and EPERM are not errors:
/// programs executed later have no access to keyrings either.
pub(crate) fn new_session_keyring() -> io::Result<()> {
    let anonymous = std::ptr::null::<libc::c_char>();
    let join = libc::KEYCTL_JOIN_SESSION_KEYRING;
    // SAFETY: a null name is allowed.
    match check(unsafe { libc::syscall(libc::SYS_keyctl, join, anonymous) }) {
        Err(error) if !matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => {
            Err(error)
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Calls `action` with other file system ids. Requires root.
pub(crate) fn with_file_system_ids<T>(uid: Uid, gid: Gid, action: impl FnOnce() -> T) -> T {
    // SAFETY: both take plain numbers, and return the previous id.
    let set = |uid, gid| unsafe { (libc::setfsuid(uid), libc::setfsgid(gid)) };
    let (uid, gid) = set(uid.as_raw(), gid.as_raw());
    let result = action();
    set(uid.cast_unsigned(), gid.cast_unsigned());
    result
}

pub(crate) fn set_rlimit(limit: Rlimit) -> io::Result<()> {
    let values = libc::rlimit {
        rlim_cur: limit.soft,
        rlim_max: limit.hard,
    };
    // SAFETY: the structure outlives the call.
    check(unsafe { libc::setrlimit(limit.resource, &raw const values) }).map(drop)
}

/// All resource limits of this process.
pub(crate) fn own_rlimits() -> Vec<Rlimit> {
    let read = |resource| {
        let mut values = libc::rlimit {
            rlim_cur: 0,
            rlim_max: 0,
        };
        // SAFETY: the structure outlives the call.
        check(unsafe { libc::getrlimit(resource, &raw mut values) }).ok()?;
        Some(Rlimit {
            resource,
            soft: values.rlim_cur,
            hard: values.rlim_max,
        })
    };
    (0..).map_while(read).collect()
}

/// Adds `MOUNT_ATTR_*` attributes to a mount and those below it.
pub(crate) fn set_mount_attributes(mount: BorrowedFd<'_>, attributes: u32) -> io::Result<()> {
    let change = libc::mount_attr {
        attr_set: attributes.into(),
        attr_clr: 0,
        // A clone of a shared mount would show later mounts of the sandbox on the host.
        propagation: libc::MS_SLAVE,
        userns_fd: 0,
    };
    let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
    let (call, size) = (libc::SYS_mount_setattr, size_of_val(&change));
    let (mount, path) = (mount.as_raw_fd(), c"".as_ptr());
    // SAFETY: the structure has the size that is passed, and both pointers outlive the call.
    check(unsafe { libc::syscall(call, mount, path, flags, &raw const change, size) }).map(drop)
}

/// Brings up the loopback interface of this network namespace.
pub(crate) fn loopback_up() -> io::Result<()> {
    let socket = std::os::unix::net::UnixDatagram::unbound()?;
    // SAFETY: all bytes zero is a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(b"lo") {
        *to = libc::c_char::from_ne_bytes([*from]);
    }
    #[allow(clippy::cast_possible_truncation, reason = "both are below 2^15")]
    let flags = (libc::IFF_UP | libc::IFF_RUNNING) as libc::c_short;
    request.ifr_ifru.ifru_flags = flags;
    // SAFETY: the request outlives the call and has the layout that SIOCSIFFLAGS expects.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request) })?;
    Ok(())
}

/// Installs a seccomp filter, given as an array of `struct sock_filter`.
pub(crate) fn install_seccomp_filter(filter: &[u8]) -> io::Result<()> {
    let instructions = filter.len() / size_of::<libc::sock_filter>();
    let program = libc::sock_fprog {
        len: u16::try_from(instructions).map_err(io::Error::other)?,
        filter: filter.as_ptr().cast_mut().cast(),
    };
    let mode = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: the kernel copies at most `filter.len()` bytes, and requires no alignment for that.
    check(unsafe { libc::syscall(libc::SYS_seccomp, mode, 0, &raw const program) }).map(drop)
}

/// Stops another process until this one exits, in order to inspect it.
pub(crate) fn trace_and_stop(pid: Pid) -> io::Result<()> {
    let pid = pid.as_raw_pid();
    // SAFETY: these requests take no pointers, and the status may be null.
    unsafe {
        check(libc::ptrace(libc::PTRACE_SEIZE, pid, 0_usize, 0_usize))?;
        check(libc::ptrace(libc::PTRACE_INTERRUPT, pid, 0_usize, 0_usize))?;
        check(libc::waitpid(pid, std::ptr::null_mut(), libc::__WALL)).map(drop)
    }
}

/// Lets a stopped, traced process continue without a tracer. It receives `signal` unless that is 0.
pub(crate) fn detach(pid: Pid, signal: i32) {
    let signal = libc::c_long::from(signal);
    // SAFETY: this request takes no pointers.
    unsafe { libc::ptrace(libc::PTRACE_DETACH, pid.as_raw_pid(), 0_usize, signal) };
}

/// Reads a seccomp filter of a stopped, traced process; `None` if it has fewer. Index 0 is the
/// filter that was installed first.
pub(crate) fn read_seccomp_filter(pid: Pid, index: usize) -> io::Result<Option<Vec<u8>>> {
    const GET_FILTER: libc::c_uint = 0x420c;
    const INSTRUCTION_BYTES: usize = size_of::<libc::sock_filter>();
    let mut filter = vec![0_u8; libc::BPF_MAXINSNS as usize * INSTRUCTION_BYTES];
    // SAFETY: the buffer holds the longest filter that the kernel accepts.
    let result = unsafe { libc::ptrace(GET_FILTER, pid.as_raw_pid(), index, filter.as_mut_ptr()) };
    match check(result) {
        Ok(instructions) => {
            let instructions = usize::try_from(instructions).map_err(io::Error::other)?;
            filter.truncate(instructions * INSTRUCTION_BYTES);
            Ok(Some(filter))
        }
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Kills all processes of the job.
pub(crate) fn kill_job() {
    // Only as PID 1 is this limited to the attempt's namespace.
    if std::process::id() == 1 {
        kill(-1, libc::SIGKILL);
    }
}

/// Locks one byte of a file until this process exits. Fails if another process has locked it.
pub(crate) fn lock_byte(file: &File, offset: u64) -> io::Result<()> {
    byte_lock(file, libc::F_SETLK, offset).map(drop)
}

/// The other process that has locked one byte of a file.
pub(crate) fn byte_owner(file: &File, offset: u64) -> io::Result<Option<i32>> {
    let lock = byte_lock(file, libc::F_GETLK, offset)?;
    Ok((i32::from(lock.l_type) != libc::F_UNLCK).then_some(lock.l_pid))
}

fn byte_lock(file: &File, command: libc::c_int, offset: u64) -> io::Result<libc::flock> {
    let mut lock = libc::flock {
        l_type: libc::F_WRLCK.try_into().map_err(io::Error::other)?,
        l_whence: 0,
        l_start: offset.cast_signed(),
        l_len: 1,
        l_pid: 0,
    };
    // SAFETY: both commands take this structure, which outlives the call.
    check(unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) })?;
    Ok(lock)
}

/// True if a process outside of this PID namespace has a record lock on the file.
pub(crate) fn has_foreign_lock(file: &impl AsRawFd) -> bool {
    let mut lock = libc::flock {
        l_type: libc::F_WRLCK.try_into().unwrap_or_default(),
        l_whence: 0,
        l_start: 0,
        l_len: 0,
        l_pid: -1,
    };
    // SAFETY: the call writes only to `lock`.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_GETLK, &raw mut lock) };
    result == 0 && i32::from(lock.l_type) != libc::F_UNLCK && lock.l_pid == 0
}
