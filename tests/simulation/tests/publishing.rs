//! Simulates the attempts of one task that publish on a volume, with the real order of steps.
//!
//! Before each step, a node can be killed, or pause while the cluster gives it up and runs further
//! attempts. Checked after each step: users see only whole folders of programs that have succeeded,
//! and the accepted one stays. Once all nodes have returned, nothing else is left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use agent_core::publishing::{Destination, Folder, Occupant, begin, complete, prepare, settle};
use anyhow::ensure;
use model::FencingToken;
use model::files::published::{Amount, Publication};
use model::files::upload::{Blob, Digest};
use simulation::rng::Rng;
use simulation::seeds::for_each_seed;

const FILES: usize = 3;
const ATTEMPTS_MAX: u64 = 5;

/// What the seeds together must have reached.
const SITUATIONS: [&str; 6] = [
    "a folder was adopted after a restart",
    "a folder was taken back",
    "killed before a rename",
    "killed before the report",
    "killed during the copy",
    "paused until a later attempt was accepted",
];

#[derive(Clone, Copy, PartialEq, Debug)]
struct Content {
    writer: FencingToken,
    files: usize,
}

struct World {
    rng: Rng,
    volume: BTreeMap<Folder, Content>,
    /// The last attempt, and whether the cluster still waits for its report.
    last: u64,
    is_awaited: bool,
    accepted: Option<FencingToken>,
    /// The attempts whose nodes have their results.
    on_nodes: BTreeSet<FencingToken>,
    fault_percent: u64,
    violation: Option<String>,
    reached: BTreeSet<&'static str>,
}

/// The node of one attempt.
struct Node<'a> {
    world: &'a mut World,
    own: FencingToken,
}

#[derive(PartialEq)]
enum Stop {
    Killed,
    Failed,
}

#[test]
fn only_the_accepted_attempt_publishes() {
    let reached = Mutex::new(BTreeSet::new());
    for_each_seed("publishing", 200, |seed| {
        let mut rng = Rng::new(seed);
        for _ in 0..200 {
            let mut world = World::new(rng.bits());
            world.run_attempts();
            world.check_end()?;
            reached.lock().unwrap().extend(world.reached);
        }
        Ok(())
    });
    let reached = reached.into_inner().unwrap();
    assert!(
        SITUATIONS.iter().all(|one| reached.contains(one)),
        "{reached:?}"
    );
}

impl World {
    fn new(seed: u64) -> World {
        World {
            rng: Rng::new(seed),
            volume: BTreeMap::new(),
            last: 0,
            is_awaited: false,
            accepted: None,
            on_nodes: BTreeSet::new(),
            fault_percent: 5,
            violation: None,
            reached: BTreeSet::new(),
        }
    }

    /// Gives up the current attempt, and runs further ones for a while.
    fn run_attempts(&mut self) {
        self.is_awaited = false;
        while self.accepted.is_none() && self.last < ATTEMPTS_MAX && self.rng.chance(80) {
            self.last += 1;
            self.is_awaited = true;
            let own = FencingToken(self.last);
            // After an error, its node settles only at the end.
            let _ = Node { world: self, own }.run();
            self.is_awaited = false;
        }
    }

    fn check(&mut self) {
        let visible = self.volume.get(&Folder::Final);
        let is_partial = visible.is_some_and(|content| content.files != FILES);
        let writer = visible.map(|content| content.writer);
        if is_partial || self.accepted.is_some() && writer != self.accepted {
            let found = format!("accepted: {:?}, volume: {:?}", self.accepted, self.volume);
            self.violation.get_or_insert(found);
        }
    }

    fn check_end(&mut self) -> anyhow::Result<()> {
        self.fault_percent = 0;
        for own in (1..=self.last).map(FencingToken) {
            ensure!(
                Node { world: self, own }.settle().is_ok(),
                "{own:?} cannot settle"
            );
        }
        self.check();
        ensure!(self.violation.is_none(), "{:?}", self.violation);
        self.volume
            .retain(|folder, _| !matches!(folder, Folder::Unaccepted(_)));
        let expected = usize::from(self.accepted.is_some());
        ensure!(
            self.volume.len() == expected,
            "left on the volume: {:?}",
            self.volume
        );
        ensure!(
            self.accepted
                .is_none_or(|own| !self.on_nodes.contains(&own)),
            "a node is not freed"
        );
        Ok(())
    }
}

impl Node<'_> {
    fn run(&mut self) -> Result<(), Stop> {
        let own = self.own;
        self.with_restarts(|node| prepare(node, own))?;
        if self.world.rng.chance(20) {
            return self.settle();
        }
        self.world.on_nodes.insert(own);
        let published = self.with_restarts(|node| {
            if node.occupant()? == Occupant::Attempt(own) {
                node.world
                    .reached
                    .insert("a folder was adopted after a restart");
            }
            let has_written = begin(node, own)?;
            complete(node, own, has_written)?;
            node.step("killed before the report")
        });
        if self.world.is_awaited && published == Err(Stop::Failed) {
            self.world.violation = Some(format!("{own:?} is kept from publishing"));
        }
        published?;
        if self.world.is_awaited {
            self.world.accepted = Some(own);
        }
        self.settle()
    }

    fn settle(&mut self) -> Result<(), Stop> {
        let own = self.own;
        let is_accepted = self.world.accepted == Some(own);
        self.with_restarts(|node| settle(node, own, is_accepted))
    }

    fn with_restarts(&mut self, stage: impl Fn(&mut Self) -> Result<(), Stop>) -> Result<(), Stop> {
        loop {
            match stage(self) {
                Err(Stop::Killed) if self.world.rng.chance(50) => {}
                ended => return ended,
            }
        }
    }

    /// Comes before each access to the volume.
    fn step(&mut self, situation: &'static str) -> Result<(), Stop> {
        let world = &mut *self.world;
        world.check();
        if world.rng.chance(world.fault_percent) {
            world.reached.insert(situation);
            return Err(Stop::Killed);
        }
        if world.rng.chance(world.fault_percent) {
            world.run_attempts();
            if world.accepted > Some(self.own) {
                world
                    .reached
                    .insert("paused until a later attempt was accepted");
            }
        }
        Ok(())
    }
}

impl Destination for Node<'_> {
    type Error = Stop;

    fn occupant(&mut self) -> Result<Occupant, Stop> {
        self.step("killed before a read")?;
        let content = self.world.volume.get(&Folder::Final);
        Ok(content.map_or(Occupant::Nobody, |content| {
            Occupant::Attempt(content.writer)
        }))
    }

    fn occupied(&self) -> Stop {
        Stop::Failed
    }

    fn unfinished(&mut self) -> Result<Vec<FencingToken>, Stop> {
        self.step("killed before a read")?;
        let attempt_of = |folder: &Folder| match *folder {
            Folder::Partial(attempt) | Folder::Discarded(attempt) => Some(attempt),
            Folder::Final | Folder::Unaccepted(_) => None,
        };
        Ok(self.world.volume.keys().filter_map(attempt_of).collect())
    }

    fn exists(&mut self, folder: Folder) -> Result<bool, Stop> {
        self.step("killed before a read")?;
        Ok(self.world.volume.contains_key(&folder))
    }

    fn rename(&mut self, from: Folder, to: Folder) -> Result<(), Stop> {
        self.step("killed before a rename")?;
        let volume = &mut self.world.volume;
        let Some(content) = volume.get(&from).copied() else {
            return Ok(());
        };
        if volume.get(&to).is_some_and(|other| other.files > 0) {
            return Err(Stop::Failed);
        }
        volume.remove(&from);
        volume.insert(to, content);
        if from == Folder::Final {
            self.world.reached.insert("a folder was taken back");
        }
        Ok(())
    }

    fn remove(&mut self, folder: Folder) -> Result<(), Stop> {
        while let Some(content) = self.world.volume.get_mut(&folder)
            && content.files > 0
        {
            content.files -= 1;
            self.step("killed during a removal")?;
        }
        self.world.volume.remove(&folder);
        Ok(())
    }

    fn write(&mut self, folder: Folder) -> Result<(), Stop> {
        let empty = Content {
            writer: self.own,
            files: 0,
        };
        self.step("killed before the copy")?;
        self.world.volume.entry(folder).or_insert(empty);
        for _ in 0..FILES {
            self.step("killed during the copy")?;
            self.world
                .volume
                .get_mut(&folder)
                .ok_or(Stop::Failed)?
                .files += 1;
        }
        Ok(())
    }

    fn verify(&mut self) -> Result<Publication, Stop> {
        self.step("killed before a read")?;
        let whole = Content {
            writer: self.own,
            files: FILES,
        };
        if self.world.volume.get(&Folder::Final) != Some(&whole) {
            return Err(Stop::Failed);
        }
        Ok(Publication {
            label: String::new(),
            list: Blob {
                digest: Digest([0; 32]),
                size: 0,
            },
            amount: Amount::default(),
        })
    }

    fn free_node(&mut self) -> Result<(), Stop> {
        if self.world.accepted != Some(self.own) {
            self.world.violation = Some("the only copy was removed".into());
        }
        self.world.on_nodes.remove(&self.own);
        Ok(())
    }
}
