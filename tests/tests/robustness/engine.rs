//! Tests with agents and container engines that crash, hang and fail: private Docker engines, a
//! cluster of real processes, and jobs submitted with `goctl`. No job is lost or runs twice, and
//! engine faults are not blamed on jobs.
//!
//! `KILLS`, `CRASHES`, `ATTEMPTS` and `HANG_SECONDS` in the environment extend the tests.

mod agent_crash;
mod crash;
mod exit_status;
mod fixture;
mod hang;
mod name_conflict;
mod start_failure;
