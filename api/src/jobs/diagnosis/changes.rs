//! What has changed since the last similar success, and which of it may matter.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use api_types::jobs::diagnosis::{Clue, Diagnosis};
use model::jobs::attempt::Outcome;
use model::{Bytes, Millis};

use super::chance::{SIGNIFICANCE, Tally};
use super::facts::{Case, Facts, Subject, short_digest};
use super::uploads::Contents;

/// Of suspects, and of other differences.
const CLUES_MAX: usize = 10;
const VALUE_CHARS_MAX: usize = 60;
/// Characters of a long value that are shown before its first difference.
const CONTEXT_CHARS: usize = 20;
/// What has had this many values in successes varies anyway, such as the name of a sample.
const USUAL_VALUES_MIN: usize = 3;
/// The values of variables with these words are not shown, nor are URLs with a login.
const SECRET_WORDS: [&str; 6] = ["TOKEN", "SECRET", "PASS", "KEY", "CREDENTIAL", "AUTH"];

struct Comparison<'a> {
    failed: &'a Case,
    success: &'a Case,
    /// The failed job and the earlier ones, newest first, each with whether it has failed.
    history: Vec<(Facts, bool)>,
    /// The place of `success` in that list.
    position: usize,
}

/// `earlier` are the similar jobs, newest first.
pub(super) fn compare(failed: &Case, earlier: &[Case], contents: &Contents) -> Diagnosis {
    let Some(position) = earlier.iter().position(Case::has_succeeded) else {
        return Diagnosis::default();
    };
    let comparison = Comparison {
        failed,
        success: &earlier[position],
        history: [failed]
            .into_iter()
            .chain(earlier)
            .map(|run| (run.facts(), !run.has_succeeded()))
            .collect(),
        position: position + 1,
    };
    let subjects = BTreeSet::from_iter(
        [0, comparison.position]
            .into_iter()
            .flat_map(|place| comparison.history[place].0.keys()),
    );
    let (mut suspects, others): (Vec<_>, Vec<_>) = subjects
        .into_iter()
        .filter(|subject| comparison.differs(subject))
        .partition(|subject| comparison.is_suspect(subject));
    suspects.sort_by_cached_key(|subject| {
        Reverse((
            comparison.fits_outcome(subject),
            comparison.failures_with(subject),
        ))
    });
    let describe = |subjects: Vec<&Subject>| {
        Vec::from_iter(subjects.into_iter().take(CLUES_MAX).map(|subject| Clue {
            code: subject.code().into(),
            message: comparison.describe(subject, contents),
        }))
    };
    let mut suspects = describe(suspects);
    suspects.extend(comparison.higher_use());
    Diagnosis {
        last_success: Some(comparison.success.id.0),
        suspects,
        differences: describe(others),
    }
}

impl Comparison<'_> {
    /// The values of the success and of the failure.
    fn values(&self, subject: &Subject) -> [Option<&String>; 2] {
        [self.position, 0].map(|place| self.history[place].0.get(subject))
    }

    fn differs(&self, subject: &Subject) -> bool {
        let [old, new] = self.values(subject);
        old != new
            && match subject {
                Subject::ImageDigest => old.and(new).is_some() && !self.differs(&Subject::Image),
                Subject::Node => old.and(new).is_some(),
                _ => true,
            }
    }

    /// The jobs that have the value of the failure.
    fn tally(&self, subject: &Subject) -> Tally {
        let [_, new] = self.values(subject);
        Tally::of(
            self.history
                .iter()
                .filter(|(facts, _)| facts.get(subject) == new)
                .map(|(_, has_failed)| *has_failed),
        )
    }

    /// The failures since the success that lack its value. What was changed only after the first
    /// failure has fewer.
    fn failures_with(&self, subject: &Subject) -> usize {
        let [old, _] = self.values(subject);
        self.history[..self.position]
            .iter()
            .filter(|(facts, _)| facts.get(subject) != old)
            .count()
    }

    fn is_suspect(&self, subject: &Subject) -> bool {
        let tally = self.tally(subject);
        let successes = self.history.iter().filter(|(_, has_failed)| !has_failed);
        let values =
            BTreeSet::from_iter(successes.clone().map(|(facts, _)| facts.get(subject))).len();
        self.fits_outcome(subject)
            || match subject {
                Subject::Node => {
                    tally.chance_among(Tally::of(
                        self.history.iter().map(|(_, has_failed)| *has_failed),
                    )) < SIGNIFICANCE
                }
                Subject::Memory => {
                    self.failed.memory_limit() < self.success.attempt.usage.memory_peak
                }
                Subject::TimeLimit
                | Subject::DiskLimit
                | Subject::OutputLimit
                | Subject::Outputs
                | Subject::Queue => false,
                // People edit these now and then, but workflow engines for every job.
                Subject::Script | Subject::Files => {
                    tally.succeeded == 0 && values < USUAL_VALUES_MIN.max(successes.count())
                }
                Subject::Image | Subject::ImageDigest | Subject::Environment => {
                    tally.succeeded == 0
                }
                _ => tally.succeeded == 0 && values < USUAL_VALUES_MIN,
            }
    }

    /// True if the way in which the job has ended points to this change.
    fn fits_outcome(&self, subject: &Subject) -> bool {
        let [old, new] = [&self.success.spec, &self.failed.spec];
        match (self.failed.attempt.outcome, subject) {
            (Outcome::OutOfMemory, Subject::Memory) => {
                self.failed.memory_limit() < self.success.memory_limit()
            }
            (Outcome::TimedOut, Subject::TimeLimit) => {
                new.time_limit < old.time_limit.or(Some(Millis(u64::MAX)))
            }
            (Outcome::TimedOut, Subject::Cpu) => new.resources.cpu < old.resources.cpu,
            (Outcome::ImagePullFailed, Subject::Image)
            | (Outcome::InputFailed, Subject::Inputs)
            | (Outcome::OutputFailed, Subject::Outputs)
            | (Outcome::DiskLimitExceeded, Subject::DiskLimit)
            | (Outcome::OutputLimitExceeded, Subject::OutputLimit)
            | (Outcome::SystemError | Outcome::NodeFailed, Subject::Node) => true,
            _ => false,
        }
    }

    /// What the success has used of a limit that the failure has reached.
    fn higher_use(&self) -> Option<Clue> {
        let Case { id, attempt, .. } = self.success;
        let peak = Bytes::mebi(attempt.usage.memory_peak.0.div_ceil(1 << 20));
        let (subject, used) = match self.failed.attempt.outcome {
            Outcome::OutOfMemory if peak.0 > 0 => (Subject::Memory, peak.to_string()),
            Outcome::TimedOut => (
                Subject::TimeLimit,
                format!("{} s", attempt.elapsed().0.div_ceil(1000)),
            ),
            _ => return None,
        };
        let [_, limit] = self.values(&subject);
        let part = if self.success.spec.array.is_some() {
            "the first task of "
        } else {
            ""
        };
        Some(Clue {
            code: subject.code().into(),
            message: format!(
                "it needed more than {}; {part}job {id} needed {used}",
                limit?
            ),
        })
    }

    fn describe(&self, subject: &Subject, contents: &Contents) -> String {
        let values = self.values(subject).map(|value| value.map(String::as_str));
        let [old, new] = values.map(Option::unwrap_or_default);
        match subject {
            Subject::Script => {
                let equal = old
                    .split('\n')
                    .zip(new.split('\n'))
                    .take_while(|(old, new)| old == new)
                    .count();
                format!(
                    "line {} of the script {}",
                    equal + 1,
                    change([old, new].map(|text| text.split('\n').nth(equal)))
                )
            }
            Subject::ImageDigest => format!(
                "the tag of the image has moved from {} to {}",
                short_digest(old),
                short_digest(new)
            ),
            Subject::Files => format!("the uploaded files differ{}", contents.changed_files()),
            Subject::Environment => {
                format!("the environment differs{}", contents.changed_packages())
            }
            Subject::Entries => "the sample sheet or list differs".into(),
            Subject::Variable(name)
                if SECRET_WORDS
                    .iter()
                    .any(|word| name.to_uppercase().contains(word))
                    || [old, new]
                        .iter()
                        .any(|url| url.contains("://") && url.contains('@')) =>
            {
                format!("the variable {name:.60} differs")
            }
            Subject::Variable(name) => format!("the variable {name:.60} {}", change(values)),
            Subject::Node => {
                let Tally { failed, succeeded } = self.tally(subject);
                format!(
                    "it ran on {new}, not {old}; of {} such jobs there, {failed} failed",
                    failed + succeeded
                )
            }
            other => format!("{}: {}", other.code().replace('_', " "), change(values)),
        }
    }
}

/// Shows two values from shortly before their first difference.
fn change(values: [Option<&str>; 2]) -> String {
    let [old, new] = values.map(Option::unwrap_or_default);
    let equal = old
        .chars()
        .zip(new.chars())
        .take_while(|(old, new)| old == new)
        .count();
    let skipped = if equal + CONTEXT_CHARS > VALUE_CHARS_MAX {
        equal - CONTEXT_CHARS
    } else {
        0
    };
    let [old, new] = values.map(|value| {
        value.map_or("missing".into(), |text| {
            let mut rest = text.chars().skip(skipped);
            let shown = String::from_iter(rest.by_ref().take(VALUE_CHARS_MAX));
            format!(
                "{}{shown:?}{}",
                if skipped > 0 { "…" } else { "" },
                rest.next().map_or("", |_| "…")
            )
        })
    });
    format!("was {old}, is {new}")
}
