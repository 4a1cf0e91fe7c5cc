//! The command `goagent`: the node daemon, and the commands that create and check a node.

mod create;
mod glibc;

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use agent::config::{self, Config};
use agent::identity::DataDir;
use agent::systemd::{self, Notifier};
use agent::{AgentError, check, daemon, dev, package, recovery, telemetry};
use anyhow::Context;
use clap::{CommandFactory, Parser, Subcommand};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use runtime::kernel;

/// Timeout for running tasks when the process restarts itself.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// How a command ended without an error.
enum ExitReason {
    With(ExitCode),
    /// Execute the program again: disk space or a container engine has become available, or the
    /// head was fenced.
    Restart,
}

/// Blocking threads take turns, and each keeps a heap. With tokio's 10 s, a few calls per second
/// would keep all threads of the largest burst.
const IDLE_THREAD_TIMEOUT: Duration = Duration::from_millis(100);
/// Those of a volume that hangs stay occupied, and no other call may wait for them. So this lies
/// far above what the limits of attempts and of requests allow.
const BLOCKING_THREADS_MAX: usize = 32_768;

/// mimalloc is faster than the C library's allocator for the many small allocations of a head. Huge
/// pages stay off: they would double the memory of an idle head.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Node daemon of GO-Docker: runs jobs in containers; heads also replicate the cluster's state.
#[derive(Parser)]
#[command(name = "goagent", version, propagate_version = true)]
struct Cli {
    /// Configuration file
    #[arg(
        long,
        short,
        global = true,
        env = "GODOCKER_CONFIG",
        value_name = "FILE"
    )]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a cluster with this node as its first head
    Init(create::InitArgs),
    /// Join a cluster with a token from `goctl admin join-token create`
    Join(create::JoinArgs),
    /// Run the node: jobs, and on heads Raft and the REST API
    Run {
        /// Write this file once the node is ready
        #[arg(long, value_name = "FILE")]
        ready_file: Option<PathBuf>,
    },
    /// Run a whole cluster on this machine, for development and tests
    Dev(dev::DevArgs),
    /// Check whether this host meets the requirements, with a hint for each failure
    Check,
    /// Initialize the directory `storage.shared_dir` as this cluster's storage: once, on one node
    InitStorage,
    /// After most heads are lost: make this stopped head the only one
    Recover(recovery::RecoverArgs),
    /// Make this machine the only head of the cluster in a backup
    Restore(recovery::RestoreArgs),
    /// Write kept results as plain files, from a backup or the bucket; needs no running head
    Extract(agent::extract::ExtractArgs),
    /// After a recovery: tell this node the new address of a head
    Reconnect {
        /// The head's address for other nodes
        #[arg(value_name = "HOST:PORT")]
        head: String,
    },
    /// Commands for the scripts of the packages
    #[command(subcommand, hide = true)]
    Package(package::PackageCommand),
}

fn main() -> ExitCode {
    // SAFETY: no thread has been started.
    #[allow(unsafe_code, reason = "changes the environment")]
    let notifier = unsafe { Notifier::take_from_environment() };
    let cli = Cli::parse();
    // After a restart through /proc/self/exe the process would be called `exe`.
    let _ = nix::sys::prctl::set_name(c"goagent");
    match serve(cli, notifier.as_ref()) {
        Ok(code) => code,
        Err(error) => {
            #[allow(clippy::print_stderr, reason = "final error of a command line tool")]
            {
                eprintln!("goagent: {error:#}");
            }
            // Exits without joining threads: one may be blocked on a failed disk.
            kernel::exit(1)
        }
    }
}

fn serve(cli: Cli, notifier: Option<&Notifier>) -> anyhow::Result<ExitCode> {
    if matches!(cli.command, Command::Dev(_)) {
        let inherited = std::env::var_os("GODOCKER_CONFIG").map(PathBuf::from);
        dev::DevArgs::reject_config(cli.config.as_deref(), inherited.as_deref())?;
    }
    let required = cli.config.is_some();
    let has_service = || !required && systemd::has_service();
    let path = cli
        .config
        .unwrap_or_else(|| PathBuf::from(config::DEFAULT_PATH));
    let variables = std::env::vars().filter(|(name, _)| name != "GODOCKER_CONFIG");
    let config = Config::read(&path, required, variables)?;
    // The HTTP clients of heads read these.
    for (name, value) in config.proxy.variables(&[]) {
        // SAFETY: no thread has been started.
        #[allow(unsafe_code, reason = "changes the environment")]
        unsafe {
            std::env::set_var(name, value);
        }
    }
    telemetry::start(&config.log);
    transport::tls::install_crypto();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_keep_alive(IDLE_THREAD_TIMEOUT)
        .build()?;
    let result = runtime.block_on(async {
        let code = match cli.command {
            Command::Init(args) => create::init(&config, args, has_service()).await,
            Command::Join(args) => create::join(&config, args, has_service()).await,
            Command::Run { ready_file } => return run(config, ready_file, notifier).await,
            Command::Dev(args) => dev::run(args, stop_signal()?)
                .await
                .map(|()| ExitCode::SUCCESS),
            Command::Package(command) => package::run(command, &config, Cli::command()).await,
            Command::Check => check_host(&config).await,
            Command::InitStorage => init_storage(&config),
            Command::Recover(args) => print(Box::pin(recovery::recover(&config, &args)).await),
            Command::Restore(args) => print(Box::pin(recovery::restore(&config, &args)).await),
            Command::Extract(args) => print(Box::pin(agent::extract::run(&config, &args)).await),
            Command::Reconnect { head } => print(recovery::reconnect(&config, head).await),
        };
        code.map(ExitReason::With)
    });
    match result {
        Ok(ExitReason::With(code)) => Ok(code),
        Err(error) => {
            runtime.shutdown_background();
            Err(error)
        }
        Ok(ExitReason::Restart) => {
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            // Not the path: the file may have been replaced by another release.
            let mut command = std::process::Command::new("/proc/self/exe");
            if let Some(notifier) = notifier {
                notifier.pass_to(&mut command);
            }
            // Returns only on failure.
            Err(command.args(std::env::args_os().skip(1)).exec()).context("restart goagent")
        }
    }
}

async fn run(
    config: Config,
    ready_file: Option<PathBuf>,
    notifier: Option<&Notifier>,
) -> anyhow::Result<ExitReason> {
    agent::allocator::trim_periodically().context("start the thread that trims memory")?;
    // Each slot keeps files open. Outside of its service, the soft limit is often 1,024.
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let ready = move || {
        if let Some(path) = ready_file
            && let Err(error) = std::fs::write(&path, "ready\n")
        {
            tracing::warn!(%error, path = %path.display(), "cannot write the ready file");
        }
    };
    let signal = stop_signal()?;
    let stop = async move {
        signal.await;
        if let Some(notifier) = notifier {
            notifier.send("STOPPING=1\nSTATUS=stopping");
        }
    };
    match daemon::run(config, notifier.cloned(), ready, stop).await {
        Ok(()) => Ok(ExitReason::With(ExitCode::SUCCESS)),
        Err(AgentError::DiskFull { .. } | AgentError::Detected(_)) => Ok(ExitReason::Restart),
        Err(AgentError::Raft(raft::RaftError::Fenced(_))) => Ok(ExitReason::Restart),
        Err(error) => Err(error.into()),
    }
}

#[allow(clippy::print_stdout, reason = "output of the command")]
fn print(text: anyhow::Result<String>) -> anyhow::Result<ExitCode> {
    print!("{}", text?);
    Ok(ExitCode::SUCCESS)
}

/// Resolves at SIGTERM or SIGINT.
fn stop_signal() -> anyhow::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut term = signal(SignalKind::terminate()).context("install the SIGTERM handler")?;
    let mut int = signal(SignalKind::interrupt()).context("install the SIGINT handler")?;
    Ok(async move {
        tokio::select! {
            _ = term.recv() => {}
            _ = int.recv() => {}
        }
    })
}

#[allow(clippy::print_stdout, reason = "output of the command")]
fn init_storage(config: &Config) -> anyhow::Result<ExitCode> {
    let root = config.storage.shared_dir();
    let root = root.context("storage.shared_dir is empty: set the directory in goagent.toml")?;
    let cluster = DataDir(config.node.data_dir.clone()).cluster()?;
    let created = worker::init_shared(&root, cluster)?;
    let since = if created { "now" } else { "already" };
    println!(
        "{} is {since} the shared storage of cluster {cluster}.",
        root.display()
    );
    Ok(ExitCode::SUCCESS)
}

#[allow(clippy::print_stdout, reason = "output of the command")]
async fn check_host(config: &Config) -> anyhow::Result<ExitCode> {
    let mut results = check::run(config).await;
    results.extend(check::bucket(config).await);
    let mut text = Vec::new();
    check::print(&results, &mut text)?;
    print!("{}", String::from_utf8_lossy(&text));
    let passed = check::can_serve(&results);
    Ok(if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
