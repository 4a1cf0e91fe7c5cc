//! Job selectors: `42`, `40-50`, `42_7`, `42_[1-5,9]`, `42_*`, `last`, `last:3`, `name:align*`,
//! `tag:nightly`, `cohort/align`, `cohort@3/align`, `all`, and `@-` for IDs on standard input.

use std::str::FromStr;

use api_types::jobs::JobRef;

use super::indices;

/// The indices that `42_*` stands for.
pub const ALL_INDICES: &str = "0-2147483647";

/// The selectors of one argument.
pub type Selectors = Vec<Selector>;

/// A job selector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selector {
    /// Job IDs from the first to the last, inclusive.
    Range(u64, u64),
    /// One task of a job.
    Task(u64, u32),
    /// The tasks of a job that are in a list of indices.
    Tasks(u64, String),
    /// This number of newest jobs of the user, finished or not.
    Last(usize),
    /// Jobs whose name matches the pattern (`*` and `?`).
    Name(String),
    /// Jobs with this tag.
    Tag(String),
    /// The job of a step of a study.
    Step(StepName),
    /// All jobs of the user.
    All,
    /// Job IDs on standard input.
    Stdin,
}

/// `STUDY/STEP`, or `STUDY@VERSION/STEP`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepName {
    /// The name of the study.
    pub study: String,
    /// `None` for its newest version.
    pub version: Option<u32>,
    /// The name of the step.
    pub step: String,
}

impl StepName {
    /// `None` for any other text.
    pub fn parse(text: &str) -> Option<StepName> {
        let (study, step) = text.split_once('/')?;
        let (study, version) = match study.split_once('@') {
            Some((study, version)) => (study, Some(version.parse().ok()?)),
            None => (study, None),
        };
        let is_letter = |letter: char| letter.is_alphanumeric() || "._-".contains(letter);
        let is_name = study.starts_with(|first| first != '.') && study.chars().all(is_letter);
        (is_name && !step.is_empty()).then(|| StepName {
            study: study.into(),
            version,
            step: step.into(),
        })
    }
}

impl Selector {
    /// True if it names a version of a study, whose results are wanted even if they are outdated.
    pub fn names_version(&self) -> bool {
        matches!(self, Selector::Step(name) if name.version.is_some())
    }

    /// True if the selector is the ID of one job or task.
    pub fn is_single_id(&self) -> bool {
        matches!(self, Selector::Task(..))
            || matches!(self, Selector::Range(first, last) if first == last)
    }

    /// Returns the job and the list of indices if the selector names tasks.
    pub fn tasks(&self) -> Option<(u64, String)> {
        match self {
            Selector::Task(job, index) => Some((*job, index.to_string())),
            Selector::Tasks(job, indices) => Some((*job, indices.clone())),
            _ => None,
        }
    }

    /// True if the user may not know which jobs the selector matches.
    pub fn is_pattern(&self) -> bool {
        matches!(self, Selector::Name(_) | Selector::Tag(_) | Selector::All)
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Selector, String> {
        let invalid = || {
            format!(
                "`{text}` selects no jobs: use 42, 40-50, 42_7, 42_[1-5,9], last, last:3, \
                 name:align*, tag:T, STUDY/STEP, all"
            )
        };
        match text {
            "all" => return Ok(Selector::All),
            "last" => return Ok(Selector::Last(1)),
            "@-" => return Ok(Selector::Stdin),
            _ => {}
        }
        if let Some(name) = StepName::parse(text) {
            return Ok(Selector::Step(name));
        }
        // A colon after a bracket is the step of a range of tasks.
        if let Some((kind, what)) = text.split_once(':').filter(|(kind, _)| !kind.contains('[')) {
            return match (kind, what.is_empty()) {
                (_, true) => Err(invalid()),
                ("name", false) => Ok(Selector::Name(what.into())),
                ("tag", false) => Ok(Selector::Tag(what.into())),
                ("last", false) => match what.parse::<usize>() {
                    Ok(count) if count > 0 => Ok(Selector::Last(count)),
                    Ok(_) | Err(_) => Err(invalid()),
                },
                (_, false) => Err(invalid()),
            };
        }
        if let Some((job, tasks)) = text.split_once('_') {
            let list = tasks
                .strip_prefix('[')
                .and_then(|rest| rest.strip_suffix(']'));
            let list = list.or((tasks == "*").then_some(ALL_INDICES));
            let job = number(job).ok_or_else(invalid)?;
            return match list.filter(|list| indices::parse(list).is_some()) {
                Some(list) => Ok(Selector::Tasks(job, list.into())),
                None => Ok(Selector::Task(job, tasks.parse().map_err(|_| invalid())?)),
            };
        }
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (number(first), number(last)) {
            (Some(first), Some(last)) if first <= last => Ok(Selector::Range(first, last)),
            (Some(_) | None, Some(_) | None) => Err(invalid()),
        }
    }
}

/// Parses a job ID.
fn number(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    text.parse().ok().filter(|number| digits && *number > 0)
}

/// Parses the ID of a job, a task or an attempt (`42_0#1`), and returns the job or task.
pub fn parse_reference(text: &str) -> Result<JobRef, String> {
    match text.split('#').next().unwrap_or_default().parse() {
        Ok(Selector::Range(job, last)) if job == last => Ok(job.into()),
        Ok(Selector::Task(job, index)) => Ok(JobRef {
            job,
            task: Some(index),
        }),
        Ok(_) | Err(_) => Err(format!("`{text}` is not a job ID")),
    }
}

/// Like [`parse_reference`], but returns only the job.
pub fn parse_job_id(text: &str) -> Result<u64, String> {
    parse_reference(text).map(|id| id.job)
}

/// Parses selectors that are separated by commas outside of brackets.
pub fn parse_list(text: &str) -> Result<Selectors, String> {
    let mut in_brackets = false;
    let selectors = text.split(|character| {
        in_brackets = character == '[' || in_brackets && character != ']';
        character == ',' && !in_brackets
    });
    selectors.map(str::parse).collect()
}

/// Parses a selector for a single job or some of its tasks: an ID, an age, a name or a tag.
pub fn parse_single(text: &str) -> Result<Selector, String> {
    if let Ok(
        selector @ (Selector::Last(_)
        | Selector::Name(_)
        | Selector::Tag(_)
        | Selector::Tasks(..)
        | Selector::Step(_)),
    ) = text.parse()
    {
        return Ok(selector);
    }
    match parse_reference(text) {
        Ok(JobRef { job, task: None }) => Ok(Selector::Range(job, job)),
        Ok(JobRef {
            job,
            task: Some(index),
        }) => Ok(Selector::Task(job, index)),
        Err(invalid) => Err(format!(
            "{invalid}: use 42, 42_7, last, name:align, tag:T or STUDY/STEP"
        )),
    }
}

/// True if a name matches a glob pattern with `*` and `?`.
pub fn matches(pattern: &str, name: &str) -> bool {
    let pattern: Vec<char> = pattern.chars().collect();
    let name: Vec<char> = name.chars().collect();
    let (mut p, mut n) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    while n < name.len() {
        if p < pattern.len() && pattern[p] == '*' {
            star = Some((p, n));
            p += 1;
        } else if p < pattern.len() && (pattern[p] == '?' || pattern[p] == name[n]) {
            p += 1;
            n += 1;
        } else if let Some((at, from)) = star {
            star = Some((at, from + 1));
            p = at + 1;
            n = from + 1;
        } else {
            return false;
        }
    }
    pattern[p..].iter().all(|c| *c == '*')
}

/// Returns the longest part of a pattern without wildcards, which every matching name contains.
pub fn literal(pattern: &str) -> &str {
    let parts = pattern.split(['*', '?']);
    parts.max_by_key(|part| part.len()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_parsed() {
        let cases = [
            ("42", Selector::Range(42, 42)),
            ("40-50", Selector::Range(40, 50)),
            ("last", Selector::Last(1)),
            ("last:3", Selector::Last(3)),
            ("name:align*", Selector::Name("align*".into())),
            ("tag:a:b", Selector::Tag("a:b".into())),
            ("42_7", Selector::Task(42, 7)),
            ("42_[1-5,9]", Selector::Tasks(42, "1-5,9".into())),
            ("42_[1-9:4]", Selector::Tasks(42, "1-9:4".into())),
            ("all", Selector::All),
            ("@-", Selector::Stdin),
        ];
        for (text, expected) in cases {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        let invalid = [
            "",
            "0",
            "-1",
            "1-",
            "50-40",
            "1-2-3",
            "last:0",
            "last:x",
            "name:",
            "tag:",
            "x:1",
            "ALL",
            "42_",
            "42_[]",
            "42_[5-1]",
            "+1",
            "99999999999999999999",
        ];
        for text in invalid {
            assert!(text.parse::<Selector>().is_err(), "{text}");
        }
    }

    #[test]
    fn task_and_attempt_ids_select_their_job() {
        for text in ["42", "42_0", "42_0#1"] {
            assert_eq!(parse_job_id(text), Ok(42));
        }
        assert_eq!(parse_single("42_7#2"), Ok(Selector::Task(42, 7)));
        assert_eq!(parse_list("1,2_[3,4],5").map(|list| list.len()), Ok(3));
        assert_eq!(parse_single("last"), Ok(Selector::Last(1)));
        assert_eq!(parse_single("name:a"), Ok(Selector::Name("a".into())));
        assert!(parse_single("all").is_err() && parse_single("1-2").is_err());
    }

    #[test]
    fn patterns_match_whole_names() {
        let cases = [
            ("align*", "align-1", true),
            ("align*", "realign", false),
            ("*align", "realign", true),
            ("a?c", "abc", true),
            ("a?c", "ac", false),
            ("*", "", true),
            ("a*b*c", "a-b-b-c", true),
            ("a*b*c", "a-c-b", false),
            ("\u{e9}?", "\u{e9}\u{e9}", true),
        ];
        for (pattern, name, expected) in cases {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
            assert!(
                !expected || name.contains(literal(pattern)),
                "{pattern} {name}"
            );
        }
    }
}
