//! Rejects YAML and TOML that can take far more time or memory to parse than its size suggests.
//!
//! The checks count characters without knowing whether they are quoted, so they err on the safe
//! side.

use std::collections::BTreeSet;

/// Maximum product of the bytes of a text and its opening brackets. The time that the parser takes
/// for each token grows with the depth of nesting.
const NESTING_COST_MAX: usize = 1 << 27;
/// Maximum product of the bytes of a text and its aliases, each of which can copy most of the text.
const ALIAS_COST_MAX: usize = 1 << 20;
/// Maximum number of characters that can start a value or a table. Each can take over 1 KiB.
const INDICATORS_MAX: usize = 20_000;
/// Maximum number of brackets that are open at once.
const DEPTH_MAX: usize = 1_000;

/// Rejects YAML that is plainly nested too deeply. The brackets of a script need not be balanced.
pub(super) fn check_depth(text: &str) -> Result<(), String> {
    let mut depth: usize = 0;
    for byte in text.bytes() {
        depth = match byte {
            b'[' | b'{' => depth + 1,
            // A backslash is in a script, often before the bracket of an escape sequence.
            b']' | b'}' | b'\\' => depth.saturating_sub(1),
            _ => depth,
        };
        if depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} nested brackets"));
        }
    }
    Ok(())
}

pub(super) fn check_size(text: &str) -> Result<(), String> {
    let indicators = text.matches(['[', '{', ',', '.', '=', ':', '-', '?']);
    if indicators.count() > INDICATORS_MAX {
        return Err("too large for YAML or TOML: use JSON".into());
    }
    Ok(())
}

pub(super) fn check_yaml(text: &str) -> Result<(), String> {
    let exceeds = |count: usize, max| text.len().saturating_mul(count) > max;
    if exceeds(text.matches(['[', '{']).count(), NESTING_COST_MAX) {
        return Err("too many brackets for a YAML file of this size: use JSON".into());
    }
    // The parser copies the prefix of this directive into every node with a tag.
    if text.contains("%TAG") {
        return Err("YAML with `%TAG` is not supported: use JSON".into());
    }
    let anchors: BTreeSet<&str> = names_after('&', text).collect();
    let aliases = names_after('*', text).filter(|name| anchors.contains(name));
    if exceeds(aliases.count(), ALIAS_COST_MAX) {
        return Err("too many aliases for a YAML file of this size: use JSON".into());
    }
    Ok(())
}

/// The names that follow an indicator, in the characters that the parser accepts for anchors.
fn names_after(indicator: char, text: &str) -> impl Iterator<Item = &str> {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '_' | '-');
    let rests = text.split(indicator).skip(1);
    let names = rests.filter_map(move |rest| rest.split(ends_name).next());
    names.filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expensive_documents_are_rejected() {
        let (text, aliases) = ("x".repeat(10_000), "- *a\n".repeat(1_000));
        let copies = format!("name: &a {text}\ntags:\n{aliases}");
        assert!(check_yaml(&copies).is_err_and(|error| error.contains("aliases")));
        assert!(check_yaml(&"[".repeat(20_000)).is_err_and(|error| error.contains("brackets")));
        assert!(check_size(&"{a.a.a=1},".repeat(10_000)).is_err());
        assert!(check_size(&"? ".repeat(30_000)).is_err());
        assert!(check_yaml("%TAG ! long\n---\n- !a x\n").is_err());
        assert_eq!(check_yaml("name: &a x\ntags: [*a]\n"), Ok(()));
        assert_eq!(check_yaml(&"ls *.fa && echo 2>&1\n".repeat(9_000)), Ok(()));
    }
}
