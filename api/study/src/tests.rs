//! Edits generated studies at random, and compares each run with one that has no keys.
//!
//! A result is a text that names all that its task got, so a wrong reuse shows in every later step.

use std::collections::{BTreeMap, BTreeSet};

use api_types::jobs::request::JobRequest;

use crate::{
    Declaration, File, Form, Keys, Order, Outcome, Place, Recipe, Runs, Step, Taken, Task,
};
use crate::{Verdict, digest, plan};

const SAMPLES: [&str; 4] = ["liver", "lung", "heart", "skin"];
/// Fewer than the versions that a study remembers.
const EDITS: usize = 18;

/// The file of a step.
#[derive(Clone)]
struct Source {
    is_present: bool,
    is_array: bool,
    script: u8,
    cpu: u8,
    reads_input: bool,
    writes_outside: bool,
    is_random: bool,
    is_indexed: bool,
    /// Earlier steps, each with whether a task takes only its own sample.
    takes: Vec<(usize, bool)>,
}

#[derive(Clone)]
struct World {
    sources: Vec<Source>,
    sheet: Vec<(&'static str, u8)>,
    raw: [u8; SAMPLES.len()],
}

#[derive(Clone)]
struct Run {
    outcome: Outcome,
    /// All that it has got, without the random numbers of earlier tasks.
    given: String,
    /// The same with them, and with its own.
    result: String,
}

#[derive(Default)]
struct Cluster {
    keys: Keys,
    jobs: BTreeMap<String, u64>,
    runs: BTreeMap<Place, Run>,
    next_job: u64,
    /// What was last written for each step and task.
    volume: BTreeMap<(String, String), String>,
}

impl Runs for Cluster {
    fn outcome(&self, place: Place) -> Outcome {
        self.runs[&place].outcome.clone()
    }

    fn edits(&self, _: Place) -> u64 {
        0
    }

    fn has_other_folders(&self, _: Place) -> bool {
        false
    }

    fn end(&self, _: u64) -> Option<u64> {
        None
    }
}

impl World {
    fn new(rng: &mut fastrand::Rng) -> World {
        let source = |position: usize| Source {
            is_present: true,
            is_array: rng.u8(..4) > 0,
            script: 0,
            cpu: 1,
            reads_input: rng.bool(),
            writes_outside: rng.u8(..5) == 0,
            is_random: rng.u8(..4) == 0,
            is_indexed: rng.u8(..4) == 0,
            takes: Vec::from_iter(
                (0..position)
                    .map(|it| (it, rng.u8(..4)))
                    .filter(|it| it.1 < 2)
                    .map(|(it, kind)| (it, kind == 0)),
            ),
        };
        World {
            sources: (0..4).map(source).collect(),
            sheet: vec![(SAMPLES[0], 0), (SAMPLES[1], 0)],
            raw: Default::default(),
        }
    }

    fn edit(&mut self, rng: &mut fastrand::Rng) {
        let source = &mut self.sources[rng.usize(..4)];
        let (sample, row) = (rng.usize(..SAMPLES.len()), rng.usize(..self.sheet.len()));
        match rng.u8(..9) {
            0 => source.script = rng.u8(..2),
            1 => source.cpu = rng.u8(1..9),
            2 => source.is_present ^= true,
            3 => self.raw[sample] = rng.u8(..2),
            4 => self.sheet[row].1 = rng.u8(..2),
            5 => rng.shuffle(&mut self.sheet),
            6 if self.sheet.len() > 1 => drop(self.sheet.remove(row)),
            7 if self.sheet.iter().all(|it| it.0 != SAMPLES[sample]) => {
                self.sheet.insert(row, (SAMPLES[sample], 0));
            }
            _ => {}
        }
    }

    fn present(&self) -> Vec<usize> {
        Vec::from_iter((0..self.sources.len()).filter(|it| self.sources[*it].is_present))
    }

    fn declare(&self, jobs: &BTreeMap<String, u64>) -> Declaration {
        let file = |(path, content): (&str, u8)| File {
            path: path.into(),
            fingerprint: Some([content + 1; 16]),
            ..File::default()
        };
        let steps = self.present().into_iter().map(|it| self.step(it, jobs));
        Declaration {
            steps: steps.collect(),
            files: SAMPLES.into_iter().zip(self.raw).map(file).collect(),
        }
    }

    fn step(&self, number: usize, jobs: &BTreeMap<String, u64>) -> Step {
        let (source, present) = (&self.sources[number], self.present());
        let takes = source.takes.iter().filter(|it| present.contains(&it.0));
        let request = JobRequest {
            script: Some(source.script.to_string()),
            cpu: Some(source.cpu.into()),
            results_of: takes.clone().map(|taken| format!("{taken:?}")).collect(),
            ..JobRequest::default()
        };
        let task = |(index, (name, value)): (u32, (&str, u8))| {
            let taken = |(step, is_own): &(usize, bool)| {
                let is_own = *is_own && source.is_array && self.sources[*step].is_array;
                Taken {
                    step: present.binary_search(step).unwrap(),
                    tasks: is_own.then(|| vec![index as usize]),
                    form: if is_own { Form::Single } else { Form::Folders },
                }
            };
            let input = SAMPLES.iter().position(|it| *it == name).unwrap_or(0);
            Task {
                name: name.into(),
                index,
                row: digest([[value]]),
                inputs: Vec::from_iter(source.reads_input.then_some(input)),
                outputs: Vec::new(),
                takes: takes.clone().map(taken).collect(),
            }
        };
        let rows = if source.is_array {
            self.sheet.clone()
        } else {
            vec![("", 0)]
        };
        Step {
            name: number.to_string(),
            recipe: Recipe::of(&request),
            tasks: (0..).zip(rows).map(task).collect(),
            is_array: source.is_array,
            writes_outside: source.writes_outside,
            is_indexed: source.is_indexed,
            last_job: jobs.get(&number.to_string()).copied(),
            order: Order::Update,
            ..Step::default()
        }
    }
}

/// What a task gets, with one text of each run that it takes.
fn describe(
    (world, study, step, task): (&World, &Declaration, &Step, &Task),
    earlier: &[Vec<Run>],
    text: fn(&Run) -> &String,
) -> String {
    let script = world.sources[step.name.parse::<usize>().unwrap()].script;
    let inputs = Vec::from_iter(task.inputs.iter().map(|it| study.files[*it].fingerprint));
    let taken = Vec::from_iter(taken_runs(task, earlier).map(text).collect::<BTreeSet<_>>());
    let with_folders = task.takes.iter().filter(|it| it.form == Form::Folders);
    let producers = with_folders.map(|it| &study.steps[it.step]);
    let tasks = producers
        .filter(|it| it.is_indexed)
        .flat_map(|it| &it.tasks);
    let folders = Vec::from_iter(tasks.map(|it| format!("{}_{}", it.index, it.name)));
    let own = format!("{script} {:?} {inputs:?} {taken:?} {folders:?}", task.row);
    format!("{} {} {:?}", step.name, task.name, digest([own]))
}

fn taken_runs<'a>(task: &Task, earlier: &'a [Vec<Run>]) -> impl Iterator<Item = &'a Run> + Clone {
    task.takes.iter().flat_map(|taken| {
        let is_taken = |at: &usize| taken.tasks.as_ref().is_none_or(|it| it.contains(at));
        let runs = earlier[taken.step].iter().enumerate();
        runs.filter(move |(at, _)| is_taken(at)).map(|(_, run)| run)
    })
}

impl Cluster {
    /// Runs a study, and returns the number of tasks that it has reused.
    fn run(&mut self, world: &World, rng: &mut fastrand::Rng) -> usize {
        let study = world.declare(&self.jobs);
        let planned = plan(&study, &self.keys, self);
        let mut done: Vec<Vec<Run>> = Vec::new();
        let (mut reused, mut jobs) = (0, BTreeMap::new());
        for (position, (step, own)) in study.steps.iter().zip(&planned.steps).enumerate() {
            self.next_job += 1;
            let job = own.job.unwrap_or(self.next_job);
            jobs.insert(step.name.clone(), job);
            let mut runs = Vec::new();
            for (task, verdict) in step.tasks.iter().zip(&own.verdicts) {
                let context = (world, &study, step, task);
                let run = match verdict {
                    Verdict::Reuse(place) => self.runs[place].clone(),
                    Verdict::Run(_) => self.compute(context, &done, job, rng),
                };
                reused += usize::from(matches!(verdict, Verdict::Reuse(_)));
                let exact = describe(context, &done, |run| &run.result);
                let is_right = run.given == describe(context, &done, |run| &run.given);
                assert!(is_right && run.result.starts_with(&exact), "wrong result");
                let is_lost = run.outcome == Outcome::Lost;
                assert!(!(is_lost && study.is_final(position)), "lost final result");
                if matches!(run.outcome, Outcome::Unsuccessful(_)) {
                    assert!(matches!(verdict, Verdict::Run(_)), "reused a failure");
                } else if step.writes_outside {
                    let written = &self.volume[&(step.name.clone(), task.name.clone())];
                    assert_eq!(*written, run.result, "wrong output");
                }
                runs.push(run);
            }
            done.push(runs);
        }
        match planned.keys {
            Some(keys) => {
                let stored = Keys::decode(&keys.encode(), |step| jobs.get(step).copied());
                (self.keys, self.jobs) = (stored.unwrap(), jobs);
            }
            None => assert_eq!(jobs, self.jobs, "another job without a version"),
        }
        reused
    }

    fn compute(
        &mut self,
        context @ (world, _, step, task): (&World, &Declaration, &Step, &Task),
        done: &[Vec<Run>],
        job: u64,
        rng: &mut fastrand::Rng,
    ) -> Run {
        let exact = describe(context, done, |run| &run.result);
        let is_random = world.sources[step.name.parse::<usize>().unwrap()].is_random;
        let mut outcomes = taken_runs(task, done).map(|run| &run.outcome);
        assert!(
            outcomes.clone().all(|it| *it != Outcome::Lost),
            "takes a lost result"
        );
        let succeeds = outcomes.all(|it| *it == Outcome::Succeeded) && rng.u8(..12) > 0;
        // A result names the runs behind it, as the files of a real task may.
        let number = if is_random { rng.u64(..) } else { job };
        let run = Run {
            outcome: match succeeds {
                true => Outcome::Succeeded,
                false => Outcome::Unsuccessful("failed".into()),
            },
            given: describe(context, done, |run| &run.given),
            result: format!("{exact} {number}"),
        };
        let is_known =
            |old: &Run| old.outcome == Outcome::Succeeded && old.result.starts_with(&exact);
        let is_needless = !step.writes_outside && self.runs.values().any(is_known);
        assert!(!is_needless, "ran without need");
        if succeeds {
            let path = (step.name.clone(), task.name.clone());
            self.volume.insert(path, run.result.clone());
        }
        let index = task.index;
        self.runs.insert(Place { job, index }, run.clone());
        run
    }

    fn expire(&mut self, rng: &mut fastrand::Rng) {
        for run in self.runs.values_mut() {
            if run.outcome == Outcome::Succeeded && rng.u8(..40) == 0 {
                run.outcome = Outcome::Lost;
            }
        }
    }
}

#[test]
fn any_edit_gives_the_results_of_a_fresh_run_and_repeats_nothing_else() {
    let chosen = std::env::var("SEED")
        .ok()
        .and_then(|seed| seed.parse().ok());
    let mut reused = 0;
    for seed in chosen.map_or(0..1_000, |seed: u64| seed..seed + 1) {
        println!("SEED={seed}");
        let rng = &mut fastrand::Rng::with_seed(seed);
        let (mut world, mut cluster) = (World::new(rng), Cluster::default());
        for _ in 0..EDITS {
            reused += cluster.run(&world, rng);
            cluster.expire(rng);
            world.edit(rng);
        }
    }
    assert!(reused > 0);
}

/// Keys are stored, so neither their encoding nor a digest in them may change.
#[test]
fn stored_keys_stay_as_they_are() {
    let source = Source {
        is_present: true,
        is_array: false,
        script: 1,
        cpu: 1,
        reads_input: true,
        writes_outside: false,
        is_random: false,
        is_indexed: false,
        takes: Vec::new(),
    };
    let consumer = Source {
        takes: vec![(0, false)],
        ..source.clone()
    };
    let world = World {
        sources: vec![source, consumer],
        sheet: Vec::new(),
        raw: [9; SAMPLES.len()],
    };
    let study = world.declare(&BTreeMap::new());
    let keys = plan(&study, &Keys::default(), &Cluster::default()).keys;
    let stored = keys.unwrap().encode().escape_ascii().to_string();
    assert_eq!(stored, include_str!("../golden/5/keys.txt").trim_end());
}
