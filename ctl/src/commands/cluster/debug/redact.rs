//! Removes credentials that messages may quote. No secret is requested for a bundle, but the URL of
//! a webhook or an input is often one, and people paste tokens into the wrong field.

/// Replaces what was removed.
const MARK: &str = "[redacted]";
/// Prefixes of bearer tokens and of join tokens.
const TOKEN_PREFIXES: [&str; 2] = ["god_", "GOJ1-"];
/// No token is shorter, but a name with such a prefix usually is.
const TOKEN_BYTES_MIN: usize = 32;

/// Removes tokens, and all of each URL except its scheme, host and port. JSON stays valid.
pub(super) fn redact(text: &str) -> String {
    let in_url = |c: char| !c.is_whitespace() && !matches!(c, '"' | '\\' | '`');
    let in_token = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let token = |rest: &str| match rest.len() < TOKEN_BYTES_MIN {
        true => rest.to_owned(),
        false => MARK.to_owned(),
    };
    let text = replace_after(text, "://", in_url, host_of);
    (TOKEN_PREFIXES.iter()).fold(text, |text, it| replace_after(&text, it, in_token, token))
}

/// Replaces the characters that follow each `prefix`, as far as they are a part of the value.
fn replace_after(
    mut text: &str,
    prefix: &str,
    is_part: impl Fn(char) -> bool,
    replace: impl Fn(&str) -> String,
) -> String {
    let mut result = String::with_capacity(text.len());
    while let Some((before, after)) = text.split_once(prefix) {
        let end = after.find(|c| !is_part(c)).unwrap_or(after.len());
        result.extend([before, prefix, &replace(&after[..end])]);
        text = &after[end..];
    }
    result + text
}

/// `url` is without its scheme. The paths of `unix://` and `file://` have no host, and stay.
fn host_of(url: &str) -> String {
    let (authority, rest) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
    // The `/` may be a part of a password that was not encoded.
    if !authority.is_empty() && rest.contains('@') {
        return MARK.to_owned();
    }
    let host = authority.rsplit('@').next().unwrap_or_default();
    match authority.is_empty() || rest.len() <= 1 {
        true => format!("{host}{rest}"),
        false => format!("{host}/{MARK}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_tokens_lose_their_secrets() {
        let token = format!("a god_{} b god_task", "x".repeat(40));
        for (text, expected) in [
            (
                r#""https://me:pw@h:1/T0?k=v" x"#,
                r#""https://h:1/[redacted]" x"#,
            ),
            (
                "http://h?key=1 https://h/",
                "http://h/[redacted] https://h/",
            ),
            ("https://me:pass/word@h/", "https://[redacted]"),
            ("unix:///run/docker.sock", "unix:///run/docker.sock"),
            (&token, "a god_[redacted] b god_task"),
        ] {
            assert_eq!(redact(text), expected);
        }
    }
}
