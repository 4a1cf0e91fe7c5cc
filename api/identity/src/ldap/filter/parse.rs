//! Parser of LDAP filters (RFC 4515). The only extensions are the placeholders `{login}` and
//! `{dn}`; other braces must be escaped.

use super::{Compare, Filter, Segment, Value};
use crate::limits::FILTER_DEPTH_MAX;

/// A syntax error and its position.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("at character {at}: {reason}")]
pub(crate) struct FilterError {
    at: usize,
    reason: &'static str,
}

/// The placeholders of values.
const PLACEHOLDERS: [(&str, Segment); 2] = [("{login}", Segment::Login), ("{dn}", Segment::Dn)];
/// The comparison operators.
const OPERATORS: [(&str, Compare); 4] = [
    (">=", Compare::GreaterOrEqual),
    ("<=", Compare::LessOrEqual),
    ("~=", Compare::Approx),
    ("=", Compare::Equal),
];

pub(super) fn parse(text: &str) -> Result<Filter, FilterError> {
    let mut parser = Parser { text, at: 0 };
    let filter = parser.filter(0)?;
    match parser.rest() {
        "" => Ok(filter),
        _ => Err(parser.error("unexpected text after the filter")),
    }
}

/// Checks the syntax of an attribute name or an object identifier, with options after `;`.
pub(crate) fn is_attribute(text: &str) -> bool {
    let valid = |b: u8| b.is_ascii_alphanumeric() || b"-.;".contains(&b);
    let first = text
        .bytes()
        .next()
        .is_some_and(|b| b.is_ascii_alphanumeric());
    first && text.bytes().all(valid)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn error(&self, reason: &'static str) -> FilterError {
        let at = self.text[..self.at].chars().count() + 1;
        FilterError { at, reason }
    }

    fn take(&mut self, token: &str) -> bool {
        let matches = self.rest().starts_with(token);
        self.at += if matches { token.len() } else { 0 };
        matches
    }

    fn expect(&mut self, token: &str, reason: &'static str) -> Result<(), FilterError> {
        if self.take(token) {
            Ok(())
        } else {
            Err(self.error(reason))
        }
    }

    fn filter(&mut self, depth: usize) -> Result<Filter, FilterError> {
        if depth == FILTER_DEPTH_MAX {
            return Err(self.error("nested too deeply"));
        }
        self.expect("(", "a filter must begin with `(`")?;
        let filter = if self.take("&") {
            Filter::And(self.list(depth)?)
        } else if self.take("|") {
            Filter::Or(self.list(depth)?)
        } else if self.take("!") {
            Filter::Not(Box::new(self.filter(depth + 1)?))
        } else {
            self.item()?
        };
        self.expect(")", "`)` is missing")?;
        Ok(filter)
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Filter>, FilterError> {
        let mut list = vec![self.filter(depth + 1)?];
        while self.rest().starts_with('(') {
            list.push(self.filter(depth + 1)?);
        }
        Ok(list)
    }

    fn item(&mut self) -> Result<Filter, FilterError> {
        let end = self.rest().find([':', '=', '<', '>', '~', '(', ')']);
        let end = end.ok_or_else(|| self.error("`=` is missing"))?;
        let attribute = self.rest()[..end].to_owned();
        let extensible = self.rest()[end..].starts_with(':');
        if !(is_attribute(&attribute) || extensible && attribute.is_empty()) {
            return Err(self.error("invalid attribute name"));
        }
        self.at += end;
        if extensible {
            return self.extensible(attribute);
        }
        let operator = OPERATORS
            .into_iter()
            .find(|(operator, _)| self.take(operator));
        let (_, comparison) =
            operator.ok_or_else(|| self.error("unknown operator: use =, >=, <= or ~="))?;
        let mut parts = self.parts()?;
        match (comparison, parts.len()) {
            (_, 1) => Ok(Filter::Compare {
                comparison,
                attribute,
                value: parts.remove(0),
            }),
            (Compare::Equal, 2) if parts.iter().all(Vec::is_empty) => {
                Ok(Filter::Present(attribute))
            }
            (Compare::Equal, _) => self.substrings(attribute, parts),
            (Compare::GreaterOrEqual | Compare::LessOrEqual | Compare::Approx, _) => {
                Err(self.error("`*` is only allowed with `=`: write it as \\2a"))
            }
        }
    }

    fn substrings(&self, attribute: String, parts: Vec<Value>) -> Result<Filter, FilterError> {
        let between = &parts[1..parts.len() - 1];
        if between.iter().any(Vec::is_empty) {
            return Err(self.error("nothing between two asterisks"));
        }
        Ok(Filter::Substrings { attribute, parts })
    }

    /// Parses `attribute:dn:rule:=value`. `dn` is optional, and either the attribute or the rule
    /// is.
    fn extensible(&mut self, attribute: String) -> Result<Filter, FilterError> {
        let of_name = self.rest().starts_with(":dn:") && self.take(":dn");
        let mut rule = String::new();
        if !self.rest().starts_with(":=") {
            self.expect(":", "`:=` is missing")?;
            let end = self.rest().find(":=");
            let end = end.ok_or_else(|| self.error("`:=` is missing"))?;
            rule = self.rest()[..end].to_owned();
            if !is_attribute(&rule) {
                return Err(self.error("invalid matching rule"));
            }
            self.at += end;
        }
        self.expect(":=", "`:=` is missing")?;
        if attribute.is_empty() && rule.is_empty() {
            return Err(self.error("the attribute or the matching rule is missing"));
        }
        let mut parts = self.parts()?;
        if parts.len() > 1 {
            return Err(self.error("`*` is not allowed here: write it as \\2a"));
        }
        let value = parts.remove(0);
        Ok(Filter::Extensible {
            attribute,
            rule,
            of_name,
            value,
        })
    }

    /// Parses a value up to its `)`, split at asterisks.
    fn parts(&mut self) -> Result<Vec<Value>, FilterError> {
        let mut parts = vec![Value::new()];
        loop {
            let Some(next) = self.rest().chars().next() else {
                return Err(self.error("`)` is missing"));
            };
            let segment = match next {
                ')' => return Ok(parts),
                '(' => return Err(self.error("`(` is not allowed in a value: write it as \\28")),
                '*' => {
                    self.at += 1;
                    parts.push(Value::new());
                    continue;
                }
                '{' | '}' => {
                    let placeholder = PLACEHOLDERS.into_iter().find(|(token, _)| self.take(token));
                    let reason = "only {login} and {dn} are allowed: write braces as \\7b and \\7d";
                    placeholder.ok_or_else(|| self.error(reason))?.1
                }
                '\\' => Segment::Bytes(vec![self.escaped()?]),
                literal => {
                    self.at += literal.len_utf8();
                    Segment::Bytes(literal.to_string().into_bytes())
                }
            };
            if let Some(part) = parts.last_mut() {
                append(part, segment);
            }
        }
    }

    /// Parses `\XX`, a byte as two hexadecimal digits.
    fn escaped(&mut self) -> Result<u8, FilterError> {
        let digits = self.rest().get(1..3);
        let digits = digits.filter(|two| two.bytes().all(|b| b.is_ascii_hexdigit()));
        let byte = digits.and_then(|two| u8::from_str_radix(two, 16).ok());
        let byte =
            byte.ok_or_else(|| self.error("`\\` must be followed by two hexadecimal digits"))?;
        self.at += 3;
        Ok(byte)
    }
}

/// Appends a segment. Adjacent byte segments are merged.
fn append(part: &mut Value, segment: Segment) {
    match (part.last_mut(), segment) {
        (Some(Segment::Bytes(last)), Segment::Bytes(bytes)) => last.extend(bytes),
        (_, segment) => part.push(segment),
    }
}
