//! Parsers for options that update a value: limits, lists of names and groups, account details.
//!
//! `none` clears the value; omitted options leave it unchanged.

/// An update of an optional value, such as a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Update<T> {
    /// Remove the value.
    Clear,
    /// Set the value.
    Set(T),
}

impl<T> Update<T> {
    /// Applies an optional update to the current value.
    pub fn apply(changes: Option<Update<T>>, current: Option<T>) -> Option<T> {
        match changes {
            None => current,
            Some(Update::Clear) => None,
            Some(Update::Set(value)) => Some(value),
        }
    }

    /// Applies the values of a repeatable option in order: `none` empties the list, and `add`
    /// merges any other value into it.
    pub fn apply_all<L: Default>(changes: Vec<Update<T>>, list: &mut L, add: impl Fn(&mut L, T)) {
        for change in changes {
            match change {
                Update::Clear => *list = L::default(),
                Update::Set(value) => add(list, value),
            }
        }
    }
}

/// Creates a parser that also accepts `none`.
pub fn clearable<T>(
    value: fn(&str) -> Result<T, String>,
) -> impl Fn(&str) -> Result<Update<T>, String> + Clone {
    move |text| match text {
        "none" => Ok(Update::Clear),
        text => value(text).map(Update::Set),
    }
}

/// Parses a text that the server checks, or `none`.
pub fn text_or_none(text: &str) -> Result<Update<String>, String> {
    match text {
        "" => Err("must not be empty: use a value, or none".into()),
        "none" => Ok(Update::Clear),
        text => Ok(Update::Set(text.into())),
    }
}

/// Creates a parser for a limit that also accepts `none`.
pub fn or_none<T>(
    value: fn(&str) -> Result<T, String>,
) -> impl Fn(&str) -> Result<Update<T>, String> + Clone {
    let parse = clearable(value);
    move |text| parse(text).map_err(|invalid| format!("{invalid}; none resets it"))
}

/// Parses a non-negative integer.
pub fn count(text: &str) -> Result<u32, String> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let count = text.parse().ok().filter(|_| digits);
    count.ok_or_else(|| format!("`{text}` is not a count: use 0, 10 or 500"))
}

/// Parses a number of hours: `100`, `0.5`.
pub fn hours(text: &str) -> Result<f64, String> {
    let plain = super::decimal(text).and_then(|_| text.parse().ok());
    plain.ok_or_else(|| format!("`{text}` is not a number of hours: use 100 or 0.5"))
}

/// A comma-separated list of names; empty for `none`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Names(pub Vec<String>);

/// Parses [`Names`].
pub fn names(text: &str) -> Result<Names, String> {
    if text == "none" {
        return Ok(Names::default());
    }
    let names: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
    if names.iter().any(String::is_empty) {
        return Err(format!(
            "`{text}` is not a list of names: use ada,bob, or none for an empty list"
        ));
    }
    Ok(Names(names))
}

/// A comma-separated list of group IDs; empty for `none`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Groups(pub Vec<u32>);

/// Parses [`Groups`].
pub fn groups(text: &str) -> Result<Groups, String> {
    if text == "none" {
        return Ok(Groups::default());
    }
    let ids = text.split(',').map(|id| count(id.trim()).ok());
    let ids: Option<Vec<u32>> = ids.collect();
    ids.map(Groups)
        .ok_or_else(|| format!("`{text}` is not a list of group IDs: use 100,200 or none"))
}

/// Parses an absolute path; `none` is empty.
pub fn home(text: &str) -> Result<String, String> {
    match text {
        "none" => Ok(String::new()),
        text if text.starts_with('/') => Ok(text.to_owned()),
        text => Err(format!(
            "`{text}` is not an absolute path: use a path that starts with /, or none"
        )),
    }
}

/// Parses an email address; `none` is empty.
pub fn mail(text: &str) -> Result<String, String> {
    match text {
        "none" => Ok(String::new()),
        text if text.contains('@') && !text.contains(char::is_whitespace) => Ok(text.to_owned()),
        text => Err(format!(
            "`{text}` is not an email address: use ada@example.org or none"
        )),
    }
}

/// A command line split into words as by a shell.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Words(pub Vec<String>);

/// Parses [`Words`].
pub fn words(text: &str) -> Result<Words, String> {
    let words = shlex::split(text).ok_or_else(|| format!("unclosed quote in `{text}`"))?;
    if words.is_empty() {
        return Err("must not be empty: use a program, for example '/bin/sh -c'".into());
    }
    Ok(Words(words))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn limits_can_be_set_cleared_or_unchanged() {
        let cpus = or_none(crate::parse::cpus);
        assert_eq!(cpus("1.5"), Ok(Update::Set(1.5)));
        assert_eq!(cpus("none"), Ok(Update::Clear));
        let invalid = cpus("many").unwrap_err();
        assert!(invalid.contains("500m; none resets"), "{invalid}");
        assert_eq!(Update::apply(None, Some(1)), Some(1));
        assert_eq!(Update::apply(Some(Update::Clear), Some(1)), None);
        assert_eq!(Update::apply(Some(Update::Set(2)), Some(1)), Some(2));
    }

    #[test]
    fn counts_and_hours_reject_other_notations() {
        assert_eq!((count("0"), count("500")), (Ok(0), Ok(500)));
        assert_eq!((hours("100"), hours("0.5")), (Ok(100.0), Ok(0.5)));
        for text in ["", "-1", "+1", "1e3", "4294967296", "ten"] {
            assert!(count(text).is_err(), "{text}");
        }
        for text in ["", "-1", "1e3", "NaN", "inf", ".5", "1h"] {
            assert!(hours(text).is_err(), "{text}");
        }
    }

    #[test]
    fn lists_may_be_empty_but_not_their_items() {
        assert_eq!(names("none"), Ok(Names::default()));
        assert_eq!(names("a, b"), Ok(Names(vec!["a".into(), "b".into()])));
        for text in ["", ",", "a,,b", "a,"] {
            assert!(names(text).is_err(), "{text}");
        }
        assert_eq!(groups("none"), Ok(Groups::default()));
        assert_eq!(groups("100,200"), Ok(Groups(vec![100, 200])));
        for text in ["", "100,", "wheel", "-1"] {
            assert!(groups(text).is_err(), "{text}");
        }
    }

    #[test]
    fn home_and_mail_are_validated() {
        assert_eq!(home("/home/ada"), Ok("/home/ada".into()));
        assert_eq!(home("none"), Ok(String::new()));
        assert!(home("ada").is_err() && home("").is_err());
        assert_eq!(mail("ada@lab"), Ok("ada@lab".into()));
        assert_eq!(mail("none"), Ok(String::new()));
        assert!(mail("ada").is_err() && mail("a @b").is_err());
    }

    #[test]
    fn words_are_split_as_by_a_shell() {
        let expected = Words(vec!["sh".into(), "-c".into(), "a b".into()]);
        assert_eq!(words("sh -c 'a b'"), Ok(expected));
        assert!(words("").is_err() && words("sh 'a").is_err());
    }
}
