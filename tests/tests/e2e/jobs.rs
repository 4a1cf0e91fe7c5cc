//! End-to-end tests of jobs: how they finish, what they write, and what stops them. The same cases
//! run on a Docker engine and on the `process` runtime.

mod arrays;
mod control;
mod dependencies;
mod docker;
mod exit_codes;
mod gangs;
mod gpus;
mod image_cache;
mod output;
mod podman;
mod ports_and_disk;
mod priority;
mod registries;
mod retries;
mod scheduling;
mod secret_leaks;
pub(crate) mod secrets;
mod shim;
mod staging;
mod steps;
mod usage;
