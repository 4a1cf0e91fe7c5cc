//! GPUs that other people use for a while, or that fail. Their nodes report that late.
//!
//! Checked: no attempt starts on a GPU that its node knows to be taken. That no task starves is
//! checked at the end of every run.

use agent_core::outcome::AttemptOutcome;
use anyhow::{Result, ensure};
use model::jobs::assignment::NotStarted;
use model::jobs::spec::JobSpec;
use model::nodes::availability::{GpuCondition, Observation};
use model::nodes::gpu::Gpu;
use model::{AttemptId, Bytes, Command};

use crate::gpu_and_license_oracle::request_share;
use crate::sim::World;
use crate::sim::heads::Waiter;

impl World {
    /// Those of each node.
    pub(in crate::sim) fn gpus(&self) -> Vec<Gpu> {
        let ids = ["0", "1"].into_iter().filter(|_| self.users.has_gpus);
        ids.map(|id| Gpu {
            id: id.into(),
            model: "t4".into(),
            memory: Bytes(16 << 30),
            overhead: Default::default(),
        })
        .collect()
    }

    pub(in crate::sim) fn request_gpus(&mut self, spec: &mut JobSpec) {
        if self.users.has_gpus {
            match self.rng.choose([0, 1, 1, 2, 4, 10]) {
                count @ ..3 => spec.resources.gpus = count,
                gibibytes => request_share(spec, gibibytes.into()),
            }
        }
    }

    /// Changes or reports the GPUs of one node.
    pub(in crate::sim) fn use_gpus_outside(&mut self) {
        if !self.users.has_gpus {
            return;
        }
        let nodes = self.agents.len();
        let agent = self.rng.choose([0, 1, 2, 3]) % nodes;
        let (node, withheld) = (
            self.agents[agent].node,
            self.users.withheld.entry(agent).or_default(),
        );
        if self.healed || self.rng.chance(10) {
            withheld.gpus.clear();
        } else if self.rng.chance(10) {
            let condition = self
                .rng
                .choose([GpuCondition::UsedOutside, GpuCondition::Faulty]);
            withheld.gpus.insert(
                self.rng.choose(["0", "1"]).into(),
                (condition, String::new()),
            );
        }
        let is_known = self
            .log
            .state()
            .node(node)
            .is_some_and(|it| it.availability.withheld == *withheld);
        if !is_known && self.rng.chance(30) {
            let observation = Observation::Withheld(withheld.clone());
            self.call(&Command::Observe(node, observation.into()), Waiter::None);
        }
    }

    /// How an attempt ends instead of its first start, if its node gives it back.
    pub(super) fn refuse_gpus(
        &mut self,
        agent: usize,
        attempt: AttemptId,
    ) -> Result<Option<AttemptOutcome>> {
        let run = self
            .run(agent, attempt)
            .filter(|run| !run.state.start_requested);
        let gpus = run
            .map(|run| run.handle.assignment.gpus.clone())
            .unwrap_or_default();
        let withheld = self.users.withheld.entry(agent).or_default();
        let Some(reason) = withheld.refusal(&gpus) else {
            ensure!(
                gpus.iter().all(|id| !withheld.gpus.contains_key(id)),
                "gpus: {attempt} starts on a taken GPU"
            );
            return Ok(None);
        };
        self.cover("a node gave an attempt back for its GPU");
        Ok(Some(AttemptOutcome::unstarted(
            NotStarted::Withheld,
            reason,
        )))
    }
}
