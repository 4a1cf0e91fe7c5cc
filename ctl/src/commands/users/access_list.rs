//! Access lists: formatting, and changes by command-line options.

use api_types::projects::AccessList;

use crate::args::admin::project::AccessArgs;
use crate::output::format;

/// Applies options to an access list. A list given as an option replaces the current one, and
/// revokes access for everyone.
pub fn apply_args(changes: AccessArgs, current: AccessList) -> AccessList {
    if changes.everyone {
        return AccessList {
            everyone: true,
            ..AccessList::default()
        };
    }
    if changes == AccessArgs::default() {
        return current;
    }
    AccessList {
        everyone: false,
        users: changes.users.map_or(current.users, |names| names.0),
        projects: changes.projects.map_or(current.projects, |names| names.0),
    }
}

/// Formats an access list: `everyone`, `nobody`, `users ada, bob; projects lab`.
pub fn format_access(access: &AccessList) -> String {
    if access.everyone {
        return "everyone".into();
    }
    let list = |what: &str, names: &[String]| {
        (!names.is_empty()).then(|| format!("{what} {}", format::sanitize(&names.join(", "))))
    };
    let lists = [
        list("users", &access.users),
        list("projects", &access.projects),
    ];
    let lists: Vec<String> = lists.into_iter().flatten().collect();
    if lists.is_empty() {
        return "nobody".into();
    }
    lists.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::update::Names;

    fn access_list(users: &[&str], projects: &[&str]) -> AccessList {
        let texts = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        AccessList {
            everyone: false,
            users: texts(users),
            projects: texts(projects),
        }
    }

    #[test]
    fn options_replace_only_their_own_list() {
        let users = |names: &[&str]| AccessArgs {
            users: Some(Names(access_list(names, &[]).users)),
            ..AccessArgs::default()
        };
        let current = access_list(&["ada"], &["lab"]);
        assert_eq!(apply_args(AccessArgs::default(), current.clone()), current);
        assert_eq!(
            apply_args(users(&["bob"]), current.clone()),
            access_list(&["bob"], &["lab"])
        );
        let all = AccessArgs {
            everyone: true,
            ..AccessArgs::default()
        };
        let everyone = apply_args(all, current);
        assert_eq!(format_access(&everyone), "everyone");
        assert_eq!(
            format_access(&apply_args(users(&["bob"]), everyone)),
            "users bob"
        );
    }

    #[test]
    fn access_lists_are_formatted() {
        assert_eq!(format_access(&access_list(&[], &[])), "nobody");
        let both = access_list(&["ada", "bob"], &["lab"]);
        assert_eq!(format_access(&both), "users ada, bob; projects lab");
    }
}
