//! Asks one process of a program, and turns its answers into plans.
//!
//! An answer is checked against the state of its request, so later changes cannot make it invalid.
//! Those are found when the plan is committed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use model::command::CommitPlan;
use model::scheduling::class::JobClass;
use model::text::truncated_to;
use model::{Millis, NodeId, Resources, State, Timestamp};
use scheduler::Scheduler;
use scheduler::plan::Choice;
use scheduler::policy::{PendingJob, PriorityPolicy};

use crate::error::PluginError;
use crate::mirror::{self, Input, Mirror};
use crate::pipes::Pipes;
use crate::protocol::{Answer, Placement, Rejection};

/// Skipped placements that the next request reports.
const REJECTIONS_MAX: usize = 100;
/// How much of an invalid line is shown.
const EXCERPT_BYTES_MAX: usize = 80;

/// The requests to one process.
pub(crate) struct Session {
    pub(crate) pipes: Pipes,
    mirror: Mirror,
    last_id: u64,
    rejected: Vec<Rejection>,
    /// Since when answers start nothing although the fallback would, and the attempts at that time.
    stalled: Option<(Timestamp, usize)>,
}

/// An order of classes, as their priorities. Other classes have 0.
struct Order(BTreeMap<JobClass, f64>);

impl PriorityPolicy for Order {
    fn job_priority(&self, job: PendingJob<'_>) -> f64 {
        self.0.get(&job.class()).copied().unwrap_or(0.0)
    }
}

impl Session {
    pub(crate) fn new(pipes: Pipes) -> Session {
        Session {
            pipes,
            mirror: Mirror::default(),
            last_id: 0,
            rejected: Vec::new(),
            stalled: None,
        }
    }

    /// Sends a request and waits for the answer. After an error, the session is unusable.
    pub(crate) fn plan(
        &mut self,
        scheduler: &mut Scheduler,
        input: Input<'_>,
        timeout: Millis,
    ) -> Result<CommitPlan, PluginError> {
        let answer = self.request(input, timeout)?;
        let plan = match (answer.order, answer.placements) {
            (Some(order), None) => self.order(&order).map(|order| {
                self.stalled = None;
                scheduler.plan_with(input.state, input.in_backoff, input.now, order)
            }),
            (None, Some(placements)) => self.place(scheduler, input, &placements),
            (None, None) | (Some(_), Some(_)) => {
                Err("it must have either `order` or `placements`".into())
            }
        };
        plan.map_err(PluginError::Invalid)
    }

    /// Called instead of [`Session::plan`] if nothing can start.
    pub(crate) fn skip(&mut self) {
        self.stalled = None;
        self.pipes.read_stderr();
    }

    fn request(&mut self, input: Input<'_>, timeout: Millis) -> Result<Answer, PluginError> {
        self.last_id += 1;
        let mut request = self.mirror.update(input);
        (request.id, request.rejected) = (self.last_id, mem::take(&mut self.rejected));
        let mut line = serde_json::to_vec(&request).map_err(std::io::Error::from)?;
        line.push(b'\n');
        let line = self.pipes.exchange(&line, timeout)?;
        let line = line.trim_ascii_end();
        let answer: Answer = serde_json::from_slice(line).map_err(|error| {
            let line = truncated_to(String::from_utf8_lossy(line).into(), EXCERPT_BYTES_MAX);
            PluginError::Invalid(format!("`{line}`: {error}"))
        })?;
        if answer.id != request.id {
            let reason = format!("it has the id {}, not that of its request", answer.id);
            return Err(PluginError::Invalid(reason));
        }
        Ok(answer)
    }

    fn order(&self, ids: &[String]) -> Result<Order, String> {
        let mut priorities = BTreeMap::new();
        for (id, rank) in ids.iter().rev().zip(1_u32..) {
            let class = self.class(id)?.clone();
            if priorities.insert(class, f64::from(rank)).is_some() {
                return Err(format!("class {id} is in the order twice"));
            }
        }
        Ok(Order(priorities))
    }

    fn place(
        &mut self,
        scheduler: &mut Scheduler,
        input: Input<'_>,
        placements: &[Placement],
    ) -> Result<CommitPlan, String> {
        let (state, in_backoff, now) = (input.state, input.in_backoff, input.now);
        let mut used = BTreeMap::new();
        let choices = placements
            .iter()
            .map(|it| self.choice(state, it, &mut used));
        let choices = choices.collect::<Result<Vec<_>, _>>()?;
        let (mut plan, rejected) = scheduler.plan_choices(state, in_backoff, now, &choices);
        let rejected = rejected.into_iter().take(REJECTIONS_MAX);
        self.rejected.extend(rejected.map(|(at, reason)| Rejection {
            placement: placements[at].clone(),
            reason,
        }));
        let stalled = self.stalled.take();
        if plan.placements.is_empty() {
            let fallback = scheduler.plan(state, in_backoff, now);
            plan.over_quota = fallback.over_quota;
            if !fallback.placements.is_empty() {
                self.record_stall(input, stalled)?;
            }
        }
        Ok(plan)
    }

    /// Rejects a placement that contradicts the requests. What they do not tell, such as quotas and
    /// reservations, is no fault of the program. `used` is the sum of the placements before.
    fn choice(
        &self,
        state: &State,
        placement: &Placement,
        used: &mut BTreeMap<NodeId, Resources>,
    ) -> Result<Choice, String> {
        let (class, mut nodes) = (self.class(&placement.class)?, Vec::new());
        for id in &placement.nodes {
            let node = self.mirror.node(id).and_then(|id| state.node(id));
            let node = node.ok_or_else(|| format!("there is no node with the id {id:?}"))?;
            let used = used.entry(node.id).or_default();
            *used = used.plus(&class.spec.resources);
            if !mirror::free(state, node).fits(used) {
                let name = &node.name;
                return Err(format!("the placements exceed what is free on {name}"));
            }
            nodes.push(node.id);
        }
        let (id, width) = (&placement.class, class.spec.width() as usize);
        if nodes.len() != width || nodes.iter().collect::<BTreeSet<_>>().len() != width {
            return Err(format!("class {id} needs {width} different nodes"));
        }
        let class = class.clone();
        Ok(Choice { class, nodes })
    }

    /// A program may keep nodes free while it waits for attempts to end, but not for ever.
    fn record_stall(
        &mut self,
        Input { state, now, .. }: Input<'_>,
        before: Option<(Timestamp, usize)>,
    ) -> Result<(), String> {
        let (policy, attempts) = (&state.policy().scheduler, self.mirror.attempt_count());
        let before = before.filter(|(since, count)| *count == attempts && *since <= now);
        let since = before.map_or(now, |(since, _)| since);
        self.stalled = Some((since, attempts));
        let (limit, detail) = match (attempts, self.rejected.first()) {
            (0, None) => (Millis(0), "the cluster is idle"),
            // The program learns of the rejection with the next request.
            (0, Some(rejection)) => (policy.plugin_timeout, rejection.reason.as_str()),
            (1.., _) => (policy.max_wait, "nothing has started or ended for max_wait"),
        };
        match now.since(since) < limit {
            true => Ok(()),
            false => Err(format!("it starts no job although one could: {detail}")),
        }
    }

    fn class(&self, id: &str) -> Result<&JobClass, String> {
        let class = self.mirror.class(id);
        class.ok_or_else(|| format!("there is no class with the id {id:?}"))
    }
}
