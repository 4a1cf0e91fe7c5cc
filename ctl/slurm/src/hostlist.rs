//! Lists of node names in the compressed form `node[01-03,07],gpu1`.

use super::options::items;

/// Maximum number of names that a list expands to.
const NAMES_MAX: usize = 100_000;

/// Joins neighbouring names that differ only in the number at their end.
pub(super) fn compress(names: &[&str]) -> String {
    let split: Vec<(&str, &str)> = names.iter().copied().map(split_number).collect();
    let groups = split.chunk_by(|a, b| a.0 == b.0 && !a.1.is_empty() && !b.1.is_empty());
    let groups = groups.map(|group| match group {
        [(prefix, digits)] => format!("{prefix}{digits}"),
        _ => {
            let ranges = group.chunk_by(|a, b| is_next(a.1, b.1)).map(|it| match it {
                [first, .., last] => format!("{}-{}", first.1, last.1),
                _ => it[0].1.into(),
            });
            format!("{}[{}]", group[0].0, ranges.collect::<Vec<_>>().join(","))
        }
    });
    groups.collect::<Vec<_>>().join(",")
}

/// Sorts names so that their numbers ascend.
pub(super) fn sort(names: &mut [&str]) {
    names.sort_by_key(|&name| {
        let (prefix, digits) = split_number(name);
        (prefix, digits.len(), digits)
    });
}

fn split_number(name: &str) -> (&str, &str) {
    name.split_at(name.trim_end_matches(|c: char| c.is_ascii_digit()).len())
}

/// True if `next` is the number after `digits`, with the same padding.
fn is_next(digits: &str, next: &str) -> bool {
    let after = digits.parse::<u32>().map(|number| u64::from(number) + 1);
    after.is_ok_and(|after| format!("{after:0width$}", width = digits.len()) == next)
}

/// Expands a list. The error is an example of a valid one.
pub(super) fn expand(list: &str) -> Result<Vec<String>, &'static str> {
    let mut all = Vec::new();
    for item in items(list) {
        let names = expand_item(item, NAMES_MAX - all.len());
        all.extend(names.ok_or("at most 100000 names, as in node[01-03,07],gpu1")?);
    }
    Ok(all)
}

fn expand_item(mut rest: &str, max: usize) -> Option<Vec<String>> {
    let mut names = vec![String::new()];
    while let Some((text, after)) = rest.split_once('[') {
        let (ranges, after) = after.split_once(']')?;
        let mut longer = Vec::new();
        for name in &names {
            for range in ranges.split(',') {
                let (first, last) = range.split_once('-').unwrap_or((range, range));
                let (from, to) = (first.parse::<u32>().ok()?, last.parse::<u32>().ok()?);
                if to.checked_sub(from)? as usize >= max.saturating_sub(longer.len()) {
                    return None;
                }
                let width = first.len();
                longer.extend((from..=to).map(|it| format!("{name}{text}{it:0>width$}")));
            }
        }
        (names, rest) = (longer, after);
    }
    (names.len() <= max).then(|| names.into_iter().map(|name| name + rest).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compression_is_reversible() {
        for (list, names) in [
            ("n[08-10,12],gpu1,x", "n08 n09 n10 n12 gpu1 x"),
            ("w-[9-10,011]", "w-9 w-10 w-011"),
            ("a,a1,a", "a a1 a"),
        ] {
            let names: Vec<&str> = names.split(' ').collect();
            assert_eq!(compress(&names), list);
            assert_eq!(expand(list).unwrap(), names);
        }
    }

    #[test]
    fn expansion_is_bounded() {
        assert_eq!(expand("r[1-2]n[1,3]x").unwrap().len(), 4);
        for list in ["n[1-4000000000]", "a[1-999]b[1-999]", "n[2-1]", "n[1"] {
            assert!(expand(list).is_err(), "{list}");
        }
    }
}
