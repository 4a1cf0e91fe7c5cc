//! Makes, checks, repairs and deletes the copies of kept jobs.
//!
//! Each step names its draft, so those of a former leader are rejected once another has begun.

mod check;
mod comparison;
mod copier;
mod eviction;
mod fitting;
mod keeper;
mod removal;
mod settle;
mod tree;
mod writer;

pub use self::check::BucketCheck;
pub use self::keeper::Keeper;
pub use self::removal::{Consent, Refusal};
use crate::error::ReadError;

/// Why a draft is given up.
enum Abort {
    OverQuota,
    Failed(ReadError),
}

impl From<ReadError> for Abort {
    fn from(error: ReadError) -> Abort {
        Abort::Failed(error)
    }
}
