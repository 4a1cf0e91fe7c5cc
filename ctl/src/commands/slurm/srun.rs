//! `srun` outside of a job: submit a program, print its output, and return its exit code.

use api_types::jobs::JobRef;
use futures_util::future::try_join_all;

use super::context::Context;
use super::job::{self, Draft};
use super::job_options;
use super::options::{Options, refused};
use crate::commands::files::logs;
use crate::commands::jobs::{outcome, submit, wait};
use crate::commands::scheduling::pending;
use crate::commands::sessions::shell;
use crate::error::CliError;
use crate::output::print_stderr;
use crate::session::Session;
use crate::terminal::Signals;
use crate::terminal::detach_keys::DetachKeys;

/// Runs the arguments. Unlike `argv`, a script does not pass through the entry point of the image.
const SCRIPT: &str = "#!/bin/sh\nexec \"$@\"\n";
/// Options for the `srun` inside the job, which starts the processes.
const FILE_OPTIONS: [&str; 3] = ["input", "output", "error"];
const FLAGS: [&str; 2] = ["label", "kill-on-bad-exit"];
/// Each node has two streams of output, and a user may have 256 open.
const NODES_MAX: u32 = 100;

pub(super) async fn run(session: &Session, command_line: Options) -> Result<u8, CliError> {
    let mut options = job_options::of_srun_variables(&session.environment)?;
    options.append(command_line);
    let Some(program) = options.args.first() else {
        return Err(CliError::usage("no program given").hint("see srun --help"));
    };
    if options.get("mpi").is_some_and(|mpi| mpi != "none") {
        return Err(refused("--mpi", "start MPI programs with mpiexec"));
    }
    if has_unread_input(&options) && !options.has("quiet") {
        print_stderr("srun: the standard input does not reach the job: use --input=FILE");
    }
    let context = &Context::connect(session).await?;
    let name = program.rsplit('/').next().unwrap_or(program);
    let mut draft = Draft::new(context, &options, ("srun", name)).await?;
    draft.request.script = Some(SCRIPT.into());
    draft.request.args = [launcher(&mut draft, &options)?, options.args.clone()].concat();
    let mut request = draft.finish()?;
    if options.has("test-only") {
        return job::check(context, request).await;
    }
    if options.has("pty") {
        shell::add_terminal(session, &mut request, None);
    }
    let (nodes, mut signals) = (request.nodes, Signals::new()?);
    let id = job::submit(context, request).await?;
    if options.has("pty") {
        return Box::pin(shell::enter(session, id, DetachKeys::default(), signals)).await;
    }
    let client = context.client;
    let follow = async {
        let tasks = (0..nodes.unwrap_or(1)).map(|rank| JobRef {
            task: nodes.map(|_| rank),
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
        print_stderr(&format!("srun: error: {}", outcome::describe(&finished)));
    }
    Ok(exit_code)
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

/// The words before the program. On one node, the `srun` of the job starts its processes.
fn launcher(draft: &mut Draft<'_>, options: &Options) -> Result<Vec<String>, CliError> {
    let (nodes, tasks) = (draft.resources.nodes, draft.resources.tasks);
    if nodes > 1 || options.has("pty") {
        let is_given = |name: &&&str| options.has(name);
        let other = FILE_OPTIONS.iter().chain(&["label", "pty"]).find(is_given);
        return match other {
            Some(&"pty") if nodes == 1 => Ok(Vec::new()),
            Some(name) => {
                let what = format!("--{name} with a terminal or on several nodes");
                Err(refused(&what, "omit it, and redirect the output of srun"))
            }
            None if tasks != nodes || nodes > NODES_MAX => {
                let what = format!("srun with {tasks} tasks on {nodes} nodes");
                let remedy = format!("run one task on each of at most {NODES_MAX} nodes");
                Err(refused(&what, &format!("{remedy}, or use goctl submit -N")))
            }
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
    let is_set = |flag: &&str| options.has(flag) && options.get(flag) != Some("0");
    words.extend(FLAGS.into_iter().filter(is_set).map(|it| format!("--{it}")));
    words.push("--".into());
    Ok(words)
}
