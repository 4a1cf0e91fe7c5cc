//! The space on a file system.

use api_types::nodes::DiskSpace;
use maud::{Markup, html};
use notation::format;

use super::{Tone, badge, meter};

/// The available part of a file system below which it is nearly full.
const AVAILABLE_RATIO_MIN: f64 = 0.1;

pub(crate) fn is_nearly_full(disk: DiskSpace) -> bool {
    disk.available_ratio() < AVAILABLE_RATIO_MIN
}

/// A bar of what is taken, with `40G free of 2T` beside it. Empty if the space is unknown.
pub(crate) fn bar(disk: Option<DiskSpace>) -> Markup {
    let Some(disk) = disk else {
        return html! {};
    };
    let [free, size] = [disk.available_bytes, disk.size_bytes].map(format::size);
    let taken = 1.0 - disk.available_ratio();
    html! {
        span .disk.bad[is_nearly_full(disk)] {
            (meter("Disk space taken", taken, 1.0, &format!("{free} free of {size}")))
            @if is_nearly_full(disk) { " " (badge(Tone::Bad, "nearly full")) }
        }
    }
}

/// Only the available bytes, for a narrow column. Empty if the space is unknown.
pub(crate) fn available(disk: Option<DiskSpace>) -> Markup {
    html! {
        @if let Some(disk) = disk {
            @let free = format::size(disk.available_bytes);
            @if is_nearly_full(disk) { (badge(Tone::Bad, &format!("only {free}"))) }
            @else { (free) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_with_less_than_a_tenth_free_is_marked() {
        let disk = |available_gib: u64| {
            Some(DiskSpace {
                size_bytes: 100 << 30,
                available_bytes: available_gib << 30,
            })
        };
        let full = bar(disk(9)).0;
        assert!(full.contains("9G free of 100G") && full.contains("nearly full"));
        assert!(!bar(disk(10)).0.contains("nearly full"));
        assert!(available(disk(9)).0.contains("only 9G"));
        assert_eq!(available(disk(10)).0, "10G");
    }
}
