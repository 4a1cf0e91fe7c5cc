//! Implementations of the subcommands, one file per command.

mod analyses;
mod apps;
pub mod cluster;
pub mod files;
pub mod history;
pub mod jobs;
pub mod notifications;
pub mod projects;
pub mod scheduling;
pub mod sessions;
pub mod users;

pub mod admin;
pub mod nodes;

pub mod context;

pub mod about;
pub(crate) mod python;

use crate::args::Command;
use crate::error::CliError;
use crate::session::Session;

/// Runs one of Slurm's commands, whose package builds on this one.
pub trait Slurm: AsyncFnOnce(&Session, &[String]) -> Result<u8, CliError> {}

impl<T: AsyncFnOnce(&Session, &[String]) -> Result<u8, CliError>> Slurm for T {}

/// Runs a command and returns the exit code.
///
/// # Errors
/// Returns the error of the command.
pub async fn run(session: &Session, command: Command, slurm: impl Slurm) -> Result<u8, CliError> {
    let result = match command {
        Command::Submit(args) => return Box::pin(jobs::submit::submit(session, args)).await,
        Command::Run(args) => return Box::pin(jobs::submit::run(session, args)).await,
        Command::Slurm(args) => return Box::pin(slurm(session, &args.words)).await,
        Command::Wait(args) => {
            return Box::pin(jobs::submit::wait_and_download(session, &args)).await;
        }
        Command::Watch(args) => return jobs::watch::watch(session, &args).await,
        Command::CanI(args) => return users::can_i::can_i(session, &args).await,
        Command::Cancel(args) => return jobs::cancel::cancel(session, args).await,
        Command::Rerun(args) => return Box::pin(jobs::rerun::rerun(session, args)).await,
        Command::Shell(args) => return Box::pin(sessions::shell::shell(session, args)).await,
        Command::Exec(args) => return Box::pin(sessions::exec::exec(session, &args)).await,
        Command::Attach(args) => return Box::pin(sessions::attach::attach(session, args)).await,
        Command::Analysis(args) => return Box::pin(analyses::run(session, args.action)).await,
        Command::Study(args) => return Box::pin(jobs::study::run(session, args.action)).await,
        Command::Python { file } => return Box::pin(python::run(session, &file)).await,
        Command::Results(args) => files::result_list::run(session, args).await,
        Command::App(args) => Box::pin(apps::run(session, args)).await,
        Command::PortForward(args) => {
            Box::pin(sessions::port_forward::port_forward(session, &args)).await
        }
        Command::Cp(args) => Box::pin(sessions::cp::cp(session, &args)).await,
        Command::Hold(args) => jobs::update::hold(session, &args, true).await,
        Command::Release(args) => jobs::update::hold(session, &args, false).await,
        Command::Update(args) => jobs::update::update(session, &args).await,
        Command::Suspend(args) => {
            jobs::update::control(session, &args, "suspend", "suspending").await
        }
        Command::Resume(args) => jobs::update::control(session, &args, "resume", "resuming").await,
        Command::Requeue(args) => {
            jobs::update::control(session, &args, "requeue", "requeuing").await
        }
        Command::Ps(args) => jobs::ps::ps(session, args).await,
        Command::Show(args) => jobs::show::show(session, &args).await,
        Command::Why(args) => scheduling::why::why(session, &args).await,
        Command::Logs(args) => {
            let client = session.client()?;
            Box::pin(client.with_timeout(files::logs::logs(session, &args))).await
        }
        Command::Files(args) => {
            let client = session.client()?;
            Box::pin(client.with_timeout(files::run(session, args))).await
        }
        Command::Nodes(args) => nodes::nodes(session, &args).await,
        Command::Reservations { name } => {
            scheduling::reservations::run(session, name.as_deref()).await
        }
        Command::Licenses => scheduling::licenses::list(session).await,
        Command::Uploads(args) => files::uploads::run(session, args.action).await,
        Command::Origin { file } => files::origin::run(session, &file),
        Command::Keep(args) => Box::pin(files::keep::run(session, args)).await,
        Command::Share(args) => Box::pin(files::share::run(session, args)).await,
        Command::Volumes => files::volumes::list(session).await,
        Command::Events(args) => notifications::events::events(session, &args).await,
        Command::Projects => projects::list(session).await,
        Command::Project(args) => projects::run(session, args).await,
        Command::Queues => projects::queue::list(session).await,
        Command::Queue(args) => projects::queue::run(session, args).await,
        Command::Quota(args) => projects::quota::quota(session, &args).await,
        Command::Overview => jobs::overview::overview(session).await,
        Command::Top(args) => Box::pin(jobs::top::top(session, args)).await,
        Command::Usage(args) => history::usage::run(session, args).await,
        Command::Fairshare(args) => scheduling::fairshare::fairshare(session, args).await,
        Command::Eff(args) => jobs::eff::efficiency(session, &args).await,
        Command::Admin(args) => return admin::run(session, args).await,
        Command::Login(args) => Box::pin(users::login::login(session, &args)).await,
        Command::Open(args) => users::open::open(session, &args).await,
        Command::Logout => users::login::logout(session).await,
        Command::Whoami => users::account::whoami(session).await,
        Command::Passwd(args) => users::account::passwd(session, &args).await,
        Command::Token(args) => users::token::run(session, args).await,
        Command::Key(args) => users::key::run(session, args.action).await,
        Command::SshConfig(args) => sessions::ssh_config::run(session, &args).await,
        Command::SshProxy(args) => sessions::ssh_proxy::run(session, &args).await,
        Command::Secret(args) => users::secret::run(session, args.action).await,
        Command::Template(args) => jobs::template::run(session, args.action).await,
        Command::Schedule(args) => Box::pin(jobs::schedule::run(session, args.action)).await,
        Command::Images(args) => Box::pin(nodes::images::run(session, args.action)).await,
        Command::Context(args) => context::context(session, args),
        Command::Config(args) => context::config(session, &args),
        Command::Simulate(args) => Box::pin(scheduling::simulate::simulate(session, &args)).await,
        Command::Completions { shell } => about::completions(shell),
        Command::Man { dir } => about::man(session, &dir),
        Command::Version => about::version(session).await,
    };
    result.map(|()| 0)
}
