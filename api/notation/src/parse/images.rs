//! Text format of image rules: one `allow PATTERN` or `deny PATTERN` per line.
//!
//! Blank lines and comments (`#`) are ignored.

use api_types::cluster::policy::ImageRule;

/// Parses image rules.
///
/// # Errors
/// Returns the line number, from 1, and what is wrong with the line.
pub fn parse(text: &str) -> Result<Vec<ImageRule>, (usize, String)> {
    let mut rules = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        rules.push(rule(line).ok_or_else(|| {
            let invalid = format!("`{line}` is not a rule: use allow PATTERN or deny PATTERN");
            (at + 1, invalid)
        })?);
    }
    Ok(rules)
}

fn rule(line: &str) -> Option<ImageRule> {
    let (word, pattern) = line.split_once(char::is_whitespace)?;
    let allow = match word {
        "allow" => true,
        "deny" => false,
        _ => return None,
    };
    let pattern = pattern.trim();
    (!pattern.contains(char::is_whitespace)).then(|| ImageRule {
        allow,
        pattern: pattern.to_owned(),
    })
}

/// Formats image rules, one per line.
pub fn to_text(rules: &[ImageRule]) -> String {
    let line = |rule: &ImageRule| {
        let word = if rule.allow { "allow" } else { "deny" };
        format!("{word} {}\n", crate::format::sanitize(&rule.pattern))
    };
    rules.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn formatted_rules_parse_to_the_same_rules() {
        let text = "# ours\n\nallow docker.io/library/*\n  deny\t*:latest  \n";
        let rules = parse(text).unwrap();
        assert_eq!(
            to_text(&rules),
            "allow docker.io/library/*\ndeny *:latest\n"
        );
        assert_eq!(parse(&to_text(&rules)), Ok(rules));
        assert_eq!(parse("# nothing\n"), Ok(Vec::new()));
    }

    #[test]
    fn errors_have_line_numbers() {
        for text in ["permit *", "allow", "deny a b", "*"] {
            let (line, invalid) = parse(&format!("allow *\n{text}\n")).unwrap_err();
            assert_eq!(line, 2, "{text}");
            assert!(invalid.contains("allow PATTERN"), "{invalid}");
        }
    }
}
