//! Verbs of `goctl can-i` and the requests that they check.

/// Verbs with the method and path that they check.
const VERBS: [(&str, &str, &str); 20] = [
    ("submit", "POST", "/jobs"),
    ("list-jobs", "GET", "/jobs"),
    ("cancel", "POST", "/jobs:cancel"),
    ("mark-lost", "POST", "/jobs/1/mark-lost"),
    ("drain", "POST", "/nodes/1/drain"),
    ("label-nodes", "POST", "/nodes/1/labels"),
    ("reserve-nodes", "PUT", "/reservations/x"),
    ("remove-nodes", "DELETE", "/nodes/1"),
    ("add-nodes", "POST", "/join-tokens"),
    ("manage-heads", "PUT", "/raft/members/1"),
    ("manage-users", "PUT", "/users/x"),
    ("manage-quotas", "PUT", "/users/x/quota"),
    ("manage-projects", "PUT", "/projects/x"),
    ("manage-members", "PUT", "/projects/x/members/x"),
    ("manage-queues", "PUT", "/queues/x"),
    ("manage-volumes", "PUT", "/volumes/x"),
    ("manage-policy", "PUT", "/policy"),
    ("create-tokens", "POST", "/tokens"),
    ("add-keys", "POST", "/keys"),
    ("read-audit", "GET", "/audit"),
];

/// HTTP methods of the API.
const METHODS: [&str; 4] = ["GET", "POST", "PUT", "DELETE"];

/// Returns the method and path to check.
///
/// # Errors
/// Returns a message if the verb, method or path is invalid.
pub fn request(what: &str, path: Option<&str>) -> Result<(String, String), String> {
    let Some(path) = path else {
        let verb = VERBS.iter().find(|(verb, _, _)| *verb == what);
        let (_, method, path) = verb.ok_or_else(|| {
            let known: Vec<&str> = VERBS.iter().map(|(verb, _, _)| *verb).collect();
            format!("`{what}` is not a verb: use one of {}", known.join(", "))
        })?;
        return Ok(((*method).into(), (*path).into()));
    };
    let method = what.to_ascii_uppercase();
    if !METHODS.contains(&method.as_str()) {
        let known = METHODS.join(", ");
        return Err(format!(
            "`{what}` is not an HTTP method: use one of {known}"
        ));
    }
    if !path.starts_with('/') {
        return Err(format!(
            "`{path}` is not a path of the API: use for example /jobs"
        ));
    }
    Ok((method, path.into()))
}

/// The help text that lists the verbs, one per line.
pub fn help() -> String {
    let line =
        |(verb, method, path): &(&str, &str, &str)| format!("  {verb:<16} {method} {path}\n");
    let lines: String = VERBS.iter().map(line).collect();
    format!("Verbs and the requests they check:\n{lines}")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn verbs_map_to_requests() {
        let pair = |method: &str, path: &str| Ok((method.to_owned(), path.to_owned()));
        assert_eq!(request("submit", None), pair("POST", "/jobs"));
        assert_eq!(request("put", Some("/users/x")), pair("PUT", "/users/x"));
        assert!(request("fly", None).unwrap_err().contains("manage-users"));
        assert!(request("PATCH", Some("/jobs")).unwrap_err().contains("PUT"));
        assert!(request("GET", Some("jobs")).is_err());
    }

    /// True if a path matches a path template of the API.
    fn matches_template(pattern: &str, path: &str) -> bool {
        let parts = |path: &str| path.split('/').map(str::to_owned).collect::<Vec<_>>();
        let (pattern, path) = (parts(pattern), parts(path));
        let same = |(a, b): (&String, &String)| a == b || a.starts_with('{');
        pattern.len() == path.len() && pattern.iter().zip(&path).all(same)
    }

    #[test]
    fn verbs_refer_to_operations_of_the_api() {
        let api = include_str!("../../../docs/openapi.json");
        let api: serde_json::Value = serde_json::from_str(api).unwrap();
        let paths = api["paths"].as_object().unwrap();
        for (verb, method, path) in VERBS {
            let path = format!("{}{path}", api_types::PREFIX);
            let mut matching = paths
                .iter()
                .filter(|(pattern, _)| matches_template(pattern, &path));
            let method = method.to_ascii_lowercase();
            assert!(
                matching.any(|(_, operations)| operations.get(&method).is_some()),
                "{verb}"
            );
        }
    }

    #[test]
    fn verbs_are_unique() {
        for (at, (verb, method, path)) in VERBS.iter().enumerate() {
            let same = |other: &&(&str, &str, &str)| other.0 == *verb;
            assert_eq!(VERBS[..at].iter().find(same), None);
            assert!(METHODS.contains(method) && path.starts_with('/'));
        }
    }
}
