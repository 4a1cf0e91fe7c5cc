//! Parsers for options whose value is an enum of the API.

use api_types::history::usage::UsageBy;
use api_types::jobs::overview::CountBy;
use api_types::nodes::NodeRole;
use api_types::users::token::Scope;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::de::DeserializeOwned;

/// Parses a [`UsageBy`].
pub fn usage_by() -> impl TypedValueParser<Value = UsageBy> {
    one_of(["user", "project", "queue", "image", "node", "state", "day"])
}

/// Parses a [`CountBy`].
pub fn count_by() -> impl TypedValueParser<Value = CountBy> {
    one_of(CountBy::ALL.map(CountBy::as_str))
}

/// Parses a [`NodeRole`].
pub fn node_role() -> impl TypedValueParser<Value = NodeRole> {
    one_of(["head", "worker"])
}

/// Parses a [`Scope`].
pub fn scope() -> impl TypedValueParser<Value = Scope> {
    one_of(Scope::ALL.map(Scope::as_str))
}

/// Accepts the variants with these names: those in JSON, with `-` in place of `_`.
fn one_of<T, const N: usize>(names: [&'static str; N]) -> impl TypedValueParser<Value = T>
where
    T: DeserializeOwned + Clone + Send + Sync + 'static,
{
    PossibleValuesParser::new(names)
        .try_map(|name| serde_json::from_value::<T>(name.replace('-', "_").into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(parser: &impl TypedValueParser) {
        let command = clap::Command::new("goctl");
        for value in parser.possible_values().expect("a list of names") {
            let name = value.get_name();
            assert!(
                parser.parse_ref(&command, None, name.as_ref()).is_ok(),
                "{name}"
            );
        }
    }

    #[test]
    fn every_name_is_a_variant() {
        check(&usage_by());
        check(&node_role());
        check(&scope());
    }
}
