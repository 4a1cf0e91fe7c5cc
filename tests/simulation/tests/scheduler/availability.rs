//! Shares of GPUs, use from outside, and volumes that differ between nodes.

use model::cluster::policy::Volume;
use model::files::volume_view::{Directory, VolumeNodes, VolumeView};
use model::jobs::spec::JobSpec;
use model::nodes::availability::{GpuCondition, Observation, Withheld};
use model::{Bytes, Command, MilliCpus, NodeId};
use simulation::gpu_and_license_oracle::request_share;
use simulation::rng::Rng;

use crate::cluster::{Cluster, minutes, spec};
use crate::{for_each_case, scenario};

/// Nodes whose GPUs have these gibibytes.
fn cluster(nodes: &[&[u64]]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.apply(Command::SetClusterVersion(3));
    for sizes in nodes {
        let node = cluster.add_node(8, 16, &vec!["t4"; sizes.len()]);
        let mut info = cluster.state().node(node).unwrap().info.clone();
        info.gpus
            .iter_mut()
            .zip(*sizes)
            .for_each(|(gpu, size)| gpu.memory = Bytes(size << 30));
        cluster.apply(Command::RegisterNode(model::command::RegisterNode {
            node,
            info,
        }));
    }
    cluster
}

/// Up to 2: that many GPUs. More: a share of that many gibibytes.
fn job(size: u32) -> JobSpec {
    let mut spec = JobSpec {
        time_limit: Some(minutes(30)),
        ..spec(1, 1)
    };
    match size {
        ..3 => spec.resources.gpus = size,
        3.. => request_share(&mut spec, size.into()),
    }
    spec
}

fn random_use(rng: &mut Rng) -> Withheld {
    let (cpu, memory) = (
        MilliCpus(rng.choose([0, 6_000])),
        Bytes(rng.choose([0, 14 << 30])),
    );
    let ids = ["0", "1"].into_iter().filter(|_| rng.chance(30));
    Withheld {
        cpu,
        memory,
        gpus: ids
            .map(|id| (id.into(), (GpuCondition::UsedOutside, String::new())))
            .collect(),
    }
}

#[test]
fn nothing_withheld_is_given_out_and_every_job_starts() {
    for_each_case(30, |rng| {
        let mut cluster = cluster(&[&[24, 24], &[12, 48]]);
        scenario::add_queues(&mut cluster, rng.chance(50));
        for round in 0..600 {
            if round < 30 {
                let spec = JobSpec {
                    queue: rng.choose(scenario::QUEUES).0.into(),
                    ..job(rng.choose([0, 1, 2, 4, 6, 20]))
                };
                cluster.submit(
                    rng.choose(scenario::USERS),
                    spec,
                    minutes(rng.choose([3, 25])),
                );
            }
            let (node, used) = (cluster.workers()[round % 2], random_use(rng));
            cluster.apply(Command::Observe(
                node,
                Observation::Withheld(used.clone()).into(),
            ));
            assert_eq!(cluster.plan(), cluster.fresh_plan(cluster.state()));
            for placed in cluster
                .schedule()
                .placements
                .iter()
                .filter(|it| it.node == node)
            {
                let (sum, (_, task)) = (
                    cluster.state().allocated(node),
                    cluster.state().task(placed.task).unwrap(),
                );
                assert!(
                    sum.cpu.0 + used.cpu.0 <= 8_000 && sum.memory.0 + used.memory.0 <= 16 << 30,
                    "used outside: {sum}"
                );
                assert!(
                    task.attempt()
                        .unwrap()
                        .gpus
                        .iter()
                        .all(|id| !used.gpus.contains_key(id)),
                    "a taken GPU"
                );
            }
            for gpu in &cluster.state().node(node).unwrap().info.gpus {
                let users = cluster
                    .state()
                    .gpu_users(node)
                    .filter(|(id, ..)| *id == gpu.id);
                let sum: u64 = users
                    .map(|(_, job, _)| job.spec.gpu_share().unwrap_or(gpu.memory).0)
                    .sum();
                assert!(sum <= gpu.memory.0, "a GPU is overcommitted");
            }
            if cluster.starts.len() == 30 {
                return;
            }
            cluster.advance(cluster.now().plus(minutes(if round < 30 { 1 } else { 30 })));
        }
        panic!("only {} jobs have started", cluster.starts.len());
    });
}

#[test]
fn small_shares_do_not_keep_a_gpu_from_a_larger_job() {
    for size in [1, 22] {
        let mut cluster = cluster(&[&[24]]);
        cluster.submit("ada", job(4), minutes(25));
        cluster.schedule();
        let large = cluster.submit("ada", job(size), minutes(25));
        for _ in 0..6 {
            cluster.submit("ada", job(4), minutes(25));
            cluster.run_until(cluster.now().plus(minutes(10)), |_| false);
        }
        assert!(
            cluster.state().job(large).is_none(),
            "job of size {size} starves"
        );
    }
}

#[test]
fn shares_are_packed_and_count_by_their_part() {
    let mut cluster = cluster(&[&[24, 24]]);
    cluster.set_job_policy(|policy| policy.user_quota.gpus = Some(1));
    for _ in 0..5 {
        cluster.submit("ada", job(6), minutes(20));
    }
    assert_eq!(cluster.schedule().placements.len(), 4);
    cluster.submit("bob", job(1), minutes(20));
    assert_eq!(cluster.schedule().placements.len(), 1);
    cluster.run_until(cluster.now().plus(minutes(60)), |_| false);
    let ada = model::projects::quota::QuotaSubject::User("ada".into());
    assert_eq!(
        cluster.state().usage_history(&ada, cluster.now()).gpus,
        minutes(25).0
    );
}

#[test]
fn job_that_waits_for_a_drained_gpu_keeps_no_quota() {
    let mut cluster = cluster(&[&[24, 24]]);
    cluster.set_job_policy(|policy| policy.user_quota.gpus = Some(2));
    cluster.set_scheduler(|policy| policy.max_wait = minutes(60));
    cluster.apply(Command::DrainGpu(
        cluster.workers()[0],
        "0".into(),
        Some("fan".into()),
    ));
    cluster.submit("ada", job(2), minutes(1));
    cluster.advance(cluster.now().plus(minutes(90)));
    cluster.submit("ada", job(1), minutes(1));
    assert_eq!(cluster.schedule().placements.len(), 1);
}

#[test]
fn whole_gpu_is_preempted_from_all_its_shares_or_from_none() {
    for (queue, expected) in [("spare", 1), ("default", 0)] {
        let mut cluster = cluster(&[&[24]]);
        cluster.put_queue("spare", |queue| {
            (queue.priority, queue.preemptible) = (1, true)
        });
        for queue in [queue, "spare"] {
            cluster.submit(
                "ada",
                JobSpec {
                    queue: queue.into(),
                    ..job(6)
                },
                minutes(25),
            );
        }
        cluster.schedule();
        let whole = cluster.submit("bob", job(1), minutes(25));
        assert_eq!(cluster.plan().preemptions.len(), expected as usize);
        cluster.run_until(cluster.now().plus(minutes(10)), |_| false);
        assert_eq!(cluster.job(whole).placed_count, expected);
    }
}

/// Each node sees one of two directories, as its own disk or under a name of its own.
#[test]
fn transfers_use_exactly_the_nodes_that_see_the_files_of_the_volume() {
    for_each_case(100, |rng| {
        let mut cluster = cluster(&[&[][..]; 4]);
        let home = rng.chance(50).then(|| "n1".to_owned());
        let volume = Volume {
            name: "v".into(),
            host_path: "/srv/v".into(),
            mount_path: "/v".into(),
            writable: true,
            nodes: VolumeNodes {
                home: home.clone(),
                ..Default::default()
            },
            ..Default::default()
        };
        cluster.apply(Command::PutVolume(volume.clone()));
        let truth = Vec::from_iter(
            cluster
                .workers()
                .into_iter()
                .map(|node| (node, rng.choose([0, 0, 0, 1]), rng.chance(30))),
        );
        let files_of = |node: NodeId| truth.iter().find(|it| it.0 == node).unwrap().1;
        let is_right = |node| {
            truth
                .iter()
                .take(if home.is_some() { 1 } else { 4 })
                .all(|it| it.1 == files_of(node))
        };
        let order_of = |cluster: &Cluster, node| {
            cluster.state().volume_order(
                cluster.state().node(node).unwrap(),
                cluster.state().volume("v").unwrap(),
            )
        };
        let key = model::RecordKey::Volume("v".into());
        let settings = cluster.state().compared_record(&key);
        for step in 0..80 {
            assert_eq!(
                cluster.state().compared_record(&key),
                settings,
                "findings are no change"
            );
            let (node, files, is_local) = truth[if (4..60).contains(&step) {
                rng.choose([0, 1, 2, 3])
            } else {
                step % 4
            }];
            let order = order_of(&cluster, node);
            let directory = Directory {
                storage: node.0,
                identity: files,
                is_local,
                mount_point: "/".into(),
                target: None,
            };
            let view = VolumeView {
                directory: Some(directory),
                probe: order.writes_probe.then_some(node.0),
                ..Default::default()
            };
            let looks = order.probes.iter().map(|probe| Observation::Probe {
                name: "v".into(),
                probe: *probe,
                is_seen: files_of(NodeId(*probe)) == files,
            });
            for observation in looks.chain([Observation::Volume {
                name: "v".into(),
                host_path: volume.host_path.clone(),
                view,
            }]) {
                cluster.apply(Command::Observe(node, observation.into()));
            }
            assert!(
                step < 4 || order.lack.is_some() || is_right(node),
                "{node} would use other files"
            );
        }
        for (node, ..) in &truth {
            let order = order_of(&cluster, *node);
            assert_eq!(
                (order.lack.is_none(), order.writes_probe),
                (is_right(*node), false)
            );
        }
    });
}
