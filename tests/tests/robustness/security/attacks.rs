//! The list of all attacks. An attack runs until it is cancelled, and fails only if it gets access
//! that it must not have.

mod anonymous;
mod by_node;
mod by_user;
mod http2;
mod quic;
mod unauthorized;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tests::client::Client;
use tokio::task::JoinSet;

/// The kind of attacker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum AttackerKind {
    /// A user without special roles.
    User,
    /// A client without an account.
    Anonymous,
    /// A node with a valid certificate.
    Node,
}

type Run = fn(Attacker) -> BoxFuture<'static, anyhow::Result<()>>;

/// An attack.
pub(super) struct Attack {
    /// Name of its function.
    pub(super) name: &'static str,
    /// The kind of attacker.
    pub(super) kind: AttackerKind,
    /// Starts the attack.
    pub(super) run: Run,
}

macro_rules! attacks {
    ($($kind:ident: $($module:ident::$function:ident),+;)+) => {
        /// All attacks.
        pub(super) const ATTACKS: &[Attack] = &[$($(Attack {
            name: stringify!($function),
            kind: AttackerKind::$kind,
            run: |attacker| Box::pin($module::$function(attacker)),
        }),+),+];
    };
}

// Each attack is named after its function.
attacks! {
    User:
        by_user::unfinished_bodies,
        by_user::withheld_last_bytes,
        by_user::reset_streams,
        by_user::log_followers,
        by_user::unread_event_streams,
        by_user::slow_uploads,
        by_user::expensive_reports,
        by_user::unsatisfiable_jobs,
        by_user::jobs_over_quota,
        by_user::idempotency_keys,
        by_user::long_texts,
        by_user::deep_json,
        by_user::login_flood,
        unauthorized::unauthorized_requests;
    Anonymous:
        anonymous::unfinished_logins,
        anonymous::unknown_users,
        anonymous::forged_tokens,
        anonymous::idle_connections,
        quic::idle_joins,
        quic::forged_join_tokens,
        quic::half_open_handshakes,
        unauthorized::unauthenticated_requests;
    Node:
        by_node::false_clock_and_usage,
        by_node::forged_disk_usage,
        by_node::forged_status_updates,
        by_node::status_update_flood,
        by_node::long_messages,
        by_node::secrets_of_others,
        by_node::idle_sessions,
        by_node::flapping;
}

/// Credentials and addresses of an attacker.
#[derive(Clone)]
pub(super) struct Attacker {
    /// A client with a valid token.
    pub(super) user: Client,
    /// A client without a token.
    pub(super) anonymous: Client,
    /// A job of that user, which writes a line and keeps running.
    pub(super) own_job: u64,
    /// Job ids of other users.
    pub(super) jobs_of_others: Arc<[u64]>,
    /// The heads' peer addresses.
    pub(super) peers: Arc<[String]>,
    /// Hash of the cluster's CA.
    pub(super) ca: [u8; 32],
    /// Certificate and key of a malicious node.
    pub(super) node: Option<Arc<transport::Identity>>,
    actions: Arc<AtomicUsize>,
}

impl Attacker {
    /// Creates an attacker with its own connections.
    pub(super) fn new(
        (user, own_job): (&Client, u64),
        jobs_of_others: &[u64],
        (peers, ca): (&[String], [u8; 32]),
        node: Option<transport::Identity>,
    ) -> anyhow::Result<Attacker> {
        Ok(Attacker {
            anonymous: user.with_token("").with_own_connections()?,
            user: user.with_own_connections()?,
            own_job,
            jobs_of_others: jobs_of_others.into(),
            peers: peers.into(),
            ca,
            node: node.map(Arc::new),
            actions: Arc::default(),
        })
    }

    /// Returns the number of actions so far.
    pub(super) fn actions(&self) -> usize {
        self.actions.load(Ordering::Relaxed)
    }

    fn count(&self) {
        self.actions.fetch_add(1, Ordering::Relaxed);
    }

    fn heads(&self) -> usize {
        self.peers.len()
    }
}

/// Repeats an action with a number of parallel workers and a pause after each. `act` receives an
/// increasing number.
async fn repeat<F, A>(
    attacker: Attacker,
    parallel: usize,
    pause: Duration,
    act: F,
) -> anyhow::Result<()>
where
    F: Fn(Attacker, usize) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let mut workers = JoinSet::new();
    for first in 0..parallel {
        let (attacker, act) = (attacker.clone(), act.clone());
        workers.spawn(async move {
            for number in (first..).step_by(parallel) {
                attacker.count();
                act(attacker.clone(), number).await?;
                tokio::time::sleep(pause).await;
            }
            anyhow::Ok(())
        });
    }
    while let Some(result) = workers.join_next().await {
        result??;
    }
    Ok(())
}
