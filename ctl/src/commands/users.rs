//! Commands for logins, accounts and credentials.

pub mod account;
pub mod admin;
pub mod can_i;
pub mod identity_provider;
pub mod key;
mod leaving;
pub mod login;
pub mod open;
pub mod secret;
pub mod token;
