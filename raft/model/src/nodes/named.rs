//! Named resources: what a site counts on a node besides CPUs, memory, GPUs and scratch space.
//!
//! The label `resource.fpga=2` gives a node two of `fpga`. Like all labels, only operators set it.

use alloc::collections::BTreeMap;
use alloc::string::String;

use super::label::Labels;
use crate::limits::NAMED_RESOURCES_MAX;
use crate::resource::NamedCounts;

/// The beginning of the keys of such labels.
pub const LABEL_PREFIX: &str = "resource.";

/// A count for each name.
pub type NamedResources = BTreeMap<String, u16>;

/// What a node with these labels has, by name.
pub fn offered(labels: &Labels) -> impl Iterator<Item = (&str, u16)> {
    labels
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(LABEL_PREFIX)?, value.parse().ok()?)))
        .take(NAMED_RESOURCES_MAX)
}

/// The counts of [`offered`].
pub fn capacity(labels: &Labels) -> NamedCounts {
    let mut counts = offered(labels).map(|(_, count)| count);
    core::array::from_fn(|_| counts.next().unwrap_or(0))
}

/// The requested counts in the order of [`offered`].
pub fn counts(labels: &Labels, requested: &NamedResources) -> NamedCounts {
    if requested.is_empty() {
        return [0; _];
    }
    let mut names = offered(labels).map(|(name, _)| name);
    core::array::from_fn(|_| {
        names
            .next()
            .and_then(|name| requested.get(name).copied())
            .unwrap_or(0)
    })
}

/// The first requested name of which too few are left, if `used` are in use.
pub fn missing<'a>(
    labels: &Labels,
    requested: &'a NamedResources,
    used: impl Fn(&str) -> u64,
) -> Option<&'a str> {
    requested.iter().find_map(|(name, count)| {
        let total = offered(labels)
            .find(|(own, _)| own == name)
            .map_or(0, |(_, total)| total);
        (used(name) + u64::from(*count) > total.into()).then_some(name.as_str())
    })
}
