//! Tests of the REST API on an in-memory head that runs the real state machine.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "tests")]

mod diagnosis;
mod previews;
mod sizing;
mod support;
mod workload;

mod access;
mod arrays_and_dependencies;
mod credentials;
mod default_memory;
mod denial_of_service;
mod events;
mod files;
mod fuzz;
mod health;
mod hidden_jobs;
mod history;
mod identity_providers;
mod images;
mod invalid_requests;
mod job_list;
mod job_updates;
mod jobs;
mod login;
mod logs;
mod metrics;
mod multi_tenancy;
mod notifications;
mod openapi;
mod outages;
mod overview;
mod permissions;
mod priority;
mod projects;
mod results;
mod routes;
mod scheduler_admin;
mod schedules;
mod server;
mod templates;
mod top;
mod uploads;
mod why;
