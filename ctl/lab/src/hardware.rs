//! More nodes for a simulated cluster, written as `2:node7` or `2:cpu=64:mem=512G:gpus=4`.

use model::nodes::gpu::Gpu;
use model::{Bytes, MilliCpus};

use crate::cluster::Cluster;

const COUNT_MAX: usize = 1_000;

impl Cluster {
    /// Adds copies of the named node, or else of the largest, with the given changes.
    ///
    /// # Errors
    /// Returns what is wrong, and what is allowed.
    pub fn with_nodes(
        &self,
        text: &str,
        size: fn(&str) -> Result<u64, String>,
    ) -> Result<Cluster, String> {
        let mut parts = text.split(':').peekable();
        let count = parts
            .next()
            .and_then(|count| count.parse().ok())
            .filter(|count| (1..=COUNT_MAX).contains(count));
        let count: usize = count.ok_or(format!(
            "must begin with 1 to {COUNT_MAX} nodes, as in 2:node7 or 2:mem=512G"
        ))?;
        let like = match parts.next_if(|part| !part.contains('=')) {
            Some(name) => {
                &self.nodes[*self
                    .names
                    .get(name)
                    .ok_or(format!("no node {name} runs jobs: see goctl nodes"))?]
            }
            None => self
                .nodes
                .iter()
                .max_by_key(|(info, _)| info.capacity.map(|capacity| capacity.amounts()))
                .ok_or("the cluster has no node to copy")?,
        };
        let (mut info, labels) = like.clone();
        let capacity = info.capacity.get_or_insert_default();
        for part in parts {
            match part.split_once('=') {
                Some(("cpu", value)) => {
                    let cpus = value
                        .parse::<std::num::NonZeroU16>()
                        .map_err(|_| "cpu: must be 1 to 65535")?;
                    capacity.cpu = MilliCpus(u64::from(cpus.get()) * 1000);
                }
                Some(("mem", value)) => capacity.memory = Bytes(size(value)?),
                Some(("gpus", value)) => {
                    capacity.gpus = value
                        .parse::<u8>()
                        .map_err(|_| "gpus: must be a small number")?
                        .into();
                    let known = info
                        .gpus
                        .first()
                        .or(self.nodes.iter().find_map(|(other, _)| other.gpus.first()));
                    let model = known.map_or("gpu".into(), |gpu| gpu.model.clone());
                    info.gpus = (0..capacity.gpus)
                        .map(|id| Gpu {
                            id: id.to_string(),
                            model: model.clone(),
                            memory: Bytes(0),
                            overhead: Default::default(),
                        })
                        .collect();
                }
                _ => return Err(format!("`{part}` is not cpu=N, mem=SIZE or gpus=N")),
            }
        }
        let mut larger = self.clone();
        larger.nodes.extend(vec![(info, labels); count]);
        larger.added = Some(text.into());
        Ok(larger)
    }
}
