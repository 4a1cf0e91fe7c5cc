//! The state of one script: a replica, a wall clock, a monotonic clock, and a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use model::cluster::policy::Timeouts;
use model::command::{AuditedCommand, CommitPlan, InitCluster, PutUser, RedeemJoinToken};
use model::nodes::{NodeInfo, NodeRole};
use model::users::TokenId;
use model::{
    Caller, ChangeSet, ClusterId, Command, Credential, EntryMeta, LogIndex, Millis, NodeId, Reply,
    TaskId, Timestamp,
};
use scheduler::Scheduler;
use scheduler::backoff::BackoffTracker;
use scheduler::failure_detector::FailureDetector;
use simulation::invariants::Replica;

use super::args::{Args, length};
use super::{commands, print, scheduling, view};

/// Start of the scripts' clock: 2026-01-01T00:00:00Z.
const START: Timestamp = Timestamp(1_767_225_600_000);
/// With more records, the disk is compared only by the command `reload`.
const COMPARED_RECORDS_MAX: usize = 200;
/// Monotonic time at the start of the script.
const MONOTONIC_START: Millis = Millis(5_000_000);

/// The state of one script.
#[derive(Default)]
pub(super) struct World {
    pub(super) replica: Replica,
    index: u64,
    elapsed: Millis,
    /// Wall-clock error of the proposing head, in milliseconds.
    skew: i64,
    pub(super) failure_detector: Option<FailureDetector>,
    backoff: BackoffTracker,
    /// Kept between plans, as by a leader.
    scheduler: Scheduler,
}

impl World {
    /// Runs one line and returns its trace.
    pub(super) fn run(&mut self, line: &str) -> Result<String> {
        let mut args = Args::parse(line)?;
        let name = args.next("command")?;
        match name.as_str() {
            "repeat" => return self.repeat(line),
            // Runs a command without its trace.
            "quietly" => return self.run(&line[name.len()..]).map(|_| String::new()),
            // Prints only the reply, without the index of the entry.
            "reply" => {
                let trace = self.run(&line[name.len()..])?;
                let reply = trace.lines().next().and_then(|it| it.split_once(' '));
                return Ok(format!("{}\n", reply.context("no reply")?.1));
            }
            // Prints only the events.
            "events" => {
                let trace = self.run(&line[name.len()..])?;
                let lines = trace.split_inclusive('\n');
                return Ok(lines
                    .filter_map(|it| it.strip_prefix("  event: "))
                    .collect());
            }
            "schedule" => return finish(args, self.schedule()),
            "cluster" => {
                let version = args
                    .number("version")?
                    .unwrap_or(model::format::CLUSTER_VERSION);
                return finish(args, self.cluster(version));
            }
            "node" => return self.join_and_register(args),
            "clock" => return self.clock(args),
            "skew" => {
                self.skew = args.next("milliseconds")?.parse()?;
                return finish(args, Ok(String::new()));
            }
            _ => {}
        }
        if let Some(output) = view::run(self, &name, &mut args)? {
            return finish(args, Ok(output));
        }
        let via = args.option("via");
        let command = match name.as_str() {
            "plan" => Some(Command::CommitPlan(self.plan()?)),
            _ => commands::parse(self, &name, &mut args)?,
        };
        let command = command.with_context(|| format!("unknown command `{name}`"))?;
        args.finish()?;
        self.propose(&match via {
            Some(via) => audited(&via, command),
            None => command,
        })
    }

    /// `repeat 100 token t% user=ada` runs a command repeatedly, and prints only the last trace.
    fn repeat(&mut self, line: &str) -> Result<String> {
        let mut parts = line.trim_start().splitn(3, ' ').skip(1);
        let count: u64 = parts.next().context("missing count")?.parse()?;
        let pattern = parts.next().context("missing command")?;
        let mut last = String::new();
        for number in 1..=count {
            last = self.run(&pattern.replace('%', &number.to_string()))?;
        }
        Ok(last)
    }

    fn clock(&mut self, mut args: Args) -> Result<String> {
        self.elapsed = self.elapsed.plus(length(&args.next("duration")?)?);
        finish(
            args,
            Ok(format!("{}\n", print::offset(START.plus(self.elapsed)))),
        )
    }

    /// Returns the wall-clock time of the proposing head.
    pub(super) fn now(&self) -> Timestamp {
        Timestamp(START.plus(self.elapsed).0.saturating_add_signed(self.skew))
    }

    /// Returns the leader's monotonic time.
    pub(super) fn monotonic(&self) -> Millis {
        MONOTONIC_START.plus(self.elapsed)
    }

    /// Runs the leader's checks, as after every applied entry.
    pub(super) fn run_checks(&mut self) {
        let (now, wall, state) = (self.monotonic(), self.now(), &self.replica.state);
        self.backoff.in_backoff(state, now, wall);
        if let Some(detector) = &mut self.failure_detector {
            detector.overdue(state, now);
        }
    }

    /// Makes a plan, and checks that a new scheduler would make the same.
    pub(super) fn plan(&mut self) -> Result<CommitPlan> {
        let (state, in_backoff, now) = (&self.replica.state, self.in_backoff(), self.now());
        let plan = self.scheduler.plan(state, &in_backoff, now);
        let cold = scheduler::plan(state, &in_backoff, now);
        ensure!(plan == cold, "a new scheduler plans {cold:?}, not {plan:?}");
        Ok(plan)
    }

    /// Commits a plan, which must be accepted in full, and starts its attempts. Prints the plan.
    fn schedule(&mut self) -> Result<String> {
        let plan = self.plan()?;
        let reply = self.apply(&Command::CommitPlan(plan.clone()))?;
        ensure!(
            matches!(&reply, Reply::Planned { rejected, .. } if rejected.is_empty()),
            "{}",
            print::reply(&reply)
        );
        for TaskId { job, index } in plan.placements.iter().map(|it| it.task) {
            self.run(&format!("running {job} task={index}"))?;
        }
        Ok(scheduling::planned(&plan))
    }

    /// Checks that the disk holds the state. A head that restarts has a new scheduler.
    pub(super) fn reload(&mut self) -> Result<()> {
        self.scheduler = Scheduler::default();
        self.replica.check_disk()
    }

    /// Returns the jobs in retry backoff.
    fn in_backoff(&self) -> BTreeSet<TaskId> {
        let mut backoff = self.backoff.clone();
        backoff.in_backoff(&self.replica.state, self.monotonic(), self.now())
    }

    /// Elects a new leader, whose failure detector and scheduler start anew.
    pub(super) fn elect_leader(&mut self) {
        self.failure_detector = Some(FailureDetector::new(self.monotonic()));
        self.backoff = BackoffTracker::default();
        self.scheduler = Scheduler::default();
        self.run_checks();
    }

    /// Applies a command and formats its trace.
    pub(super) fn propose(&mut self, command: &Command) -> Result<String> {
        let (reply, changes) = self.step(command)?;
        let mut out = String::new();
        writeln!(out, "{} {}", self.index, print::reply(&reply))?;
        print::changes(&mut out, &self.replica.state, &changes)?;
        Ok(out)
    }

    fn step(&mut self, command: &Command) -> Result<(Reply, ChangeSet)> {
        self.index = self.index.max(1) + 1;
        let at = EntryMeta {
            index: LogIndex(self.index),
            time: self.now(),
        };
        let result = self.replica.step(at, command)?;
        self.run_checks();
        if self.replica.disk.len() <= COMPARED_RECORDS_MAX {
            self.replica.check_disk()?;
        }
        Ok(result)
    }

    fn apply(&mut self, command: &Command) -> Result<Reply> {
        let (reply, _) = self.step(command)?;
        ensure!(
            !matches!(reply, Reply::Rejected(_)),
            "{}",
            print::reply(&reply)
        );
        Ok(reply)
    }

    /// Creates the usual cluster, without a trace.
    fn cluster(&mut self, version: u8) -> Result<String> {
        self.apply(&first_entry(Timeouts::default()))?;
        // It takes no index of its own, because scripts name the ids that follow from indices.
        self.index -= 1;
        self.apply(&Command::SetClusterVersion(version))?;
        for (name, role) in [
            ("ops", model::users::Role::Operator),
            ("ada", model::users::Role::User),
            ("bob", model::users::Role::User),
        ] {
            let name = name.into();
            let put = PutUser {
                name,
                role,
                ..PutUser::default()
            };
            self.apply(&Command::PutUser(put))?;
        }
        Ok("root, ops, ada and bob; node 1 is h1\n".into())
    }

    /// `node n1 cpu=4 mem=8G` joins and registers a node, without a trace.
    fn join_and_register(&mut self, mut args: Args) -> Result<String> {
        let name = args.next("name")?;
        let token = format!("for-{name}-{}", self.index);
        let role = args.option_or("role", "worker");
        let info = commands::node_info(&mut args)?;
        args.finish()?;
        let line = format!("join-token {token} role={role}");
        let mut line = Args::parse(&line)?;
        let _ = line.next("command")?;
        let create = commands::parse(self, "join-token", &mut line)?.context("unknown command")?;
        self.apply(&create)?;
        let redeem = RedeemJoinToken {
            id: model::users::TokenId(token),
            hash: commands::digest("secret"),
            key_hash: commands::digest(&name),
            name: name.clone(),
            info: NodeInfo {
                cluster_versions: model::format::ClusterVersions::up_to(1),
                ..NodeInfo::default()
            },
        };
        self.apply(&Command::RedeemJoinToken(redeem))?;
        let node = self.node(&name)?;
        let register = model::command::RegisterNode { node, info };
        self.apply(&Command::RegisterNode(register))?;
        Ok(format!("node {node} is {name}\n"))
    }

    /// Returns a node by name, or by id if no node has that name.
    pub(super) fn node(&self, name: &str) -> Result<NodeId> {
        let by_name = self.replica.state.node_named(name).map(|node| node.id);
        let by_number = || {
            name.parse()
                .map(NodeId)
                .with_context(|| format!("no node is named {name}"))
        };
        by_name.map_or_else(by_number, Ok)
    }

    /// Returns the fencing tokens of active attempts by task.
    pub(super) fn fencing_tokens(&self) -> BTreeMap<TaskId, u64> {
        let tasks = self.replica.state.tasks();
        tasks
            .filter_map(|(_, task)| Some((task.id, task.attempt()?.fencing_token.0)))
            .collect()
    }
}

/// Returns the first log entry of a cluster, as `goagent init` writes it.
pub(super) fn first_entry(timeouts: Timeouts) -> Command {
    Command::InitCluster(InitCluster {
        cluster: ClusterId([7; 16]),
        name: "test".into(),
        head_name: "h1".into(),
        head_key: commands::digest("h1"),
        head_info: NodeInfo {
            cluster_versions: model::format::ClusterVersions::up_to(1),
            ..NodeInfo::default()
        },
        admin: "root".into(),
        admin_password: "once".into(),
        timeouts,
    })
}

/// Wraps a command as the API submits it: `via=ada` with her password, `via=ada:t1` with a token.
fn audited(via: &str, command: Command) -> Command {
    let (user, credential) = match via.split_once(':') {
        Some((user, token)) => (user, Credential::Token(TokenId(token.into()))),
        None => (via, Credential::Password),
    };
    Command::Audited(AuditedCommand {
        details: Default::default(),
        caller: Caller {
            user: user.into(),
            credential,
        },
        source_ip: "127.0.0.1".into(),
        request: "a request".into(),
        precondition: None,
        command: Box::new(command),
    })
}

/// Parses a node role.
pub(super) fn node_role(text: &str) -> Result<NodeRole> {
    match text {
        "head" => Ok(NodeRole::Head),
        "worker" => Ok(NodeRole::Worker),
        other => anyhow::bail!("`{other}` is neither head nor worker"),
    }
}

fn finish(args: Args, output: Result<String>) -> Result<String> {
    args.finish()?;
    output
}
