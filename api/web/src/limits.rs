//! Limits of the web UI. Those of the REST API apply in addition.

use std::time::Duration;

/// Size of a form, in bytes.
pub(crate) const FORM_BYTES_MAX: usize = 1 << 20;
/// Size of a form that is sent without a session, in bytes.
pub(crate) const ANONYMOUS_FORM_BYTES_MAX: usize = 8 << 10;
/// Time to send a form.
pub(crate) const FORM_TIMEOUT: Duration = Duration::from_secs(10);
/// Size of a JSON response of the API that a page reads, in bytes.
pub(crate) const API_RESPONSE_BYTES_MAX: usize = 16 << 20;
/// Rows of a table that has more pages.
pub(crate) const ROWS_PER_PAGE: u32 = 100;
/// Length of a notice that is passed in a cookie, in characters. A longer one gets its own page.
pub(crate) const NOTICE_CHARS_MAX: usize = 300;
/// Compression level of pages, from 1 to 9.
pub(crate) const GZIP_LEVEL: i32 = 2;

/// Shortest time between two updates of a live page.
pub(crate) const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The same for changes that are not among the events of the page, such as the jobs of others.
pub(crate) const SLOW_UPDATE_INTERVAL: Duration = Duration::from_secs(60);
/// The same while the log has grown by fewer than [`BUSY_ENTRIES_MIN`] entries.
pub(crate) const QUIET_UPDATE_INTERVAL: Duration = Duration::from_secs(300);
pub(crate) const BUSY_ENTRIES_MIN: u64 = 100;
/// Time between two messages on an idle stream. `assets/js/stream.js` reconnects if they stop.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
