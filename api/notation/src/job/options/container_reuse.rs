//! Job options for sharing containers between tasks.

use api_types::jobs::request::ContainerReuse;
use clap::Args;

/// Whether a task may run in a container that has run other tasks. The last option applies.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct ReuseOptions {
    /// Start a new container for each task (default, except for arrays)
    #[arg(long, overrides_with = "warm")]
    pub fresh: bool,
    /// Start faster, in a container that has run an equal job of yours
    #[arg(long, overrides_with = "fresh")]
    pub warm: bool,
}

impl ReuseOptions {
    /// The value of the options; `None` if none was given.
    pub fn value(self) -> Option<ContainerReuse> {
        let fresh = self.fresh.then_some(ContainerReuse::Fresh);
        fresh.or(self.warm.then_some(ContainerReuse::Warm))
    }
}
