//! Limits of requests to identity providers and of their responses.

use std::time::Duration;

pub use primitives::limits::GROUPS_MAX;
pub use primitives::limits::PASSWORD_BYTES_MAX;

/// Maximum length of a login.
pub const LOGIN_BYTES_MAX: usize = 64;
/// Maximum length of a group name. Groups with a longer name keep only their id.
pub const GROUP_NAME_BYTES_MAX: usize = 256;
/// Maximum length of a home directory or a mail address.
pub const TEXT_BYTES_MAX: usize = 1_024;

/// Default smallest user id. Ids below it are system accounts.
pub const UID_MIN: u32 = 1_000;
/// Default smallest group id. Groups below it, like `shadow`, `disk` and `docker`, give root-like
/// access to a node.
pub const GID_MIN: u32 = 1_000;

/// Upper limit of all time-out settings.
pub const TIMEOUT_MS_MAX: u64 = 120_000;
/// Default time-out of a whole request, over all servers and steps.
pub const TIMEOUT_MS: u64 = 10_000;
/// Default time-out of one network step: connect, bind or search.
pub const NETWORK_TIMEOUT_MS: u64 = 4_000;
/// Default cache TTL of accounts.
pub const CACHE_TTL_MS: u64 = 60_000;
/// Upper limit of the cache TTL. A deleted account stays valid for this long.
pub const CACHE_TTL_MS_MAX: u64 = 3_600_000;
/// Maximum number of cached accounts.
pub const CACHE_CAPACITY: usize = 10_000;

/// Concurrent requests per identity provider. Others wait, within their time-out.
pub const CONCURRENT_REQUESTS_MAX: usize = 32;

/// Maximum number of servers of one LDAP provider.
pub const SERVERS_MAX: usize = 8;
/// Maximum total size of the responses to one search.
pub const SEARCH_BYTES_MAX: usize = 4 << 20;
/// Maximum number of messages in response to one search: entries and search references.
pub const MESSAGES_MAX: usize = 2 * GROUPS_MAX + 2;
/// Maximum size of the response to a bind or to StartTLS. The latter is read without encryption.
pub const RESULT_BYTES_MAX: usize = 16 << 10;
/// Maximum length of a filter, a base DN or a name in the settings.
pub const SETTING_BYTES_MAX: usize = 4 << 10;
/// Maximum nesting depth of a filter.
pub const FILTER_DEPTH_MAX: usize = 16;
/// Maximum length of a server's diagnostic message; the rest is cut off.
pub const MESSAGE_BYTES_MAX: usize = 200;

/// Maximum length of a program's `argv`, including the program.
pub const ARGV_MAX: usize = 64;
/// Maximum size of a file with CA certificates.
pub const CA_FILE_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of the response of a program or an OpenID provider.
pub const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Maximum number of bytes of a program's stderr that are logged.
pub const STDERR_BYTES_MAX: usize = 4 << 10;
/// Bytes of stderr that are searched for the password. A password that starts within the logged
/// part ends within these, even if every byte is escaped as `\u00xx`.
pub const STDERR_EXCERPT_BYTES_MAX: usize = STDERR_BYTES_MAX + 6 * PASSWORD_BYTES_MAX;
/// How long the pipes of a killed program may stay open.
pub const PIPE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
