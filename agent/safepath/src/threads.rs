//! Threads that each have the credentials of one user, or those of the daemon, for life.
//!
//! A thread waits for more work of its user for a while, and then ends. Work never waits for a
//! thread: if none is idle, a new one starts. So a file server that hangs delays only its own work.

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Duration;

use rustix::process::setpriority_process;

use crate::error::PathError;
use crate::ids::{self, Credentials, current_user};

/// How long a thread waits for more work.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// The newest is last, and is taken first, so that a surplus ends.
static IDLE: Mutex<Vec<Idle>> = Mutex::new(Vec::new());

thread_local! {
    static HAS_LOW_PRIORITY: Cell<bool> = const { Cell::new(false) };
}

/// Gets an error if its thread could not switch to the user.
type Work<'a> = Box<dyn FnOnce(Result<(), PathError>) + Send + 'a>;

struct Order {
    work: Work<'static>,
    /// Is dropped after `work`, also if that never runs.
    unfinished: Sender<()>,
}

struct Idle {
    thread: ThreadId,
    user: Option<Credentials>,
    orders: Sender<Order>,
}

/// Blocks when it is dropped, until all orders with a copy of its sender are.
struct Wait {
    sender: Option<Sender<()>>,
    receiver: Receiver<()>,
}

/// Runs `work` with the file permissions of the user, and no others.
///
/// Blocks until it returns. Files opened inside may be used outside, because permissions are
/// checked when a file is opened. A daemon that does not run as root can only act as its own user.
///
/// # Errors
/// [`PathError::Identity`] if the thread cannot switch to the user; `work` was not called then.
///
/// # Panics
/// If `work` panics.
pub fn as_user<T: Send>(
    ids: &Credentials,
    work: impl FnOnce() -> T + Send,
) -> Result<T, PathError> {
    if ids::is_current_user(ids) {
        return Ok(work());
    }
    let result = run_together(Some(ids), [work]).pop().flatten();
    result.unwrap_or_else(|| Err(ids::switch_error(ids, "cannot start a thread", None)))
}

/// Starts `work` on a thread that does nothing else meanwhile, with the credentials of the caller.
///
/// # Errors
/// If no thread can be started.
pub fn on_own_thread(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let order = Order {
        work: Box::new(|_| work()),
        unfinished: channel().0,
    };
    start(current_user().as_ref(), order)
}

/// Slows this thread down. It cannot undo that, so it ends with its work.
pub(crate) fn lower_priority(niceness: i32) {
    HAS_LOW_PRIORITY.set(true);
    let _ = setpriority_process(None, niceness);
}

/// Runs each function on a thread of its own, and waits for all. The calling thread is one of these
/// if it has the credentials. A result is `None` if no thread could be started for it.
pub(crate) fn run_together<T: Send>(
    user: Option<&Credentials>,
    all: impl IntoIterator<Item = impl FnOnce() -> T + Send>,
) -> Vec<Option<Result<T, PathError>>> {
    let all = Vec::from_iter(all);
    let mut results = Vec::from_iter(all.iter().map(|_| None));
    let works = all.into_iter().zip(&mut results).map(|(work, result)| {
        Box::new(move |switched: Result<(), PathError>| {
            *result = Some(switched.map(|()| catch_unwind(AssertUnwindSafe(work))));
        }) as Work<'_>
    });
    run_borrowing(user, works.collect());
    let unwind = |ended: thread::Result<T>| ended.unwrap_or_else(|panic| resume_unwind(panic));
    let results = results.into_iter();
    results.map(|result| Some(result?.map(unwind))).collect()
}

#[allow(unsafe_code, reason = "the scoped threads of std cannot be reused")]
fn run_borrowing(user: Option<&Credentials>, mut works: Vec<Work<'_>>) {
    let own = works.pop_if(|_| current_user().as_ref() == user);
    let (sender, receiver) = channel();
    let wait = Wait {
        sender: Some(sender),
        receiver,
    };
    for (work, unfinished) in works.into_iter().zip(wait.sender.iter().cycle().cloned()) {
        // SAFETY: only the lifetime changes. The work is consumed or dropped before the sender of
        // its order, and `wait` keeps this function from ending until then, also in a panic.
        let work = unsafe { std::mem::transmute::<Work<'_>, Work<'static>>(work) };
        // The caller finds that the work has not run.
        let _ = start(user, Order { work, unfinished });
    }
    if let Some(work) = own {
        work(Ok(()));
    }
}

fn start(user: Option<&Credentials>, order: Order) -> io::Result<()> {
    let parent = current_user();
    // A thread of one user must not reach the threads of another.
    let may_reuse = parent.is_none() || parent.as_ref() == user;
    if may_reuse && let Some(idle) = take_idle(|idle| idle.user.as_ref() == user) {
        let sent = idle.orders.send(order);
        return sent.map_err(|_| io::Error::other("a thread has ended"));
    }
    let user = user.cloned();
    let name = if user.is_some() { "as-user" } else { "files" };
    let thread = thread::Builder::new().name(name.into());
    let started = thread.spawn(move || match ids::assume(user.as_ref(), parent.as_ref()) {
        Ok(()) => serve(user.as_ref(), order),
        // Nobody knows which credentials it has now, so it ends.
        Err(error) => drop(order.run(Err(error))),
    });
    started.map(drop)
}

fn serve(user: Option<&Credentials>, first: Order) {
    let thread = thread::current().id();
    let (sender, orders) = channel();
    let mut next = Some(first);
    while let Some(order) = next {
        let unfinished = order.run(Ok(()));
        if HAS_LOW_PRIORITY.get() {
            return;
        }
        lock_idle().push(Idle {
            thread,
            user: user.cloned(),
            orders: sender.clone(),
        });
        // The next call of the same caller then finds this thread.
        drop(unfinished);
        next = match orders.recv_timeout(IDLE_TIME_MAX) {
            Ok(order) => Some(order),
            Err(_) if take_idle(|idle| idle.thread == thread).is_some() => None,
            // Somebody has just taken it.
            Err(_) => orders.recv().ok(),
        };
    }
}

fn take_idle(is_wanted: impl Fn(&Idle) -> bool) -> Option<Idle> {
    let mut all = lock_idle();
    let position = all.iter().rposition(is_wanted)?;
    Some(all.remove(position))
}

fn lock_idle() -> MutexGuard<'static, Vec<Idle>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Order {
    fn run(self, switched: Result<(), PathError>) -> Sender<()> {
        (self.work)(switched);
        self.unfinished
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.sender = None;
        // Nothing is ever sent, so this returns when the last sender is gone.
        let _ = self.receiver.recv();
    }
}
