//! Whether a node copies the checkpoint of an attempt whose program has ended (ADR 68).

use model::files::checkpoint::Standing;
use model::jobs::attempt::Outcome;

/// Why no copy is made; `None` if one is. `standing` is `None` if no head has responded.
pub fn reason_to_skip(outcome: Outcome, standing: Option<&Standing>) -> Option<&'static str> {
    match (outcome, standing) {
        (_, Some(Standing::Ended(_) | Standing::Unknown)) => Some("its node was lost"),
        (Outcome::InputFailed, _) => Some("its inputs have changed while it ran"),
        // A job that requeues itself can exit with 0 before its node learns of that.
        (Outcome::Succeeded, Some(Standing::Current { is_stopped: false })) => {
            Some("its program had succeeded")
        }
        _ => None,
    }
}
