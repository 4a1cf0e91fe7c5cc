//! The limits of the replicated state, and those of the REST API that its clients must know.
//!
//! Other packages may reject a request earlier; `apply` and `validate` enforce these limits in any
//! case.

use crate::unit::{Bytes, MilliCpus, Millis};

/// Unfinished jobs in the cluster. One user may have at most half of what others leave
/// ([`per_user_limit`]).
pub const ACTIVE_JOBS_MAX: usize = 2_000_000;
/// Memory for the specs of all unfinished jobs (`JobSpec::reserved_bytes`), which
/// every head holds. Enough for [`ACTIVE_JOBS_MAX`] small jobs.
/// One user may have at most half of what
/// others leave.
pub const ACTIVE_SPEC_BYTES_MAX: usize = 1 << 30;
/// Memory of a string in a spec besides its text.
pub const STRING_OVERHEAD_BYTES: usize = 32;
/// Highest id at which a recovery continues; later ids must stay exact in JSON.
pub const RECOVERED_JOB_ID_MAX: u64 = 1 << 50;
/// Highest id of a job that is imported from another scheduler.
pub const IMPORTED_JOB_ID_MAX: u64 = 100_000_000;
/// Jobs in one import.
pub const IMPORT_BATCH_MAX: usize = 1_000;
/// Ranges of imported ids. An import adds two if jobs were submitted since the last one.
pub const IMPORT_RANGES_MAX: usize = 256;
/// Jobs in one submission.
pub const SUBMIT_BATCH_MAX: usize = 10_000;
/// Placements in one plan, and entries in each of its other lists.
pub const PLAN_MAX: usize = 2_048;
/// Status updates in one log entry.
pub const STATUS_UPDATES_MAX: usize = 4_096;
/// Jobs in one request to cancel or update them.
pub const SELECTED_JOBS_MAX: usize = 10_000;
/// Nodes, heads included: 10,000 workers and their heads.
pub const NODES_MAX: usize = 10_100;
/// User accounts.
pub const USERS_MAX: usize = 100_000;
/// Bearer tokens of one user.
pub const TOKENS_PER_USER_MAX: usize = 100;
/// Join tokens that have not expired.
pub const JOIN_TOKENS_MAX: usize = 1_000;
/// Named volumes.
pub const VOLUMES_MAX: usize = 1_000;
/// Attempts of one task that may end in a node failure, unless the job names that cause of retries.
pub const NODE_FAILURES_MAX: u32 = 6;
/// Initial requeue backoff after a node failure; doubles with each attempt.
pub const REQUEUE_BACKOFF: Millis = Millis::seconds(1);
/// Retries that a job may request for each task.
pub const RETRIES_MAX: u32 = 20;
/// Backoff before the first retry, if the job names none.
pub const RETRY_DELAY_DEFAULT: Millis = Millis::seconds(10);
/// Longest backoff before a retry.
pub const RETRY_BACKOFF_MAX: Millis = Millis::seconds(3600);
/// Highest factor by which the memory of a task grows in one retry.
pub const RETRY_MEMORY_FACTOR_MAX: u32 = 10;
/// Requeued tasks at which an array starts no new ones. Each has a record in the state.
pub const REQUEUED_TASKS_MAX: usize = 1_000;
/// What one retry of one task counts against [`ACTIVE_SPEC_BYTES_MAX`].
pub const RETRY_BYTES: usize = 1 << 10;
/// Users whose attempts a node must fail before it drains itself.
pub const DRAIN_USERS_MIN: usize = 2;
/// Users whose failed attempts are counted for one node.
pub const NODE_FAILURE_USERS_MAX: usize = 64;
/// Idempotency keys of all users; see `State::surplus_idempotency_key`.
pub const IDEMPOTENCY_KEYS_MAX: usize = 2_000_000;
/// Surplus idempotency keys that one submission removes. More than it adds, so that a user with too
/// many returns below the limit.
pub const IDEMPOTENCY_KEYS_EVICTED: usize = 2;
/// Events after which a read of the event stream ends, at the end of their log entry.
pub const EVENTS_READ_MAX: usize = 10_000;
/// How long an idempotency key is retained, unless it is evicted earlier.
pub const IDEMPOTENCY_KEY_TTL: Millis = Millis::seconds(24 * 3600);
/// Maximum clock skew between heads. A larger difference means that a clock is wrong.
pub const CLOCK_SKEW_MAX: Millis = Millis::seconds(300);
/// Expired records that one log entry removes.
pub const EXPIRE_BATCH_MAX: usize = 10_000;

/// Minimum age at which history is purged: clients must have time to read the result of a job.
pub const RETENTION_AGE_MIN: Millis = Millis::seconds(3600);
/// Minimum size of the retained history, in segments.
pub const RETAINED_SEGMENTS_MIN: u64 = 8;
/// Minimum size at which a segment of the history is closed.
pub const SEGMENT_SIZE_MIN: Bytes = Bytes(1 << 10);
/// Maximum size at which a segment is closed. With its last record, it must fit into a message.
pub const SEGMENT_SIZE_MAX: Bytes = Bytes::mebi(8);
/// Ranges of indices and unsuccessful tasks that are kept of a purged array.
pub const PURGED_RANGES_MAX: usize = 1_000;

/// Tasks of one array.
pub const ARRAY_TASKS_MAX: u64 = 100_000_000;
/// Highest index of a task.
pub const TASK_INDEX_MAX: u32 = (1 << 31) - 1;
/// Ranges in a list of task indices.
pub const INDEX_RANGES_MAX: usize = 50_000;
/// Indices of ranges that must be stored one by one because their steps differ.
pub const EXPANDED_INDICES_MAX: u64 = 1_000;
/// Ranges of unsuccessful and pending tasks of one array. Beyond it, the array is cancelled.
pub const ARRAY_RANGES_MAX: usize = 100_000;
/// Ranges of all arrays that one request updates; their records are written again.
pub const UPDATE_RANGES_MAX: usize = 4 * ARRAY_RANGES_MAX;
/// Bytes of the reason for cancelling some tasks, which is stored with each of them.
pub const TASK_REASON_BYTES_MAX: usize = 256;
/// Bytes of one entry of an array.
pub const ENTRY_BYTES_MAX: usize = 64 << 10;
/// Columns of a sample sheet.
pub const COLUMNS_MAX: usize = 1_000;
/// Bytes of one part of an upload.
pub const PART_BYTES_MAX: usize = 4 << 20;
/// Bytes of one part with entries. A head reads a whole part for each task that starts.
pub const ENTRIES_PART_BYTES_MAX: usize = 256 << 10;
/// Parts of one upload.
pub const UPLOAD_PARTS_MAX: usize = 32_768;
/// Parts of all uploads. See [`per_user_limit`].
pub const PARTS_MAX: usize = 1_000_000;
/// Uploads of one user.
pub const UPLOADS_PER_USER_MAX: usize = 2_000;
/// Uploads with files that one job names.
pub const JOB_UPLOADS_MAX: usize = 16;
/// Bytes of the list of the packages in an environment.
pub const PACKAGES_BYTES_MAX: usize = 64 << 10;
/// Package indexes, and conda channels, that a site allows.
pub const PACKAGE_SOURCES_MAX: usize = 32;
/// Conditions in the dependency of one job.
pub const CONDITIONS_MAX: usize = 10_000;
/// Conditions in the dependencies of one submission.
pub const SUBMIT_CONDITIONS_MAX: usize = 50_000;
/// `aftercorr` conditions of one job.
pub const CORRESPONDING_MAX: usize = 8;
/// What a condition counts against [`ACTIVE_SPEC_BYTES_MAX`], including its entries in indexes.
pub const CONDITION_BYTES: usize = 1 << 10;
/// Conditions and ranges of tasks after which a log entry evaluates no further waiting job.
pub const EVALUATION_STEPS_MAX: usize = 10_000;

/// Annotations of a job.
pub const ANNOTATIONS_MAX: usize = 64;
/// Bytes of the keys and values of a job's annotations together.
pub const ANNOTATION_BYTES_MAX: usize = 256 << 10;
/// Bytes of a job's script.
pub const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// Arguments of a job's program.
pub const ARGV_MAX: usize = 100_000;
/// Bytes of one argument or one environment value.
pub const ARG_BYTES_MAX: usize = 128 << 10;
/// Total bytes of a job's arguments and environment: what Linux accepts at exec, and what fits into
/// a message to a node together with the script.
pub const EXEC_BYTES_MAX: usize = 2 << 20;
/// Environment variables of a job.
pub const ENV_MAX: usize = 10_000;
/// Bytes of a name (job, tag, node, user, volume, environment variable).
pub const NAME_BYTES_MAX: usize = 128;
/// Bytes of an image reference.
pub const IMAGE_BYTES_MAX: usize = 512;
/// Bytes of the text in the event of an update.
pub const CHANGE_BYTES_MAX: usize = 200;
/// Tags of a job.
pub const TAGS_MAX: usize = 64;
/// Volumes of a job.
pub const JOB_VOLUMES_MAX: usize = 32;
/// Mounts of the working directory of a job.
pub const JOB_MOUNTS_MAX: usize = 64;
/// Init steps of a job. A full message of status updates with their results must fit into a frame.
pub const INIT_STEPS_MAX: usize = 32;
/// Bytes of an address that a node reports.
pub const ADDR_BYTES_MAX: usize = 300;
/// Bytes of a free text (reason, message).
pub const TEXT_BYTES_MAX: usize = 4 << 10;

/// Inputs of a job.
pub const JOB_INPUTS_MAX: usize = 10_000;
/// Outputs of a job.
pub const JOB_OUTPUTS_MAX: usize = 1_000;
/// Total bytes of the sources, paths and destinations of a job's inputs and outputs.
pub const STAGING_BYTES_MAX: usize = 1 << 20;
/// Total bytes of the content that is written in the inputs of a job.
pub const INPUT_CONTENT_BYTES_MAX: usize = 1 << 20;
/// Bytes of the list of the files that the outputs of an attempt have copied.
pub const COPIED_FILES_BYTES_MAX: usize = 128 << 10;
/// Time for copying the outputs of an attempt that has used up its time limit.
pub const OUTPUT_TIMEOUT_MIN: Millis = Millis::seconds(300);
/// Networks in the policy that inputs may come from.
pub const INPUT_NETWORKS_MAX: usize = 64;
/// Bytes of the JSON result of an attempt that are replicated. A full message of status updates
/// must fit into a frame.
pub const RESULT_BYTES_MAX: usize = 2 << 10;
/// Levels of objects and arrays in that result.
pub const RESULT_DEPTH_MAX: usize = 16;
/// Bytes of the files `$GO_RESULT` and `$GO_SUMMARY` that are read.
pub const RESULT_FILE_BYTES_MAX: u64 = 64 << 10;

/// Minimum CPU of a job.
pub const CPU_MIN: MilliCpus = MilliCpus(10);
/// Maximum CPU of a job.
pub const CPU_MAX: MilliCpus = MilliCpus(1_000_000);
/// Minimum memory of a job; container engines reject less.
pub const MEMORY_MIN: Bytes = Bytes::mebi(6);
/// Maximum memory of a job.
pub const MEMORY_MAX: Bytes = Bytes(1 << 50);
/// GPUs of a node, and of a job.
pub const GPUS_MAX: u32 = 64;
/// Names of licenses in the policy.
pub const LICENSES_MAX: usize = 1_000;
/// Names of licenses that a job requests.
pub const JOB_LICENSES_MAX: usize = 8;
/// Maximum recorded CPU and memory usage of an attempt, as a multiple of its request. The kernel
/// lets a cgroup exceed its limits briefly.
pub const USAGE_FACTOR_MAX: u64 = 2;
/// Added to the elapsed time of an attempt when its usage is limited, to allow for clock skew.
pub const USAGE_TIME_MARGIN: Millis = Millis::seconds(60);
/// Maximum recorded block I/O of an attempt per second, in each direction.
pub const IO_PER_SECOND_MAX: Bytes = Bytes(100 << 30);
/// Maximum recorded number of processes of an attempt: `PID_MAX_LIMIT` of Linux.
pub const PROCESSES_MAX: u64 = 1 << 22;
/// Maximum time limit of a job.
pub const TIME_LIMIT_MAX: Millis = Millis::seconds(366 * 24 * 3600);
/// Maximum suspect timeout, lease and lease margin.
pub const TIMEOUT_MAX: Millis = Millis::seconds(24 * 3600);
/// Minimum time that an interactive job runs without a client.
pub const DETACH_TIMEOUT_MIN: Millis = Millis::seconds(1);
/// Maximum time that an interactive job runs without a client.
pub const DETACH_TIMEOUT_MAX: Millis = Millis::seconds(24 * 3600);
/// Maximum grace period between SIGTERM and SIGKILL.
pub const GRACE_PERIOD_MAX: Millis = Millis::seconds(3600);
/// A queue with a maximum time limit allows a tenth of it as grace period, but at least this.
pub const QUEUE_GRACE_PERIOD_MIN: Millis = Millis::seconds(30);

/// Default of `JobPolicy::max_suspend_time`.
pub const SUSPEND_TIME_DEFAULT: Millis = Millis::seconds(24 * 3600);
/// Default of `IdlePolicy::warning`.
pub const IDLE_WARNING_DEFAULT: Millis = Millis::seconds(3600);
/// Reports of an attempt's idleness after which it gets no further warning: three idle periods.
pub const IDLE_REPORTS_MAX: u8 = 6;
/// The same for the idle timeout. Only a task of a gang can reach that more than once.
pub const IDLE_TIMEOUT_REPORTS_MAX: u8 = 10;
/// Points in the usage series of an attempt.
pub const USAGE_POINTS_MAX: usize = 240;
/// Attempts whose latest usage is read for one request.
pub const LATEST_USAGE_MAX: usize = 5_000;
/// For how long a suspension reserves its memory in quotas at a time.
pub const SUSPEND_RESERVATION: Millis = Millis::seconds(600);
/// Maximum grace period of a suspended attempt, whose CPUs others may be using.
pub const SUSPENDED_GRACE_PERIOD_MAX: Millis = Millis::seconds(30);
/// Attempts of a task after which its owner cannot requeue it.
pub const TASK_ATTEMPTS_MAX: u32 = 1_000_000;
/// Requeued attempts that the record of a task keeps. It has only the sums of earlier ones.
pub const REQUEUED_ATTEMPTS_KEPT: usize = 20;
/// A requeue is quick if the attempt has run for less than this.
pub const QUICK_REQUEUE_TIME: Millis = Millis::seconds(10);
/// Quick requeues in a row after which a task gets a backoff, which doubles with each further one.
pub const QUICK_REQUEUES_MAX: usize = 10;
/// Longest backoff after quick requeues.
pub const QUICK_REQUEUE_BACKOFF_MAX: Millis = Millis::seconds(60);
/// Suspensions of an attempt whose times are kept. Earlier ones are joined, and keep their length.
pub const SUSPENSIONS_KEPT: usize = 32;
/// A warning signal that is due at the start is sent after this, or after half of the time limit.
pub const EARLY_WARNING_DELAY: Millis = Millis::seconds(10);
/// How often users may requeue one task before cluster version 3.
pub const REQUEUES_MAX: usize = 10;
/// Of those, the requeues after which only operators and managers may requeue it.
pub const OWNER_REQUEUES_MAX: usize = 5;
/// Requests of one attempt for more time.
pub const EXTENSION_REQUESTS_MAX: u32 = 100;
/// How long before the time limit a warning signal is sent by default.
pub const WARNING_TIME_DEFAULT: Millis = Millis::seconds(60);
/// Memory of the specs that one request changes, unless it is only one; they are written again.
pub const UPDATE_SPEC_BYTES_MAX: usize = 8 << 20;

/// Equivalence classes among the unfinished jobs of one user. Each costs time in every pass.
pub const CLASSES_PER_USER_MAX: usize = 10_000;
/// Nodes of a gang.
pub const GANG_NODES_MAX: u32 = 1_000;
/// Labels of a node.
pub const LABELS_MAX: usize = 64;
/// Labels that a job requires, and that it prefers.
pub const SELECTORS_MAX: usize = 16;
/// Alternative values in a selector of labels.
pub const SELECTOR_VALUES_MAX: usize = 16;
/// Images that a node is known to have: those that it started last.
pub const NODE_IMAGES_MAX: usize = 16;
/// Reservations, including maintenance windows.
pub const RESERVATIONS_MAX: usize = 256;
/// Preemptions that end a task.
pub const PREEMPTED_ATTEMPTS_MAX: u32 = 50;
/// Maximum grace period of an attempt that is preempted or requeued.
pub const STOP_GRACE_PERIOD_MAX: Millis = Millis::seconds(120);
/// Maximum of `SchedulerPolicy::backfill_depth`.
pub const BACKFILL_DEPTH_MAX: u32 = 1_000;
/// Range of `SchedulerPolicy::plugin_timeout`.
pub const PLUGIN_TIMEOUTS: core::ops::RangeInclusive<Millis> = Millis(10)..=Millis::seconds(60);
/// Runtimes that are retained of a user in a project.
pub const RUNTIME_SAMPLES_MAX: usize = 8;
/// Maximum shares of a project.
pub const SHARES_MAX: u32 = 1_000_000;

/// Projects.
pub const PROJECTS_MAX: usize = 10_000;
/// Members and managers of one project.
pub const MEMBERS_MAX: usize = 10_000;
/// Priority of a project or queue, unless it is changed.
pub const PRIORITY_DEFAULT: u8 = 50;
/// Highest priority of a project or queue.
pub const PRIORITY_MAX: u8 = 100;
/// Queues.
pub const QUEUES_MAX: usize = 1_000;
/// Users and projects in one access list.
pub const ACCESS_LIST_MAX: usize = 10_000;
/// Days in the window of usage quotas.
pub const WINDOW_DAYS_MAX: u32 = 366;
/// Image rules.
pub const IMAGE_RULES_MAX: usize = 1_000;
/// Identity providers.
pub const IDENTITY_PROVIDERS_MAX: usize = 16;
/// Bytes of an identity provider's settings and encrypted password.
pub const IDENTITY_PROVIDER_BYTES_MAX: usize = 64 << 10;
/// Maximum cache lifetime of an identity provider's answers.
pub const IDENTITY_CACHE_TTL_MAX: Millis = Millis::seconds(7 * 24 * 3600);
/// Secondary groups of a user.
pub const GROUPS_MAX: usize = 1_024;
/// Bytes of a path.
pub const PATH_BYTES_MAX: usize = 4_096;
/// SSH public keys of one user.
pub const SSH_KEYS_PER_USER_MAX: usize = 100;
/// Bytes of an SSH public key.
pub const SSH_KEY_BYTES_MAX: usize = 16 << 10;
/// Maximum length of the announcement, in bytes.
pub const ANNOUNCEMENT_BYTES_MAX: usize = 1_024;
/// Secrets in the whole cluster.
pub const SECRETS_MAX: usize = 100_000;
/// Secrets of one user or project.
pub const SECRETS_PER_OWNER_MAX: usize = 100;
/// Bytes of a secret.
pub const SECRET_BYTES_MAX: usize = 64 << 10;
/// Bytes that encryption adds to a secret, at most.
pub const CIPHERTEXT_OVERHEAD_MAX: usize = 64;
/// Secrets of a job.
pub const JOB_SECRETS_MAX: usize = 32;
/// Templates in the whole cluster.
pub const TEMPLATES_MAX: usize = 10_000;
/// Templates of one user.
pub const TEMPLATES_PER_USER_MAX: usize = 50;
/// Bytes of the job request in a template.
pub const TEMPLATE_BYTES_MAX: usize = 64 << 10;
/// Schedules in the whole cluster.
pub const SCHEDULES_MAX: usize = 10_000;
/// Schedules of one user.
pub const SCHEDULES_PER_USER_MAX: usize = 20;
/// Generations of jobs that a job remembers as its submitters. Earlier ones count as unrelated.
pub const ANCESTORS_MAX: usize = 16;
/// Runs that a schedule remembers.
pub const SCHEDULE_RUNS_MAX: usize = 10;
/// Bytes of a cron expression.
pub const CRON_BYTES_MAX: usize = 256;
/// Shortest password, in bytes.
pub const PASSWORD_BYTES_MIN: usize = 8;
/// Longest password, in bytes.
pub const PASSWORD_BYTES_MAX: usize = 1_024;
/// Items in one page of a list.
pub const PAGE_MAX: u32 = 1_000;
/// Jobs whose descriptions a client changes in one request. The heads write each of them again.
pub const EDIT_BATCH_MAX: usize = 200;
/// Actions in one `Command::RecordActions`.
pub const AUDITED_ACTIONS_MAX: usize = 1_000;
/// Bytes of each text of an audit event; longer ones are truncated.
pub const AUDIT_TEXT_BYTES_MAX: usize = 256;
/// Minimum output limit of a job.
pub const OUTPUT_LIMIT_MIN: Bytes = Bytes(4 << 10);
/// Minimum disk limit of a job.
pub const DISK_LIMIT_MIN: Bytes = Bytes::mebi(1);
/// Published ports of a job.
pub const JOB_PORTS_MAX: usize = 16;
/// Users and projects in one disk usage report; a node reports the largest.
pub const DISK_USAGE_SUBJECTS_MAX: usize = 10_000;
/// Maximum disk usage of one user or project on one node. Larger values are capped, so that the sum
/// over [`NODES_MAX`] nodes stays below 2^63.
pub const DISK_USAGE_BYTES_MAX: Bytes = Bytes(1 << 49);

/// Notifications that one message lists; others are only counted.
pub const DIGEST_ITEMS_MAX: usize = 100;
/// Bytes of the details in a notification, and of the reason why it was not delivered.
pub const NOTIFICATION_TEXT_BYTES_MAX: usize = 256;
/// Recipients of one user with recent or undelivered messages. Notifications for further
/// recipients go to the address of the user's account.
pub const OUTBOXES_PER_USER_MAX: usize = 16;
/// Time for which an empty outbox stays, to show why its last message was dropped.
pub const DELIVERY_FAILURE_RETENTION: Millis = Millis::seconds(24 * 3600);
/// Messages to one recipient before the interval between messages applies.
pub const MESSAGE_BURST_MAX: u64 = 5;
/// Interval between the messages of one user to one webhook.
pub const WEBHOOK_INTERVAL: Millis = Millis::seconds(1);
/// Minimum interval between the mails of one user to one address.
pub const MAIL_INTERVAL_MIN: Millis = Millis::seconds(1);
/// Maximum interval between the mails of one user to one address.
pub const MAIL_INTERVAL_MAX: Millis = Millis::seconds(24 * 3600);
/// Outboxes, and tasks, in one `Command::UpdateNotifications`.
pub const NOTIFICATION_UPDATES_MAX: usize = 1_000;
/// Domains or networks in one list of the policy for notifications.
pub const NOTIFICATION_LIST_MAX: usize = 100;
/// Bytes of a mail address or a domain.
pub const MAIL_ADDRESS_BYTES_MAX: usize = 254;
/// Bytes of the password for the mail server.
pub const SMTP_PASSWORD_BYTES_MAX: usize = 1 << 10;
/// Bytes of the CA certificates for notifications.
pub const CA_BYTES_MAX: usize = 64 << 10;
/// Bytes of the URL of a webhook.
pub const WEBHOOK_URL_BYTES_MAX: usize = 2 << 10;
/// Bytes of the key of a webhook, as in Standard Webhooks.
pub const WEBHOOK_KEY_BYTES: core::ops::RangeInclusive<usize> = 24..=64;

/// Dynamic threshold, as in shared-memory switch buffers: one user may take half of what others
/// leave of a shared limit, so there is always room for the next user.
pub fn per_user_limit(limit: usize, others: usize) -> usize {
    limit.saturating_sub(others) / 2
}

/// Named resources of one node, and of one job.
pub const NAMED_RESOURCES_MAX: usize = 8;
/// Names in a job's list of nodes, and in its list of excluded nodes.
pub const LISTED_NODES_MAX: usize = 10_000;

/// Rules that map `--qos` to a queue.
pub const QOS_RULES_MAX: usize = 256;

/// How often a task is run again because it has needed more than its automatic memory.
pub const MEMORY_RERUNS_MAX: usize = 4;
/// How long the container of a failed task is kept for `--debug`.
pub const DEBUG_TIME: Millis = Millis::seconds(600);

/// Layers of a stored image. Docker mounts no more.
pub const IMAGE_LAYERS_MAX: usize = 125;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threshold_leaves_room_for_the_next_user() {
        let mut used = 0;
        for _ in 0..15 {
            let share = per_user_limit(ACTIVE_JOBS_MAX, used);
            assert!(share > 0, "{used} in use");
            used += share;
        }
        assert!(used < ACTIVE_JOBS_MAX);
        assert_eq!(per_user_limit(10, 11), 0);
    }
}
