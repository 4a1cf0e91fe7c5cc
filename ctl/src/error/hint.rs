//! Translates hints in error responses for the command line: commands in place of paths of the API.

/// Replaces a path of the API with the command that follows it: ``see GET /api/v1/queues
/// (`goctl queues`)`` becomes ``see `goctl queues` ``.
pub(super) fn replace_api_path(hint: &str) -> String {
    let shorter = || {
        let (before, rest) = hint.split_once("GET /")?;
        let (path, rest) = rest.split_once(" (`")?;
        let (command, after) = rest.split_once("`)")?;
        (!path.contains(' ')).then(|| format!("{before}`{command}`{after}"))
    };
    shorter().unwrap_or_else(|| hint.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_in_hints_are_replaced_with_commands() {
        let hint = "see GET /api/v1/queues (`goctl queues`), or ask an administrator";
        let expected = "see `goctl queues`, or ask an administrator";
        assert_eq!(replace_api_path(hint), expected);
        for same in ["ask for less", "ask the leader: see GET /api/v1/cluster"] {
            assert_eq!(replace_api_path(same), same);
        }
    }
}
