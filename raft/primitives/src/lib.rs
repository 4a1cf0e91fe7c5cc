//! Units, limits, plain enums and the decoding of text, which the stored state, the REST API and
//! its clients share.
#![cfg_attr(not(feature = "schema"), no_std)]

extern crate alloc;

pub mod encoding;
mod enums;
pub mod fingerprint;
pub mod limits;
pub mod mail;
pub mod pem;
pub mod row;
pub mod unit;

pub use enums::*;

/// A node adds this name to a `$GO_RESULT` of which it has left something out, so that no ranking
/// takes a missing value for one that was never written.
pub const UNREAD_NAME: &str = "go_unread";
