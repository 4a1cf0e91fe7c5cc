//! The first cluster version of each feature. Before that, an entry of the log must have the effect
//! that it had on the heads of earlier releases, and nodes must write what those can read.

/// The ranks of a gang wait for each other.
pub const BARRIERS: u8 = 2;
/// A rank that finishes while its gang is requeued starts again too.
pub const GANG_REQUEUES: u8 = 2;
/// Quotas count the time of GPUs.
pub const GPU_HOURS: u8 = 2;
/// Arrays count their short tasks.
pub const PREFETCHING: u8 = 2;
/// Jobs are sized by what similar tasks have used.
pub const SIZING: u8 = 2;
/// A job that was not needed does not count as failed.
pub const UNNEEDED_JOBS: u8 = 2;
/// A policy can give jobs the whole API. It is the default only in a cluster that had this
/// version.
pub const FULL_JOB_API: u8 = 2;
/// Administrators remove the SSH keys of others.
pub const REMOVAL_OF_FOREIGN_KEYS: u8 = 2;
/// Requests have higher limits, scratch space and any entrypoint.
pub const LARGE_REQUESTS: u8 = 2;
/// The log records the promotions of jobs that have waited too long.
pub const LONGEST_WAIT: u8 = 2;
/// Cancellations, requeues, holds, suspensions and edits respect each other, and the roles behind
/// them.
pub const STRICT_CONTROL: u8 = 3;
/// The history has the limits and suspensions of each attempt, and charges by these.
pub const ATTEMPT_RECORDS: u8 = 3;
/// A gang is retried, recorded and notified as one job, and awaits a node that is down.
pub const WHOLE_GANGS: u8 = 3;
/// Slurm's warning signal may be due at the start.
pub const EARLY_WARNINGS: u8 = 3;
/// A job records the job, schedule or token that has submitted it.
pub const SUBMITTERS: u8 = 3;
/// The results of a job leave out its uploads.
pub const UPLOADS_BESIDE_RESULTS: u8 = 3;
/// Images are stored and pinned.
pub const STORED_IMAGES: u8 = 3;
/// Nodes report the volumes that they see.
pub const VOLUME_VIEWS: u8 = 3;
/// A drain records its time and its author.
pub const DRAIN_AUTHORS: u8 = 3;
/// The state machine checks the IDs and the sign-on of an account, and frees its expired tokens.
pub const ACCOUNT_CHECKS: u8 = 3;
/// The cluster plans repetitions, and records what consumers read.
pub const PLANS: u8 = 4;
/// Consumers read results on volumes.
pub const RESULTS_ON_VOLUMES: u8 = 4;
/// Kept jobs record blocked and lost copies, and can give up their inputs.
pub const KEPT_UPKEEP: u8 = 4;
/// Results, images and analyses outlive the account of their owner.
pub const RESULTS_OF_FORMER_USERS: u8 = 4;
/// An array records that another user has cancelled tasks.
pub const FOREIGN_CANCELS: u8 = 4;
/// Studies, and the comparison and prefetching of inputs.
pub const STUDIES: u8 = 5;
/// The rules of success in `jobs/spec/success.rs`, and one writer for each output of a gang.
pub const STRICT_SUCCESS: u8 = 5;
/// A job can name a volume for its checkpoints alone.
pub const CHECKPOINTS_ON_VOLUMES: u8 = 5;
/// Who loses their default project gets the project `default`.
pub const DEFAULT_PROJECT_RESETS: u8 = 5;
/// Nodes report where the paths of volumes lead, and jobs on the host see only their own.
pub const VOLUME_TARGETS: u8 = 5;
/// Heads answer the calls of a full node.
pub const FULL_DISK_CALLS: u8 = 5;
/// A change of guests applies to all corrections of a job.
pub const SHARED_CORRECTIONS: u8 = 5;
/// See [`crate::cluster::safety::SafetyPolicy`].
pub const SAFETY_POLICY: u8 = 5;
/// The audit log records what a request has changed.
pub const AUDIT_DETAILS: u8 = 5;
