//! What the name of a file says about its sample, by the conventions of sequencers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use api_types::analyses::run::{base_name, volume_path};
use icu_normalizer::ComposingNormalizerBorrowed;

/// Extensions that follow another one.
const OUTER_EXTENSIONS: [&str; 10] = [
    "gz", "bz2", "xz", "zst", "zip", "bai", "crai", "csi", "tbi", "fai",
];
const SEPARATORS: [char; 3] = ['_', '.', '-'];
/// What follows the mark of a mate in all names of Illumina and of Trim Galore.
const TOOL_ENDINGS: [&str; 3] = ["_001", "_val_1", "_val_2"];
/// Words between separators that mark the first and the second reads, if both files are there.
const PAIRED_WORDS: [[&str; 2]; 12] = [
    ["r1", "r2"],
    ["f", "r"],
    ["f1", "r2"],
    ["fw", "rv"],
    ["for", "rev"],
    ["fwd", "rev"],
    ["forward", "reverse"],
    ["read1", "read2"],
    ["reads1", "reads2"],
    ["mate1", "mate2"],
    ["pe1", "pe2"],
    ["1p", "2p"],
];
/// What tools append to the names of reads that they have processed.
const PROCESSING_WORDS: &str = "clean cleaned cutadapt dedup fastp filt filtered paired qc raw \
    sequence sub subset trim trimmed val";
/// Words that name a part of a sample. A name with nothing else does not say of which.
const PART_WORDS: [&str; 8] = [
    "chunk", "l", "lane", "left", "part", "reads", "right", "run",
];
/// With a number at the end of a name, these words tell samples of one kind apart: `wt_rep1`.
const REPLICATE_WORDS: [&str; 2] = ["rep", "replicate"];
/// With a number and nothing else, these words name a sample, as in `patient_3`.
const SAMPLE_WORDS: [&str; 7] = [
    "barcode", "day", "donor", "mouse", "patient", "sample", "subject",
];
/// Names that begin or end with this many equal characters may belong to one sample.
const COMMON_CHARS_MIN: usize = 2;
/// Names of files that say nothing about their sample, apart from digits.
const GENERIC_NAMES: &str = "aligned all calls data fastq merged pass r read reads sample seq \
    sequence sequences";

/// What the name of a file says about its mate.
pub(super) struct Mate {
    pub(super) sample: String,
    /// 0 or 1, or more in a series such as `liver_3`.
    pub(super) number: usize,
    /// True for `_1`, which may also count replicates, and false for `_R1`.
    pub(super) is_bare: bool,
    /// True for `_R1_2`, in which either number may count replicates.
    pub(super) has_second_number: bool,
}

/// A file with the barcodes of reads.
pub(super) struct IndexReads {
    pub(super) sample: String,
    /// 0 or 1.
    pub(super) number: usize,
    /// What the file with the reads themselves is called.
    pub(super) name_of_reads: String,
    /// True for the names of Illumina. Otherwise `I1` may as well name a person in a pedigree.
    pub(super) is_certain: bool,
}

impl Mate {
    /// Finds the last `_R1` or `_R2`, or else a number at the end, or else a later `_R3`.
    pub(super) fn of(stem: &str) -> Option<Mate> {
        Mate::marked_pair(stem)
            .or_else(|| Mate::numbered(without_processing(stem)))
            .or_else(|| Mate::marked(stem, b'3'..=b'9'))
    }

    /// Also finds the words that mark a mate only if the other one is there too.
    pub(super) fn in_pair(stem: &str) -> Option<Mate> {
        Mate::of(stem).or_else(|| Mate::worded(stem))
    }

    /// Finds the last `_R1` or `_R2`.
    pub(super) fn marked_pair(stem: &str) -> Option<Mate> {
        Mate::marked(stem, b'1'..=b'2')
    }

    /// Finds the last of the [`PAIRED_WORDS`]. It may be the whole name.
    fn worded(stem: &str) -> Option<Mate> {
        let stem = without_processing(stem);
        let mut ranges = word_ranges(stem).into_iter().rev();
        let (start, end, number) = ranges.find_map(|(start, end)| {
            let is_word = |word: &&str| stem[start..end].eq_ignore_ascii_case(word);
            let number = PAIRED_WORDS
                .iter()
                .find_map(|pair| pair.iter().position(is_word))?;
            Some((start, end, number))
        })?;
        let sample = format!(
            "{}{}",
            stem[..start].trim_end_matches(SEPARATORS),
            &stem[end..]
        );
        Some(Mate {
            sample: sample.trim_start_matches(SEPARATORS).into(),
            number,
            is_bare: false,
            has_second_number: false,
        })
    }

    fn marked(stem: &str, digits: RangeInclusive<u8>) -> Option<Mate> {
        let mut end = stem.len();
        for (start, _) in stem.rmatch_indices(SEPARATORS) {
            if let [b'R' | b'r', digit] = stem.as_bytes()[start + 1..end]
                && digits.contains(&digit)
                && start > 0
            {
                let rest = &stem[end..];
                let without_ending = TOOL_ENDINGS
                    .iter()
                    .find_map(|ending| rest.strip_suffix(ending));
                let sample = format!("{}{}", &stem[..start], without_ending.unwrap_or(rest));
                let continues_after_mark = sample.len() > start;
                let has_second_number = continues_after_mark
                    && Mate::numbered(&sample).is_some_and(|second| second.number < 2);
                return Some(Mate {
                    sample,
                    number: usize::from(digit - b'1'),
                    is_bare: false,
                    has_second_number,
                });
            }
            end = start;
        }
        None
    }

    fn numbered(stem: &str) -> Option<Mate> {
        let (sample, digits) = stem.rsplit_once(SEPARATORS)?;
        let number = digits.parse::<usize>().ok()?.checked_sub(1)?;
        if sample.is_empty() || digits.starts_with(['0', '+']) || is_counted(sample) {
            return None;
        }
        Some(Mate {
            sample: sample.into(),
            number,
            is_bare: true,
            has_second_number: false,
        })
    }
}

impl IndexReads {
    pub(super) fn of(name: &str) -> Option<IndexReads> {
        let stem = stem(name);
        let mut ranges = word_ranges(stem).into_iter().skip(1).rev();
        let (start, end) =
            ranges.find(|(start, end)| matches!(&stem[*start..*end], "I1" | "I2"))?;
        let reads = format!("{}R1{}", &stem[..start], &stem[end..]);
        Some(IndexReads {
            sample: Mate::marked_pair(&reads)?.sample,
            number: usize::from(&stem[start..end] == "I2"),
            name_of_reads: reads + &name[stem.len()..],
            is_certain: &stem[end..] == "_001",
        })
    }
}

/// What the files that are added together say about each other.
pub(super) struct Batch {
    /// The own names of these files, and of those that the table has.
    names: BTreeSet<String>,
    /// See [`series_among`].
    series: BTreeSet<String>,
    /// The numbers of the files whose words may mark mates, by their folder and sample.
    worded: BTreeMap<(String, String), Vec<usize>>,
}

impl Batch {
    pub(super) fn new(files: &[&str], earlier_names: impl Iterator<Item = String>) -> Batch {
        let mut names = BTreeSet::from_iter(earlier_names);
        let mut worded = BTreeMap::<_, Vec<_>>::new();
        for file in files {
            let name = name_key(file);
            if has_reads(file)
                && let Some(mate) = Mate::worded(stem(&name))
            {
                let key = (folder(file).to_owned(), mate.sample);
                worded.entry(key).or_default().push(mate.number);
            }
            names.insert(name);
        }
        Batch {
            names,
            series: series_among(files),
            worded,
        }
    }

    /// The mark of a file that is one of a pair, or would be with its mate.
    pub(super) fn mate(&self, file: &str) -> Option<Mate> {
        let name = name_key(file);
        let stem = stem(&name);
        let is_complete = |mate: &Mate| {
            let numbers = self.worded.get(&(folder(file).into(), mate.sample.clone()));
            // `reads0` or `reads3` beside `reads1` and `reads2` shows a series.
            let has_sibling = |digit| self.names.contains(&name.replacen(['1', '2'], digit, 1));
            let is_series = name.contains(['1', '2']) && ["0", "3"].into_iter().any(has_sibling);
            numbers.is_some_and(|numbers| numbers.contains(&0) && numbers.contains(&1))
                && !(is_series && mate.sample.is_empty())
        };
        let worded = || Mate::worded(stem).filter(is_complete);
        let mate = Mate::marked_pair(stem)
            .or_else(worded)
            .or_else(|| Mate::of(stem))?;
        (!self.series.contains(&mate.sample)).then_some(mate)
    }

    /// What a file with this own name has, if it has index reads.
    pub(super) fn index_reads(&self, name: &str) -> Option<IndexReads> {
        let index = IndexReads::of(&composed(name))?;
        (index.is_certain || self.names.contains(&index.name_of_reads)).then_some(index)
    }
}

/// The samples whose files are numbered from 0 or beyond 2, and so are no pairs.
fn series_among(files: &[&str]) -> BTreeSet<String> {
    let mut series = BTreeSet::new();
    for file in files {
        let name = name_key(file);
        let stem = stem(&name);
        if let Some((sample, "0")) = stem.rsplit_once(SEPARATORS) {
            series.insert(sample.to_owned());
        } else if let Some(mate) = Mate::of(stem).filter(|mate| mate.number > 1) {
            series.insert(mate.sample);
        }
    }
    series
}

/// True if both files have a mark such as `_R1`, or both one such as `_1`.
pub(super) fn are_marked_alike(one: &str, other: &str) -> bool {
    match [one, other].map(|file| Mate::in_pair(stem(own_name(file)))) {
        [Some(one), Some(other)] => one.is_bare == other.is_bare,
        _ => false,
    }
}

/// True if both are marked as mates, but not as the first and the second reads of one sample.
pub(super) fn are_wrong_mates(first: &str, second: &str) -> bool {
    let [Some(one), Some(other)] = [first, second].map(|file| Mate::in_pair(stem(&name_key(file))))
    else {
        return false;
    };
    // Other files than reads have such numbers and letters for many reasons.
    let is_marked = |file| Mate::marked_pair(stem(own_name(file))).is_some();
    let are_mates =
        [first, second].into_iter().all(is_marked) || has_reads(first) && has_reads(second);
    are_mates && (one.sample != other.sample || one.number >= other.number)
}

/// True for a file in the format FASTQ.
pub(super) fn has_reads(file: &str) -> bool {
    has_extension(file, &["fq", "fastq", "fastqsanger", "fastqillumina"])
}

/// True for a file in a format in which sequencers write lanes and chunks, or with their marks.
pub(super) fn is_from_sequencer(file: &str) -> bool {
    let is_mark = |word: &str| {
        let is_lane = matches!(split_number(word), ("L", digits) if digits.len() == 3);
        is_lane || matches!(word, "R1" | "R2" | "sequence")
    };
    has_reads(file)
        || has_extension(file, &["bam", "cram", "sam", "fast5", "pod5"])
        || own_name(file).split(SEPARATORS).skip(1).any(is_mark)
}

fn has_extension(file: &str, known: &[&str]) -> bool {
    let name = own_name(file);
    let extensions = name[stem(name).len()..].to_ascii_lowercase();
    extensions.split('.').any(|it| known.contains(&it))
}

/// True for the ID of a run in SRA, ENA or DDBJ, whose files `_1` and `_2` are always mates.
pub(super) fn is_accession(sample: &str) -> bool {
    let first = sample.split(SEPARATORS).next().unwrap_or_default();
    let (letters, digits) = split_number(first);
    matches!(letters, "SRR" | "ERR" | "DRR") && !digits.is_empty()
}

/// The name of a sample without what sequencers and tools add, in lower case.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BareName(String);

impl BareName {
    pub(super) fn of(name: &str) -> BareName {
        let name = Mate::marked_pair(name).map_or(name.to_owned(), |mate| mate.sample);
        let name = without_illumina_ending(without_processing(&name));
        BareName(name.replace("Rep", "_rep").to_lowercase())
    }

    /// True if the name says that its number counts samples, and not their lanes, chunks or mates.
    pub(super) fn counts_samples(&self) -> bool {
        let name = self.0.strip_suffix("_pass").unwrap_or(&self.0);
        let (start, digits) = split_number(name);
        let is_id = matches!(start, "s" | "srr" | "err" | "drr");
        let start = start.trim_end_matches(SEPARATORS);
        let last_word = start.rsplit(SEPARATORS).next().unwrap_or_default();
        let is_replicate = REPLICATE_WORDS.contains(&last_word);
        !digits.is_empty() && (is_id || is_replicate || SAMPLE_WORDS.contains(&start))
    }

    /// What the name of another part of the same sample may have too. Both contain the name of that
    /// sample, whatever marks the part: as a word, at their start, or at their end.
    pub(super) fn pieces(&self) -> BTreeSet<String> {
        let name = &self.0;
        let words = name.split(|it: char| !it.is_alphanumeric());
        let mut pieces = BTreeSet::from_iter(words.map(String::from));
        let letters = Vec::from_iter(name.chars());
        let common = COMMON_CHARS_MIN.min(letters.len());
        pieces.insert(String::from_iter(&letters[..common]));
        pieces.insert(String::from_iter(&letters[letters.len() - common..]));
        // A sample with one character, as in `1F` and `1R`.
        if let [first, _] = letters[..] {
            pieces.insert(first.into());
        }
        pieces.remove("");
        let (letters, _) = split_number(name);
        if letters.is_empty() || PART_WORDS.contains(&letters) {
            pieces.insert(String::new());
        }
        pieces
    }
}

/// `liver` for `liver_S1_L001` and `liver_S1`: Illumina adds the place in its sheet and the lane.
fn without_illumina_ending<'a>(name: &'a str) -> &'a str {
    let without = |name: &'a str, letter: &str| {
        let (before, word) = name.rsplit_once('_')?;
        let (letters, digits) = split_number(word);
        (letters == letter && !digits.is_empty()).then_some(before)
    };
    let without_lane = without(name, "L").unwrap_or(name);
    without(without_lane, "S").unwrap_or(name)
}

/// A word without the digits at its end, and these digits.
fn split_number(word: &str) -> (&str, &str) {
    let letters = word.trim_end_matches(|end: char| end.is_ascii_digit());
    word.split_at(letters.len())
}

/// True for a name that says nothing about its sample, such as `reads_0`.
pub(super) fn is_generic(sample: &str) -> bool {
    let letters = sample.trim_end_matches(|end: char| end.is_ascii_digit() || end == '_');
    let mut generic = GENERIC_NAMES.split(' ');
    sample.is_empty() || generic.any(|name| letters.eq_ignore_ascii_case(name))
}

/// The names for the samples that files of one name in several folders suggest, by their folders.
pub(super) fn names_by_folder<'a>(
    sample: &str,
    folders: &BTreeSet<&'a str>,
) -> BTreeMap<&'a str, String> {
    let parts_of = |folder: &'a str| folder.rsplit(['/', '\\', ':']).filter(|it| !it.is_empty());
    let mut all = Vec::from_iter(folders.iter().map(|folder| parts_of(folder)));
    // In `liver/fastq` and `lung/fastq`, the last folders that differ count.
    loop {
        let parts = Vec::from_iter(all.iter_mut().map(Iterator::next));
        let is_same = parts.len() > 1 && parts.iter().all(|part| *part == parts[0]);
        if is_same && parts[0].is_some() {
            continue;
        }
        let name = |part: Option<&str>| match part.filter(|part| !matches!(*part, "." | "..")) {
            Some(part) if is_generic(sample) => composed(part),
            Some(part) => format!("{}_{sample}", composed(part)),
            None if sample.is_empty() => "sample".into(),
            None => sample.into(),
        };
        return folders
            .iter()
            .copied()
            .zip(parts.into_iter().map(name))
            .collect();
    }
}

/// True if a number after this start of a name counts lanes, chunks or replicates. Nanopore numbers
/// the chunks of `FLOWCELL_pass_BARCODE_RUN`, whereas `SRR1_pass` of SRA is followed by a mate.
fn is_counted(start: &str) -> bool {
    let start = start.to_ascii_lowercase();
    let mut words = start.rsplit(SEPARATORS);
    let last = words.next().unwrap_or_default();
    matches!(last, "lane" | "part" | "chunk" | "rep" | "replicate")
        || words.any(|word| matches!(word, "pass" | "fail" | "runid"))
}

/// A name without what tools have appended to the number of a mate, as in `SRR1_1.trimmed`.
fn without_processing(stem: &str) -> &str {
    let mut rest = stem;
    for ending in ["_val_1", "_val_2"] {
        rest = rest.strip_suffix(ending).unwrap_or(rest);
    }
    while let Some((before, word)) = rest.rsplit_once(SEPARATORS)
        && PROCESSING_WORDS
            .split(' ')
            .any(|known| word.eq_ignore_ascii_case(known))
    {
        rest = before;
    }
    rest
}

/// Where the words of a name begin and end. `R1` at the end is a word in `liverR1`, but not in
/// `SRR1`.
fn word_ranges(stem: &str) -> Vec<(usize, usize)> {
    let mut ranges = Vec::new();
    let mut start = 0;
    for word in stem.split(SEPARATORS) {
        let end = start + word.len();
        if let [.., b'a'..=b'z' | b'0'..=b'9', b'R', b'1' | b'2'] = word.as_bytes() {
            ranges.extend([(start, end - 2), (end - 2, end)]);
        } else {
            ranges.push((start, end));
        }
        start = end + 1;
    }
    ranges
}

/// All that precedes the own name of a file.
pub(super) fn folder(file: &str) -> &str {
    &file[..file.len() - own_name(file).len()]
}

/// The name of a file without its volume and folders.
pub(super) fn own_name(file: &str) -> &str {
    base_name(volume_path(file).map_or(file, |(_, path)| path))
}

/// The own name of a file, in a form that is equal for names that look equal.
pub(super) fn name_key(file: &str) -> String {
    composed(own_name(file))
}

/// The volume and the names of a path, which are equal for `a/b` and `./a//b`.
pub(super) fn path_key(file: &str) -> (&str, Vec<&str>) {
    let (volume, path) = volume_path(file).unwrap_or(("", file));
    let names = path.split(['/', '\\']);
    let names = names.filter(|name| !matches!(*name, "" | "."));
    (volume, names.collect())
}

/// True if one path is the end of the other, as `a/r.fq` is of `run/a/r.fq`.
pub(super) fn end_alike(one: &str, other: &str) -> bool {
    let one = composed(one);
    let other = composed(other);
    let [one, other] = [&one, &other].map(|path| path_key(path).1);
    one.ends_with(&other) || other.ends_with(&one)
}

/// macOS writes `ü` as two characters, and most sheets have one.
pub(super) fn composed(text: &str) -> String {
    ComposingNormalizerBorrowed::new_nfc()
        .normalize(text)
        .into()
}

/// A file that a browser has given has no folder, and can be beside any other.
pub(super) fn is_beside(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(folder);
    one == other || one.is_empty() || other.is_empty()
}

/// A name without its extensions.
pub(super) fn stem(name: &str) -> &str {
    let mut rest = name;
    while let Some((before, extension)) = rest.rsplit_once('.')
        && !before.is_empty()
    {
        rest = before;
        if !OUTER_EXTENSIONS.contains(&extension.to_ascii_lowercase().as_str()) {
            break;
        }
    }
    rest
}
