//! `srun` outside of a job: submit a program, print its output, and return its exit code.

use api_types::jobs::JobRef;
use api_types::jobs::request::JobRequest;
use futures_util::future::try_join_all;

use super::context::Context;
use super::job::{self, Draft};
use super::job_options;
use super::options::{Options, refused};
use super::values;
use ctl::args::interactive::Exec;
use ctl::commands::files::logs;
use ctl::commands::jobs::{outcome, submit, wait};
use ctl::commands::scheduling::pending;
use ctl::commands::sessions::exec;
use ctl::commands::sessions::shell;
use ctl::error::CliError;
use ctl::output::print_stderr;
use ctl::session::Session;
use ctl::terminal::Signals;
use ctl::terminal::detach_keys::DetachKeys;

/// Runs the arguments. Unlike `argv`, a script does not pass through the entry point of the image.
/// It restores the exported functions of bash, which other shells drop.
pub(super) const SCRIPT: &str = r#"#!/bin/sh
_count=0
while eval "_item=\${SLURM_EXPORTED_$_count-}"; [ -n "$_item" ]; do
    set -- "$_item" "$@"
    _count=$((_count + 1))
done
[ $_count = 0 ] || set -- env "$@"
exec "$@"
"#;
/// Options for the `srun` inside the job, which starts the processes.
const FILE_OPTIONS: [&str; 3] = ["input", "output", "error"];
const FLAGS: [&str; 5] = [
    "label",
    "kill-on-bad-exit",
    "overcommit",
    "overlap",
    "unbuffered",
];
/// With `--jobid`, these too.
const STEP_OPTIONS: [&str; 22] = [
    "chdir",
    "cpus-per-task",
    "distribution",
    "error",
    "exclude",
    "export",
    "gpu-bind",
    "gpus",
    "gpus-per-node",
    "gpus-per-task",
    "gres",
    "input",
    "mem",
    "mem-per-cpu",
    "mem-per-gpu",
    "nodelist",
    "nodes",
    "ntasks",
    "ntasks-per-node",
    "open-mode",
    "output",
    "time",
];

pub(super) async fn run(session: &Session, command_line: Options) -> Result<u8, CliError> {
    let mut options = job_options::of_srun_variables(&session.environment)?;
    options.append(command_line);
    let Some(program) = options.args.first() else {
        return Err(CliError::usage("no program given").hint("see srun --help"));
    };
    if let Some(mpi) = options
        .get("mpi")
        .filter(|mpi| !["none", "pmi2"].contains(mpi))
    {
        return Err(refused(
            &format!("--mpi={mpi}"),
            "start programs of Open MPI with mpirun",
        ));
    }
    if options.has("jobid") && options.get("jobid").is_none() {
        return Err(super::options::invalid(
            "jobid",
            "",
            "the ID of a running job",
        ));
    }
    if let Some(job) = options.parsed("jobid", values::target)? {
        return Box::pin(run_step(session, &options, job)).await;
    }
    if has_unread_input(&options) && !options.has("quiet") {
        print_stderr("srun: the standard input does not reach the job: use --input=FILE");
    }
    let context = &Context::connect(session).await?;
    let name = program.rsplit('/').next().unwrap_or(program);
    let mut draft = Draft::new(context, &options, ("srun", name)).await?;
    draft.request.script = Some(SCRIPT.into());
    draft.request.args = [launcher(&mut draft, &options)?, options.args.clone()].concat();
    let mut request = draft.finish().await?;
    if options.has("test-only") {
        return job::check(context, request).await;
    }
    if options.has("pty") {
        shell::add_terminal(session, &mut request, None);
    }
    Box::pin(run_job(context, request, "srun", |_| {})).await
}

/// Submits a job, connects to its terminal or prints its output, and returns its exit code.
pub(super) async fn run_job(
    context: &Context<'_>,
    request: JobRequest,
    command: &str,
    on_submitted: impl FnOnce(JobRef),
) -> Result<u8, CliError> {
    let (session, client) = (context.session, context.client);
    let (task, has_terminal) = (request.program_task(), request.terminal.is_some());
    let ranks = request.nodes.filter(|_| task.is_none());
    let mut signals = Signals::new()?;
    let id = job::submit(context, request).await?;
    on_submitted(id);
    let first = JobRef { task, ..id };
    if has_terminal {
        return Box::pin(shell::enter(session, first, DetachKeys::default(), signals)).await;
    }
    let follow = async {
        let tasks = (0..ranks.unwrap_or(1)).map(|rank| JobRef {
            task: ranks.map(|_| rank).or(task),
            ..id
        });
        try_join_all(tasks.map(|task| logs::follow_both(client, task))).await?;
        wait::until_finished(client, id).await
    };
    let finished = tokio::select! {
        finished = follow => finished?,
        error = pending::explain(session, client, id) => {
            return Err(pending::cancel(client, id, error).await);
        }
        _ = signals.next() => return Err(submit::cancel(client, id).await),
    };
    let exit_code = outcome::exit_code(&finished, 1);
    if exit_code != 0 {
        print_stderr(&format!(
            "{command}: error: {}",
            outcome::describe(&finished)
        ));
    }
    Ok(exit_code)
}

/// `--jobid`: runs the `srun` of that job.
async fn run_step(
    session: &Session,
    options: &Options,
    target: values::Target,
) -> Result<u8, CliError> {
    if let Some((name, _)) =
        options.last_of(&["container-image", "container-mounts", "container-workdir"])
    {
        return Err(refused(
            &format!("--{name} with --jobid"),
            "pass it to salloc or sbatch",
        ));
    }
    let job = ctl::resolve::job(session.client()?, target.job.into()).await?;
    let task = target
        .tasks
        .or_else(|| job.array.filter(|array| array.is_gang).map(|_| "0".into()));
    let id = task.map_or(target.job.to_string(), |task| {
        format!("{}_{task}", target.job)
    });
    let mut argv = vec!["srun".to_owned()];
    argv.extend(job.workdir.map(|dir| format!("--chdir={dir}")));
    argv.extend(
        STEP_OPTIONS
            .iter()
            .filter_map(|name| Some(format!("--{name}={}", options.get(name)?))),
    );
    argv.extend(options.has("pty").then(|| "--pty".into()));
    argv.extend(flags(options).chain(options.args.iter().cloned()));
    let job = notation::parse::selector::parse_single(&id).map_err(CliError::usage)?;
    exec::exec(
        session,
        &Exec {
            interactive: false,
            tty: options.has("pty"),
            no_stdin: false,
            env: Vec::new(),
            job,
            argv,
        },
    )
    .await
}

fn has_unread_input(options: &Options) -> bool {
    let stdin = std::fs::metadata("/dev/stdin").map(|stdin| stdin.file_type());
    #[cfg(unix)]
    let is_pipe = std::os::unix::fs::FileTypeExt::is_fifo;
    #[cfg(not(unix))]
    let is_pipe = |_: &std::fs::FileType| false;
    let has_data = stdin.is_ok_and(|kind| kind.is_file() || is_pipe(&kind));
    has_data && !options.has("input") && !options.has("pty")
}

/// The words before the program: the `srun` of the job starts its processes.
fn launcher(draft: &mut Draft<'_>, options: &Options) -> Result<Vec<String>, CliError> {
    if options.has("pty") {
        return match FILE_OPTIONS
            .iter()
            .chain(&["label"])
            .find(|name| options.has(name))
        {
            Some(name) => Err(refused(
                &format!("--{name} with a terminal"),
                "omit it, and redirect the output of srun",
            )),
            None => Ok(Vec::new()),
        };
    }
    let mut words = vec!["srun".to_owned()];
    for option in FILE_OPTIONS {
        let path = match options.get(option) {
            Some(keyword @ ("all" | "none")) => keyword.into(),
            Some(path) => draft.file(option, path)?,
            None => continue,
        };
        words.push(format!("--{option}={path}"));
    }
    words.extend(flags(options));
    Ok(words)
}

/// The last words before the program.
fn flags(options: &Options) -> impl Iterator<Item = String> {
    let flags = FLAGS
        .into_iter()
        .filter(|flag| options.has(flag) && options.get(flag) != Some("0"));
    flags
        .map(|flag| format!("--{flag}"))
        .chain(options.get("mpi").map(|mpi| format!("--mpi={mpi}")))
        .chain(["--".into()])
}
