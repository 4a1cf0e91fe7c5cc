//! Plans a run of a study: which tasks run, and why (ADR 73).
//!
//! [`plan`] compares what each task would get with what earlier tasks got. It reads nothing itself:
//! the caller describes the [steps](Step), their [files](File), and what has become of the
//! [runs](Runs) that the [keys](Keys) name.
//!
//! Jobs outside a study have no stored keys. Their corrections derive a [`Key`] from the records of
//! each task, and use the same [`rows::pair`] and [`differences`].

mod adoption;
mod comparison;
mod declaration;
mod keys;
mod plan;
mod reason;
mod recipe;
pub mod rows;
mod runs;
mod summary;

#[cfg(test)]
mod tests;

pub use adoption::{Adopted, adopt};
pub use comparison::{Difference, Key, differences};
pub use declaration::{Declaration, File, Form, Order, Step, Taken, Task};
pub use keys::{Keys, Place, Version};
pub use plan::{Plan, StepPlan, Verdict, plan};
pub use reason::Reason;
pub use recipe::{Recipe, are_harmless};
pub use runs::{Outcome, Runs};
pub use summary::summary;

/// Stands for a part of a key.
pub type Digest = [u8; 16];

/// The digest of several values, in their order.
pub fn digest<Part: AsRef<[u8]>>(parts: impl IntoIterator<Item = Part>) -> Digest {
    let mut hash = checksum::Sha256::default();
    for part in parts {
        hash.update(&(part.as_ref().len() as u64).to_be_bytes());
        hash.update(part.as_ref());
    }
    hash.finalize().first_chunk().copied().unwrap_or_default()
}
