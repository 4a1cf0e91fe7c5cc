//! Tests of the identity providers through their public interface.
#![allow(clippy::unwrap_used, reason = "tests")]

mod docs;
mod exec;
mod ldap;
mod pam;

use identity::IdentityError;

fn is_denied<T>(result: &Result<T, IdentityError>) -> bool {
    matches!(result, Err(IdentityError::InvalidCredentials))
}
