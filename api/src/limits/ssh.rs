//! Limits of the SSH gateway of one head. Until the login, connections have the limits of the REST
//! API for connections without a user, and are counted separately.

use std::time::Duration;

/// Time from the start of a connection until its login must have succeeded.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which the gateway waits for the first byte of a client before it identifies itself.
pub const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum length of the line in which a proxy command names the job.
pub const TARGET_LINE_BYTES_MAX: usize = 64;
/// Maximum number of keys that a client may offer.
pub const LOGIN_ATTEMPTS_MAX: usize = 16;
/// Time that every rejected key takes, whatever the reason.
pub const REJECTION_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of connections after the login.
pub const CONNECTIONS_MAX: usize = 1_024;
/// Maximum number of connections per user.
pub const CONNECTIONS_PER_USER_MAX: usize = 32;
/// Maximum number of open channels: commands, shells and forwarded connections.
pub const CHANNELS_MAX: usize = 1_024;
/// Maximum number of open channels per user.
pub const CHANNELS_PER_USER_MAX: usize = 128;
/// Maximum number of open channels per connection.
pub const CHANNELS_PER_CONNECTION_MAX: usize = 64;
/// Flow control window of a channel.
pub const WINDOW_BYTES: u32 = 512 << 10;
/// Maximum size of the messages other than data in the queue of a channel.
pub const QUEUED_MESSAGES_BYTES_MAX: usize = 256 << 10;
/// Maximum input beyond its window that a channel holds while the job does not read.
pub const BACKLOG_BYTES_MAX: usize = 2 << 20;
/// Maximum memory that a connection retains for closed channels: some 20,000 of them.
pub const CLOSED_CHANNELS_BYTES_MAX: usize = 16 << 20;
/// Maximum memory of all backlogs, queued data and other messages, including closed channels.
pub const QUEUES_BYTES_MAX: usize = 256 << 20;
/// The same per user.
pub const QUEUES_BYTES_PER_USER_MAX: usize = 48 << 20;
/// Maximum number of environment variables that a client sets per channel.
pub const VARIABLES_MAX: usize = 64;
/// Maximum size of their names and values together.
pub const VARIABLES_BYTES_MAX: usize = 32 << 10;
/// Interval of keep-alive requests to a silent client.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Number of keep-alive requests without a response after which the connection is closed.
pub const KEEP_ALIVES_MAX: usize = 10;
/// Interval at which the key, the account and the job of a connection are checked.
pub const ACCESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for channels to send their remaining output before the gateway disconnects, and then for
/// the client to close the connection.
pub const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a job to read the remaining data of a forwarded connection that both sides have closed.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(60);
