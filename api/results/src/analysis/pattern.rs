//! The patterns that say which files a field takes.

use api_types::analyses::Field;

/// True if a field takes a file with this name. Case is ignored.
pub(super) fn takes(field: &Field, name: &str) -> bool {
    let Some(patterns) = &field.pattern else {
        return true;
    };
    let name = name.to_lowercase();
    let patterns = patterns.to_lowercase();
    patterns
        .split_whitespace()
        .any(|pattern| matches(pattern, &name))
}

/// `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((start, later)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, end) = later.rsplit_once('*').unwrap_or(("", later));
    let between = name.strip_prefix(start).and_then(|it| it.strip_suffix(end));
    let Some(mut rest) = between else {
        return false;
    };
    for part in middle.split('*') {
        match rest.split_once(part) {
            Some((_, after)) => rest = after,
            None => return false,
        }
    }
    true
}
