//! Limits and timeouts of the client.

use std::time::Duration;

use api_types::limits;
pub use api_types::limits::{EDIT_BATCH_MAX, PASSWORD_BYTES_MIN};

/// Total time to try a request on all heads, unless `--timeout` is given.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Time to connect to a head.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time without data on a response. The server sends keep-alives on streams more often.
pub const READ_TIMEOUT: Duration = Duration::from_secs(70);
/// Time to upload a file, unless `--timeout` is given.
pub const UPLOAD_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// Number of times a download starts over because the file changed, before it fails.
pub const DOWNLOAD_RESTARTS_MAX: usize = 5;
/// From this size on, a file of a folder stays as a partial file when its transfer is interrupted.
pub const RESUMABLE_BYTES_MIN: u64 = 1 << 20;
/// A download removes the partial files in its folders to which nothing was written for this long.
pub const PARTIAL_FILE_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Interval between progress updates of a download.
pub const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of files listed in a directory; the last page may exceed it.
pub const FILES_LISTED_MAX: usize = 20_000;
/// First delay of the exponential backoff after all heads have failed.
pub const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Maximum delay of the exponential backoff.
pub const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Consecutive rounds in which no head accepts a connection, before the request fails. A submission
/// is tried for the whole [`REQUEST_TIMEOUT`].
pub const UNREACHABLE_ROUNDS_MAX: u32 = 3;
/// Maximum number of rounds over the heads for a request.
pub const ROUNDS_MAX: u32 = 1_000;
/// Seconds that a long poll asks the server to wait.
pub const LONG_POLL_SECONDS: u32 = 30;
/// Minimum interval between polls of a pending job.
pub const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Maximum interval between polls of a pending job.
pub const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// Time after a first interrupt in which a second one cancels the job.
pub const SECOND_INTERRUPT_WINDOW: Duration = Duration::from_secs(2);

/// Maximum bytes read of an error response.
pub const PROBLEM_BYTES_MAX: usize = 64 << 10;
/// Maximum bytes of a line of an event stream.
pub const EVENT_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes of a script.
pub const SCRIPT_BYTES_MAX: u64 = limits::SCRIPT_BYTES_MAX as u64;
/// Maximum bytes of a job file, which contains a script and options.
pub const JOB_FILE_BYTES_MAX: u64 = 4 << 20;
/// Maximum size of the file with the entries of an array.
pub const ENTRIES_BYTES_MAX: u64 = 256 << 20;
/// Maximum bytes of a public key.
pub const KEY_BYTES_MAX: u64 = limits::SSH_KEY_BYTES_MAX as u64;
/// Maximum bytes of a file with image rules.
pub const IMAGE_RULES_BYTES_MAX: u64 = 1 << 20;
/// Maximum bytes of a configuration or certificate file.
pub const CONFIG_BYTES_MAX: u64 = 1 << 20;
/// Time without a response before goctl prints that it is retrying.
pub const RETRY_NOTICE_DELAY: Duration = Duration::from_secs(2);
/// Time to wait for the lock of the configuration files.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts to lock the configuration files.
pub const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Jobs per page of a list request.
pub const PAGE_SIZE: u32 = 500;
/// Maximum bytes of a secret.
pub const SECRET_BYTES_MAX: u64 = limits::SECRET_BYTES_MAX as u64;
/// Jobs listed by default; see `--limit`.
pub const LIST_LIMIT_DEFAULT: usize = 50;
/// Maximum number of jobs selected by a command.
pub const SELECTED_JOBS_MAX: usize = 100_000;
/// Maximum number of jobs per cancel request.
pub const CANCEL_BATCH_MAX: usize = limits::SELECTED_JOBS_MAX;
/// Maximum number of projects whose quotas are shown in a list; each takes a request.
pub const PROJECT_QUOTAS_MAX: usize = 200;
/// Maximum number of concurrent requests.
pub const CONCURRENT_REQUESTS_MAX: usize = 8;

/// Poll interval of `wait` for jobs of other users, whose events are not visible.
pub const OTHERS_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which `watch` reads its jobs.
pub const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Jobs that `watch` shows in rows of their own. Of more jobs, it shows only the sum.
pub const WATCH_ROWS_MAX: usize = 20;
/// With more jobs, `watch` pauses at least this many times as long as reading them took.
pub const WATCH_PAUSE_FACTOR: u32 = 4;
/// Maximum number of bars in a sparkline.
pub const SPARKLINE_WIDTH_MAX: usize = 60;
/// Delay before `run` and `submit --wait` first check why a job is pending.
pub const PENDING_CHECK_DELAY: Duration = Duration::from_secs(1);
/// Maximum delay between two such checks.
pub const PENDING_CHECK_MAX: Duration = Duration::from_secs(30);
/// Time for `submit` to check whether the cluster can ever run the job.
pub const WARNING_TIMEOUT: Duration = Duration::from_secs(5);
/// Attempts to enter a new password.
pub const PASSWORD_ATTEMPTS_MAX: u32 = 3;
/// Bytes at the end of the output that are searched first for the last lines.
pub const TAIL_BYTES_MIN: i64 = 64 << 10;
/// Maximum bytes that are searched for the last lines.
pub const TAIL_BYTES_MAX: i64 = 64 << 20;
/// Time that `wait` and streams retry while no head responds.
pub const OUTAGE_TIMEOUT: Duration = Duration::from_secs(600);
/// Additional time for a long poll on top of [`REQUEST_TIMEOUT`].
pub const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(60);
/// Log entries that `events` shows by default.
pub const EVENTS_HISTORY_DEFAULT: u64 = 1_000;
/// Maximum number of events in a single JSON or YAML document.
pub const EVENTS_DOCUMENT_MAX: usize = 100_000;
/// Number of recently finished jobs that the selector `last` considers.
pub const RECENT_FINISHED_MAX: u32 = 500;
/// Maximum number of jobs that `simulate` replays.
pub const SIMULATED_JOBS_MAX: u32 = 2_000_000;
/// Maximum number of nodes that `simulate` creates.
pub const SIMULATED_NODES_MAX: u32 = 10_000;
/// Exit code of a failure of goctl in a command that propagates the exit code of a job.
pub const EXIT_CLI_ERROR: u8 = 125;
/// Exit code of `wait` if at least one of several jobs did not succeed.
pub const EXIT_SOME_FAILED: u8 = 10;

/// Time for the SSH gateway of a head to identify itself, before the next head is tried.
pub const SSH_GATEWAY_TIMEOUT: Duration = Duration::from_secs(5);
/// Exit code of `exec` if the session ends before the command, as with `ssh`.
pub const EXIT_SESSION_LOST: u8 = 255;
/// Connections that `port-forward` serves at once. Further ones wait.
pub const FORWARDED_CONNECTIONS_MAX: usize = 128;
/// The newest copies of folders whose destinations are remembered.
pub const REMEMBERED_COPIES_MAX: usize = 1_000;
/// Time for writes that are still in progress when a command has ended. One to a pipe can block.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
