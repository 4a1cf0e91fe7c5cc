//! Creates the scratch space of an attempt, and deletes it before the exit is reported.

use agent_core::outcome::AttemptOutcome;
use agent_core::runtime_error::RuntimeError;
use model::jobs::attempt::Outcome;
use runtime::blocking;

use super::AttemptRunner;
use crate::scratch::Scratch;

impl AttemptRunner {
    /// Not cancel safe: the removal must not overtake it.
    pub(super) async fn create_scratch(&self) -> Result<(), RuntimeError> {
        let attempt = self.attempt_ref.attempt;
        let size = self.assignment.spec.resources.scratch;
        self.with_scratch(move |scratch| scratch.create(attempt, size))
            .await
    }

    /// Says in the message of a failed attempt if the space was full.
    pub(super) async fn remove_scratch(&self, result: &mut AttemptOutcome) {
        let attempt = self.attempt_ref.attempt;
        let shortage = self.with_scratch(move |scratch| {
            let shortage = scratch.shortage(attempt);
            scratch.remove(attempt).map(|()| shortage)
        });
        match shortage.await {
            Ok(Some(shortage)) if result.outcome != Outcome::Succeeded => {
                let size = self.assignment.spec.resources.scratch;
                result.add_note(&format!(
                    "its scratch space of {size} {shortage} (--scratch)"
                ));
            }
            Ok(_) => {}
            Err(error) => tracing::error!(%attempt, %error, "cannot remove scratch space"),
        }
    }

    async fn with_scratch<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&Scratch) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, RuntimeError> {
        if self.assignment.spec.resources.scratch.0 == 0 || !self.shared.runtime.uses_workdir() {
            return Ok(T::default());
        }
        let scratch = self.shared.options.scratch.clone();
        blocking("scratch", move || {
            work(&scratch).map_err(|error| RuntimeError::Storage {
                reason: format!("scratch space in {}: {error}", scratch.images.display()),
            })
        })
        .await
    }
}
