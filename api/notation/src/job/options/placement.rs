//! Job options that choose nodes.

use api_types::jobs::request::{JobRequest, Placement};
use clap::Args;

use crate::parse::enums::placement;
use crate::parse::update::{Update, clearable, count, text_or_none};

/// Where a job runs. Each option has the name of its field in [`JobRequest`].
#[derive(Args, Clone, Debug, Default)]
pub struct PlacementOptions {
    /// Run only on nodes with this label: ssd, '!ssd', 'arch=arm64|amd64', 'rack!=r1'. Repeatable
    #[arg(short = 'C', long = "constraint", value_name = "LABEL", value_parser = text_or_none)]
    pub constraints: Vec<Update<String>>,
    /// Use a node with this label if one has room, otherwise another. Repeatable
    #[arg(long = "prefer", value_name = "LABEL", value_parser = text_or_none)]
    pub preferences: Vec<Update<String>>,
    /// Use a whole node, and be charged for it; --cpu and --mem are its minimum size
    #[arg(long, overrides_with = "no_exclusive")]
    pub exclusive: bool,
    /// Share the node with other jobs (default)
    #[arg(long, overrides_with = "exclusive")]
    pub no_exclusive: bool,
    /// Use the fullest node with room (pack) or the emptiest (spread) [default: set by the
    /// administrators]
    #[arg(long, value_name = "STRATEGY", hide_possible_values = true, value_parser = placement())]
    pub placement: Option<Placement>,
    /// Start one task on each of this many nodes, all together; --cpu and --mem apply to each
    #[arg(short = 'N', long, value_name = "COUNT", value_parser = clearable(count))]
    pub nodes: Option<Update<u32>>,
}

impl PlacementOptions {
    /// Applies the options to a request.
    pub(super) fn apply(&self, request: &mut JobRequest) {
        let add = |labels: &mut Vec<String>, label: String| {
            labels.retain(|known| *known != label);
            labels.push(label);
        };
        Update::apply_all(self.constraints.clone(), &mut request.constraints, add);
        Update::apply_all(self.preferences.clone(), &mut request.preferences, add);
        request.exclusive = (request.exclusive || self.exclusive) && !self.no_exclusive;
        request.placement = self.placement.or(request.placement);
        request.nodes = Update::apply(self.nodes, request.nodes).filter(|nodes| *nodes != 1);
    }
}
