//! `goshim`, PID 1 of every attempt: what it does without `goagent`, and what a job can do to it.

mod attacks;
mod task_limits;
mod without_agent;
