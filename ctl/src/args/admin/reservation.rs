//! Arguments of `goctl admin reservation`.

use clap::{ArgGroup, Args, Subcommand};

use crate::parse;
use crate::parse::update::{Names, names};

/// `goctl admin reservation …`.
#[derive(Subcommand, Debug)]
pub enum Reservation {
    /// Reserve nodes for users or projects; without any, for maintenance
    #[command(group(ArgGroup::new("until").args(["end", "duration"]).required(true)))]
    #[command(group(ArgGroup::new("on").args(["nodes", "selector", "all_nodes"]).required(true)))]
    #[command(override_usage = "goctl admin reservation create [OPTIONS] <NAME> \
        --duration <TIME> --nodes <A,B>")]
    Create {
        /// Name of the reservation
        name: String,
        /// Its properties.
        #[command(flatten)]
        changes: Box<ReservationSet>,
    },
    /// Update a reservation; omitted options stay unchanged
    Set {
        /// Name of the reservation
        name: String,
        /// Properties to set.
        #[command(flatten)]
        changes: Box<ReservationSet>,
    },
    /// Delete a reservation
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the reservation
        name: String,
        /// Do not prompt for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// Properties of a reservation.
#[derive(Args, Clone, Debug, Default)]
pub struct ReservationSet {
    /// Description, visible to all users
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// Start, for example 2027-03-01T08:00, or +2h from now [initially: now]
    #[arg(long, value_name = "TIME")]
    pub start: Option<String>,
    /// End, for example 2027-03-01T18:00, or +6h from now
    #[arg(long, value_name = "TIME", conflicts_with = "duration")]
    pub end: Option<String>,
    /// Time from the start to the end, for example 4h
    #[arg(long, value_name = "TIME", value_parser = parse::seconds_with_unit)]
    pub duration: Option<u64>,
    /// Reserve the nodes with these names or IDs
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["selector", "all_nodes"])]
    pub nodes: Vec<String>,
    /// Reserve the nodes that have these labels now, for example rack=r1,ssd
    #[arg(short = 'l', long, value_name = "LABELS", value_delimiter = ',')]
    #[arg(conflicts_with = "all_nodes")]
    pub selector: Vec<String>,
    /// Reserve all nodes, including those that join later
    #[arg(long)]
    pub all_nodes: bool,
    /// Users whose jobs may use the nodes, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub users: Option<Names>,
    /// Projects whose jobs may use the nodes, or none
    #[arg(long, value_name = "A,B", value_parser = names)]
    pub projects: Option<Names>,
}
