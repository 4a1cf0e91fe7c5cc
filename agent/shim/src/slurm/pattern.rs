//! The file name patterns of `srun`.

use crate::variables::variable;

/// Widest padding, as in Slurm.
const PADDING_MAX: usize = 10;

/// What the symbols stand for in one task.
#[derive(Clone, Copy)]
pub(super) struct Symbols<'a> {
    pub(super) step: u64,
    pub(super) rank: usize,
    pub(super) node_index: usize,
    pub(super) node: &'a str,
}

impl Symbols<'_> {
    /// Replaces `%j`, `%3t` and the other symbols of a file name pattern.
    pub(super) fn expand(self, pattern: &str) -> String {
        let (mut expanded, mut rest) = (String::new(), pattern);
        while let Some((before, after)) = rest.split_once('%') {
            let symbol = after.trim_start_matches(|c: char| c.is_ascii_digit());
            let width = after[..after.len() - symbol.len()].parse().unwrap_or(0);
            let (width, mut symbol) = (PADDING_MAX.min(width), symbol.chars());
            let (text, unread) = match symbol.next().and_then(|symbol| self.value(symbol)) {
                Some(value) => (format!("{value:0>width$}"), symbol.as_str()),
                None => ("%".into(), after),
            };
            expanded.extend([before, &text]);
            rest = unread;
        }
        expanded + rest
    }

    fn value(self, symbol: char) -> Option<String> {
        let job = || variable("SLURM_JOB_ID");
        match symbol {
            '%' => Some("%".into()),
            't' => Some(self.rank.to_string()),
            's' => Some(self.step.to_string()),
            'n' => Some(self.node_index.to_string()),
            'j' => job(),
            'J' => job().map(|job| format!("{job}.{}", self.step)),
            'A' => variable("SLURM_ARRAY_JOB_ID").or_else(job),
            'a' => variable("GO_TASK_ID"),
            'N' => Some(self.node.into()),
            'u' => variable("SLURM_JOB_USER"),
            'x' => variable("SLURM_JOB_NAME"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_is_expanded_once() {
        let task = Symbols {
            step: 4,
            rank: 12,
            node_index: 0,
            node: "a",
        };
        assert_eq!(task.expand("é%s_%3t_%%t_%z_%"), "é4_012_%t_%z_%");
        assert_eq!(task.expand("%999t"), "0000000012");
    }
}
