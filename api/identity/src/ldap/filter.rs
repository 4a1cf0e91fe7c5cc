//! LDAP search filters with placeholders for the login and the DN.
//!
//! A filter is parsed once (RFC 4515), when the settings are loaded. The login is inserted into the
//! parsed tree as the bytes of a value, never into the text, so LDAP injection is impossible.

mod parse;

use super::ber::{CONSTRUCTED, OCTETS, SEQUENCE, context, put};

pub(crate) use parse::{FilterError, is_attribute};

const AND: u8 = context(0) | CONSTRUCTED;
const OR: u8 = context(1) | CONSTRUCTED;
const NOT: u8 = context(2) | CONSTRUCTED;
const EQUAL: u8 = context(3) | CONSTRUCTED;
const SUBSTRINGS: u8 = context(4) | CONSTRUCTED;
const GREATER_OR_EQUAL: u8 = context(5) | CONSTRUCTED;
const LESS_OR_EQUAL: u8 = context(6) | CONSTRUCTED;
const PRESENT: u8 = context(7);
const APPROX_MATCH: u8 = context(8) | CONSTRUCTED;
const EXTENSIBLE: u8 = context(9) | CONSTRUCTED;

/// The values of the placeholders.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FilterArgs<'a> {
    /// Replaces `{login}`.
    pub(crate) login: &'a str,
    /// Replaces `{dn}`: the DN of the account's entry. Empty in the account search.
    pub(crate) dn: &'a str,
}

/// A parsed filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Filter {
    And(Vec<Filter>),
    Or(Vec<Filter>),
    Not(Box<Filter>),
    Present(String),
    /// One of `=`, `>=`, `<=`, `~=`.
    Compare {
        comparison: Compare,
        attribute: String,
        value: Value,
    },
    /// The parts between the asterisks. The first and the last may be empty and are then not sent.
    Substrings {
        attribute: String,
        parts: Vec<Value>,
    },
    Extensible {
        attribute: String,
        rule: String,
        of_name: bool,
        value: Value,
    },
}

/// The operator of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Compare {
    Equal,
    GreaterOrEqual,
    LessOrEqual,
    Approx,
}

/// The value of a comparison.
pub(crate) type Value = Vec<Segment>;

/// A literal or a placeholder in a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Segment {
    Bytes(Vec<u8>),
    Login,
    Dn,
}

impl Filter {
    /// Parses a filter.
    pub(crate) fn parse(text: &str) -> Result<Filter, FilterError> {
        parse::parse(text)
    }

    /// True if a comparison outside of negations uses this placeholder.
    pub(crate) fn uses(&self, segment: &Segment) -> bool {
        match self {
            Filter::And(inner) | Filter::Or(inner) => {
                inner.iter().any(|filter| filter.uses(segment))
            }
            Filter::Not(_) | Filter::Present(_) => false,
            Filter::Compare { value, .. } | Filter::Extensible { value, .. } => {
                value.contains(segment)
            }
            Filter::Substrings { parts, .. } => parts.iter().any(|part| part.contains(segment)),
        }
    }

    /// True if this placeholder occurs anywhere, including negations.
    pub(crate) fn mentions(&self, segment: &Segment) -> bool {
        match self {
            Filter::And(inner) | Filter::Or(inner) => {
                inner.iter().any(|filter| filter.mentions(segment))
            }
            Filter::Not(inner) => inner.mentions(segment),
            Filter::Present(_) => false,
            Filter::Compare { .. } | Filter::Substrings { .. } | Filter::Extensible { .. } => {
                self.uses(segment)
            }
        }
    }

    /// Appends the BER encoding. Recursion is limited by `FILTER_DEPTH_MAX`, which the parser
    /// enforces.
    pub(crate) fn encode(&self, args: FilterArgs<'_>, out: &mut Vec<u8>) {
        let mut inner = Vec::new();
        let tag = match self {
            Filter::And(filters) | Filter::Or(filters) => {
                for filter in filters {
                    filter.encode(args, &mut inner);
                }
                let and = matches!(self, Filter::And(_));
                if and { AND } else { OR }
            }
            Filter::Not(filter) => {
                filter.encode(args, &mut inner);
                NOT
            }
            Filter::Present(attribute) => {
                inner.extend_from_slice(attribute.as_bytes());
                PRESENT
            }
            Filter::Compare {
                comparison,
                attribute,
                value,
            } => {
                put(&mut inner, OCTETS, attribute.as_bytes());
                put(&mut inner, OCTETS, &bytes(value, args));
                comparison.tag()
            }
            Filter::Substrings { attribute, parts } => {
                put(&mut inner, OCTETS, attribute.as_bytes());
                put(&mut inner, SEQUENCE, &substrings(parts, args));
                SUBSTRINGS
            }
            Filter::Extensible {
                attribute,
                rule,
                of_name,
                value,
            } => {
                for (number, text) in [(1, rule), (2, attribute)] {
                    if !text.is_empty() {
                        put(&mut inner, context(number), text.as_bytes());
                    }
                }
                put(&mut inner, context(3), &bytes(value, args));
                if *of_name {
                    put(&mut inner, context(4), &[0xff]);
                }
                EXTENSIBLE
            }
        };
        put(out, tag, &inner);
    }
}

impl Compare {
    fn tag(self) -> u8 {
        match self {
            Compare::Equal => EQUAL,
            Compare::GreaterOrEqual => GREATER_OR_EQUAL,
            Compare::LessOrEqual => LESS_OR_EQUAL,
            Compare::Approx => APPROX_MATCH,
        }
    }
}

fn bytes(value: &[Segment], args: FilterArgs<'_>) -> Vec<u8> {
    let segment_bytes = |segment: &Segment| match segment {
        Segment::Bytes(bytes) => bytes.clone(),
        Segment::Login => args.login.into(),
        Segment::Dn => args.dn.into(),
    };
    value.iter().flat_map(segment_bytes).collect()
}

/// Encodes substrings, tagged as `initial` (0), `any` (1) or `final` (2).
fn substrings(parts: &[Value], args: FilterArgs<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    for (i, part) in parts.iter().enumerate() {
        let position = match i {
            0 => 0,
            _ if i + 1 == parts.len() => 2,
            _ => 1,
        };
        if !part.is_empty() {
            put(&mut out, context(position), &bytes(part, args));
        }
    }
    out
}

#[cfg(test)]
#[path = "filter/tests.rs"]
mod tests;
