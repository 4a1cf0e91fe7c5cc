//! Integration tests on a real kernel: as root, with other users, links, mounts and races. Each
//! test has its own mount namespace and file system, so nothing is left behind.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests"
)]

mod escapes;

mod archives;
mod chown;
mod copies;
mod credentials;
mod file_types;
mod fixture;
mod mounts;
mod partial_files;
mod processes;
mod races;
mod removal;
mod user_dirs;
mod writing;
