//! What the name of a file says about its sample, by the conventions of sequencers.

use std::collections::BTreeSet;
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

/// A file of Illumina with the barcodes of its reads.
pub(super) struct IndexReads {
    pub(super) sample: String,
    /// 0 or 1.
    pub(super) number: usize,
    /// What the file with the reads themselves is called.
    pub(super) name_of_reads: String,
}

impl Mate {
    /// Finds the last `_R1` or `_R2`, or else a number at the end, or else a later `_R3`.
    pub(super) fn of(stem: &str) -> Option<Mate> {
        Mate::marked(stem, b'1'..=b'2')
            .or_else(|| Mate::numbered(stem))
            .or_else(|| Mate::marked(stem, b'3'..=b'9'))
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
        if sample.is_empty() || digits.starts_with(['0', '+']) {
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
        let (sample, number) = match stem.strip_suffix("_I1_001") {
            Some(sample) => (sample, 0),
            None => (stem.strip_suffix("_I2_001")?, 1),
        };
        Some(IndexReads {
            sample: sample.into(),
            number,
            name_of_reads: format!("{sample}_R1_001{}", &name[stem.len()..]),
        })
    }
}

/// The samples whose files are numbered from 0 or beyond 2, and so are no pairs.
pub(super) fn series_among(files: &[&str]) -> BTreeSet<String> {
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
    match [one, other].map(|file| Mate::of(stem(own_name(file)))) {
        [Some(one), Some(other)] => one.is_bare == other.is_bare,
        _ => false,
    }
}

/// True if both are marked as mates, but not as the first and the second reads of one sample.
pub(super) fn are_wrong_mates(first: &str, second: &str) -> bool {
    match [first, second].map(|file| Mate::of(stem(&name_key(file)))) {
        [Some(first), Some(second)] if !first.is_bare && !second.is_bare => {
            first.sample != second.sample || first.number >= second.number
        }
        _ => false,
    }
}

/// True for a name that ends in `_L002` or a later lane of Illumina.
pub(super) fn is_later_lane(sample: &str) -> bool {
    matches!(sample.as_bytes(), [.., b'_', b'L', b'0', b'0', b'2'..=b'8'])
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
    let [one, other] = [one, other].map(|file| &file[..file.len() - own_name(file).len()]);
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
