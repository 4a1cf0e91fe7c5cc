//! Where the files of tasks go, in a download and in the job that takes them.

use std::path::{Component, Path, PathBuf};

use api_types::files::record::{FileRecord, FileRecordKind};

/// The name of the directory of a task of an array.
pub fn task_label(task: &FileRecord) -> Option<String> {
    let sample = task.entry.as_deref().unwrap_or_default();
    let label = |index| api_types::row::label(index, sample);
    // A name comes from the cluster, and must stay one component of a path.
    let name = task.name.as_deref();
    let name = name.map(|name| api_types::row::name(&[], &[], name));
    name.filter(|name| !name.is_empty())
        .or(task.task.map(label))
}

/// The place of a record in two parts: `to` or the folder that replaces it, and the rest. `below`
/// is its path below the one that was requested, and `label` the [`task_label`] in an array.
pub fn place(
    to: &Path,
    label: Option<&str>,
    record: &FileRecord,
    below: PathBuf,
) -> (PathBuf, PathBuf) {
    let Some(label) = label else {
        return (to.into(), below);
    };
    let name = record.path.rsplit('/').next().unwrap_or_default();
    let is_single_file = record.kind == FileRecordKind::File && below == Path::new("");
    match name
        .split_once('.')
        .filter(|(stem, _)| is_single_file && !stem.is_empty())
    {
        // `out.txt` of all tasks becomes `out/0_liver.txt` and so on.
        Some((stem, extension)) => {
            let top = if to.ends_with(name) {
                to.with_file_name(stem)
            } else {
                to.into()
            };
            (top, format!("{label}.{extension}").into())
        }
        None => (to.into(), Path::new(label).iter().chain(&below).collect()),
    }
}

/// True if a link, `depth` levels below the copied directory, leads to something in it. A `..`
/// after a name is refused, because that name can be another link.
pub fn stays_inside(target: &Path, depth: usize) -> bool {
    let components = || target.components().filter(|it| *it != Component::CurDir);
    let ups = components().take_while(|it| *it == Component::ParentDir);
    let ups = ups.count();
    let mut rest = components().skip(ups);
    ups < depth && rest.all(|component| matches!(component, Component::Normal(_)))
}

/// Decodes the `\xNN` in a path of the API. Windows has no such names, and gets `%NN`.
pub fn unescape(text: &str) -> PathBuf {
    #[cfg(unix)]
    {
        let encoded = text.replace('%', "%25").replace("\\x", "%");
        let bytes = percent_encoding::percent_decode_str(&encoded).collect();
        <std::ffi::OsString as std::os::unix::ffi::OsStringExt>::from_vec(bytes).into()
    }
    #[cfg(not(unix))]
    text.replace("\\x", "%").into()
}
