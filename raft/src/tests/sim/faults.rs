//! Fault injection: the seed determines the faults.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::cluster::Cluster;
use super::disk::{Crash, HEALTHY_LATENCY_MS};
use super::host::HeadRequest;
use super::network::{Loss, ip};
use crate::failpoints::Failpoint;

/// Time between two faults, in ms.
const INTERVAL_MS: std::ops::Range<u64> = 80..600;
/// Duration of a temporary fault, in ms.
const DURATION_MS: std::ops::Range<u64> = 150..1_500;
/// Time until a crashed head restarts, in ms.
const DOWN_MS: std::ops::Range<u64> = 50..1_200;
/// Highest latency of a datagram without faults, in ms.
const LATENCY_MS: u64 = 6;
/// Highest number of voters.
const VOTERS_MAX: usize = 6;

/// Failpoints at which a disk may freeze.
const POINTS: [Failpoint; 9] = [
    Failpoint::LogWrite,
    Failpoint::LogSynced,
    Failpoint::StateMachineWrite,
    Failpoint::SnapshotBuilt,
    Failpoint::SnapshotReceived,
    Failpoint::InstallBeforeMarker,
    Failpoint::InstallAfterMarker,
    Failpoint::SegmentWrite,
    Failpoint::SegmentSynced,
];

/// Temporary faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TemporaryFault {
    Links,
    Loss,
    Latency,
    Disk(u64),
}

#[derive(Default)]
pub(super) struct FaultInjector {
    next: Duration,
    active: Vec<(Duration, TemporaryFault)>,
}

impl FaultInjector {
    pub(super) fn new() -> FaultInjector {
        FaultInjector::default()
    }

    /// Ends and injects the faults that are due.
    pub(super) fn step(&mut self, cluster: &mut Cluster<'_>) {
        let now = cluster.world.now();
        let (due, later) = self.active.drain(..).partition(|(at, _)| *at <= now);
        self.active = later;
        let due: Vec<(Duration, TemporaryFault)> = due;
        for (_, fault) in due {
            self.end_fault(cluster, fault);
        }
        if now < self.next {
            return;
        }
        self.next = now + cluster.rng.millis(INTERVAL_MS);
        let running = cluster.running();
        if running.is_empty() {
            return;
        }
        let target = cluster.rng.choose(&running);
        match cluster.rng.range(0..100) {
            0..12 => self.crash(cluster, target),
            12..22 => self.crash_at_failpoint(cluster, target),
            22..25 => self.crash_all(cluster),
            25..31 => self.shut_down(cluster, target),
            31..41 => self.isolate_leader(cluster),
            41..50 => self.partition(cluster),
            50..60 => self.one_way_link(cluster, target),
            60..67 => self.datagram_loss(cluster),
            67..73 => self.delay(cluster),
            73..79 => self.slow_disk(cluster, target),
            79..84 => self.clock_skew(cluster, target),
            84..95 => self.change_members(cluster),
            95..98 => self.transfer_leadership(cluster),
            _ => self.build_snapshot(cluster, target),
        }
    }

    /// Ends all faults and restarts all heads.
    pub(super) fn end(&mut self, cluster: &mut Cluster<'_>) {
        self.active.clear();
        for fault in [
            TemporaryFault::Links,
            TemporaryFault::Loss,
            TemporaryFault::Latency,
        ] {
            self.end_fault(cluster, fault);
        }
        let now = cluster.world.now();
        for until in cluster.down.values_mut() {
            *until = now.min(*until);
        }
        for node in 1..=cluster.newest {
            self.end_fault(cluster, TemporaryFault::Disk(node));
            cluster.world.disk(node).disarm();
        }
    }

    fn end_fault(&mut self, cluster: &mut Cluster<'_>, fault: TemporaryFault) {
        cluster.world.log(&format!("fault ends: {fault:?}"));
        match fault {
            TemporaryFault::Links => {
                for a in 1..=cluster.newest {
                    for b in (1..=cluster.newest).filter(|b| *b != a) {
                        cluster.sim.repair_oneway(ip(a), ip(b));
                    }
                }
            }
            TemporaryFault::Loss => cluster.world.set_loss(Loss::default()),
            TemporaryFault::Latency => cluster
                .sim
                .set_max_message_latency(Duration::from_millis(LATENCY_MS)),
            TemporaryFault::Disk(node) => cluster.world.disk(node).slow_down(HEALTHY_LATENCY_MS),
        }
    }

    fn end_later(&mut self, cluster: &mut Cluster<'_>, fault: TemporaryFault) {
        let at = cluster.world.now() + cluster.rng.millis(DURATION_MS);
        self.active.push((at, fault));
    }

    fn crash(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        let was_leader = cluster.world.leader() == Some(target);
        let crash = cluster.rng.choose(&[Crash::Kill, Crash::Power]);
        let duration = cluster.rng.millis(DOWN_MS);
        cluster.kill(target, crash, duration);
        cluster.world.count_event(match crash {
            Crash::Kill => "head killed",
            Crash::Power => "power failure",
        });
        if was_leader {
            cluster.world.count_event("leader crashed");
        }
    }

    fn crash_at_failpoint(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        let (point, times) = (cluster.rng.choose(&POINTS), cluster.rng.range(1..4));
        cluster.world.log(&format!(
            "the disk of head {target} will freeze at {point:?}, hit {times}"
        ));
        cluster.world.disk(target).arm(point, times);
    }

    fn crash_all(&mut self, cluster: &mut Cluster<'_>) {
        for node in cluster.running() {
            let duration = cluster.rng.millis(DOWN_MS);
            cluster.kill(node, Crash::Power, duration);
        }
        cluster.world.count_event("power failure of all heads");
    }

    fn shut_down(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        let node = match cluster.world.leader() {
            Some(leader) if cluster.rng.chance_per_mille(500) => leader,
            Some(_) | None => target,
        };
        if cluster.down.contains_key(&node) {
            return;
        }
        let duration = cluster.rng.millis(DOWN_MS);
        cluster.stop(node, duration);
        cluster.world.count_event("head shut down");
    }

    fn isolate_leader(&mut self, cluster: &mut Cluster<'_>) {
        let Some(leader) = cluster.world.leader() else {
            return;
        };
        cluster.world.log(&format!("leader {leader} is isolated"));
        cluster.world.count_event("leader isolated");
        self.disconnect(cluster, &BTreeSet::from([leader]));
        self.end_later(cluster, TemporaryFault::Links);
    }

    fn partition(&mut self, cluster: &mut Cluster<'_>) {
        let mut side = BTreeSet::new();
        for node in 1..=cluster.newest {
            if cluster.rng.chance_per_mille(500) {
                side.insert(node);
            }
        }
        cluster
            .world
            .log(&format!("network partition: {side:?} against the others"));
        cluster.world.count_event("network partition");
        self.disconnect(cluster, &side);
        self.end_later(cluster, TemporaryFault::Links);
    }

    /// Cuts all links between these heads and the others, in both directions.
    fn disconnect(&mut self, cluster: &mut Cluster<'_>, side: &BTreeSet<u64>) {
        for a in side {
            for b in (1..=cluster.newest).filter(|b| !side.contains(b)) {
                cluster.sim.partition(ip(*a), ip(b));
            }
        }
    }

    fn one_way_link(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        let (receives, all_links) = (
            cluster.rng.chance_per_mille(500),
            cluster.rng.chance_per_mille(500),
        );
        let others: Vec<u64> = (1..=cluster.newest)
            .filter(|node| *node != target)
            .collect();
        let others = if all_links {
            others
        } else {
            vec![cluster.rng.choose(&others)]
        };
        cluster.world.log(&format!(
            "one-way links between head {target} and {others:?}, head {target} receives: {receives}"
        ));
        cluster.world.count_event("one-way link");
        for other in others {
            if receives {
                cluster.sim.partition_oneway(ip(target), ip(other));
            } else {
                cluster.sim.partition_oneway(ip(other), ip(target));
            }
        }
        self.end_later(cluster, TemporaryFault::Links);
    }

    fn datagram_loss(&mut self, cluster: &mut Cluster<'_>) {
        let (lost, duplicated) = (cluster.rng.range(5..250), cluster.rng.range(0..200));
        cluster.world.log(&format!(
            "of 1000 datagrams {lost} are lost, {duplicated} duplicated"
        ));
        cluster.world.count_event("datagrams lost and duplicated");
        cluster.world.set_loss(Loss { lost, duplicated });
        self.end_later(cluster, TemporaryFault::Loss);
    }

    fn delay(&mut self, cluster: &mut Cluster<'_>) {
        let max = cluster.rng.millis(20..300);
        cluster
            .world
            .log(&format!("datagram latency up to {max:?}"));
        cluster.world.count_event("datagrams delayed and reordered");
        cluster.sim.set_max_message_latency(max);
        self.end_later(cluster, TemporaryFault::Latency);
    }

    fn slow_disk(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        let max = cluster.rng.range(20..500);
        cluster
            .world
            .log(&format!("disk latency of head {target} up to {max} ms"));
        cluster.world.count_event("slow disk");
        cluster.world.disk(target).slow_down(max);
        self.end_later(cluster, TemporaryFault::Disk(target));
    }

    fn clock_skew(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        let skew = cluster.rng.range(0..120_000).cast_signed() - 60_000;
        cluster
            .world
            .log(&format!("clock skew of head {target}: {skew} ms"));
        cluster.world.count_event("clock skew");
        let heads = cluster.world.heads.lock().unwrap();
        heads[&target].skew_ms.store(skew, Ordering::Relaxed);
    }

    /// Adds, removes or replaces a head.
    fn change_members(&mut self, cluster: &mut Cluster<'_>) {
        if !cluster.has_settled() {
            return;
        }
        let mut desired = cluster.world.desired.lock().unwrap().clone();
        let voters: Vec<u64> = desired.iter().copied().collect();
        let leaving = cluster.rng.choose(&voters);
        let kind = cluster.rng.range(0..10);
        if kind < 2 && desired.len() < VOTERS_MAX {
            desired.insert(self.add_head(cluster));
        } else if kind < 4 && desired.len() > 2 {
            desired.remove(&leaving);
        } else {
            desired.remove(&leaving);
            desired.insert(self.add_head(cluster));
            cluster.world.count_event("head replaced");
        }
        cluster.world.log(&format!("desired voters: {desired:?}"));
        *cluster.world.desired.lock().unwrap() = desired;
    }

    /// Adds a head, whose disk may freeze while it installs its first snapshot.
    fn add_head(&mut self, cluster: &mut Cluster<'_>) -> u64 {
        let node = cluster.add_head();
        cluster.world.count_event("head added");
        if cluster.rng.chance_per_mille(400) {
            let point = cluster.rng.choose(&POINTS[4..]);
            cluster
                .world
                .log(&format!("the disk of head {node} will freeze at {point:?}"));
            cluster.world.disk(node).arm(point, 1);
        }
        node
    }

    fn transfer_leadership(&mut self, cluster: &mut Cluster<'_>) {
        if let Some(leader) = cluster.world.leader() {
            cluster
                .world
                .log(&format!("leader {leader} transfers leadership"));
            cluster.world.count_event("leadership transferred");
            let (to, _) = tokio::sync::oneshot::channel();
            cluster
                .world
                .send(leader, HeadRequest::TransferLeadership(to));
        }
    }

    fn build_snapshot(&mut self, cluster: &mut Cluster<'_>, target: u64) {
        cluster
            .world
            .log(&format!("head {target} builds a snapshot"));
        let (to, _) = tokio::sync::oneshot::channel();
        cluster.world.send(target, HeadRequest::Snapshot(to));
    }
}
