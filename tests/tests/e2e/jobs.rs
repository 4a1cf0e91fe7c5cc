//! End-to-end tests of jobs: how they finish, what they write, and what stops them. The same cases
//! run on a Docker engine and on the `process` runtime.

mod arrays;
mod control;
mod dependencies;
mod docker;
mod exit_codes;
mod gpus;
mod output;
mod ports_and_disk;
mod registries;
mod retries;
mod secret_leaks;
mod secrets;
mod staging;
