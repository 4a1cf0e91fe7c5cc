//! Parses the header `WWW-Authenticate` of a registry (RFC 9110, 11.6.1).

/// How a registry wants its clients to authenticate.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Challenge {
    /// With user name and password.
    Basic,
    /// With a token from the URL `realm`.
    Bearer {
        realm: String,
        service: Option<String>,
    },
}

impl Challenge {
    /// `None` for another scheme, or for `Bearer` without a realm.
    pub(super) fn parse(header: &str) -> Option<Challenge> {
        let (scheme, parameters) = header.split_once(' ').unwrap_or((header, ""));
        match scheme.to_ascii_lowercase().as_str() {
            "basic" => Some(Challenge::Basic),
            "bearer" => Some(Challenge::Bearer {
                realm: parameter(parameters, "realm")?,
                service: parameter(parameters, "service"),
            }),
            _ => None,
        }
    }
}

fn parameter(parameters: &str, wanted: &str) -> Option<String> {
    let mut is_quoted = false;
    let is_separator = |character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    };
    parameters.split(is_separator).find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let matches = name.trim().eq_ignore_ascii_case(wanted);
        matches.then(|| value.trim().trim_matches('"').to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_parsed() {
        let header = r#"bearer scope="a:pull,realm=x", Realm="https://a/t?b=c",service=hub"#;
        let expected = Challenge::Bearer {
            realm: "https://a/t?b=c".into(),
            service: Some("hub".into()),
        };
        assert_eq!(Challenge::parse(header), Some(expected));
        assert_eq!(Challenge::parse("Basic realm=x"), Some(Challenge::Basic));
        assert_eq!(Challenge::parse("Bearer service=hub"), None);
        assert_eq!(Challenge::parse("Negotiate"), None);
    }
}
