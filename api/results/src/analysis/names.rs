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
/// Words that may mark mates, but as well two samples.
const DOUBTFUL_WORDS: [[&str; 2]; 5] = [
    ["1", "2"],
    ["left", "right"],
    ["end1", "end2"],
    ["pair1", "pair2"],
    ["5p", "3p"],
];
/// What tools append to the names of reads that they have processed.
const PROCESSING_WORDS: &str = "clean cleaned cutadapt dedup fastp filt filtered paired qc raw \
    sequence sub subset trim trimmed val";
/// Words that precede the number of a lane or a chunk.
const PART_WORDS: [&str; 4] = ["l", "lane", "part", "chunk"];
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
        Mate::of(stem).or_else(|| Mate::worded(stem, &PAIRED_WORDS))
    }

    /// Also finds the words that may mean something else.
    pub(super) fn possible(stem: &str) -> Option<Mate> {
        Mate::in_pair(stem).or_else(|| Mate::worded(stem, &DOUBTFUL_WORDS))
    }

    /// Finds the last `_R1` or `_R2`.
    pub(super) fn marked_pair(stem: &str) -> Option<Mate> {
        Mate::marked(stem, b'1'..=b'2')
    }

    /// Finds the last of these words. It may be the whole name.
    fn worded(stem: &str, pairs: &[[&str; 2]]) -> Option<Mate> {
        let stem = without_processing(stem);
        let mut ranges = word_ranges(stem).into_iter().rev();
        let (start, end, number) = ranges.find_map(|(start, end)| {
            let is_word = |word: &&str| stem[start..end].eq_ignore_ascii_case(word);
            let number = pairs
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
            is_bare: stem[start..end].parse::<u8>().is_ok(),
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
                && let Some(mate) = Mate::worded(stem(&name), &PAIRED_WORDS)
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
        let worded = || Mate::worded(stem, &PAIRED_WORDS).filter(is_complete);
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
    let name = own_name(file);
    let mut extensions = name[stem(name).len()..].split('.');
    extensions.any(|it| it.eq_ignore_ascii_case("fq") || it.eq_ignore_ascii_case("fastq"))
}

/// True for a word, in lower case, in which two runs of one sample differ: Illumina's place in the
/// sheet and its flow cell, and Nanopore's ID of the run.
fn names_run(words: &[String], position: usize) -> bool {
    let word = words[position].as_str();
    let is_numbered = |word: &str, letter| {
        let number = word.strip_prefix(letter);
        number.is_some_and(|number| number.parse::<u32>().is_ok())
    };
    let precedes_lane = words
        .get(position + 1)
        .is_some_and(|next| is_numbered(next, 'l'));
    let is_chunk = |word: &String| word.len() == 3 && word.parse::<u32>().is_ok();
    let is_place = is_numbered(word, 's') && words.last().is_some_and(is_chunk);
    let is_flow_cell =
        word.len() == 9 && (word.get(7..8) == Some("x") || word.get(6..8) == Some("lt"));
    let is_id = word.len() >= 8 && word.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_place || is_flow_cell && precedes_lane || is_id && is_counted(&words[..=position].join("_"))
}

/// A name without the marks of its mate, run, lane and chunk: `liver` for `liver_L002_R1_001`.
pub(super) fn whole_of_part(stem: &str) -> String {
    let words = Vec::from_iter(stem.split(SEPARATORS).map(str::to_ascii_lowercase));
    let mut kept = Vec::new();
    let mut previous = "";
    for (position, (word, own)) in words.iter().zip(stem.split(SEPARATORS)).enumerate() {
        let letters = word.trim_end_matches(|end: char| end.is_ascii_digit());
        let is_mark = PART_WORDS.contains(&letters) && word != "l" || word == "r1" || word == "r2";
        let is_last = position + 1 == words.len();
        let counts_parts = match previous {
            "lane" | "part" | "chunk" => true,
            "rep" | "replicate" => false,
            "r1" | "r2" => is_last,
            _ => is_last && is_counted(&words[..position].join("_")),
        };
        let is_part = is_mark || letters.is_empty() && counts_parts || names_run(&words, position);
        if position == 0 || !is_part {
            kept.push(own);
        }
        previous = word;
    }
    kept.join("_")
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
