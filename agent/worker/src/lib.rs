//! Worker: runs the attempts that the leader assigns to this node.
//!
//! [`HeadClient`] keeps a session with every head and passes commands to the [`Runner`], which runs
//! attempts with a [`runtime::Runtime`] and persists their progress in the [`StateDb`].

mod availability;
mod calls;
mod cores;
mod files;
mod head_client;
mod health;
mod hooks;
mod images;
mod lease;
mod memory;
mod proxy;
mod runner;
mod scratch;
mod secrets;
mod staging;
mod state_db;
mod uploads;
mod usage;
mod volumes;

pub use availability::{WatchConfig, Watcher};
pub use calls::CallClient;
pub use cores::Cores;
pub use files::attempt_dirs::AttemptDirs;
pub use files::disk_limit::{DiskLimitExcess, wait_disk_limit};
pub use files::needed::NeededResults;
pub use files::shared::{SharedStorage, init_shared};
pub use head_client::{HeadClient, HeadClientConfig, PersistHeads, ReadDiagnostics};
pub use hooks::Hooks;
pub use images::ImageClient;
pub use lease::Lease;
pub use memory::host_memory;
pub use proxy::ProxyConfig;
pub use runner::{Runner, RunnerOptions};
pub use scratch::Scratch;
pub use secrets::SecretsClient;
pub use state_db::{RestoredState, StateDb, StateDbError};
pub use uploads::UploadCache;
pub use volumes::Volumes;
