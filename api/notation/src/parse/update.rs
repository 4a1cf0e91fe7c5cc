//! Parsers for options that update a value: limits, lists of names and groups, account details.
//!
//! `none` clears the value; omitted options leave it unchanged.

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

/// Parses a comma-separated list of group IDs; empty for `none`.
pub fn groups(text: &str) -> Result<Vec<u32>, String> {
    if text == "none" {
        return Ok(Vec::new());
    }
    let ids = text.split(',').map(|id| count(id.trim()).ok());
    let ids: Option<Vec<u32>> = ids.collect();
    ids.ok_or_else(|| format!("`{text}` is not a list of group IDs: use 100,200 or none"))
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
        text if api_types::users::is_mail(text) => Ok(text.to_owned()),
        text => Err(format!(
            "`{text}` is not an email address: use ada@example.org or none"
        )),
    }
}

/// Splits a command line into words, as a shell does.
pub fn words(text: &str) -> Result<Vec<String>, String> {
    let words = shlex::split(text).ok_or_else(|| format!("unclosed quote in `{text}`"))?;
    if words.is_empty() {
        return Err("must not be empty: use a program, for example '/bin/sh -c'".into());
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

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
        assert_eq!(groups("none"), Ok(Vec::new()));
        assert_eq!(groups("100,200"), Ok(vec![100, 200]));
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
        let expected = vec!["sh".into(), "-c".into(), "a b".into()];
        assert_eq!(words("sh -c 'a b'"), Ok(expected));
        assert!(words("").is_err() && words("sh 'a").is_err());
    }
}
