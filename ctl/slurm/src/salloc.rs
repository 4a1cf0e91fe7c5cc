//! `salloc`: runs a shell or a program on the first node of a new job, as Slurm does with
//! `use_interactive_step`.

use api_types::jobs::JobRef;

use super::context::Context;
use super::job::{self, Draft};
use super::options::Options;
use super::srun;
use ctl::commands::jobs::{outcome, submit};
use ctl::commands::sessions::enter::until_started;
use ctl::commands::sessions::shell;
use ctl::error::CliError;
use ctl::output::print_stderr;
use ctl::session::Session;
use ctl::terminal::Signals;

/// The script of `--no-shell`.
const IDLE_SCRIPT: &str = "#!/bin/sh\nwhile sleep 86400; do :; done\n";

pub(super) async fn run(session: &Session, options: Options) -> Result<u8, CliError> {
    let context = &Context::connect(session).await?;
    let program = options
        .args
        .first()
        .and_then(|path| path.rsplit('/').next());
    let mut draft = Draft::new(
        context,
        &options,
        ("salloc", program.unwrap_or("interactive")),
    )
    .await?;
    let (environment, is_idle) = (&session.environment, options.has("no-shell"));
    if is_idle && program.is_some() {
        return Err(CliError::usage("--no-shell runs no program").hint("omit one of the two"));
    } else if is_idle {
        draft.request.script = Some(IDLE_SCRIPT.into());
    } else if program.is_some() {
        draft.request.script = Some(srun::SCRIPT.into());
        draft.request.args.clone_from(&options.args);
    }
    if !is_idle && (program.is_none() || environment.stdin_tty && environment.stdout_tty) {
        shell::add_terminal(session, &mut draft.request, None);
    }
    let request = draft.finish().await?;
    if options.has("test-only") {
        return job::check(context, request).await;
    }
    let announce = |state: &str, id: JobRef| {
        if !options.has("quiet") {
            print_stderr(&format!("salloc: {state} job allocation {id}"));
        }
    };
    if !is_idle {
        return Box::pin(srun::run_job(context, request, "salloc", |id| {
            announce("Pending", id)
        }))
        .await;
    }
    let task = request.program_task();
    let mut signals = Signals::new()?;
    let id = job::submit(context, request).await?;
    let job = tokio::select! {
        job = until_started(context.client, JobRef { task, ..id }) => job?,
        _ = signals.next() => return Err(submit::cancel(context.client, id).await),
    };
    if job.state.is_finished() {
        return Err(CliError::failed(outcome::describe(&job)));
    }
    announce("Granted", id);
    Ok(0)
}
