//! Allocated resources, and who may use them.

use api_types::projects::AccessList;
use maud::{Markup, html};
use notation::format;

use super::meter;

/// Names that a list shows before it counts the rest.
const NAMES_MAX: usize = 6;

pub(crate) fn cpus(used: f64, total: f64) -> Markup {
    let text = format!("{} of {}", format::cpus(used), format::cpus(total));
    meter("CPUs", used, total, &text)
}

pub(crate) fn memory(used: u64, total: u64) -> Markup {
    let text = format!("{} of {}", format::size(used), format::size(total));
    meter("Memory", used as f64, total as f64, &text)
}

/// A bar for things that are counted. Empty if there are none.
pub(crate) fn count(label: &str, used: u64, total: u64) -> Markup {
    let text = format!("{used} of {total}");
    html! { @if used > 0 || total > 0 { (meter(label, used as f64, total as f64, &text)) } }
}

/// Resources in words: `4 CPUs, 8G memory, 1 GPU`. Tiny amounts are left out.
pub(crate) fn amount(cpus: f64, memory_bytes: u64, gpus: f64) -> String {
    let counted = |count: f64, unit: &str| match format::cpus(count).as_str() {
        "0" => None,
        "1" => Some(format!("1 {unit}")),
        count => Some(format!("{count} {unit}s")),
    };
    let memory = (memory_bytes >= 1 << 20).then(|| format::size(memory_bytes) + " memory");
    let parts = [counted(cpus, "CPU"), memory, counted(gpus, "GPU")];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The first few of some names: `a, b and 7 more`.
pub(crate) fn names(names: &[String]) -> String {
    let (shown, rest) = names.split_at(names.len().min(NAMES_MAX));
    match rest.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// An access list in words.
pub(crate) fn access(list: &AccessList) -> String {
    match (&list.users[..], &list.projects[..]) {
        _ if list.everyone => "everyone".into(),
        ([], []) => "nobody".into(),
        (users, []) => names(users),
        ([], projects) => format!("projects: {}", names(projects)),
        (users, projects) => format!("{}; projects: {}", names(users), names(projects)),
    }
}
