//! Integration tests of the worker. Only `docker_volumes` needs a container engine.
#![allow(clippy::unwrap_used, reason = "tests")]

mod docker_volumes;
mod fixture;
mod invalid_assignments;
mod ownership;
mod runner;
mod storage;
