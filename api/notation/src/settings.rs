//! Declarations of what administrators set: the policy, projects, queues, quotas, users, volumes.

mod nested;
mod notifications;
mod objects;
mod policy;

pub use self::nested::QuotaTable;
pub use self::notifications::NotificationTable;
pub use self::objects::{
    ProjectTable, QUEUE_ADDITIONS, QueueTable, UserTable, VolumeTable, queue_request,
};
pub use self::policy::{
    JobPolicyTable, RetentionTable, SafetyTable, SchedulerTable, SoftwareTable, TimeoutTable,
    WebTable,
};

#[cfg(test)]
mod tests;
