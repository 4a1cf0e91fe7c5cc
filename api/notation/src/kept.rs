//! Says what is kept of a job, and when other files are deleted.

use std::collections::BTreeMap;

use api_types::files::kept::{KeptJob, KeptState};
use api_types::nodes::Node;

use crate::format;

/// `out, report: 12 files, 3.4M`, or what is in the way.
pub fn describe(kept: &KeptJob) -> String {
    let state = match (&kept.message, kept.state) {
        (Some(message), state) => format!("{}: {message}", <&str>::from(state)),
        (None, KeptState::Pending) => "not copied yet".into(),
        (None, _) => stored(kept),
    };
    let inputs = if kept.inputs_removed {
        "; without its inputs"
    } else {
        ""
    };
    format!("{}: {state}{inputs}", kept.paths.join(", "))
}

/// How much is kept, and on which volume.
fn stored(kept: &KeptJob) -> String {
    let amount = |files: u64, bytes| {
        format::files_and_size(usize::try_from(files).unwrap_or(usize::MAX), bytes)
    };
    let in_cluster = amount(kept.files, kept.size_bytes);
    let Some(on) = kept.on_volume.as_ref().filter(|on| on.files > 0) else {
        return in_cluster;
    };
    let on_volume = format!("{}, in {}", amount(on.files, on.size_bytes), on.folder);
    if kept.files == 0 {
        return on_volume;
    }
    format!("{on_volume}; {in_cluster} in the cluster")
}

/// One item for each job together with its repairs, which are removed with it.
pub fn with_repairs(items: &[KeptJob]) -> Vec<KeptJob> {
    let mut merged = BTreeMap::<u64, KeptJob>::new();
    for item in items {
        let Some(original) = item.repairs.and_then(|job| merged.get_mut(&job)) else {
            merged.insert(item.job, item.clone());
            continue;
        };
        original.files += item.files;
        original.size_bytes += item.size_bytes;
        original.inputs_removed &= item.inputs_removed;
        if original.state == KeptState::Kept {
            original.state = item.state;
            let of_repair = |text| format!("its repair {}: {text}", item.job);
            original.message = item.message.as_ref().map(of_repair);
        }
    }
    merged.into_values().collect()
}

/// When these nodes delete the directory of a job, as the end of a sentence.
pub fn deletion(nodes: &[Node]) -> String {
    let days = nodes.iter().filter_map(|node| node.retention_days).min();
    let time = days.map_or("some weeks".into(), |days| format!("{days} days"));
    format!("deleted {time} after its end, or earlier if the disk is full")
}
