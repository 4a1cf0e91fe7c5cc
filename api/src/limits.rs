//! Limits of the REST API.
//!
//! Error responses name the limit and its value. Limits of the replicated state are in
//! `model::limits` and apply to all commands.

pub mod ssh;

use std::time::Duration;

pub use primitives::limits::PAGE_MAX;
pub use primitives::limits::PASSWORD_BYTES_MAX;
pub use primitives::limits::PASSWORD_BYTES_MIN;

/// Maximum number of connections without an authenticated request. Beyond it, the address with the
/// most connections loses its oldest one.
pub const ANONYMOUS_CONNECTIONS_MAX: usize = 1_024;
/// Maximum number of connections without an authenticated request per address, or per /64 network
/// of IPv6.
pub const ANONYMOUS_CONNECTIONS_PER_ADDRESS_MAX: usize = 256;
/// Minimum time that a connection without an authenticated request stays open before it can be
/// closed in favor of a new one. [`CONNECTION_INTERVAL`] keeps an address from filling its share
/// with connections that are younger.
pub const ANONYMOUS_CONNECTION_AGE_MIN: Duration = Duration::from_secs(5);
/// Connections that one address may open in a burst. Each of them costs a TLS handshake.
pub const CONNECTIONS_BURST: u32 = 1_000;
/// After the burst, an address may open one connection per interval.
pub const CONNECTION_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of connections of authenticated users.
pub const USER_CONNECTIONS_MAX: usize = 3_072;
/// Maximum number of connections per user.
pub const USER_CONNECTIONS_PER_USER_MAX: usize = 512;
/// Maximum number of requests per connection whose body is read before the request counts against
/// another limit.
pub const UNFINISHED_REQUESTS_MAX: usize = 8;
/// Timeout of the TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for reading the headers of a request, and for idle connections.
pub const REQUEST_HEADER_TIMEOUT: Duration = Duration::from_secs(75);
/// Timeout of a new connection for receiving its first request.
pub const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between pings on idle HTTP/2 connections.
pub const PING_INTERVAL: Duration = Duration::from_secs(20);
/// Timeout for the response to a ping.
pub const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection is closed if its client reads nothing for this time.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of concurrent streams per HTTP/2 connection.
pub const STREAMS_MAX: u32 = 128;
/// Flow control window of an HTTP/2 stream, in bytes.
pub const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// Flow control window of an HTTP/2 connection, in bytes.
pub const CONNECTION_WINDOW_BYTES: u32 = 512 << 10;
/// Maximum size of all headers of a request together.
pub const HEADERS_BYTES_MAX: usize = 16 << 10;
/// Size of the buffer for the request line and headers.
pub const HEADER_BUFFER_BYTES: usize = 64 << 10;
/// Maximum length of path and query.
pub const URI_BYTES_MAX: usize = 8 << 10;
/// Maximum length of a path in logs and errors, in characters.
pub(crate) const PATH_CHARS_MAX: usize = 200;
/// Time that requests in progress have to finish when the head stops.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a request body.
pub const BODY_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the body of a batch submission.
pub const BATCH_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the bodies of all requests in progress together, in KiB.
pub const REQUEST_KIB_MAX: usize = 96 << 10;
/// Maximum size of the bodies of one user's requests in progress, in KiB: two batches.
pub const REQUEST_KIB_PER_USER_MAX: usize = 2 * (BATCH_BYTES_MAX >> 10) + 2;
/// Minimum size that a body is counted with, in KiB.
pub const REQUEST_KIB_MIN: usize = 4;
/// Maximum size of all responses that clients have not read yet, in KiB.
pub const RESPONSE_KIB_MAX: usize = 256 << 10;
/// Maximum size of one user's responses that were not read yet, in KiB.
pub const RESPONSE_KIB_PER_USER_MAX: usize = 32 << 10;
/// Responses smaller than this are not counted, in KiB.
pub const COUNTED_RESPONSE_KIB_MIN: usize = 4;
/// Timeout for receiving a body, extended by [`BODY_BYTES_PER_SECOND_MIN`].
pub const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout grows by one second for each of these bytes received.
pub const BODY_BYTES_PER_SECOND_MIN: usize = 16 << 10;
/// Minimum size of a body that is parsed on a blocking thread.
pub const LARGE_BODY_BYTES: usize = 512 << 10;
/// Maximum number of one user's requests with such a body that are processed concurrently.
pub const LARGE_BODIES_ACTIVE_PER_USER_MAX: usize = 2;
/// Timeout for receiving the next chunk of an uploaded file.
pub const BODY_CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a rejected body that is read and discarded, so that the client sees the
/// response.
pub const DRAIN_BYTES_MAX: usize = 256 << 20;
/// Timeout for discarding a rejected body.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of an uploaded file.
pub const UPLOAD_BYTES_MAX: u64 = 16 << 30;
/// Minimum average rate of uploads in bytes per second, after an initial [`BODY_CHUNK_TIMEOUT`].
/// Slower uploads are aborted, because they would hold their permit indefinitely.
pub const UPLOAD_RATE_MIN: u64 = 4 << 10;
/// Maximum encoded size of a job specification.
pub const SPEC_BYTES_MAX: usize = 2 << 20;
/// Maximum encoded size of all job specifications in a submission together.
pub const SUBMISSION_BYTES_MAX: usize = 8 << 20;
/// Maximum number of field errors in a response.
pub const FIELD_ERRORS_MAX: usize = 50;
/// Maximum number of characters of client input that a response repeats.
pub const ECHO_CHARS_MAX: usize = 200;

/// Maximum size of a request body with a password.
pub const PASSWORD_REQUEST_BYTES_MAX: usize = 16 << 10;
/// Maximum number of short requests in progress, separately for reads and for changes.
pub const SHORT_REQUESTS_MAX: usize = 1_024;
/// Maximum number of short requests in progress per user, separately for reads and for changes.
pub const SHORT_REQUESTS_PER_USER_MAX: usize = 256;
/// Maximum number of one user's reads that are processed concurrently; further ones wait.
pub const READS_ACTIVE_PER_USER_MAX: usize = 8;
/// Maximum number of one user's changes that are processed concurrently; further ones wait. Over
/// all heads together, this is less than the number of commands that a slow leader accepts.
pub const CHANGES_ACTIVE_PER_USER_MAX: usize = 64;
/// Maximum number of jobs in one user's batches that are proposed and not yet committed; further
/// batches wait, and a larger one is proposed alone. Commands of other users wait until heads have
/// applied these, at about 100 jobs per millisecond.
pub const PROPOSED_JOBS_PER_USER_MAX: usize = 4_096;
/// Maximum number of open streams and long polls.
pub const LONG_RUNNING_MAX: usize = 2_048;
/// Maximum number of open streams and long polls per user.
pub const LONG_RUNNING_PER_USER_MAX: usize = 256;
/// Maximum number of one user's event streams that read from the log concurrently; further ones
/// wait.
pub const EVENT_READS_ACTIVE_PER_USER_MAX: usize = 2;
/// Maximum number of concurrent requests to one node, for logs, usage and files.
pub const NODE_REQUESTS_MAX: usize = 128;
/// Maximum number of concurrent requests to one node per user.
pub const NODE_REQUESTS_PER_USER_MAX: usize = 32;
/// Concurrent reads of many tasks. Each buffers about 1 MiB for each of its nodes.
pub const TASK_READS_MAX: usize = 64;
/// The same for one user.
pub const TASK_READS_PER_USER_MAX: usize = 8;
/// Nodes that one such read uses at once.
pub const TASK_READ_NODES_MAX: usize = 8;
/// Maximum number of open sessions in jobs.
pub const SESSIONS_MAX: usize = 2_048;
/// Maximum number of open sessions in jobs per user.
pub const SESSIONS_PER_USER_MAX: usize = 256;
/// Interval at which a session checks that its credential is still valid.
pub const SESSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Size of the read buffer of a WebSocket, in bytes.
pub const WEBSOCKET_BUFFER_BYTES: usize = 32 << 10;
/// Time that a client has to read the output that was sent before the end of its session.
pub const WEBSOCKET_LINGER_TIMEOUT: Duration = Duration::from_secs(600);
/// Time that a client has to read why this head has ended its session.
pub const WEBSOCKET_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of usage reports in progress.
pub const REPORTS_MAX: usize = 64;
/// Maximum number of usage reports in progress per user. They run one after the other.
pub const REPORTS_PER_USER_MAX: usize = 4;
/// Maximum number of usage reports that read from disk concurrently.
pub const SCANS_MAX: usize = 2;
/// Maximum number of requests for `GET /top` in progress.
pub const TOP_REQUESTS_MAX: usize = 64;
/// Maximum number of requests for `GET /top` in progress per user. They run one after the other.
pub const TOP_REQUESTS_PER_USER_MAX: usize = 4;
/// Maximum number of tasks on nodes that `GET /top` searches.
pub const TOP_SCAN_MAX: usize = 200_000;
/// Maximum number of nodes whose usage `GET /top` reads.
pub const TOP_NODES_MAX: usize = 128;
/// Time after which `GET /top` responds without the usage of a node.
pub const TOP_NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Default length of each list in `GET /top`.
pub const TOP_ROWS_DEFAULT: u32 = 100;
/// Maximum length of each list in `GET /top`.
pub const TOP_ROWS_MAX: u32 = 1_000;
/// Number of days of accounting records that a report reads at once.
pub const SCAN_DAYS: u64 = 31;
/// Maximum number of requests in progress that explain a job or report fair share.
pub const SIMULATIONS_MAX: usize = 32;
/// Maximum number of such requests in progress per user. They run one after the other.
pub const SIMULATIONS_PER_USER_MAX: usize = 4;
/// Maximum number of such requests that are computed concurrently.
pub const SIMULATION_THREADS_MAX: usize = 2;
/// Milliseconds that one user's requests may be computed in a burst.
pub const SIMULATION_MILLIS_BURST: u32 = 20_000;
/// After the burst, they may take one millisecond per interval: a tenth of a core.
pub const SIMULATION_MILLI_INTERVAL: Duration = Duration::from_millis(10);

/// Timeout for proposing a command. Afterwards its outcome is unknown.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for the quorum to confirm a linearizable read.
pub const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for this head to apply a committed entry.
pub const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a node to start its response.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a list of tasks waits for the last lines of a node. Pages wait 2 s for the list.
pub const LAST_LINE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Timeout of the quorum check for readiness probes.
pub const READY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the result of the quorum check is cached.
pub const READY_CACHE_TTL: Duration = Duration::from_millis(500);

/// Maximum duration of a long poll, in seconds.
pub const WAIT_SECONDS_MAX: u32 = 60;
/// Default duration of a long poll, in seconds.
pub const WAIT_SECONDS_DEFAULT: u32 = 30;
/// Interval between keep-alive messages on idle streams.
pub const STREAM_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Events within this time after a read are read together. With many open streams, the reads are
/// what costs.
pub const EVENTS_DEBOUNCE: Duration = Duration::from_millis(100);
/// Number of log entries whose events are read at once.
pub const EVENT_BATCH: usize = 256;
/// Maximum number of events that a stream buffers. Further ones are read again later.
pub const EVENTS_CAPACITY: usize = 512;

/// Number of log entries before the current one from which a stream without a start index reads, if
/// it does not follow. Half of what heads retain, so that the stream does not fall behind.
pub const EVENTS_HISTORY: u64 = 100_000;

/// Default number of items per page.
pub const PAGE_DEFAULT: u32 = 50;
/// Default number of audit events per page.
pub const AUDIT_PAGE_DEFAULT: u32 = 100;
/// Maximum number of active jobs that are scanned for one page.
pub const SCAN_MAX: usize = 50_000;
/// Maximum number of pending jobs per page whose pending reason is computed.
pub const EXPLAIN_MAX: usize = 100;
/// Maximum number of active jobs that are scanned for counts that no index provides.
pub const COUNT_SCAN_MAX: usize = 20_000;
/// Maximum number of groups in a response with counts.
pub const COUNT_GROUPS_MAX: usize = 100;
/// Maximum number of queues, and of groups of waiting jobs, in `GET /overview`.
pub const OVERVIEW_ROWS_MAX: usize = 10;
/// Number of hours in `GET /overview`.
pub const OVERVIEW_HOURS: u64 = 24;
/// Maximum length of a cursor.
pub const CURSOR_BYTES_MAX: usize = 256;

/// Maximum number of passwords that are hashed concurrently. Each of them takes 19 MiB.
pub const HASHES_MAX: usize = 2;
/// Maximum number of requests with a password, waiting or in progress.
pub const PASSWORD_REQUESTS_MAX: usize = 512;
/// Maximum number of requests with a password per user, or per address without a token.
pub const PASSWORD_REQUESTS_PER_CLIENT_MAX: usize = 64;
/// Maximum number of one client's requests with a password that are processed concurrently. Less
/// than [`HASHES_MAX`], so that other clients do not wait for it.
pub const PASSWORD_REQUESTS_ACTIVE_PER_CLIENT_MAX: usize = 1;
/// Number of password checks that one client may request in a burst.
pub const PASSWORD_CHECKS_BURST: u32 = 20;
/// After the burst, a client may request one password check per interval. A check takes about 20 ms
/// of CPU time, so one address cannot use more than a tenth of a core.
pub const PASSWORD_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Number of failed logins of a user from one address before the backoff begins.
pub const LOGIN_BACKOFF_THRESHOLD: u32 = 5;
/// First backoff after failed logins. Doubles with each further failure.
pub const FAILURE_BACKOFF_MIN: Duration = Duration::from_secs(2);
/// Maximum backoff after failed logins.
pub const FAILURE_BACKOFF_MAX: Duration = Duration::from_secs(300);
/// Number of pairs of user and address whose failed logins are stored.
pub const LOGIN_FAILURES_CAPACITY: usize = 10_000;
/// Maximum number of unknown bearer tokens that are looked up on the quorum concurrently.
pub const TOKEN_LOOKUPS_MAX: usize = 64;
/// Maximum number of such lookups per address.
pub const TOKEN_LOOKUPS_PER_CLIENT_MAX: usize = 8;

/// Lifetime of a token created by a login, in seconds.
pub const LOGIN_TOKEN_SECONDS: u64 = 7 * 86_400;
/// Lifetime of a login code, in seconds.
pub const LOGIN_CODE_SECONDS: u64 = 120;
/// Default lifetime of a token, in seconds.
pub const TOKEN_SECONDS_DEFAULT: u64 = 30 * 86_400;
/// Minimum lifetime of a token, in seconds.
pub const TOKEN_SECONDS_MIN: u64 = 60;
/// Maximum lifetime of a token, in seconds.
pub const TOKEN_SECONDS_MAX: u64 = 366 * 86_400;
/// Default lifetime of a join token, in seconds.
pub const JOIN_TOKEN_SECONDS_DEFAULT: u64 = 3_600;
/// Maximum lifetime of a join token, in seconds.
pub const JOIN_TOKEN_SECONDS_MAX: u64 = 7 * 86_400;

/// Maximum total cost of one user's commands of the same kind in a burst. Costs are in KiB:
/// submissions cost the size of their jobs.
pub const COMMAND_COSTS_MAX: u32 = 320_000;
/// Cost of a change other than a submission.
pub const CHANGE_COST: u32 = 64;
/// Cost of a rejected command.
pub const REJECTED_COMMAND_COST: u32 = 640;
/// Time after which a cost of 1 is forgotten: 5 changes or 320 KiB of jobs per second.
pub const COMMAND_COST_INTERVAL: Duration = Duration::from_micros(3_125);
/// Jobs that one user may submit in a burst; an array counts as one. Each leaves records that no
/// limit of size purges.
pub const SUBMITTED_JOBS_BURST: u32 = 1_000_000;
/// After the burst, a user may submit one job per interval.
pub const SUBMITTED_JOB_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of kinds of events in the audit buffer. Events of the same kind are aggregated.
pub(crate) const AUDIT_BUFFER_CAPACITY: usize = 2_000;
/// Maximum number of kinds per user. Further ones are aggregated into one event.
pub(crate) const AUDIT_BUFFER_PER_USER_MAX: usize = 100;
/// Interval at which buffered events are written to the audit log.
pub(crate) const AUDIT_FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which events of the same kind are aggregated after the first one.
pub(crate) const AUDIT_AGGREGATION_WINDOW: Duration = Duration::from_secs(60);
/// Interval at which requests without a valid token are summarized in the log of this head.
pub(crate) const UNAUTHENTICATED_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of addresses in that summary.
pub(crate) const UNAUTHENTICATED_ADDRESSES_MAX: usize = 20;

/// Maximum number of queues with their own metrics. All others are summed up.
pub(crate) const QUEUE_METRICS_MAX: usize = 100;
/// Maximum number of nodes with their own metrics. All others count only in the totals.
pub(crate) const NODE_METRICS_MAX: usize = 1_000;

/// Requests to apps whose response has not been sent completely.
pub const APP_REQUESTS_MAX: usize = 4_096;
/// [`APP_REQUESTS_MAX`] for one user.
pub const APP_REQUESTS_PER_USER_MAX: usize = 512;
/// Steps of single sign-on that wait for a provider.
pub const SIGN_ONS_MAX: usize = 128;
/// [`SIGN_ONS_MAX`] for one address.
pub const SIGN_ONS_PER_CLIENT_MAX: usize = 64;
/// Steps of single sign-on that one address may take at once.
pub const SIGN_ONS_BURST: u32 = 500;
/// After these, the time between two steps.
pub const SIGN_ON_INTERVAL: Duration = Duration::from_millis(100);
/// Time that a user has at the pages of an OpenID provider.
pub const SIGN_ON_SECONDS: u64 = 1_800;
/// For this long, a single sign-on counts like a password when a token is created.
pub const RECENT_SIGN_ON_SECONDS: u64 = 600;
