//! The commands `goagent init` and `goagent join`. Where the package is installed, they also check
//! the host first, and start the service.
#![allow(clippy::print_stdout, reason = "output of the commands")]

use std::iter::repeat_n;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use agent::bootstrap::{self, InitialToken, PolicyArgs};
use agent::check::{self, CheckStatus};
use agent::config::Config;
use agent::identity::DataDir;
use agent::systemd;
use agent_core::clock;
use anyhow::{Context, ensure};
use clap::Args;
use model::Command;
use model::cluster::policy::Timeouts;
use model::command::{PutUser, SetPassword};
use model::nodes::NodeRole;
use model::unit::Millis;
use model::users::Role;

/// Validity of the join tokens that `init` prints.
const TOKEN_LIFETIME: Millis = Millis::seconds(3_600);
/// Maximum number of those tokens, for heads and for workers.
const HEAD_TOKENS_MAX: i64 = 6;
const WORKER_TOKENS_MAX: i64 = 500;
const SETUP_USER: &str = "setup";
/// No person has to remember this password.
const SETUP_PASSWORD_BYTES_MIN: usize = 16;

#[derive(Args)]
pub(crate) struct InitArgs {
    /// Name of the cluster
    #[arg(long, default_value = "godocker")]
    name: String,
    /// Print join commands for this many more heads
    #[arg(long, value_name = "N", default_value_t = 0)]
    #[arg(value_parser = clap::value_parser!(u16).range(..=HEAD_TOKENS_MAX))]
    join_heads: u16,
    /// Print join commands for this many workers
    #[arg(long, value_name = "N", default_value_t = 0)]
    #[arg(value_parser = clap::value_parser!(u16).range(..=WORKER_TOKENS_MAX))]
    join_workers: u16,
    /// Also create the administrator `setup`, for programs, with the password in this file
    #[arg(long, value_name = "FILE")]
    setup_password_file: Option<PathBuf>,
    #[command(flatten)]
    policy: PolicyArgs,
    #[command(flatten)]
    service: ServiceArgs,
    /// Heartbeat interval of the nodes, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Timeouts::default().heartbeat.0)]
    heartbeat_ms: u64,
    /// Time without a heartbeat after which a node gets no new jobs, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Timeouts::default().suspect_after.0)]
    suspect_after_ms: u64,
    /// Time a disconnected node keeps running tasks that may be requeued, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Timeouts::default().lease.0)]
    lease_ms: u64,
    /// Time the leader waits after a lease has expired before it requeues, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = Timeouts::default().lease_margin.0)]
    lease_margin_ms: u64,
}

#[derive(Args)]
pub(crate) struct JoinArgs {
    /// Join token, begins with GOJ1-; - for standard input, where other users do not see it
    token: String,
    #[command(flatten)]
    service: ServiceArgs,
}

#[derive(Args)]
struct ServiceArgs {
    /// Do not run `goagent check` first
    #[arg(long)]
    no_check: bool,
    /// Do not enable and start goagent.service
    #[arg(long)]
    no_start: bool,
}

impl ServiceArgs {
    /// Prints the checks that did not pass, and fails if the host cannot run a node.
    async fn check(&self, config: &Config, has_service: bool) -> anyhow::Result<()> {
        // The caller refuses an existing node, with a better reason.
        let exists = DataDir(config.node.data_dir.clone()).is_initialized();
        if self.no_check || !has_service || exists {
            return Ok(());
        }
        let mut results = check::run(config).await;
        results.retain(|result| result.status != CheckStatus::Ok);
        check::print(&results, &mut std::io::stdout())?;
        ensure!(
            check::can_serve(&results),
            "no node was created: follow the hints above, or use --no-check"
        );
        Ok(())
    }

    fn start(&self, has_service: bool) -> anyhow::Result<()> {
        if !has_service {
            println!("Start the node:  goagent run");
        } else if self.no_start {
            println!("Start the node:  systemctl enable --now goagent");
        } else {
            systemd::start_service()?;
            println!("goagent.service is enabled and running.");
        }
        Ok(())
    }
}

/// `goagent init`. `has_service`: `goagent.service` runs this program with this configuration.
pub(crate) async fn init(
    config: &Config,
    args: InitArgs,
    has_service: bool,
) -> anyhow::Result<ExitCode> {
    args.service.check(config, has_service).await?;
    let timeouts = Timeouts {
        heartbeat: Millis(args.heartbeat_ms),
        suspect_after: Millis(args.suspect_after_ms),
        lease: Millis(args.lease_ms),
        lease_margin: Millis(args.lease_margin_ms),
    };
    let roles = repeat_n(NodeRole::Head, args.join_heads.into())
        .chain(repeat_n(NodeRole::Worker, args.join_workers.into()));
    let tokens: Vec<InitialToken> = roles.map(InitialToken::generate).collect();
    let expires_at = clock::now().plus(TOKEN_LIFETIME);
    let mut commands: Vec<_> = tokens.iter().map(|it| it.command(expires_at)).collect();
    if let Some(file) = &args.setup_password_file {
        commands.extend(create_setup_user(file)?);
    }
    let job_api = args.policy.job_api;
    let created = bootstrap::init(config, args.name, timeouts, job_api, commands).await?;
    let api = bootstrap::node_info(config, NodeRole::Head).api_addr;
    let (admin, fingerprint) = (&created.admin, hex::encode(created.ca));
    println!(
        "Created cluster {} with one head in {}.\n",
        created.cluster,
        config.node.data_dir.display()
    );
    println!("  administrator      {admin}");
    println!(
        "  one-time password  {}   (shown once; the first login asks for a new one)",
        created.password
    );
    println!("  CA sha256          {fingerprint}");
    let mut tokens = tokens.into_iter();
    for (role, count) in [("head", args.join_heads), ("worker", args.join_workers)] {
        if count > 0 {
            println!("\nRun one of these on each new {role}, within an hour:");
        }
        for token in tokens.by_ref().take(count.into()) {
            println!("  goagent join {}", token.encode(config, &created));
        }
    }
    println!("\nLog in:");
    println!("  goctl login https://{api} -u {admin} --ca-sha256 {fingerprint}");
    println!("Add more nodes:");
    println!("  goctl admin join-token create --role worker\n");
    args.service.start(has_service)?;
    Ok(ExitCode::SUCCESS)
}

fn create_setup_user(file: &Path) -> anyhow::Result<[Command; 2]> {
    let text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
    let password = text.lines().next().unwrap_or_default();
    ensure!(
        password.len() >= SETUP_PASSWORD_BYTES_MIN,
        "{}: its first line must be a password of at least {SETUP_PASSWORD_BYTES_MIN} bytes",
        file.display()
    );
    Ok([
        Command::PutUser(PutUser {
            name: SETUP_USER.into(),
            role: Role::Admin,
            ids: None,
            disabled: false,
            home: String::new(),
            mail: String::new(),
        }),
        Command::SetPassword(SetPassword {
            user: SETUP_USER.into(),
            password: api::credentials::hash_password(password)?,
            must_change: false,
            replaces: None,
        }),
    ])
}

/// `goagent join`.
pub(crate) async fn join(
    config: &Config,
    args: JoinArgs,
    has_service: bool,
) -> anyhow::Result<ExitCode> {
    args.service.check(config, has_service).await?;
    let mut token = args.token;
    if token == "-" {
        token = std::io::stdin()
            .lines()
            .next()
            .transpose()?
            .unwrap_or_default();
    }
    let node = bootstrap::join(config, token.trim()).await?;
    let role = if node.head { "head" } else { "worker" };
    println!(
        "Joined as node {} ({}), {role} of cluster {}.",
        node.node, node.name, node.cluster
    );
    args.service.start(has_service)?;
    Ok(ExitCode::SUCCESS)
}
