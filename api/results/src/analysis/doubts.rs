//! Finds what is probably a slip in a table of samples. A run with doubts starts only once its user
//! has confirmed the table.
//!
//! Only the table counts, so it does not matter whether files or a sheet have filled it. A user who
//! gives two files other names than they suggest has decided that they are two samples.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::{Field, FieldKind, SampleTable};

use super::names::{
    Mate, are_wrong_mates, composed, has_reads, name_key, own_name, stem, whole_of_part,
};
use super::{pattern, quoted};

/// More numbered files than this are replicates. A run of SRA has up to four.
const FILES_OF_RUN_MAX: usize = 4;

/// A row that has a file in the first column for files.
struct Sample<'a> {
    name: &'a str,
    first: &'a str,
    /// Empty if the form has no second column for files.
    second: &'a str,
    /// The own name of `first`, without its extensions.
    stem: String,
    /// False if the run had this row before.
    is_new: bool,
}

/// The first case of each kind. Rows that `earlier` has too were confirmed already. Both tables
/// have the columns of the form.
pub(super) fn in_table(
    fields: &[Field],
    table: &SampleTable,
    earlier: &SampleTable,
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
    let rows = table.rows.iter().filter(|row| !row[first].is_empty());
    let samples = Vec::from_iter(rows.map(|row| Sample {
        name: &row[0],
        first: &row[first],
        second: second.map_or("", |at| row[at].as_str()),
        stem: stem(&name_key(&row[first])).into(),
        is_new: !known.contains(&key(row)),
    }));
    let mut doubts = Vec::from_iter(shared_file(&samples));
    let parts = parts(&samples);
    if let Some(second) = second.map(|at| &fields[at - 1]) {
        let takes_same_files = fields[first - 1].pattern == second.pattern;
        doubts.extend(wrong_mates(&samples, takes_same_files));
        if takes_same_files && parts.is_none() {
            doubts.extend(separated_mates(&samples));
        }
        if takes_same_files || samples.iter().any(|sample| has_reads(sample.second)) {
            doubts.extend(missing_mate(&samples));
        }
    }
    doubts.extend(parts);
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

impl Sample<'_> {
    /// True if its name is the one that its file suggests, perhaps after that of a folder.
    fn has_name_of_file(&self) -> bool {
        let name = composed(self.name);
        let of_mate = Mate::in_pair(&self.stem).map(|mate| mate.sample);
        let mut suggested = of_mate.iter().chain([&self.stem]);
        suggested.any(|own| name == *own || name.ends_with(&format!("_{own}")))
    }
}

fn shared_file(samples: &[Sample<'_>]) -> Option<String> {
    let groups = grouped(samples.iter(), |sample| Some(sample.first));
    let group = groups.iter().find(|group| group.len() > 1)?;
    let [one, other, file] = [group[0].name, group[1].name, group[0].first].map(quoted);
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

/// Two rows without second reads, whose files may be one pair.
fn separated_mates(samples: &[Sample<'_>]) -> Option<String> {
    let single = samples
        .iter()
        .filter(|sample| sample.second.is_empty() && has_reads(sample.first));
    let groups = grouped(single, |sample| Some(Mate::possible(&sample.stem)?.sample));
    groups.iter().find_map(|group| {
        let with_number = |number| {
            let mut members = group.iter();
            members
                .find(|sample| Mate::possible(&sample.stem).is_some_and(|it| it.number == number))
        };
        let (first, second) = (with_number(0)?, with_number(1)?);
        let is_marked = group.len() == 2 && Mate::of(&first.stem).is_some_and(|it| !it.is_bare);
        let is_undecided = first.has_name_of_file() && group.len() <= FILES_OF_RUN_MAX;
        let [first, second] = [first.first, second.first].map(quoted);
        (is_marked || is_undecided).then(|| {
            format!(
                "{first} and {second} are two samples, as replicates would be; if they are paired \
                 reads, put them into one row"
            )
        })
    })
}

/// A file with the mark of a mate, alone in its row although other samples are pairs.
fn missing_mate(samples: &[Sample<'_>]) -> Option<String> {
    if samples.iter().all(|sample| sample.second.is_empty()) {
        return None;
    }
    let sample = samples.iter().find(|sample| {
        let mate = Mate::in_pair(&sample.stem);
        let is_marked = mate.is_some_and(|mate| {
            let name = composed(sample.name);
            name == mate.sample || name == sample.stem && !mate.is_bare
        });
        sample.is_new && sample.second.is_empty() && is_marked
    })?;
    let [name, file] = [sample.name, sample.first].map(quoted);
    Some(format!(
        "the sample {name} lacks the mate of {file}, although others have paired reads"
    ))
}

/// Rows that may be lanes, chunks or runs of one sample.
fn parts(samples: &[Sample<'_>]) -> Option<String> {
    let undecided = samples.iter().filter(|sample| sample.has_name_of_file());
    let groups = grouped(undecided, |sample| Some(whole_of_part(&sample.stem)));
    let groups_from_zero = numbered_from_zero(samples);
    let (one, other) = groups.iter().chain(&groups_from_zero).find_map(|group| {
        // Mates in two rows are a doubt of another kind.
        let number = |sample: &Sample<'_>| Mate::marked_pair(&sample.stem).map(|it| it.number);
        let mut others = group[1..].iter();
        let other = others.find(|other| number(other) == number(group[0]))?;
        Some((group[0].name, other.name))
    })?;
    let [one, other] = [one, other].map(quoted);
    Some(format!(
        "{one} and {other} are two samples, but may be lanes or chunks of one; to count them \
         together, join their files first"
    ))
}

/// Reads that are numbered from 0, as chunks are.
fn numbered_from_zero<'a, 'b>(samples: &'a [Sample<'b>]) -> Vec<Vec<&'a Sample<'b>>> {
    let undecided = samples
        .iter()
        .filter(|sample| has_reads(sample.first) && sample.has_name_of_file());
    let mut groups = grouped(undecided, |sample| {
        let (start, number) = sample.stem.rsplit_once('_')?;
        number.parse::<u32>().is_ok().then_some(start)
    });
    groups.retain(|group| {
        let has_end = |end| group.iter().any(|sample| sample.stem.ends_with(end));
        has_end("_0") && has_end("_1")
    });
    groups
}

/// The groups of samples with equal keys that have a new sample.
fn grouped<'a, 'b, Key: Ord>(
    samples: impl Iterator<Item = &'a Sample<'b>>,
    key_of: impl Fn(&'a Sample<'b>) -> Option<Key>,
) -> Vec<Vec<&'a Sample<'b>>> {
    let mut groups = BTreeMap::<Key, Vec<_>>::new();
    for sample in samples {
        if let Some(key) = key_of(sample) {
            groups.entry(key).or_default().push(sample);
        }
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.retain(|group| group.iter().any(|sample| sample.is_new));
    groups
}
