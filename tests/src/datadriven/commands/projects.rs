//! Commands about projects, queues, quotas, policy and secrets. Omitted values are unlimited.

use anyhow::{Result, bail};
use model::cluster::policy::{ImageRule, JobPolicy, QuotaExceededAction};
use model::command::{ProjectRole, PutMember, RemoveSecret, SetQuota};
use model::projects::quota::{Quota, QuotaSubject};
use model::projects::{AccessList, Project, Queue};
use model::users::UserName;
use model::users::secret::{Secret, SecretKind};
use model::{Command, Timestamp};

use super::super::args::Args;
use super::user;

/// Parses a command, `None` if the name is unknown.
pub(super) fn parse(name: &str, args: &mut Args) -> Result<Option<Command>> {
    Ok(Some(match name {
        "project" => Command::PutProject(project(args)?),
        "remove-project" => Command::RemoveProject(args.next("project")?),
        "member" => Command::PutMember(PutMember {
            project: args.next("project")?,
            user: UserName(args.next("user name")?),
            role: match args.option_or("role", "member").as_str() {
                "none" => ProjectRole::None,
                "member" => ProjectRole::Member,
                "manager" => ProjectRole::Manager,
                other => bail!("unknown project role `{other}`"),
            },
            by: user(args, "by", "root"),
        }),
        "queue" => Command::PutQueue(queue(args)?),
        "remove-queue" => Command::RemoveQueue(args.next("queue")?),
        "quota" => Command::SetQuota(SetQuota {
            user: UserName(args.next("user name")?),
            quota: if args.flag("default") {
                None
            } else {
                Some(quota(args)?)
            },
        }),
        "secret" => Command::PutSecret(secret(args)?),
        "remove-secret" => {
            let (owner, name) = secret_name(args)?;
            let by = user(args, "by", "root");
            Command::RemoveSecret(RemoveSecret { owner, name, by })
        }
        "reset-user" => Command::ResetUsage(QuotaSubject::User(UserName(args.next("user name")?))),
        "reset-usage" => Command::ResetUsage(QuotaSubject::Project(args.next("project")?)),
        "set-policy" => Command::SetJobPolicy(JobPolicy {
            on_quota_exceeded: match args.option_or("on_quota_exceeded", "wait").as_str() {
                "wait" => QuotaExceededAction::Wait,
                "fail" => QuotaExceededAction::Fail,
                other => bail!("`{other}` is neither wait nor fail"),
            },
            usage_window_days: args.number("window_days")?.unwrap_or(30),
            drain_after_failures: args.number("drain_after")?.unwrap_or(3),
            licenses: args.pairs("licenses")?.into_iter().collect(),
            root_access: access_list(args.option("root")),
            image_rules: image_rules(args),
            user_quota: quota(args)?,
            bridge_access: access_list(args.option("bridge")),
            host_network_access: access_list(args.option("host_network")),
            input_networks: names(args.option("input_networks")).collect(),
            publish_access: access_list(args.option("publish")),
            suspend_keeps_cpu: args.flag("suspend_keeps_cpu"),
            max_suspend_time: (args.length("max_suspend")?)
                .unwrap_or(model::limits::SUSPEND_TIME_DEFAULT),
            max_extension: args.length("max_extension")?.unwrap_or_default(),
            idle: model::jobs::idle::IdlePolicy {
                timeout: args.length("idle_timeout")?.unwrap_or_default(),
                ..Default::default()
            },
            disk_limit: args.size("disk_limit")?,
            ..JobPolicy::default()
        }),
        _ => return Ok(None),
    }))
}

/// Parses `alice/db`, a user's secret, or `lab:db`, a project's.
fn secret_name(args: &mut Args) -> Result<(QuotaSubject, String)> {
    let word = args.next("secret")?;
    match (word.split_once('/'), word.split_once(':')) {
        (Some((user, name)), None) => Ok((QuotaSubject::User(user.into()), name.into())),
        (None, Some((project, name))) => Ok((QuotaSubject::Project(project.into()), name.into())),
        (Some(_), Some(_)) | (None, None) => {
            bail!("`{word}` is neither USER/NAME nor PROJECT:NAME")
        }
    }
}

fn secret(args: &mut Args) -> Result<Secret> {
    let (owner, name) = secret_name(args)?;
    let bytes = args.number("bytes")?.unwrap_or(8);
    Ok(Secret {
        owner,
        name,
        kind: match args.option("registry") {
            None => {
                (args.option("webhook")).map_or(SecretKind::File, |url| SecretKind::Webhook { url })
            }
            Some(host) => SecretKind::Registry {
                host,
                login: args.option_or("login", "me"),
            },
        },
        ciphertext: vec![1; bytes],
        created_at: Timestamp(0),
        changed_at: Timestamp(0),
        changed_by: user(args, "by", "root"),
    })
}

fn project(args: &mut Args) -> Result<Project> {
    let name = args.next("name")?;
    Ok(Project {
        open_to_all: args.flag("everyone"),
        members: names(args.option("members")).map(UserName).collect(),
        managers: names(args.option("managers")).map(UserName).collect(),
        jobs_shared: args.flag("shared"),
        closed: args.flag("closed"),
        priority: args.number("priority")?.unwrap_or(50),
        shares: args.number("shares")?.unwrap_or(1),
        quota: quota(args)?,
        name,
        ..Project::default_project()
    })
}

fn queue(args: &mut Args) -> Result<Queue> {
    Ok(Queue {
        name: args.next("name")?,
        access: match args.option("access") {
            None => AccessList::everyone(),
            some => access_list(some),
        },
        enabled: !args.flag("closed"),
        started: !args.flag("stopped"),
        priority: args.number("priority")?.unwrap_or(50),
        preemptible: args.flag("preemptible"),
        max_time_limit: args.length("max_time")?,
        default_time_limit: args.length("default_time")?,
        max_memory: args.size("max_mem")?,
        max_running_per_user: args.number("max_running_per_user")?,
        max_pending_per_user: args.number("max_pending_per_user")?,
        ..Queue::default()
    })
}

/// Parses `cpu= mem= running= pending= core_hours= gib_hours= gpu_hours= disk= max_gpus=
/// max_licenses=`.
fn quota(args: &mut Args) -> Result<Quota> {
    let requested = args.option("cpu").map(|cpu| (cpu, args.option("mem")));
    let amount = match requested {
        None => None,
        Some((cpu, mem)) => {
            let mut line = Args::parse(&format!("cpu={cpu} mem={}", mem.unwrap_or("1T".into())))?;
            Some(line.resources("1", "1G")?)
        }
    };
    Ok(Quota {
        cpu: amount.map(|amount| amount.cpu),
        memory: amount.map(|amount| amount.memory),
        running: args.number("running")?,
        pending: args.number("pending")?,
        cpu_time: args
            .number("core_hours")?
            .map(|hours: u64| hours.saturating_mul(3_600_000)),
        memory_time: args
            .number("gib_hours")?
            .map(|hours: u64| hours.saturating_mul(1_024 * 3_600_000)),
        gpus: args.number("max_gpus")?,
        licenses: args.number("max_licenses")?,
        disk: args.size("disk")?,
        gpu_time: args
            .number("gpu_hours")?
            .map(|hours: u64| hours.saturating_mul(3_600_000)),
    })
}

fn image_rules(args: &mut Args) -> Vec<ImageRule> {
    let rules = names(args.option("images")).map(|rule| match rule.strip_prefix('!') {
        Some(pattern) => (false, pattern.to_owned()),
        None => (true, rule),
    });
    let rules = rules.map(|(allow, pattern)| ImageRule { allow, pattern });
    rules.collect()
}

/// Parses `ada,bob`, these users, and `lab/`, jobs of this project.
pub(super) fn access_list(text: Option<String>) -> AccessList {
    let mut access_list = AccessList::default();
    for name in names(text) {
        match name.strip_suffix('/') {
            Some(project) => access_list.projects.insert(project.into()),
            None => access_list.users.insert(UserName(name)),
        };
    }
    access_list
}

pub(super) fn names(text: Option<String>) -> impl Iterator<Item = String> {
    let text = text.unwrap_or_default();
    let names: Vec<String> = text.split(',').map(str::to_owned).collect();
    names.into_iter().filter(|name| !name.is_empty())
}
