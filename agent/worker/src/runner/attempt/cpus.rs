//! Keeps an attempt on the CPUs that [`crate::cores::Cores`] gives it.

use std::future::pending;

use agent_core::attempt_dir::AttemptDir;
use agent_core::cpu_set::CpuSet;
use runtime::Runtime;

use super::AttemptRunner;

impl AttemptRunner {
    /// Must be called before each start.
    pub(super) async fn set_first_cpus(&mut self) {
        if let Some(cores) = &self.shared.options.cores {
            self.first_cpus = cores.acquire(&self.assignment).borrow().clone();
            set_cpus(&*self.shared.runtime, &self.attempt_dir, &self.first_cpus).await;
        }
    }

    /// Applies later changes. A suspended attempt leaves its CPUs to others. Never returns.
    pub(super) fn follow_cpus(&mut self) -> impl Future<Output = ()> + use<> {
        let shared = self.shared.clone();
        let assignment = self.assignment.clone();
        let dir = self.attempt_dir.clone();
        let mut desired = self.control.desired.clone();
        let mut applied = std::mem::take(&mut self.first_cpus);
        // An update of a running container takes away the GPUs that NVIDIA's hook has added.
        let can_move = assignment.gpus.is_empty() || assignment.spec.image.is_empty();
        async move {
            while can_move && let Some(cores) = &shared.options.cores {
                if desired
                    .borrow_and_update()
                    .is_some_and(|state| state.suspension.is_some())
                {
                    cores.release(dir.attempt);
                    if desired.changed().await.is_err() {
                        break;
                    }
                    continue;
                }
                let mut changes = cores.acquire(&assignment);
                let cpus = changes.borrow_and_update().clone();
                if cpus != applied {
                    set_cpus(&*shared.runtime, &dir, &cpus).await;
                    applied = cpus;
                }
                tokio::select! {
                    _ = changes.changed() => {}
                    Ok(()) = desired.changed() => {}
                }
            }
            pending().await
        }
    }

    pub(super) fn release_cpus(&self) {
        if let Some(cores) = &self.shared.options.cores {
            cores.release(self.attempt_ref.attempt);
        }
    }
}

/// After an error, the quota of the attempt still limits it.
async fn set_cpus(runtime: &dyn Runtime, dir: &AttemptDir, cpus: &CpuSet) {
    if let Err(error) = runtime.set_cpus(dir, cpus).await {
        tracing::warn!(attempt = %dir.attempt, %error, "cannot set the CPUs of an attempt");
    }
}
