//! Race tests: a directory is exchanged with a link to the outside in a loop while this crate
//! works. A test fails as inconclusive unless it met both states.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{CWD, FileType, Mode, mknodat};
use safepath::{BindMounts, Format, MountOptions, PathError, resolve};

use crate::fixture::{
    Fixture, USER, contains_canary, directory, file, link, snapshot, user, while_swapping,
    with_fixture,
};

/// Minimum number of directories that are resolved, mounted, read and unmounted.
const MOUNTS: usize = 2_000;
/// Time after which an inconclusive test gives up. The exchanging thread may stall for seconds.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Minimum number of rounds.
const ROUNDS: usize = 1_000;
/// Minimum number of rounds in each state.
const ROUNDS_PER_STATE_MIN: usize = 20;

/// Creates a directory, and a link to the outside, which contains the same names.
fn create_swap_paths(dir: &Path, outside: &Path) {
    directory(&dir.join("swap"), USER);
    directory(&dir.join("swap/deep"), USER);
    file(&dir.join("swap/mark"), "inside", USER);
    file(&dir.join("swap/deep/mark"), "inside", USER);
    link(&dir.join("link"), outside);
}

struct Counts {
    started: Instant,
    rounds: usize,
    inside_min: usize,
    inside: usize,
    rejected: usize,
}

impl Counts {
    fn new() -> Counts {
        Counts {
            started: Instant::now(),
            rounds: 0,
            inside_min: ROUNDS_PER_STATE_MIN,
            inside: 0,
            rejected: 0,
        }
    }

    fn is_conclusive(&self) -> bool {
        self.inside >= self.inside_min && self.rejected >= ROUNDS_PER_STATE_MIN
    }

    /// Continues beyond [`ROUNDS`] until both states were met often enough.
    fn next_round(&mut self) -> Option<usize> {
        let round = self.rounds;
        self.rounds += 1;
        let needs_more = !self.is_conclusive() && self.started.elapsed() < TIMEOUT;
        (round < ROUNDS || needs_more).then_some(round)
    }

    fn reject(&mut self, error: &PathError) {
        assert!(
            matches!(error, PathError::Link(..) | PathError::NotDirectory(_)),
            "{error:?}"
        );
        self.rejected += 1;
    }

    fn check(&self, swaps: u64) {
        println!(
            "{} inside, {} rejected, {swaps} swaps",
            self.inside, self.rejected
        );
        assert!(
            self.is_conclusive(),
            "inconclusive: {} inside, {} rejected, {swaps} swaps",
            self.inside,
            self.rejected
        );
    }
}

/// Runs `work` while paths in `dir` are exchanged, and checks that the outside is unchanged.
fn race(fixture: &Fixture, dir: &Path, work: impl FnOnce(&mut Counts)) {
    create_swap_paths(dir, &fixture.outside);
    let before = snapshot(&fixture.outside);
    let mut counts = Counts::new();
    let ((), swaps) = while_swapping(&dir.join("swap"), &dir.join("link"), || work(&mut counts));
    counts.check(swaps);
    assert_eq!(snapshot(&fixture.outside), before);
}

#[test]
fn raced_mounts_stay_inside() {
    with_fixture(|fixture| {
        let bind_mounts = BindMounts::new(&fixture.top.join("mounts")).unwrap();
        race(fixture, &fixture.home, |counts| {
            counts.inside_min = MOUNTS;
            while let Some(round) = counts.next_round() {
                let deep = round % 2 == 1;
                let sub = if deep { "home/swap/deep" } else { "home/swap" };
                let found = match resolve(&fixture.volume, sub, &user()) {
                    Ok(found) => found,
                    Err(error) => {
                        counts.reject(&error);
                        continue;
                    }
                };
                let options = MountOptions {
                    writable: round % 3 == 0,
                    root_mapped_to: None,
                };
                let mounted = bind_mounts.mount(&found, "raced", options).unwrap();
                assert_eq!(fs::read(mounted.join("mark")).unwrap(), b"inside");
                bind_mounts.unmount("raced").unwrap();
                counts.inside += 1;
            }
        });
        assert_eq!(bind_mounts.list().unwrap(), [""; 0]);
    });
}

#[test]
fn raced_listing_stays_inside() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        race(fixture, &fixture.job, |counts| {
            while counts.next_round().is_some() {
                match tree.list(Path::new("swap"), None, 100) {
                    Ok(page) => {
                        assert!(page.entries.iter().all(|entry| entry.name != "canary"));
                        counts.inside += 1;
                    }
                    Err(error) => counts.reject(&error),
                }
            }
        });
    });
}

#[test]
fn raced_reads_stay_inside() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        race(fixture, &fixture.job, |counts| {
            while counts.next_round().is_some() {
                match tree.open_file(Path::new("swap/mark")) {
                    Ok(mut opened) => {
                        let mut content = Vec::new();
                        opened.file.read_to_end(&mut content).unwrap();
                        assert_eq!(content, b"inside");
                        counts.inside += 1;
                    }
                    Err(error) => counts.reject(&error),
                }
            }
        });
    });
}

#[test]
fn raced_writes_and_removals_stay_inside() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        race(fixture, &fixture.job, |counts| {
            while let Some(round) = counts.next_round() {
                let path = ["swap/mark", "swap/deep/mark", "swap/new"][round % 3];
                match tree.write(Path::new(path), &b"inside"[..], 100) {
                    Ok(_) => counts.inside += 1,
                    Err(error) => counts.reject(&error),
                }
                match tree.remove(Path::new("swap/new")) {
                    Ok(()) | Err(PathError::Missing(_)) => counts.inside += 1,
                    Err(error) => counts.reject(&error),
                }
            }
        });
    });
}

#[test]
fn raced_archives_stay_inside() {
    with_fixture(|fixture| {
        let tree = fixture.tree();
        race(fixture, &fixture.job, |counts| {
            while let Some(round) = counts.next_round() {
                let format = [Format::Tar, Format::Zip][round % 2];
                // The whole tree, where the link is archived as a link, or the exchanged directory.
                let path = ["", "swap"][round / 2 % 2];
                let mut output = Vec::new();
                match tree.archive(Path::new(path), format, &mut output, 1 << 20) {
                    Ok(_) => counts.inside += 1,
                    Err(error) => counts.reject(&error),
                }
                assert!(!contains_canary(&output));
            }
        });
    });
}

/// Opens and archives a file while it is exchanged with `other`.
fn race_file(fixture: &Fixture, other: &Path) {
    let (tree, before) = (fixture.tree(), snapshot(&fixture.outside));
    let file_path = fixture.job.join("file");
    file(&file_path, "inside", USER);
    let mut counts = Counts::new();
    let ((), swaps) = while_swapping(&file_path, other, || {
        while let Some(round) = counts.next_round() {
            match tree.open_file(Path::new("file")) {
                Ok(mut opened) => {
                    let mut content = Vec::new();
                    opened.file.read_to_end(&mut content).unwrap();
                    assert_eq!(content, b"inside");
                    counts.inside += 1;
                }
                Err(PathError::Link(..) | PathError::NotFile { .. }) => counts.rejected += 1,
                Err(error) => panic!("{error:?}"),
            }
            let (format, mut output) = ([Format::Tar, Format::Zip][round % 2], Vec::new());
            tree.archive(Path::new(""), format, &mut output, 1 << 20)
                .unwrap();
            assert!(!contains_canary(&output));
        }
    });
    counts.check(swaps);
    assert_eq!(snapshot(&fixture.outside), before);
}

#[test]
fn file_exchanged_with_a_link_is_never_followed() {
    with_fixture(|fixture| {
        let other = fixture.job.join("link");
        link(&other, fixture.outside.join("canary"));
        race_file(fixture, &other);
    });
}

#[test]
fn file_exchanged_with_a_pipe_never_blocks() {
    with_fixture(|fixture| {
        let other = fixture.job.join("pipe");
        let permissions = Mode::from_raw_mode(0o666);
        mknodat(CWD, &other, FileType::Fifo, permissions, 0).unwrap();
        race_file(fixture, &other);
    });
}

/// Creates a new tree per round, and runs `work` on it while parts are exchanged. Returns the
/// number of rounds in which an exchange happened meanwhile.
fn race_trees(fixture: &Fixture, rounds: usize, work: impl Fn(&Path)) -> u64 {
    let before = snapshot(&fixture.outside);
    let mut raced = 0;
    for round in 0..rounds {
        let job = fixture.top.join(format!("job{round}"));
        directory(&job, USER);
        create_swap_paths(&job, &fixture.outside);
        for number in 0..40 {
            directory(&job.join(format!("swap/deep/{number}")), USER);
            file(&job.join(format!("swap/deep/{number}/mark")), "inside", 0);
        }
        let ((), swaps) = while_swapping(&job.join("swap"), &job.join("link"), || work(&job));
        raced += u64::from(swaps > 1);
        assert_eq!(snapshot(&fixture.outside), before, "round {round}");
    }
    raced
}

#[test]
fn raced_removal_of_a_tree_stays_inside() {
    with_fixture(|fixture| {
        let raced = race_trees(fixture, 200, |job| {
            safepath::remove_all(job).unwrap();
            assert!(!job.exists());
        });
        println!("{raced} of 200 removals were raced");
        assert!(
            raced >= ROUNDS_PER_STATE_MIN as u64,
            "inconclusive: {raced}"
        );
    });
}

#[test]
fn raced_chown_and_usage_stay_inside() {
    with_fixture(|fixture| {
        for path in ["canary", "mark", "deep/mark"] {
            std::os::unix::fs::chown(fixture.outside.join(path), Some(0), Some(0)).unwrap();
        }
        let raced = race_trees(fixture, 200, |job| {
            let tree = safepath::Root::open(job, user()).unwrap();
            // May fail with `Changing`: only in this test does a user modify the tree meanwhile.
            let _ = tree.chown_recursive();
            tree.usage().unwrap();
        });
        println!("{raced} of 200 were raced");
        assert!(
            raced >= ROUNDS_PER_STATE_MIN as u64,
            "inconclusive: {raced}"
        );
    });
}
