//! Creates a node: `goagent init` bootstraps a cluster with one head, `goagent join` adds a node to
//! it. The head's side of joining is in `daemon/join.rs`.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_core::join_token::{InvalidJoinToken, JoinToken};
use model::cluster::certificate::LIFETIME_DEFAULT;
use model::cluster::policy::{JobApi, Timeouts};
use model::cluster::safety::SafetyPolicy;
use model::cluster::web::WebPolicy;
use model::command::{CreateJoinToken, InitCluster};
use model::id::FIRST_HEAD_ID;
use model::nodes::{NodeInfo, NodeRole};
use model::projects::Queue;
use model::store::ReplicatedStore;
use model::users::{TokenId, UserName};
use model::{ClusterId, Command, Millis, NodeId, Rejection, Reply, Timestamp};
use transport::message::{HeadAddr, JoinAccepted, JoinRequest, JoinResponse};
use transport::tls::{Ca, NodeKey};

use crate::config::{Config, NodeConfig};
use crate::error::AgentError;
use crate::identity::{self, DataDir, NodeRecord};

/// Timeout for one head's response to a join request.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// User name of the first administrator.
const ADMIN: &str = "admin";
/// The default time limit of the queue `default` in a new cluster.
const DEFAULT_TIME_LIMIT: Millis = Millis::seconds(7 * 24 * 3600);

/// Result of `goagent init`.
pub struct BootstrapResult {
    /// Id of the new cluster.
    pub cluster: ClusterId,
    /// User name of the administrator.
    pub admin: UserName,
    /// Their one-time password. Only its hash is stored.
    pub password: String,
    /// SHA-256 of the CA certificate.
    pub ca: [u8; 32],
    /// Replies to the extra commands, in order.
    pub replies: Vec<Reply>,
}

/// The options of `goagent init` and `goagent dev` for the policy of a new cluster.
#[derive(clap::Args, Clone, Debug)]
pub struct PolicyArgs {
    /// What a job reaches with goctl and sbatch: confined (only what it was given), or full (all
    /// data of its user)
    #[arg(long, value_name = "REACH", default_value = "confined", value_parser = parse_job_api)]
    pub job_api: JobApi,
}

fn parse_job_api(text: &str) -> Result<JobApi, &'static str> {
    serde_json::from_value(text.into()).map_err(|_| "use confined or full")
}

/// A join token that is created together with its cluster.
pub struct InitialToken {
    role: NodeRole,
    id: String,
    secret: String,
}

impl InitialToken {
    /// Generates a token for one node.
    pub fn generate(role: NodeRole) -> InitialToken {
        let (id, secret) = api::credentials::join_secret();
        InitialToken { role, id, secret }
    }

    /// The extra command for [`init`] that creates the token.
    pub fn command(&self, expires_at: Timestamp) -> Command {
        Command::CreateJoinToken(CreateJoinToken {
            id: TokenId(self.id.clone()),
            hash: api::credentials::digest(&self.secret),
            role: self.role,
            by: ADMIN.into(),
            expires_at,
        })
    }

    /// The text for `goagent join`. `config` is that of the first head.
    pub fn encode(self, config: &Config, created: &BootstrapResult) -> String {
        let token = JoinToken {
            role: self.role,
            ca: created.ca,
            id: self.id,
            secret: self.secret,
            heads: vec![node_info_for(config).peer_addr],
        };
        token.encode()
    }
}

/// Creates a cluster with one head in the configured data directory. `extra_commands` are proposed
/// before any other node can join.
///
/// # Errors
/// [`AgentError`]; remove a partially created directory before trying again.
pub async fn init(
    config: &Config,
    name: String,
    timeouts: Timeouts,
    job_api: JobApi,
    extra_commands: Vec<Command>,
) -> Result<BootstrapResult, AgentError> {
    let dir = DataDir(config.node.data_dir.clone());
    if dir.is_initialized() {
        return Err(AgentError::AlreadyInitialized { path: dir.0 });
    }
    dir.create()?;
    let cluster = ClusterId(random());
    let ca = Ca::create(cluster)?;
    let key = NodeKey::generate()?;
    let names = certificate_names(&config.node);
    let request = key.csr_pem()?;
    let certificate = ca.sign(
        &request,
        FIRST_HEAD_ID,
        NodeRole::Head,
        &names,
        LIFETIME_DEFAULT,
    )?;
    write_keys(
        &dir,
        &certificate,
        &key.pem(),
        &ca.cert_pem(),
        Some(&ca.key_pem()),
    )?;

    let head_name = node_name(&config.node);
    let mut file = NodeRecord::new(cluster, FIRST_HEAD_ID, head_name.clone(), true);
    let info = node_info_for(config);
    let addr = HeadAddr {
        node: FIRST_HEAD_ID,
        addr: info.peer_addr.clone(),
    };
    file.set_heads(&[addr]);
    let password = generate_password();
    let first = Command::InitCluster(InitCluster {
        cluster,
        name,
        head_name,
        head_key: key.public_hash(),
        head_info: info.clone(),
        admin: ADMIN.into(),
        admin_password: api::credentials::hash_password(&password)?,
        timeouts,
    });
    let queue = Command::PutQueue(Queue {
        default_time_limit: Some(DEFAULT_TIME_LIMIT),
        ..Queue::default_queue()
    });
    let mut commands = vec![first, queue];
    // A cluster that skips version 2 confines its jobs.
    commands.extend((job_api == JobApi::Full).then_some(Command::SetClusterVersion(2)));
    commands.push(Command::SetClusterVersion(model::format::CLUSTER_VERSION));
    // The defaults of these types are those by which older settings are read.
    commands.push(Command::SetSafetyPolicy(Box::new(SafetyPolicy::initial())));
    commands.push(Command::SetWebPolicy(Box::new(WebPolicy {
        isolate_app_cookies: true,
        ..WebPolicy::default()
    })));
    let first_extra = commands.len();
    commands.extend(extra_commands);
    let mut replies = propose_initial(config, &dir, &file, commands).await?;
    dir.save(&file)?;
    Ok(BootstrapResult {
        cluster,
        admin: ADMIN.into(),
        password,
        ca: ca.fingerprint(),
        replies: replies.split_off(first_extra),
    })
}

async fn propose_initial(
    config: &Config,
    dir: &DataDir,
    file: &NodeRecord,
    commands: Vec<Command>,
) -> Result<Vec<Reply>, AgentError> {
    let identity = dir.identity(file)?;
    let endpoint = Arc::new(transport::Endpoint::bind(
        config.node.peer_listen,
        &identity,
    )?);
    let raft = raft::RaftNode::start(raft_config(config, dir, FIRST_HEAD_ID), endpoint).await?;
    raft.initialize(file.head_addrs()[0].addr.clone()).await?;
    let mut replies = Vec::new();
    for command in commands {
        let reply = raft.propose(command).await?.reply;
        if let Reply::Rejected(reason) = &reply {
            return Err(AgentError::JoinRejected {
                reason: rejection_message(reason),
            });
        }
        replies.push(reply);
    }
    raft.shutdown().await?;
    Ok(replies)
}

/// Builds the Raft configuration of a node.
pub fn raft_config(config: &Config, dir: &DataDir, node: NodeId) -> raft::Config {
    raft::Config {
        node,
        dir: dir.raft_dir(),
        heartbeat_interval: Duration::from_millis(config.raft.heartbeat_interval_ms),
        election_timeout_min: Duration::from_millis(config.raft.election_timeout_min_ms),
        election_timeout_max: Duration::from_millis(config.raft.election_timeout_max_ms),
        snapshot_threshold: config.raft.snapshot_threshold,
        trailing_logs: config.raft.trailing_logs,
        ..raft::Config::default()
    }
}

/// Joins the cluster that the token names, through the first head that responds.
///
/// # Errors
/// [`AgentError`]; safe to retry with the same token as long as the data directory is kept.
pub async fn join(config: &Config, token: &str) -> Result<NodeRecord, AgentError> {
    let token = JoinToken::decode(token)?;
    let dir = DataDir(config.node.data_dir.clone());
    if dir.is_initialized() {
        return Err(AgentError::AlreadyInitialized { path: dir.0 });
    }
    dir.create()?;
    let key = load_or_create_key(&dir)?;
    let request = JoinRequest {
        token: token.id.clone(),
        secret: token.secret.clone(),
        name: node_name(&config.node),
        request_pem: key.csr_pem()?,
        names: certificate_names(&config.node),
        info: node_info(config, token.role),
    };
    let mut last_error = AgentError::from(InvalidJoinToken("it contains no head address"));
    for addr in &token.heads {
        match request_join(addr, &token.ca, &request).await {
            Ok(JoinResponse::Accepted(accepted)) => {
                return install_identity(&dir, &key, request.name, &accepted);
            }
            Ok(JoinResponse::Rejected(reason)) => return Err(AgentError::JoinRejected { reason }),
            Ok(JoinResponse::Retry(reason)) => last_error = AgentError::JoinRejected { reason },
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// The key is kept after a failed attempt: a used token still admits the node with the same key.
fn load_or_create_key(dir: &DataDir) -> Result<NodeKey, AgentError> {
    if dir.key().exists() {
        return Ok(NodeKey::from_pem(&identity::read(&dir.key())?)?);
    }
    let key = NodeKey::generate()?;
    identity::write(&dir.key(), key.pem().as_bytes(), 0o600)?;
    Ok(key)
}

async fn request_join(
    addr: &str,
    ca: &[u8; 32],
    request: &JoinRequest,
) -> Result<JoinResponse, AgentError> {
    let exchange = async {
        let connection = transport::join::dial(addr, *ca).await?;
        let mut stream = connection.open().await?;
        stream.sender.send(request).await?;
        stream.sender.finish()?;
        let response = stream.receiver.receive::<JoinResponse>().await?;
        connection.close("done");
        Ok::<_, transport::TransportError>(response)
    };
    let reason = match tokio::time::timeout(JOIN_TIMEOUT, exchange).await {
        Ok(Ok(Some(response))) => return Ok(response),
        Ok(Ok(None)) => "it has closed the stream".into(),
        Ok(Err(transport::TransportError::Unreachable { reason, .. })) => reason,
        Ok(Err(error)) => return Err(error.into()),
        Err(_elapsed) => "timed out".into(),
    };
    let addr = addr.into();
    Err(AgentError::JoinUnanswered { addr, reason })
}

fn install_identity(
    dir: &DataDir,
    key: &NodeKey,
    name: String,
    accepted: &JoinAccepted,
) -> Result<NodeRecord, AgentError> {
    let ca_key = accepted.ca_key_pem.as_deref();
    write_keys(
        dir,
        &accepted.certificate_pem,
        &key.pem(),
        &accepted.ca_pem,
        ca_key,
    )?;
    let mut file = NodeRecord::new(accepted.cluster, accepted.node, name, accepted.head);
    file.set_heads(&accepted.heads);
    dir.save(&file)?;
    Ok(file)
}

fn write_keys(
    dir: &DataDir,
    certificate: &str,
    key: &str,
    ca: &str,
    ca_key: Option<&str>,
) -> Result<(), AgentError> {
    identity::write(&dir.certificate(), certificate.as_bytes(), 0o644)?;
    identity::write(&dir.key(), key.as_bytes(), 0o600)?;
    identity::write(&dir.ca(), ca.as_bytes(), 0o644)?;
    if let Some(ca_key) = ca_key {
        identity::write(&dir.ca_key(), ca_key.as_bytes(), 0o600)?;
    }
    Ok(())
}

/// Node info of a head, before the runtime is known.
fn node_info_for(config: &Config) -> NodeInfo {
    node_info(config, NodeRole::Head)
}

/// Node info for a role, before the runtime is known.
pub fn node_info(config: &Config, role: NodeRole) -> NodeInfo {
    let host = advertised_host(&config.node);
    let addr = |port: u16| {
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    };
    let head = role == NodeRole::Head;
    let ssh = config.node.ssh_address().filter(|_| head);
    NodeInfo {
        version: env!("CARGO_PKG_VERSION").into(),
        peer_addr: if head {
            addr(config.node.peer_listen.port())
        } else {
            String::new()
        },
        api_addr: if head {
            addr(config.node.api_listen.port())
        } else {
            String::new()
        },
        ssh_addr: ssh.map(|ssh| addr(ssh.port())).unwrap_or_default(),
        address: host,
        architecture: model::files::stored_image::architecture(std::env::consts::ARCH).into(),
        retention_days: Some(config.storage.retention_days),
        shared_dir: config.storage.shared_dir.to_string_lossy().into_owned(),
        ..NodeInfo::default()
    }
}

pub(crate) fn advertised_host(node: &NodeConfig) -> String {
    if !node.advertise.is_empty() {
        return node.advertise.clone();
    }
    let ip = node.peer_listen.ip();
    if ip.is_unspecified() {
        host_name()
    } else {
        ip.to_string()
    }
}

/// The host names and addresses in the certificate of a head.
pub(crate) fn certificate_names(node: &NodeConfig) -> Vec<String> {
    let mut names = vec![
        advertised_host(node),
        "localhost".into(),
        "127.0.0.1".into(),
    ];
    let listen: IpAddr = node.api_listen.ip();
    if !listen.is_unspecified() {
        names.push(listen.to_string());
    }
    names.extend(node.tls_names.iter().cloned());
    names.push(host_name());
    names.sort();
    names.dedup();
    names
}

pub(crate) fn node_name(node: &NodeConfig) -> String {
    if node.name.is_empty() {
        host_name()
    } else {
        node.name.clone()
    }
}

fn host_name() -> String {
    let name = nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok());
    name.unwrap_or_else(|| "localhost".into())
}

/// Returns random bytes from the operating system. Panics if it provides none.
fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = getrandom::fill(&mut bytes);
    assert!(
        filled.is_ok(),
        "no random numbers from the operating system: {filled:?}"
    );
    bytes
}

/// Generates a password: 25 unambiguous letters and digits in groups of five, 125 bits.
fn generate_password() -> String {
    const LETTERS: &[u8; 32] = b"abcdefghjkmnpqrstuvwxyz023456789";
    let mut text = String::new();
    for (at, byte) in random::<25>().into_iter().enumerate() {
        if at > 0 && at % 5 == 0 {
            text.push('-');
        }
        text.push(char::from(LETTERS[usize::from(byte % 32)]));
    }
    text
}

/// Formats the reason why a command was rejected.
pub fn rejection_message(reason: &Rejection) -> String {
    match reason {
        Rejection::InvalidToken => {
            "the join token is invalid, expired, already used, or of another cluster: create \
             another with `goctl admin join-token create`"
                .into()
        }
        Rejection::NotFound { kind, name } => format!("{kind} {name} not found"),
        Rejection::Conflict { what }
        | Rejection::Changed { what }
        | Rejection::FailedPrecondition { what } => what.clone(),
        Rejection::LimitExceeded { name, limit } => {
            format!("limit reached: {name}, {limit}")
        }
        Rejection::Forbidden { what } => format!("not allowed: {what}"),
        Rejection::Invalid { field, message } | Rejection::QuotaExceeded { field, message } => {
            format!("{field}: {message}")
        }
    }
}
