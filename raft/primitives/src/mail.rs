//! The mail addresses of accounts.

/// True for a name and a domain with one `@` between them, and without spaces.
pub fn is_mail(text: &str) -> bool {
    let is_invalid = |c: char| c == '@' || c.is_control() || c.is_whitespace();
    let is_part = |part: &str| !part.is_empty() && !part.contains(is_invalid);
    text.split_once('@')
        .is_some_and(|(name, domain)| is_part(name) && is_part(domain))
}
