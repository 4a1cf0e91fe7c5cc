//! Converts the directory, streams, mounts and init steps of jobs.

use std::mem;
use std::sync::Arc;

use api_types::jobs::request::JobRequest;
use api_types::jobs::step as api;
use model::jobs::execution::{Execution, ProcessPaths, Step, StepResult, WorkMount};
use model::jobs::image;
use model::limits;

use super::time;

const _: () = assert!(api::INIT_STEPS_MAX == limits::INIT_STEPS_MAX);

/// Takes these options out of a request.
pub(super) fn take(request: &mut JobRequest) -> Option<Arc<Execution>> {
    let mounts = mem::take(&mut request.mounts).into_iter();
    let steps = mem::take(&mut request.init_steps).into_iter();
    let execution = Execution {
        paths: ProcessPaths {
            workdir: request.workdir.take(),
            stdin: request.stdin.take(),
            stdout: request.stdout.take(),
            stderr: request.stderr.take(),
        },
        append_output: request.append_output,
        mounts: mounts
            .map(|api::WorkMount { path, target }| WorkMount { path, target })
            .collect(),
        init_steps: steps.map(step_from_api).collect(),
        ..Execution::default()
    };
    (execution != *Execution::DEFAULT).then(|| Arc::new(execution))
}

/// Sets these options in a request.
pub(super) fn with_request(request: JobRequest, execution: &Execution) -> JobRequest {
    let Execution {
        paths,
        append_output,
        mounts,
        init_steps,
        shared_streams: _,
    } = execution.clone();
    let mount = |WorkMount { path, target }| api::WorkMount { path, target };
    JobRequest {
        workdir: paths.workdir,
        stdin: paths.stdin,
        stdout: paths.stdout,
        stderr: paths.stderr,
        append_output,
        mounts: mounts.into_iter().map(mount).collect(),
        init_steps: init_steps.into_iter().map(step).collect(),
        ..request
    }
}

/// Converts the results of init steps.
pub(super) fn step_results(results: &[StepResult]) -> Vec<api::StepResult> {
    let convert = |result: &StepResult| api::StepResult {
        started_at: time(result.started_at),
        finished_at: time(result.finished_at),
        exit_code: result.exit_code,
        stdout_end: result.stdout_end.0,
        stderr_end: result.stderr_end.0,
    };
    results.iter().map(convert).collect()
}

fn step_from_api(step: api::Step) -> Step {
    Step {
        image: step.image,
        argv: step.argv,
        entrypoint: step.entrypoint,
        env: step.env.into_iter().collect(),
        paths: ProcessPaths {
            workdir: step.workdir,
            stdin: step.stdin,
            stdout: step.stdout,
            stderr: step.stderr,
        },
        ignore_error: step.ignore_error,
    }
}

fn step(step: Step) -> api::Step {
    api::Step {
        image: step.image.as_deref().map(image::familiar),
        argv: step.argv,
        entrypoint: step.entrypoint,
        env: step.env.into_iter().collect(),
        workdir: step.paths.workdir,
        stdin: step.paths.stdin,
        stdout: step.paths.stdout,
        stderr: step.paths.stderr,
        ignore_error: step.ignore_error,
    }
}
