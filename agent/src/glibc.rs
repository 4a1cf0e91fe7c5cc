//! Keeps `goagent` running on glibc 2.34, as in RHEL 9, when it is built on Debian 12.
#![allow(unsafe_code, reason = "defines a symbol of the C library")]

/// The static C++ library calls this for `std::random_device`. glibc has it only since 2.36.
#[unsafe(no_mangle)]
extern "C" fn arc4random() -> u32 {
    // The function of glibc aborts too.
    getrandom::u32().unwrap_or_else(|_| std::process::abort())
}
