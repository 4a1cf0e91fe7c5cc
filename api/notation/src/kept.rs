//! Says what is kept of a job, and when other files are deleted.

use std::collections::BTreeMap;

use api_types::files::kept::{KeptJob, KeptState};
use api_types::files::share::GuestsRequest;
use api_types::jobs::Job;
use api_types::nodes::Node;
use jiff::{SignedDuration, Timestamp};

use crate::format;

/// `out, report: 12 files, 3.4M`, or what is in the way.
pub fn describe(kept: &KeptJob) -> String {
    format!("{}: {}", kept.paths.join(", "), condition(kept))
}

/// Like [`describe`], for people who do not know the path `.`: `All results, 12 files, 3.4M`.
pub fn describe_in_words(kept: &KeptJob) -> String {
    if has_all_results(kept) {
        return format!("All results, {}", condition(kept));
    }
    describe(kept)
}

/// True if all that the job has written is to be kept.
pub fn has_all_results(kept: &KeptJob) -> bool {
    kept.paths.iter().any(|path| path == ".")
}

fn condition(kept: &KeptJob) -> String {
    let state = match (&kept.message, kept.state) {
        (Some(message), state) => format!("{}: {message}", <&str>::from(state)),
        (None, KeptState::Pending) => "not copied yet".into(),
        (None, _) if kept.empty_paths.is_empty() => stored(kept),
        (None, _) => format!(
            "{}; no file at {}",
            stored(kept),
            kept.empty_paths.join(", ")
        ),
    };
    let inputs = if kept.inputs_removed {
        "; without its inputs"
    } else {
        ""
    };
    format!("{state}{inputs}")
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
        original
            .empty_paths
            .retain(|path| item.empty_paths.contains(path));
        original.inputs_removed &= item.inputs_removed;
        if original.state == KeptState::Kept {
            original.state = item.state;
            let of_repair = |text| format!("its repair {}: {text}", item.job);
            original.message = item.message.as_ref().map(of_repair);
        }
    }
    merged.into_values().collect()
}

/// What the removal of a job takes from `items`: `14 kept files of jobs 12 and 20`.
pub fn removed_with(job: u64, items: &[KeptJob]) -> String {
    let removed = || {
        let items = items.iter();
        items.filter(move |item| item.job == job || item.repairs == Some(job))
    };
    let files = match removed().map(|item| item.files).sum::<u64>() {
        0 => "the kept logs and code".into(),
        1 => "1 kept file".into(),
        count => format!("{} kept files", format::grouped(count)),
    };
    let ids = Vec::from_iter(removed().map(|item| item.job.to_string()));
    match ids.split_last() {
        Some((last, first @ [_, ..])) => format!("{files} of jobs {} and {last}", first.join(", ")),
        _ => format!("{files} of job {job}"),
    }
}

/// The time from which these nodes delete the directories of a finished job. The first task of an
/// array can end long before the job, so its start counts.
pub fn deletion_time(job: &Job, nodes: &[Node]) -> Option<Timestamp> {
    let days = nodes.iter().filter_map(|node| node.retention_days).min()?;
    let end = job.finished_at.as_ref()?;
    let since = if job.array.is_some() {
        job.started_at.as_ref().unwrap_or(end)
    } else {
        end
    };
    let since: Timestamp = since.parse().ok()?;
    let seconds = i64::try_from(days).ok()?.checked_mul(86_400)?;
    since.checked_add(SignedDuration::from_secs(seconds)).ok()
}

/// When these nodes delete the directory of a job, as the end of a sentence.
pub fn deletion(nodes: &[Node]) -> String {
    let days = nodes.iter().filter_map(|node| node.retention_days).min();
    let time = days.map_or("some weeks".into(), |days| format!("{days} days"));
    format!("deleted {time} after its end")
}

/// Says what a change of guests has done.
pub fn guests_changed(request: &GuestsRequest) -> String {
    let mut text = String::from("Saved.");
    if !request.add.is_empty() {
        text += &format!(" It is now under Results for {}.", request.add.join(", "));
    }
    if !request.remove.is_empty() {
        text += &format!(
            " No version is shared with {} any more.",
            request.remove.join(", ")
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(job: u64, repairs: Option<u64>, files: u64) -> KeptJob {
        KeptJob {
            job,
            repairs,
            files,
            paths: vec![".".into()],
            state: KeptState::Kept,
            ..KeptJob::default()
        }
    }

    #[test]
    fn removal_names_the_files_of_a_job_and_of_its_repairs() {
        let items = [kept(12, None, 0), kept(15, None, 1), kept(20, Some(12), 14)];
        assert_eq!(removed_with(12, &items), "14 kept files of jobs 12 and 20");
        assert_eq!(removed_with(15, &items), "1 kept file of job 15");
    }

    #[test]
    fn dot_is_all_results_only_in_words() {
        let all = kept(1, None, 45);
        assert_eq!(describe_in_words(&all), "All results, 45 files, 0 bytes");
        assert_eq!(describe(&all), ".: 45 files, 0 bytes");
    }
}
