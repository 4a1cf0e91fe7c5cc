//! Converts the features of `--constraint` to labels, of which a node must match all.

use std::iter::Peekable;
use std::str::Chars;

const EXAMPLE: &str = "features joined by & and |, as in (a100|v100)&ssd, without counts";
/// Limits the recursion, and the growth of an expression when it is multiplied out.
const DEPTH_MAX: usize = 8;
const LABELS_MAX: usize = 64;

/// As in Slurm, `&` and `|` apply from left to right.
pub(super) fn labels(text: &str) -> Result<Vec<String>, &'static str> {
    let mut chars = text.chars().peekable();
    expression(&mut chars, 0)
        .filter(|_| chars.next().is_none())
        .ok_or(EXAMPLE)
}

fn expression(chars: &mut Peekable<Chars<'_>>, depth: usize) -> Option<Vec<String>> {
    let mut labels = operand(chars, depth)?;
    while let Some(operator) = chars.next_if(|next| "&,|".contains(*next)) {
        let right = operand(chars, depth)?;
        if operator != '|' {
            labels.extend(right);
        } else if (1..=LABELS_MAX).contains(&(labels.len() * right.len())) {
            labels = labels
                .iter()
                .flat_map(|one| right.iter().map(move |other| format!("{one}|{other}")))
                .collect();
            // The rest would be read as values of that label.
            if labels.iter().any(|label| label.contains('=')) {
                return None;
            }
        } else {
            return None;
        }
    }
    Some(labels)
}

fn operand(chars: &mut Peekable<Chars<'_>>, depth: usize) -> Option<Vec<String>> {
    if let Some(open) = chars.next_if(|next| "([".contains(*next) && depth < DEPTH_MAX) {
        let labels = expression(chars, depth + 1)?;
        return chars
            .next_if_eq(&if open == '(' { ')' } else { ']' })
            .map(|_| labels);
    }
    let mut label = String::new();
    while let Some(next) =
        chars.next_if(|next| !"&,|()[]*".contains(*next) || *next == '|' && label.contains('='))
    {
        label.push(next);
    }
    Some(Vec::from_iter(
        Some(label.trim().to_owned()).filter(|label| !label.is_empty()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_become_lists_of_alternatives() {
        for (text, expected) in [
            ("a|b", "a|b"),
            ("a&b,c&", "a b c"),
            ("a&(b|c)", "a b|c"),
            ("a&b|c", "a|c b|c"),
            ("[a|b]&c", "a|b c"),
            ("ssd&arch=arm64|amd64", "ssd arch=arm64|amd64"),
        ] {
            assert_eq!(labels(text).unwrap().join(" "), expected);
        }
        for text in ["a|", "(a", "a)", "a*2", "k=1&a|b", &"(".repeat(100_000)] {
            assert!(labels(text).is_err(), "{text:.9}");
        }
    }
}
