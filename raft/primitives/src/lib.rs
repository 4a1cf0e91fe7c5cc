//! Units, limits and plain enums, which the stored state, the REST API and its clients share.
#![cfg_attr(not(feature = "schema"), no_std)]

extern crate alloc;

mod enums;
pub mod limits;
pub mod mail;
pub mod pem;
pub mod row;
pub mod unit;

pub use enums::*;
