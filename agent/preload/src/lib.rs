//! The library in `LD_PRELOAD` of a gang. It passes the start of a launcher to `goshim` (ADR 55).
//!
//! It must load with any C library, so it names none and uses only symbols that all of them have.
#![no_std]
#![allow(unsafe_code, reason = "it runs inside programs of other languages")]

extern crate alloc;

#[path = "../../shim/src/launcher.rs"]
pub mod launcher;

use alloc::vec::Vec;
use core::alloc::{GlobalAlloc, Layout};
use core::ffi::{CStr, c_char, c_int, c_long, c_ulong};
use core::ptr::null;

/// An array of C strings that ends with a null pointer.
type Strings = *const *const c_char;

/// The most that Linux accepts as the arguments of a program.
const COMMAND_LINE_BYTES_MAX: usize = 6 << 20;
/// The name of a launcher is within this many bytes of its command line.
const NAME_BYTES_MAX: usize = 4096;
const AT_EXECFN: c_ulong = 31;
#[cfg(target_arch = "x86_64")]
const SYS_EXECVE: c_long = 59;
#[cfg(any(target_arch = "aarch64", target_arch = "riscv64"))]
const SYS_EXECVE: c_long = 221;
#[cfg(any(target_arch = "powerpc64", target_arch = "s390x"))]
const SYS_EXECVE: c_long = 11;

unsafe extern "C" {
    static environ: Strings;
    fn open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn read(file: c_int, buffer: *mut u8, length: usize) -> isize;
    fn close(file: c_int) -> c_int;
    fn getauxval(kind: c_ulong) -> *const c_char;
    fn syscall(number: c_long, ...) -> c_long;
    fn malloc(size: usize) -> *mut u8;
    fn free(pointer: *mut u8);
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
        let shim = [dir, b"/goshim\0"].concat();
        let mut buffer = alloc::vec![0; COMMAND_LINE_BYTES_MAX];
        let mut argv = Vec::from([
            shim.as_ptr().cast(),
            c"launcher".as_ptr(),
            getauxval(AT_EXECFN),
        ]);
        argv.extend(command_line(&mut buffer).map(|word| word.as_ptr().cast()));
        argv.push(null());
        syscall(SYS_EXECVE, shim.as_ptr(), argv.as_ptr(), environ);
    }
}

/// Keeps this library for the commands of a shell whose script has replaced `LD_PRELOAD`.
#[unsafe(no_mangle)]
unsafe extern "C" fn execve(path: *const c_char, argv: Strings, env: Strings) -> c_int {
    const NAME: &[u8] = b"LD_PRELOAD=";
    // SAFETY: the caller passes what `execve` requires.
    unsafe {
        // A script may unset it, unless `torchrun --standalone` would then wait for other nodes.
        let list = value(env, NAME).or(value(env, b"PET_NNODES=").and(Some(b"")));
        let list = list.filter(|list| !launcher::libraries(list).any(launcher::is_library));
        if let Some((list, dir)) = list.zip(directory(env)) {
            let own = [NAME, &launcher::with_library(list, dir), b"\0"].concat();
            let others = entries(env).filter(|entry| !entry.starts_with(NAME));
            let env = Vec::from_iter(others.map(<[u8]>::as_ptr).chain([own.as_ptr(), null()]));
            syscall(SYS_EXECVE, path, argv, env.as_ptr());
        } else {
            syscall(SYS_EXECVE, path, argv, env);
        }
    }
    -1
}

/// Without this, a program that GCC has built with `-fsanitize=address` refuses to start.
#[unsafe(no_mangle)]
extern "C" fn __asan_default_options() -> *const c_char {
    c"verify_asan_link_order=0".as_ptr()
}

/// The words that fit into the buffer. Only glibc would pass them to a constructor.
fn command_line(buffer: &mut [u8]) -> impl Iterator<Item = &[u8]> {
    // SAFETY: `read` writes no more than the length of the buffer.
    let length = unsafe {
        let file = open(c"/proc/self/cmdline".as_ptr(), 0);
        let length = read(file, buffer.as_mut_ptr(), buffer.len());
        close(file);
        usize::try_from(length).unwrap_or(0)
    };
    let words = buffer[..length].split_inclusive(|byte| *byte == 0);
    words.filter_map(|word| word.strip_suffix(b"\0"))
}

/// The directory of `goshim` and this library.
unsafe fn directory<'a>(env: Strings) -> Option<&'a [u8]> {
    unsafe { value(env, b"GO_STEPS_SOCKET=")?.strip_suffix(b"/steps.sock") }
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

struct Malloc;

#[global_allocator]
static ALLOCATOR: Malloc = Malloc;

// SAFETY: only bytes and pointers are allocated, for which `malloc` aligns enough.
unsafe impl GlobalAlloc for Malloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { malloc(layout.size()) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, _: Layout) {
        unsafe { free(pointer) }
    }
}

#[cfg(panic = "abort")]
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    unsafe extern "C" {
        safe fn abort() -> !;
    }
    abort()
}
