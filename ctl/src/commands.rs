//! Implementations of the subcommands, one file per command.

pub mod outcome;
pub mod pending;
pub mod submit;

pub mod cancel;
pub mod eff;
pub mod files;
pub mod logs;
pub mod ps;
pub mod rerun;
pub mod show;
pub mod update;
pub mod wait;
pub mod watch;
pub mod why;

pub mod attach;
pub mod cp;
pub mod exec;
pub mod port_forward;
pub mod shell;

pub mod admin;
mod enter;
pub mod events;
pub mod licenses;
pub mod nodes;
pub mod overview;
pub mod reservations;
pub mod top;
pub mod volumes;

pub mod access_list;
pub mod fairshare;
pub mod project;
pub mod queue;
pub mod quota;
pub mod usage;

pub mod account;
pub mod can_i;
pub mod context;
pub mod key;
pub mod login;
pub mod open;
pub mod results;
pub mod secret;
pub mod ssh_config;
pub mod ssh_proxy;
pub mod template;
pub mod token;

pub mod about;
pub mod simulate;
pub mod slurm;

use crate::args::Command;
use crate::error::CliError;
use crate::session::Session;

/// Runs a command and returns the exit code.
///
/// # Errors
/// Returns the error of the command.
pub async fn run(session: &Session, command: Command) -> Result<u8, CliError> {
    let result = match command {
        Command::Submit(args) => return Box::pin(submit::submit(session, args)).await,
        Command::Run(args) => return Box::pin(submit::run(session, args)).await,
        Command::Slurm(args) => return Box::pin(slurm::run(session, &args.words)).await,
        Command::Wait(args) => return wait::wait(session, &args).await,
        Command::Watch(args) => return watch::watch(session, &args).await,
        Command::CanI(args) => return can_i::can_i(session, &args).await,
        Command::Cancel(args) => return cancel::cancel(session, args).await,
        Command::Rerun(args) => return Box::pin(rerun::rerun(session, args)).await,
        Command::Shell(args) => return Box::pin(shell::shell(session, args)).await,
        Command::Exec(args) => return Box::pin(exec::exec(session, &args)).await,
        Command::Attach(args) => return Box::pin(attach::attach(session, args)).await,
        Command::PortForward(args) => Box::pin(port_forward::port_forward(session, &args)).await,
        Command::Cp(args) => Box::pin(cp::cp(session, &args)).await,
        Command::Hold(args) => update::hold(session, &args, true).await,
        Command::Release(args) => update::hold(session, &args, false).await,
        Command::Update(args) => update::update(session, &args).await,
        Command::Suspend(args) => update::control(session, &args, "suspend", "suspending").await,
        Command::Resume(args) => update::control(session, &args, "resume", "resuming").await,
        Command::Requeue(args) => update::control(session, &args, "requeue", "requeuing").await,
        Command::Ps(args) => ps::ps(session, args).await,
        Command::Show(args) => show::show(session, &args).await,
        Command::Why(args) => why::why(session, &args).await,
        Command::Logs(args) => {
            let client = session.client()?;
            Box::pin(client.with_timeout(logs::logs(session, &args))).await
        }
        Command::Files(args) => {
            let client = session.client()?;
            Box::pin(client.with_timeout(files::run(session, args))).await
        }
        Command::Nodes(args) => nodes::nodes(session, &args).await,
        Command::Reservations { name } => reservations::run(session, name.as_deref()).await,
        Command::Licenses => licenses::list(session).await,
        Command::Volumes => volumes::list(session).await,
        Command::Events(args) => events::events(session, &args).await,
        Command::Projects => project::list(session).await,
        Command::Project(args) => project::run(session, args).await,
        Command::Queues => queue::list(session).await,
        Command::Queue(args) => queue::run(session, args).await,
        Command::Quota(args) => quota::quota(session, &args).await,
        Command::Overview => overview::overview(session).await,
        Command::Top(args) => Box::pin(top::top(session, args)).await,
        Command::Usage(args) => usage::run(session, args).await,
        Command::Fairshare(args) => fairshare::fairshare(session, args).await,
        Command::Eff(args) => eff::efficiency(session, &args).await,
        Command::Admin(args) => return admin::run(session, args).await,
        Command::Login(args) => Box::pin(login::login(session, &args)).await,
        Command::Open(args) => open::open(session, &args).await,
        Command::Logout => login::logout(session).await,
        Command::Whoami => account::whoami(session).await,
        Command::Passwd(args) => account::passwd(session, &args).await,
        Command::Token(args) => token::run(session, args).await,
        Command::Key(args) => key::run(session, args.action).await,
        Command::SshConfig(args) => ssh_config::run(session, &args).await,
        Command::SshProxy(args) => ssh_proxy::run(session, &args).await,
        Command::Secret(args) => secret::run(session, args.action).await,
        Command::Template(args) => template::run(session, args.action).await,
        Command::Context(args) => context::context(session, args),
        Command::Config(args) => context::config(session, &args),
        Command::Simulate(args) => Box::pin(simulate::simulate(session, &args)).await,
        Command::Completions { shell } => about::completions(shell),
        Command::Man { dir } => about::man(session, &dir),
        Command::Version => about::version(session).await,
    };
    result.map(|()| 0)
}
