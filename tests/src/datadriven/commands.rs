//! Parses script commands into state machine commands.

mod jobs;
mod projects;
mod scheduling;

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use model::cluster::policy::{Timeouts, Volume};
use model::command::{
    CreateJoinToken, DrainNode, PutUser, RedeemJoinToken, RegisterNode, RemoveNode,
    ReportDiskUsage, ReportNodeCondition, RevokeToken, RotateToken, SetPassword, SetRaftRole,
    UpdateNodeStatus,
};
use model::files::disk_usage::DiskUsage;
use model::nodes::{DesiredRaftRole, NodeInfo, NodeStatus, RuntimeKind};
use model::projects::AccessList;
use model::projects::quota::QuotaSubject;
use model::users::{Role, Scope, Token, TokenId, UnixIds, UserName};
use model::{Command, Millis, Timestamp};

pub(super) use jobs::spec;

use super::args::{Args, expand, length, size};
use super::world::{World, first_entry, node_role};

/// Parses a command, `None` if the name is unknown.
pub(super) fn parse(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    if let Some(command) = jobs::parse(world, name, args)? {
        return Ok(Some(command));
    }
    if let Some(command) = node(world, name, args)? {
        return Ok(Some(command));
    }
    if let Some(command) = projects::parse(name, args)? {
        return Ok(Some(command));
    }
    if let Some(command) = scheduling::parse(world, name, args)? {
        return Ok(Some(command));
    }
    if let Some(command) = super::notifications::parse(world, name, args)? {
        return Ok(Some(command));
    }
    account(world, name, args)
}

fn node(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    Ok(Some(match name {
        "init" => first_entry(timeouts(Timeouts::default(), args)?),
        "cluster-version" => Command::SetClusterVersion(args.next("version")?.parse()?),
        "join-token" => Command::CreateJoinToken(CreateJoinToken {
            id: TokenId(expand(&args.next("token id")?)),
            hash: digest(&args.option_or("secret", "secret")),
            role: node_role(&args.option_or("role", "worker"))?,
            by: user(args, "by", "root"),
            expires_at: expires_at(world, args)?,
        }),
        "revoke-join-token" => Command::RevokeJoinToken(TokenId(args.next("token id")?)),
        "redeem" => {
            let name = expand(&args.next("node name")?);
            Command::RedeemJoinToken(RedeemJoinToken {
                id: TokenId(args.option_or("token", "t")),
                hash: digest(&args.option_or("secret", "secret")),
                key_hash: digest(&args.option_or("key", &name)),
                name,
                info: node_info(args)?,
            })
        }
        "register" => {
            let node = world.node(&args.next("node")?)?;
            Command::RegisterNode(RegisterNode {
                node,
                info: node_info(args)?,
            })
        }
        "node-status" => Command::UpdateNodeStatus(UpdateNodeStatus {
            nodes: node_statuses(world, args)?,
        }),
        "node-condition" => Command::ReportNodeCondition(ReportNodeCondition {
            node: world.node(&args.next("node")?)?,
            condition: match args.next("condition or none")?.as_str() {
                "none" => None,
                condition => Some(expand(condition)),
            },
        }),
        "disk-usage" => Command::ReportDiskUsage(ReportDiskUsage {
            node: world.node(&args.next("node")?)?,
            usage: disk_usage(args)?,
        }),
        "drain" => Command::DrainNode(DrainNode {
            node: world.node(&args.next("node")?)?,
            reason: Some(expand(&args.next("reason")?)),
            deadline: args.length("deadline")?.map(|time| world.now().plus(time)),
        }),
        "undrain" => Command::DrainNode(DrainNode {
            node: world.node(&args.next("node")?)?,
            reason: None,
            deadline: None,
        }),
        "raft-role" => Command::SetRaftRole(SetRaftRole {
            node: world.node(&args.next("node")?)?,
            raft_role: raft_role(&args.next("Raft role")?)?,
        }),
        "remove-node" => Command::RemoveNode(RemoveNode {
            node: world.node(&args.next("node")?)?,
        }),
        "set-timeouts" => {
            let current = world.replica.state.policy().timeouts;
            Command::SetTimeouts(timeouts(current, args)?)
        }
        _ => return Ok(None),
    }))
}

/// Parses `ada:5G,lab/:7G`: disk usage of users and, with a slash, of projects.
fn disk_usage(args: &mut Args) -> Result<DiskUsage> {
    let text = args.next("disk usage")?;
    let mut disk_usage = DiskUsage::default();
    for field in text.split(',').filter(|field| !field.is_empty()) {
        let (name, bytes) = field.split_once(':').context("name:size")?;
        let subject = match name.strip_suffix('/') {
            Some(project) => QuotaSubject::Project(project.into()),
            None => QuotaSubject::User(name.into()),
        };
        disk_usage.by_subject.insert(subject, size(bytes)?);
    }
    Ok(disk_usage)
}

fn account(world: &World, name: &str, args: &mut Args) -> Result<Option<Command>> {
    Ok(Some(match name {
        "user" => Command::PutUser(PutUser {
            name: UserName(expand(&args.next("name")?)),
            role: role(&args.option_or("role", "user"))?,
            ids: args.number("uid")?.map(|id| UnixIds {
                uid: id,
                gid: id,
                groups: Vec::new(),
            }),
            disabled: args.flag("disabled"),
            mail: args.option_or("mail", ""),
            ..PutUser::default()
        }),
        "set-password" => Command::SetPassword(SetPassword {
            user: UserName(args.next("user name")?),
            password: args.next("new password")?,
            must_change: args.flag("must_change"),
            replaces: args.option("replaces"),
        }),
        "token" => Command::CreateToken(Token {
            signed_on_at: None,
            is_device_code: false,
            id: TokenId(expand(&args.next("token id")?)),
            hash: digest("secret"),
            user: user(args, "user", "ada"),
            label: args.option_or("label", ""),
            created_at: Timestamp(0),
            expires_at: expires_at(world, args)?,
            scopes: scopes(args.option("scopes"))?,
        }),
        "revoke-token" => Command::RevokeToken(RevokeToken {
            id: TokenId(args.next("token id")?),
            user: args.option("user").map(UserName),
        }),
        "revoke-tokens" => Command::RevokeTokens(UserName(args.next("user name")?)),
        "rotate-token" => Command::RotateToken(RotateToken {
            old: TokenId(args.next("token id")?),
            user: user(args, "user", "ada"),
            id: TokenId(args.next("new token id")?),
            hash: digest("secret"),
            expires_at: expires_at(world, args)?,
        }),
        "volume" => {
            let name = expand(&args.next("name")?);
            Command::PutVolume(Volume {
                host_path: args.option_or("path", &format!("/srv/{name}")),
                mount_path: args.option_or("mount", &format!("/mnt/{name}")),
                writable: args.flag("rw"),
                access: match args.option("access") {
                    None => AccessList::everyone(),
                    some => projects::access_list(some),
                },
                name,
                nodes: Default::default(),
            })
        }
        "remove-volume" => Command::RemoveVolume(args.next("name")?),
        "expire" => Command::Expire,
        _ => return Ok(None),
    }))
}

/// Parses `cpu= mem=` and other facts about a node. With `no-jobs`, the node runs no jobs.
pub(super) fn node_info(args: &mut Args) -> Result<NodeInfo> {
    let gpus = args.pairs("devices")?.into_iter();
    let gpus: Vec<_> = gpus
        .map(|(id, model)| model::nodes::gpu::Gpu {
            id,
            model,
            memory: Default::default(),
            overhead: Default::default(),
        })
        .collect();
    let capacity = if args.flag("no-jobs") {
        None
    } else {
        let mut capacity = args.resources("4", "8G")?;
        capacity.gpus += u32::try_from(gpus.len())?;
        Some(capacity)
    };
    let runtime = match args.option_or("runtime", "docker").as_str() {
        "docker" => RuntimeKind::Docker,
        "process" => RuntimeKind::Process,
        "mock" => RuntimeKind::Mock,
        other => bail!("unknown runtime `{other}`"),
    };
    let version = args.option_or("version", "0.1.0");
    let (peer_addr, api_addr) = (args.option_or("peer", ""), args.option_or("api", ""));
    Ok(NodeInfo {
        capacity,
        runtime,
        version,
        peer_addr,
        api_addr,
        ssh_addr: String::new(),
        retention_days: None,
        architecture: String::new(),
        shared_dir: String::new(),
        // Fixed, so that the digests in the traces are the same in every release.
        cluster_versions: model::format::ClusterVersions::up_to(1),
        address: args.option_or("address", ""),
        gpus,
    })
}

/// Parses `n1:suspect 9:down`.
fn node_statuses(world: &World, args: &mut Args) -> Result<Vec<(model::NodeId, NodeStatus)>> {
    let mut node_statuses = Vec::new();
    for word in args.rest() {
        let (node, status) = word.split_once(':').unwrap_or((&word, ""));
        let status = match status {
            "initializing" => NodeStatus::Initializing,
            "ready" => NodeStatus::Ready,
            "suspect" => NodeStatus::Suspect,
            "down" => NodeStatus::Down,
            "not_ready" => NodeStatus::NotReady,
            other => bail!("{word}: unknown node status `{other}`"),
        };
        node_statuses.push((world.node(node)?, status));
    }
    Ok(node_statuses)
}

fn timeouts(current: Timeouts, args: &mut Args) -> Result<Timeouts> {
    let mut field =
        |key: &str, current: Millis| -> Result<Millis> { Ok(args.length(key)?.unwrap_or(current)) };
    Ok(Timeouts {
        heartbeat: field("heartbeat", current.heartbeat)?,
        suspect_after: field("suspect_after", current.suspect_after)?,
        lease: field("lease", current.lease)?,
        lease_margin: field("lease_margin", current.lease_margin)?,
    })
}

fn expires_at(world: &World, args: &mut Args) -> Result<Timestamp> {
    let ttl = length(&args.option_or("ttl", "1h"))?;
    Ok(world.now().plus(ttl))
}

fn user(args: &mut Args, key: &str, default: &str) -> UserName {
    UserName(args.option_or(key, default))
}

/// Parses `read,jobs`. The default is all scopes.
fn scopes(text: Option<String>) -> Result<BTreeSet<Scope>> {
    let Some(text) = text else {
        return Ok(Scope::ALL.into());
    };
    let scope = |word: &str| {
        let scope = Scope::ALL.into_iter().find(|scope| scope.as_str() == word);
        scope.with_context(|| format!("unknown scope `{word}`"))
    };
    text.split(',').map(scope).collect()
}

fn role(text: &str) -> Result<Role> {
    match text {
        "user" => Ok(Role::User),
        "operator" => Ok(Role::Operator),
        "admin" => Ok(Role::Admin),
        other => bail!("unknown role `{other}`"),
    }
}

fn raft_role(text: &str) -> Result<DesiredRaftRole> {
    match text {
        "none" => Ok(DesiredRaftRole::None),
        "learner" => Ok(DesiredRaftRole::Learner),
        "voter" => Ok(DesiredRaftRole::Voter),
        other => bail!("unknown Raft role `{other}`"),
    }
}

/// Returns the text itself in place of a hash, truncated or zero-padded.
pub(super) fn digest(text: &str) -> [u8; 32] {
    let mut digest = [0; 32];
    for (to, from) in digest.iter_mut().zip(text.bytes()) {
        *to = from;
    }
    digest
}
