//! Scratch space, named resources, the memory of GPUs and lists of nodes, on random clusters.

use model::jobs::spec::JobSpec;
use model::{Bytes, Command, NodeId};
use simulation::rng::Rng;

use crate::cluster::{Cluster, minutes, placement, spec};
use crate::{for_each_case, scenario};

#[test]
fn nothing_is_overcommitted_and_every_job_starts() {
    for_each_case(30, |rng| {
        let mut cluster = Cluster::new();
        cluster.apply(Command::SetClusterVersion(2));
        scenario::add_queues(&mut cluster, rng.chance(50));
        for _ in 0..3 {
            let node = cluster.add_node(8, 16, &["t4"; 3]);
            cluster.label(node, "resource.fpga", Some("3"));
            cluster.label(node, "resource.asic", rng.choose([None, Some("9")]));
        }
        for round in 0..400 {
            if round < 30 {
                cluster.submit(
                    rng.choose(scenario::USERS),
                    job(rng),
                    scenario::runtime(rng),
                );
            }
            assert_eq!(cluster.plan(), cluster.fresh_plan(cluster.state()));
            cluster.schedule();
            for node in cluster.workers() {
                check_node(&cluster, node);
            }
            if cluster.starts.len() == 30 {
                return;
            }
            cluster.advance(cluster.now().plus(minutes(if round < 30 { 1 } else { 60 })));
        }
        panic!("only {} jobs have started", cluster.starts.len());
    });
}

fn job(rng: &mut Rng) -> JobSpec {
    let mut spec = spec(1, 1);
    spec.queue = rng.choose(scenario::QUEUES).0.into();
    spec.time_limit = Some(minutes(rng.choose([10, 90])));
    spec.resources.scratch = Bytes::mebi(rng.choose([0, 30, 60, 100]));
    spec.resources.gpus = rng.choose([0, 0, 1, 2]);
    let gpu_memory = Bytes::mebi(if spec.resources.gpus > 0 {
        rng.choose([0, 2])
    } else {
        0
    });
    let requested = placement(&mut spec);
    requested.gpu_memory = gpu_memory;
    requested.resources.extend(
        rng.choose([None, Some(1), Some(2)])
            .map(|count| ("fpga".into(), count)),
    );
    requested.nodes = rng.chance(20).then_some(2);
    match rng.below(4) {
        0 => requested.only_nodes = ["n1".into(), "n3".into()].into(),
        1 => requested.excluded_nodes = ["n1".into()].into(),
        _ => {}
    }
    spec
}

fn check_node(cluster: &Cluster, id: NodeId) {
    let node = cluster.state().node(id).unwrap();
    let (mut scratch, mut fpgas) = (0, 0);
    for (job, task) in cluster.state().tasks_on(id) {
        let requested = job.spec.placement();
        scratch += job.spec.resources.scratch.0;
        fpgas += requested.resources.values().sum::<u16>();
        assert!(requested.only_nodes.is_empty() || requested.only_nodes.contains(&node.name));
        assert!(!requested.excluded_nodes.contains(&node.name));
        let ids = &task.attempt().unwrap().gpus;
        assert!(
            node.info
                .gpus
                .iter()
                .all(|gpu| !ids.contains(&gpu.id) || gpu.memory >= requested.gpu_memory)
        );
    }
    assert!(scratch <= 100 << 20 && fpgas <= 3, "{scratch}, {fpgas}");
}
