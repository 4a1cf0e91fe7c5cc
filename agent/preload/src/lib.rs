//! The library in `LD_PRELOAD` of a gang. It passes the start of a launcher to `goshim` (ADR 55).
//!
//! It must load with any C library, so it names none and uses only symbols that all of them have.
#![no_std]
#![allow(unsafe_code, reason = "it runs inside programs of other languages")]

#[path = "../../shim/src/launcher.rs"]
pub mod launcher;

use core::ffi::{CStr, c_char, c_int, c_long, c_void};
use core::ptr::null;
use core::slice::from_raw_parts_mut;

/// An array of C strings that ends with a null pointer.
type Strings = *const *const c_char;

/// The most that Linux accepts as the arguments of a program.
const COMMAND_LINE_BYTES_MAX: usize = 6 << 20;
/// The name of a launcher is within this many bytes of its command line.
const NAME_BYTES_MAX: usize = 4096;
/// A program with more variables gets them unchanged.
const VARIABLES_MAX: usize = 2048;
const AT_EXECFN: usize = 31;
/// More than Linux has in an auxiliary vector.
const AUXILIARY_ENTRIES_MAX: usize = 64;
#[cfg(target_arch = "x86_64")]
const SYS_EXECVE: c_long = 59;
#[cfg(any(target_arch = "aarch64", target_arch = "riscv64"))]
const SYS_EXECVE: c_long = 221;
#[cfg(any(target_arch = "powerpc64", target_arch = "s390x"))]
const SYS_EXECVE: c_long = 11;

unsafe extern "C" {
    static environ: Strings;
    fn open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn read(file: c_int, buffer: *mut c_void, length: usize) -> isize;
    fn close(file: c_int) -> c_int;
    fn syscall(number: c_long, ...) -> c_long;
    fn execvpe(file: *const c_char, argv: Strings, env: Strings) -> c_int;
    fn calloc(count: usize, size: usize) -> *mut u8;
}

#[used]
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: unsafe extern "C" fn() = pass_on_launcher;

/// Runs before `main`. If the program is a launcher, `goshim` starts it again without this library.
unsafe extern "C" fn pass_on_launcher() {
    if launcher::find(command_line(&mut [0; NAME_BYTES_MAX])).is_none() {
        return;
    }
    // SAFETY: the program has not begun, and each word in the buffer is followed by a zero.
    unsafe {
        let Some(dir) = directory(environ) else {
            return;
        };
        let (mut shim, size) = ([0; NAME_BYTES_MAX], COMMAND_LINE_BYTES_MAX);
        let (buffer, argv) = (calloc(size, 1), calloc(size / 8, 8));
        if buffer.is_null() || argv.is_null() {
            return;
        }
        fill(&mut shim, dir.iter().chain(b"/goshim").copied());
        let Some(program) = executed_path() else {
            return;
        };
        let own = [shim.as_ptr(), c"launcher".as_ptr().cast(), program];
        let words = command_line(from_raw_parts_mut(buffer, size)).map(<[u8]>::as_ptr);
        let argv = from_raw_parts_mut(argv.cast(), size / 8);
        fill(argv, own.into_iter().chain(words));
        syscall(SYS_EXECVE, shim.as_ptr(), argv.as_ptr(), environ);
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn execve(path: *const c_char, argv: Strings, env: Strings) -> c_int {
    unsafe { keep_library(env, |env| syscall(SYS_EXECVE, path, argv, env)) };
    -1
}

/// That of the C library, which `env` uses, does not call the function above.
#[unsafe(no_mangle)]
unsafe extern "C" fn execvp(file: *const c_char, argv: Strings) -> c_int {
    unsafe { keep_library(environ, |env| execvpe(file, argv, env)) }
}

/// Adds this library again if a script has replaced `LD_PRELOAD`. It may run after `vfork` or in a
/// signal handler, so it does not allocate.
unsafe fn keep_library<T>(env: Strings, execute: impl Fn(Strings) -> T) -> T {
    const NAME: &[u8] = b"LD_PRELOAD=";
    // SAFETY: the caller passes what `execve` requires.
    let (list, dir, all) = unsafe { (value(env, NAME), directory(env), entries(env)) };
    let Some(dir) = dir else { return execute(env) };
    let (mut own, mut pointers) = ([0; NAME_BYTES_MAX], [null(); VARIABLES_MAX]);
    let list = launcher::with_library(list.unwrap_or_default(), dir);
    let has_room = fill(&mut own, NAME.iter().copied().chain(list));
    let others = all.filter(|entry| !entry.starts_with(NAME));
    let all = others.chain([&own[..]]).map(|entry| entry.as_ptr().cast());
    let has_room = has_room && fill(&mut pointers, all);
    execute(if has_room { pointers.as_ptr() } else { env })
}

/// True if the last element, which ends a string or an array, is left.
fn fill<T>(buffer: &mut [T], items: impl Iterator<Item = T>) -> bool {
    let slots = buffer.iter_mut().zip(items);
    slots.map(|(slot, item)| *slot = item).count() < buffer.len()
}

/// Without this, a program that GCC has built with `-fsanitize=address` refuses to start.
#[unsafe(no_mangle)]
extern "C" fn __asan_default_options() -> *const c_char {
    c"verify_asan_link_order=0".as_ptr()
}

/// The words that fit into the buffer. Only glibc would pass them to a constructor.
fn command_line(buffer: &mut [u8]) -> impl Iterator<Item = &[u8]> {
    let words = read_file(c"/proc/self/cmdline", buffer).split_inclusive(|byte| *byte == 0);
    words.filter_map(|word| word.strip_suffix(b"\0"))
}

/// The path that was passed to `execve`. glibc has `getauxval` only since 2.16.
fn executed_path() -> Option<*const u8> {
    const WORD_BYTES: usize = size_of::<usize>();
    let mut buffer = [0; AUXILIARY_ENTRIES_MAX * 2 * WORD_BYTES];
    let (words, _) = read_file(c"/proc/self/auxv", &mut buffer).as_chunks::<WORD_BYTES>();
    let (entries, _) = words.as_chunks::<2>();
    let [_, value] = entries
        .iter()
        .find(|[kind, _]| usize::from_ne_bytes(*kind) == AT_EXECFN)?;
    Some(core::ptr::with_exposed_provenance(usize::from_ne_bytes(
        *value,
    )))
}

/// As much of a file of `/proc` as fits into the buffer; nothing after an error.
fn read_file<'a>(path: &CStr, buffer: &'a mut [u8]) -> &'a [u8] {
    // SAFETY: `read` writes no more than the length of the buffer.
    let length = unsafe {
        let file = open(path.as_ptr(), 0);
        let length = read(file, buffer.as_mut_ptr().cast(), buffer.len());
        close(file);
        usize::try_from(length).unwrap_or(0)
    };
    &buffer[..length]
}

/// The directory of `goshim` and this library.
unsafe fn directory<'a>(env: Strings) -> Option<&'a [u8]> {
    // A step on a single node has only the second socket.
    let steps = unsafe { value(env, b"GO_STEPS_SOCKET=") };
    let steps = steps.and_then(|path| path.strip_suffix(b"/steps.sock"));
    steps.or_else(|| unsafe { value(env, b"GO_API_SOCKET=")?.strip_suffix(b"/api.sock") })
}

unsafe fn value<'a>(env: Strings, prefix: &[u8]) -> Option<&'a [u8]> {
    unsafe { entries(env).find_map(|entry| entry.strip_prefix(prefix)) }
}

unsafe fn entries<'a>(env: Strings) -> impl Iterator<Item = &'a [u8]> {
    (0..).map_while(move |index| unsafe {
        let entry = *env.add(index).as_ref()?;
        (!entry.is_null()).then(|| CStr::from_ptr(entry).to_bytes())
    })
}

#[cfg(panic = "abort")]
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    unsafe extern "C" {
        safe fn abort() -> !;
    }
    abort()
}
