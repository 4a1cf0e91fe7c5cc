//! Golden files: each line has the name of a sample and its encoded bytes in hexadecimal. Shared by
//! the golden tests of all packages. See `raft/model/golden/README.md`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

/// A named, encoded value.
pub(crate) struct Sample {
    name: String,
    bytes: Vec<u8>,
    reencode: Reencode,
}

/// Decodes bytes and encodes the value again.
type Reencode = Box<dyn Fn(&[u8]) -> Result<Vec<u8>, String>>;

/// The encoding of a type.
pub(crate) struct Codec<T> {
    pub(crate) encode: fn(&T) -> Vec<u8>,
    pub(crate) decode: fn(&[u8]) -> Result<T, String>,
}

/// A function that names the variant of a value, and the names of all variants.
pub(crate) type Variants<T> = (fn(&T) -> &'static str, &'static [&'static str]);

/// Names the variants of an enum. Does not compile if one is missing.
macro_rules! variants {
    ($type:ident: $($variant:ident),+ $(,)?) => {{
        fn name(value: &$type) -> &'static str {
            match value {
                $($type::$variant { .. } => {
                    concat!(stringify!($type), "/", stringify!($variant))
                })+
            }
        }
        let all: &'static [&'static str] =
            &[$(concat!(stringify!($type), "/", stringify!($variant))),+];
        (name as fn(&$type) -> &'static str, all)
    }};
}
pub(crate) use variants;

/// The samples of one golden file.
#[derive(Default)]
pub(crate) struct Samples(Vec<Sample>);

impl Samples {
    /// Adds a named value.
    pub(crate) fn put<T: 'static>(&mut self, name: &str, value: &T, form: &Codec<T>) {
        let (encode, decode) = (form.encode, form.decode);
        self.0.push(Sample {
            name: name.into(),
            bytes: encode(value),
            reencode: Box::new(move |bytes| decode(bytes).map(|value| encode(&value))),
        });
    }

    /// Adds at least one value of every variant of an enum, named after its variant.
    pub(crate) fn put_all<T: 'static>(
        &mut self,
        (name, all): Variants<T>,
        values: &[T],
        form: &Codec<T>,
    ) {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for value in values {
            let name = name(value);
            let count = counts.entry(name).or_default();
            *count += 1;
            match *count {
                1 => self.put(name, value, form),
                number => self.put(&format!("{name}.{number}"), value, form),
            }
        }
        for name in all {
            assert!(counts.contains_key(name), "no sample for {name}");
        }
    }

    /// Compares the samples with the golden files `VERSION/FILE_NAME.txt` of all versions in
    /// `golden`. With `GOLDEN=write` in the environment, appends new samples to the newest first.
    pub(crate) fn check(&self, golden: &Path, file_name: &str) {
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            self.append_new(golden, file_name);
        }
        let lines = read(golden, file_name);
        let mut errors = Vec::new();
        for sample in &self.0 {
            errors.extend(
                sample
                    .error(&lines)
                    .map(|error| format!("{} {error}", sample.name)),
            );
        }
        let has_sample = |name: &&String| self.0.iter().any(|sample| sample.name == **name);
        let unknown = lines.keys().filter(|name| !has_sample(name));
        errors.extend(unknown.map(|name| format!("{name} has no sample")));
        assert!(
            errors.is_empty(),
            "{}/*/{file_name}.txt: {} differences; see raft/model/golden/README.md:\n{}",
            golden.display(),
            errors.len(),
            errors.join("\n")
        );
    }

    fn append_new(&self, golden: &Path, file_name: &str) {
        let lines = read(golden, file_name);
        let dir = golden.join(versioned::NEWEST.to_string());
        for sample in self.0.iter().filter(|new| !lines.contains_key(&new.name)) {
            std::fs::create_dir_all(&dir).unwrap();
            let path = dir.join(format!("{file_name}.txt"));
            let mut text = std::fs::read_to_string(&path).unwrap_or_default();
            writeln!(text, "{} {}", sample.name, hex(&sample.bytes)).unwrap();
            std::fs::write(path, text).unwrap();
        }
    }
}

impl Sample {
    fn error(&self, lines: &Lines) -> Option<String> {
        let Some(bytes) = lines.get(&self.name) else {
            return Some("is missing".into());
        };
        if *bytes != self.bytes {
            return Some(format!(
                "is encoded differently\n  was {}\n  is  {}",
                hex(bytes),
                hex(&self.bytes)
            ));
        }
        match (self.reencode)(bytes) {
            Ok(reencoded) if reencoded == self.bytes => None,
            Ok(_) => Some("is decoded as a different value".into()),
            Err(error) => Some(format!("cannot be decoded: {error}")),
        }
    }
}

/// The lines of golden files, by the name of their sample.
type Lines = BTreeMap<String, Vec<u8>>;

fn read(golden: &Path, file_name: &str) -> Lines {
    let mut lines = Lines::new();
    for version in versioned::FIRST..=versioned::NEWEST {
        let path = golden.join(format!("{version}/{file_name}.txt"));
        for line in std::fs::read_to_string(&path).unwrap_or_default().lines() {
            let (name, hex_digits) = line.split_once(' ').unwrap();
            let duplicate = lines.insert(name.into(), unhex(hex_digits));
            assert!(
                duplicate.is_none(),
                "{}: duplicate sample {name}",
                path.display()
            );
        }
    }
    lines
}

/// Encodes bytes as hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

pub(crate) fn unhex(hex_digits: &str) -> Vec<u8> {
    let pairs = hex_digits.as_bytes().chunks(2);
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    pairs.map(byte).collect()
}
