//! Finds what the user must confirm in a table of samples before its run starts.
//!
//! Any row can have a slip. Rows that were proposed from the names of files are doubtful as well,
//! unless those names leave one reading. A sheet, or a name that the user has typed, decides that.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::{Field, FieldKind, SampleTable};

use super::names::{
    BareName, Mate, are_wrong_mates, composed, has_reads, is_accession, is_from_sequencer,
    name_key, own_name, path_key, stem,
};
use super::{pattern, quoted};

/// A row that has a file in the first column for files.
struct Sample<'a> {
    name: &'a str,
    first: &'a str,
    /// Empty if the form has no second column for files.
    second: &'a str,
    /// The mark in the name of `first`.
    mate: Option<Mate>,
    /// False if the run had this row before.
    is_new: bool,
    /// True for a new row that the names of its files have made.
    is_proposed: bool,
}

/// The first case of each kind. Rows that `earlier` has too were confirmed already. Both tables
/// have the columns of the form. `proposed` has the names of samples.
pub(super) fn in_table(
    fields: &[Field],
    table: &SampleTable,
    earlier: &SampleTable,
    proposed: &[String],
) -> Vec<String> {
    let mut columns = (1..=fields.len()).filter(|at| fields[at - 1].kind == FieldKind::File);
    let Some(first) = columns.next() else {
        return Vec::new();
    };
    let second = columns.next();
    let key = |row: &Vec<String>| {
        let second = second.map(|at| name_key(&row[at]));
        (row[0].clone(), name_key(&row[first]), second)
    };
    let known = BTreeSet::from_iter(earlier.rows.iter().map(key));
    let proposed = BTreeSet::from_iter(proposed.iter().map(|name| name.trim()));
    let mut samples = Vec::new();
    for row in table.rows.iter().filter(|row| !row[first].is_empty()) {
        let is_new = !known.contains(&key(row));
        samples.push(Sample {
            name: &row[0],
            first: &row[first],
            second: second.map_or("", |at| row[at].as_str()),
            mate: Mate::in_pair(stem(&name_key(&row[first]))),
            is_new,
            is_proposed: is_new && proposed.contains(row[0].trim()),
        });
    }
    let mut doubts = Vec::from_iter(shared_file(&samples));
    if let Some(second) = second.map(|at| &fields[at - 1]) {
        let takes_same_files = fields[first - 1].pattern == second.pattern;
        doubts.extend(wrong_mates(&samples, takes_same_files));
        if takes_same_files || samples.iter().any(|sample| has_reads(sample.second)) {
            doubts.extend(missing_mate(&samples));
        }
        if takes_same_files {
            doubts.extend(numbered_pair(&samples));
        }
    }
    doubts.extend(similar_names(&samples));
    doubts.extend(barcodes(&samples));
    doubts
}

/// The doubt about files that the user has given, and that no column takes.
pub(super) fn about_left_out(fields: &[Field], files: &[String]) -> Option<String> {
    let is_taken = |name: &str| {
        let mut columns = fields.iter().filter(|field| field.kind == FieldKind::File);
        columns.any(|field| pattern::takes(field, name))
    };
    let mut lost = files.iter().filter(|file| {
        let name = own_name(file);
        !is_taken(name) && !name.starts_with('.') && !name.to_lowercase().contains("md5")
    });
    let first = quoted(lost.next()?);
    Some(format!(
        "no column takes {first}, which would be left out (such files in all: {}); of a folder, \
         name the files",
        1 + lost.count()
    ))
}

fn shared_file(samples: &[Sample<'_>]) -> Option<String> {
    let by_file = samples
        .iter()
        .map(|sample| (path_key(sample.first), sample));
    let (one, other) = with_equal_keys(by_file, |one, other| one.is_new || other.is_new)?;
    let [one, other, file] = [one.name, other.name, one.first].map(quoted);
    Some(format!("the samples {one} and {other} both have {file}"))
}

fn wrong_mates(samples: &[Sample<'_>], takes_same_files: bool) -> Option<String> {
    let sample = samples.iter().find(|sample| {
        let may_be_pair = takes_same_files || has_reads(sample.first) && has_reads(sample.second);
        sample.is_new && may_be_pair && are_wrong_mates(sample.first, sample.second)
    })?;
    let [name, first, second] = [sample.name, sample.first, sample.second].map(quoted);
    Some(format!(
        "the sample {name} has {first} and {second}, which by their names are not its first and \
         second reads"
    ))
}

/// Second reads that are alone in their row, or first reads if other samples are pairs.
fn missing_mate(samples: &[Sample<'_>]) -> Option<String> {
    let has_pairs = samples.iter().any(|sample| !sample.second.is_empty());
    let lacks_mate = |sample: &Sample<'_>, mate: &Mate| {
        let name = composed(sample.name);
        let is_second = mate.number == 1 && !mate.is_bare && has_reads(sample.first);
        let is_marked = name == mate.sample || sample.is_proposed && !mate.is_bare;
        is_second || has_pairs && is_marked
    };
    let sample = samples.iter().find(|sample| {
        let is_alone = sample.is_new && sample.second.is_empty();
        is_alone && sample.mate.iter().any(|mate| lacks_mate(sample, mate))
    })?;
    let [name, file] = [sample.name, sample.first].map(quoted);
    Some(format!(
        "the sample {name} lacks the mate of {file}; paired reads belong in one row"
    ))
}

/// QIIME has the index reads of all samples in `barcodes.fastq.gz`.
fn barcodes(samples: &[Sample<'_>]) -> Option<String> {
    let mut proposed = samples.iter().filter(|sample| sample.is_proposed);
    let sample = proposed.find(|sample| sample.name == "barcodes" && has_reads(sample.first))?;
    let file = quoted(sample.first);
    Some(format!(
        "{file} is taken for a sample, but may have index reads"
    ))
}

/// `ctrl_1` and `ctrl_2` may be mates or replicates.
fn numbered_pair(samples: &[Sample<'_>]) -> Option<String> {
    let is_open = |mate: &Mate| mate.is_bare && !is_accession(&mate.sample);
    let sample = samples.iter().find(|sample| {
        sample.is_proposed && !sample.second.is_empty() && sample.mate.iter().any(is_open)
    })?;
    let [first, second] = [sample.first, sample.second].map(quoted);
    Some(format!(
        "{first} and {second} are taken for the paired reads of one sample; if they are \
         replicates, give each its own row"
    ))
}

/// Names with something in common do not show whether they differ in the sample or in its part.
fn similar_names(samples: &[Sample<'_>]) -> Option<String> {
    let mut by_name = Vec::new();
    let mut by_piece = Vec::new();
    let mut counted = BTreeSet::new();
    for sample in samples.iter().filter(|it| is_from_sequencer(it.first)) {
        let name = BareName::of(&composed(sample.name));
        by_piece.extend(name.pieces().into_iter().map(|piece| (piece, sample)));
        if name.counts_samples() {
            counted.insert(sample.name);
        }
        by_name.push((name, sample));
    }
    let is_open = |one: &Sample<'_>, other: &Sample<'_>| one.is_proposed || other.is_proposed;
    let is_similar = |one: &Sample<'_>, other: &Sample<'_>| {
        is_open(one, other) && !(counted.contains(one.name) && counted.contains(other.name))
    };
    let equal = with_equal_keys(by_name, is_open);
    let (one, other) = equal.or_else(|| with_equal_keys(by_piece, is_similar))?;
    let [one, other] = [one.name, other.name].map(quoted);
    Some(format!(
        "{one} and {other} are taken for two samples, but lanes, chunks or mates of one sample \
         can have such names; join its lanes and chunks first, and put its mates into one row"
    ))
}

/// The first two samples with one key that `count` as a pair.
fn with_equal_keys<'a, 'b, Key: Ord>(
    samples: impl IntoIterator<Item = (Key, &'a Sample<'b>)>,
    count: impl Fn(&Sample<'_>, &Sample<'_>) -> bool,
) -> Option<(&'a Sample<'b>, &'a Sample<'b>)> {
    let mut first_by_key = BTreeMap::new();
    for (key, sample) in samples {
        let first = *first_by_key.entry(key).or_insert(sample);
        if !std::ptr::eq(first, sample) && count(first, sample) {
            return Some((first, sample));
        }
    }
    None
}
