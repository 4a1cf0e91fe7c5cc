//! Job selectors: `42`, `40-50`, `last`, `last:3`, `name:align*`, `tag:nightly`, `all`, and `@-`
//! for IDs on standard input.

use std::str::FromStr;

/// A job selector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selector {
    /// Job IDs from the first to the last, inclusive.
    Range(u64, u64),
    /// This number of newest jobs of the user, finished or not.
    Last(usize),
    /// Jobs whose name matches the pattern (`*` and `?`).
    Name(String),
    /// Jobs with this tag.
    Tag(String),
    /// All jobs of the user.
    All,
    /// Job IDs on standard input.
    Stdin,
}

impl Selector {
    /// Returns the job ID if the selector is a single ID.
    pub fn single_id(&self) -> Option<u64> {
        match self {
            Selector::Range(first, last) if first == last => Some(*first),
            Selector::Range(..)
            | Selector::Last(_)
            | Selector::Name(_)
            | Selector::Tag(_)
            | Selector::All
            | Selector::Stdin => None,
        }
    }

    /// True if the user may not know which jobs the selector matches.
    pub fn is_pattern(&self) -> bool {
        match self {
            Selector::Name(_) | Selector::Tag(_) | Selector::All => true,
            Selector::Range(..) | Selector::Last(_) | Selector::Stdin => false,
        }
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Selector, String> {
        let invalid = || {
            format!(
                "`{text}` selects no jobs: use 42, 40-50, last, last:3, name:align*, tag:T, all"
            )
        };
        match text {
            "all" => return Ok(Selector::All),
            "last" => return Ok(Selector::Last(1)),
            "@-" => return Ok(Selector::Stdin),
            _ => {}
        }
        if let Some((kind, what)) = text.split_once(':') {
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

/// Parses a job ID, or the ID of one of its tasks or attempts: `42_0#1`.
pub fn parse_job_id(text: &str) -> Result<u64, String> {
    let job = text.split(['_', '#']).next().unwrap_or_default();
    number(job).ok_or_else(|| format!("`{text}` is not a job ID"))
}

/// Parses a selector for a single job: an ID, an age, a name or a tag.
pub fn parse_single(text: &str) -> Result<Selector, String> {
    if let Ok(selector @ (Selector::Last(_) | Selector::Name(_) | Selector::Tag(_))) = text.parse()
    {
        return Ok(selector);
    }
    match parse_job_id(text) {
        Ok(number) => Ok(Selector::Range(number, number)),
        Err(invalid) => Err(format!("{invalid}: use 42, last, name:align or tag:T")),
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
