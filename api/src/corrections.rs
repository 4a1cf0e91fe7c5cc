//! Plans repetitions, and tells whether results are outdated (ADR 65). [`corrections`] decides;
//! this module reads what that needs with the permissions of the caller, and submits the plan.

pub(crate) mod adoption;
mod inputs;
pub(crate) mod provenance;
mod records;
pub(crate) mod reruns;
pub(crate) mod runs;
pub(crate) mod scripts;
mod submission;
