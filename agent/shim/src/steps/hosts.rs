//! The nodes on which a job can start steps.

use std::io;

use crate::context::Context;
use crate::variables::{number, variable};

/// The nodes by rank.
pub(crate) struct Hosts {
    pub(crate) all: Vec<Host>,
    /// The position of this node.
    pub(crate) own: usize,
}

pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) cpus: usize,
}

impl Hosts {
    pub(crate) fn of_job() -> io::Result<Hosts> {
        let Some(path) = variable(shim::STEPS_VARIABLE).and(variable("GO_HOSTFILE")) else {
            let host = Host {
                name: variable("SLURMD_NODENAME").unwrap_or_default(),
                address: "127.0.0.1".into(),
                cpus: number("GO_CPUS").unwrap_or(1),
            };
            return Ok(Hosts {
                all: vec![host],
                own: 0,
            });
        };
        let lines = std::fs::read_to_string(&path).context(&path)?;
        let names = variable("GO_NODE_LIST").unwrap_or_default();
        let all = names.split(',').zip(lines.lines()).map(|(name, line)| {
            let (address, cpus) = line.split_once(" slots=")?;
            Some(Host {
                name: name.into(),
                address: address.into(),
                cpus: cpus.parse().ok()?,
            })
        });
        let hosts = all
            .collect::<Option<Vec<_>>>()
            .zip(number("GO_RANK"))
            .filter(|(all, own)| all.len() > *own);
        hosts.map(|(all, own)| Hosts { all, own }).ok_or_else(|| {
            io::Error::other(format!("{path} does not match GO_NODE_LIST and GO_RANK"))
        })
    }

    /// Finds a node by its name or address. Open MPI omits the domain.
    pub(crate) fn find(&self, text: &str) -> io::Result<usize> {
        let position = |matches: &dyn Fn(&str) -> bool| {
            self.all
                .iter()
                .position(|host| matches(&host.name) || matches(&host.address))
        };
        position(&|name| name == text)
            .or_else(|| position(&|name| name.split('.').next() == Some(text)))
            .ok_or_else(|| io::Error::other(format!("`{text}` is not a node of this job")))
    }
}
