//! Commands about labels, reservations, preemption, alarms and the policy of the scheduler.

use std::sync::Arc;

use model::command::{CommitPlan, DrainNode, LabelNode, Preemption, SetAlarm};
use model::jobs::spec::JobSpec;
use model::projects::{AccessList, Queue};
use model::scheduling::placement::{PlacementSpec, Strategy};
use model::scheduling::policy::{PolicyKind, SchedulerPolicy};
use model::scheduling::reservation::Reservation;
use model::{AttemptId, Command, Millis, NodeId, State};

use super::CommandGenerator;
use crate::placement_oracle::add_random_placement;

impl CommandGenerator {
    pub(super) fn scheduling_command(&mut self, state: &State) -> Command {
        match self.rng.below(12) {
            0..6 if state.reservations().next().is_some() && self.rng.chance(50) => {
                Command::RemoveReservation("r1".into())
            }
            0..3 => {
                let value = self
                    .rng
                    .choose([None, Some(""), Some("a"), Some("bad value")]);
                Command::LabelNode(LabelNode {
                    node: self.node(state),
                    labels: [("rack".into(), value.map(Into::into))].into(),
                })
            }
            3..6 => Command::PutReservation(self.reservation(state)),
            6 => Command::RemoveReservation("r1".into()),
            7 => Command::SetAlarm(SetAlarm {
                name: self.rng.choose(["plugin", "bad name"]).into(),
                message: self.rng.chance(60).then(|| "it hangs".into()),
            }),
            8 | 9 => Command::SetSchedulerPolicy(Box::new(self.scheduler_policy())),
            _ => self.put_preemption_queue(state),
        }
    }

    /// Returns the next command that leads to the preemption of an attempt, rightly or not.
    pub(super) fn preemption_command(
        &mut self,
        state: &State,
        attempt: AttemptId,
        node: NodeId,
    ) -> Command {
        let has_deadline = state
            .node(node)
            .is_some_and(|it| it.drain_deadline.is_some());
        let by = match self.rng.below(4) {
            _ if has_deadline => None,
            0 => {
                return Command::DrainNode(DrainNode {
                    node,
                    reason: Some("repair".into()),
                    deadline: Some(self.now.plus(Millis(self.rng.choose([0, 20_000])))),
                });
            }
            1 => return self.put_preemption_queue(state),
            _ => self.rng.chance(90).then(|| self.job(state)),
        };
        Command::CommitPlan(CommitPlan {
            preemptions: vec![Preemption { attempt, by }],
            ..CommitPlan::default()
        })
    }

    /// Creates the queue `night`, which may preempt `default` or be preempted by it.
    pub(super) fn put_preemption_queue(&mut self, state: &State) -> Command {
        let priority = self.rng.choose([10, 10, 50, 101]);
        let name = if state.queue("night").is_some() {
            "default"
        } else {
            "night"
        };
        Command::PutQueue(Queue {
            name: name.into(),
            priority,
            preemptible: self.rng.chance(85),
            ..Queue::default_queue()
        })
    }

    pub(super) fn add_placement(&mut self, spec: &mut JobSpec) {
        if self.rng.chance(8) {
            let selector = self.rng.choose(["rack", "rack=a", "rack!=a"]).parse();
            spec.placement = Some(Arc::new(PlacementSpec {
                required: selector.into_iter().collect(),
                ..PlacementSpec::default()
            }));
        }
        let width = self.rng.choose([0, 1, 2, 2, 2, 2, 2, 2]);
        add_random_placement(&mut self.rng, spec, width, 15);
    }

    fn reservation(&mut self, state: &State) -> Reservation {
        let starts_at = self.now.plus(Millis(self.rng.choose([0, 100_000])));
        let mut access = AccessList::default();
        access
            .users
            .extend(self.rng.chance(50).then(|| self.user()));
        Reservation {
            name: self.rng.choose(["r1", "r2"]).into(),
            description: String::new(),
            starts_at,
            ends_at: starts_at.plus(Millis(self.rng.choose([0, 100_000, 200_000_000]))),
            nodes: self.rng.chance(70).then(|| [self.node(state)].into()),
            access,
        }
    }

    fn scheduler_policy(&mut self) -> SchedulerPolicy {
        let kinds = ["multifactor", "fifo", "fairshare-original", "exec:/policy"];
        let kind = self.rng.choose(kinds).parse::<PolicyKind>();
        SchedulerPolicy {
            kind: kind.unwrap_or_default(),
            half_life: Millis(self.rng.choose([0, 1_000, 3_600_000, 3_600_000])),
            backfill_depth: self.rng.choose([0, 1, 8]),
            max_wait: Millis(self.rng.choose([1_000, 86_400_000])),
            assumed_time_limit: Millis(self.rng.choose([1_000, 86_400_000])),
            strategy: self.rng.choose([Strategy::Pack, Strategy::Spread]),
            ..SchedulerPolicy::default()
        }
    }
}
