//! Tests of the Docker runtime with a real engine.
//!
//! The engine is `GODOCKER_TEST_DOCKER` (`unix:///path`), otherwise the one that
//! `packaging/docker.sh` finds or starts. Without an engine the tests fail; they are never skipped.

#![allow(clippy::unwrap_used, reason = "tests")]

mod built_image;
mod engine;
mod exits;
mod fencing;
mod fixture;
mod hostile_images;
mod image_shapes;
mod images;
mod isolation;
mod output;
mod probe;
mod program;
mod requests;
mod warm_isolation;
