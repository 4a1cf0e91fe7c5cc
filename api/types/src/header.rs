//! Names of the HTTP headers that are specific to this API.

/// Request header of submissions. Retries with the same key return the jobs of the first request.
pub const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

/// Response header: the ID under which the server logs the request.
pub const REQUEST_ID: &str = "X-Request-Id";

/// Response header: the log index that the response reflects.
pub const INDEX: &str = "GoDocker-Index";

/// Response header: `true` if the response may be stale because no quorum confirmed it.
pub const STALE: &str = "GoDocker-Stale";

/// Response header after a rotation of the CA: SHA-256 fingerprints of the CAs that were replaced,
/// separated by commas. A client that trusts one of them should read the new one from `/cluster`.
pub const RETIRED_CAS: &str = "GoDocker-Retired-CAs";

/// Response header of job logs: byte offset in the stream at which the body begins.
pub const LOG_OFFSET: &str = "GoDocker-Log-Offset";

/// Response header of job logs: the attempt that wrote the log, for example `12_0#1`.
pub const LOG_ATTEMPT: &str = "GoDocker-Log-Attempt";

/// Response header of job files: the attempt that the file belongs to, for example `12_0#1`.
pub const FILE_ATTEMPT: &str = "GoDocker-Attempt";
/// Response header of an archive whose node is gone: `paths` if it has only the kept paths of its
/// directory, or `results` if the directory is kept, and it lacks inputs.
pub const ONLY_KEPT: &str = "GoDocker-Only-Kept";
/// Request header of a submission: the client will follow the job, so its token must be able to.
pub const FOLLOW: &str = "GoDocker-Follow";

/// Response header: the release of the head, from 0.5.0 on.
pub const RELEASE: &str = "GoDocker-Release";

/// Request header with the newest revision of the API that the client knows. A `PUT` clears no
/// setting of a later one, and only revision 4 accepts an archive that lacks what was not kept, or
/// the target of a link in its place.
pub const REVISION: &str = "GoDocker-Revision";
/// The value of [`REVISION`] in this release.
pub const NEWEST_REVISION: &str = "4";
