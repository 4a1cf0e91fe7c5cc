//! What the tasks of the last versions of a study got. This is stored, and so only grows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Digest, Recipe};

/// The versions after which a study forgets a run that none of them has used.
pub(crate) const VERSIONS_MAX: u32 = 20;

/// The keys of a study.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Keys {
    /// The number of its newest version.
    pub(crate) version: u32,
    /// The number of the runs that it has planned.
    pub(crate) runs: u64,
    pub(crate) recipes: Vec<Recipe>,
    /// By the name of the step, the newest version first, and within that in the order of tasks.
    pub(crate) steps: BTreeMap<String, Vec<Record>>,
    /// By reference, the images that an update has replaced: the digests that identify the new one.
    pub images: BTreeMap<String, [Option<[u8; 32]>; 3]>,
    /// The versions before the newest, by their numbers.
    pub(crate) earlier: BTreeMap<u32, Version>,
}

/// An earlier version of a study.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Version {
    /// When it was submitted, in milliseconds.
    pub changed_at: u64,
    /// The name and the job of each step.
    pub steps: Vec<(String, u64)>,
}

/// The key of a task, and the run that has its result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) name: String,
    /// A position in [`Keys::recipes`].
    pub(crate) recipe: usize,
    pub(crate) row: Digest,
    /// The fingerprint of each input.
    pub(crate) inputs: Vec<Digest>,
    /// For each result that it takes, a digest of the runs behind it.
    pub(crate) taken: Vec<Digest>,
    /// Identifies the run before it has a job. Equal keys can have other runs, and other results.
    pub(crate) run: u64,
    pub(crate) place: Place,
    /// The last version that had it.
    pub(crate) version: u32,
    /// True if its result counts only until the next version that lacks it.
    pub(crate) is_transient: bool,
    /// True if a folder among its outputs may also have files that a fresh run would not write.
    pub(crate) is_mixed: bool,
    /// The [`crate::Declaration::output_marks`] that the user has accepted in place of its own.
    pub(crate) accepted_marks: Option<BTreeSet<u64>>,
}

/// The task that has run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Place {
    /// Its job. Keys are stored before their jobs are submitted, and then have 0.
    pub job: u64,
    /// Its index.
    pub index: u32,
}

impl Keys {
    /// The stored form: a version of the format, and the value.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes[0] = versioned::encode(self, &mut bytes);
        bytes
    }

    /// Reads the stored form. `job_of` gives the job that a step has got with these keys.
    pub fn decode(bytes: &[u8], job_of: impl Fn(&str) -> Option<u64>) -> Option<Keys> {
        let (version, body) = bytes.split_first()?;
        let mut keys: Keys = versioned::decode(*version, body).ok()?;
        for (step, records) in &mut keys.steps {
            let job = job_of(step);
            for record in records {
                keys.recipes.get(record.recipe)?;
                if record.place.job == 0 {
                    record.place.job = job?;
                }
            }
        }
        Some(keys)
    }

    /// The jobs that have run its tasks.
    pub fn jobs(&self) -> BTreeSet<u64> {
        let records = self.steps.values().flatten();
        records.map(|record| record.place.job).collect()
    }

    /// The jobs that have run the tasks of its newest version.
    pub fn current_jobs(&self) -> BTreeSet<u64> {
        let records = self.steps.keys().flat_map(|step| self.current(step));
        let jobs = records.map(|record| record.place.job);
        jobs.filter(|job| *job != 0).collect()
    }

    /// For each run, when the last version that has it was made. The newest is from `changed_at`.
    pub fn last_planned(&self, changed_at: u64) -> BTreeMap<Place, u64> {
        let mut times = BTreeMap::new();
        // Within a step, the newest version comes first.
        for record in self.steps.values().flatten() {
            let at = match self.earlier.get(&record.version) {
                _ if record.version == self.version => changed_at,
                version => version.map_or(0, |version| version.changed_at),
            };
            times.entry(record.place).or_insert(at);
        }
        times
    }

    /// A version before the newest, unless it is forgotten.
    pub fn earlier_version(&self, number: u32) -> Option<&Version> {
        self.earlier.get(&number)
    }

    /// Records the jobs of the version that these keys replace.
    pub fn remember(&mut self, replaced: Version) {
        self.earlier.insert(self.version - 1, replaced);
        self.earlier
            .retain(|number, _| number + VERSIONS_MAX >= self.version);
    }

    /// The records of a step in the newest version.
    pub(crate) fn current(&self, step: &str) -> &[Record] {
        let records = self.steps.get(step).map_or(&[][..], Vec::as_slice);
        &records[..records.partition_point(|record| record.version == self.version)]
    }

    /// The position of a recipe, which is added if it is new.
    pub(crate) fn position_of(&mut self, recipe: &Recipe) -> usize {
        let known = self.recipes.iter().position(|other| other == recipe);
        known.unwrap_or_else(|| {
            self.recipes.push(recipe.clone());
            self.recipes.len() - 1
        })
    }

    /// Removes the recipes that no record has.
    pub(crate) fn drop_unused_recipes(&mut self) {
        let all = std::mem::take(&mut self.recipes);
        let mut positions = BTreeMap::new();
        for record in self.steps.values_mut().flatten() {
            record.recipe = *positions.entry(record.recipe).or_insert_with(|| {
                self.recipes.push(all[record.recipe].clone());
                self.recipes.len() - 1
            });
        }
    }
}
