//! User names, and the rules for all names.

use alloc::format;
use alloc::string::String;
use core::borrow::Borrow;
use core::fmt;
use serde::{Deserialize, Serialize};

use crate::limits;

/// A user name: letters, digits, `.`, `_`, `-`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct UserName(pub String);

impl UserName {
    /// The remedy if this account needs a user ID of its own.
    pub fn user_id_remedy(&self) -> String {
        format!("an administrator can run goctl admin user set {self} --uid UID --gid GID")
    }
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<&str> for UserName {
    fn from(text: &str) -> Self {
        UserName(text.into())
    }
}

impl Borrow<str> for UserName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// True for a display name: printable, not empty, within the limit, no surrounding white space.
pub fn is_printable_name(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= limits::NAME_BYTES_MAX
        && text.trim() == text
        && !text.chars().any(char::is_control)
}

/// True for the name of an account, node or volume: letters, digits, `.`, `_`, `-`.
pub fn is_valid_name(text: &str) -> bool {
    let first = text
        .bytes()
        .next()
        .is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_');
    let rest = text
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    first && rest && text.len() <= limits::NAME_BYTES_MAX
}

/// True for a host name or domain in ASCII.
pub(crate) fn is_domain(text: &str) -> bool {
    let is_valid_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_valid_byte);
    text.len() <= crate::limits::MAIL_ADDRESS_BYTES_MAX && text.split('.').all(is_label)
}
