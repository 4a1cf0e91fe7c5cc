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

    /// Compares the samples with the golden file `VERSION/FILE_NAME.txt` in `golden`. Regenerates
    /// the file first if the environment has `GOLDEN=write`.
    pub(crate) fn check(&self, golden: &Path, file_name: &str, version: u8) {
        let path = golden
            .join(version.to_string())
            .join(format!("{file_name}.txt"));
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            self.write(&path);
        }
        let lines = read(&path);
        let mut errors = Vec::new();
        for sample in &self.0 {
            let name = &sample.name;
            match lines.get(name) {
                None => errors.push(format!("{name} is missing")),
                Some(bytes) if *bytes != sample.bytes => errors.push(format!(
                    "{name} is encoded differently\n  was {}\n  is  {}",
                    hex(bytes),
                    hex(&sample.bytes)
                )),
                Some(bytes) => match (sample.reencode)(bytes) {
                    Ok(reencoded) if reencoded == sample.bytes => {}
                    Ok(_) => errors.push(format!("{name} is decoded as a different value")),
                    Err(error) => errors.push(format!("{name} cannot be decoded: {error}")),
                },
            }
        }
        let has_sample = |name: &&String| self.0.iter().any(|sample| sample.name == **name);
        let unknown = lines.keys().filter(|name| !has_sample(name));
        errors.extend(unknown.map(|name| format!("{name} has no sample")));
        assert!(
            errors.is_empty(),
            "{}: {} differences; see raft/model/golden/README.md:\n{}",
            path.display(),
            errors.len(),
            errors.join("\n")
        );
    }

    fn write(&self, path: &Path) {
        let mut text = String::new();
        for sample in &self.0 {
            writeln!(text, "{} {}", sample.name, hex(&sample.bytes)).unwrap();
        }
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
}

type Lines = BTreeMap<String, Vec<u8>>;

fn read(path: &Path) -> Lines {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let parsed = text.lines().map(|line| {
        let (name, hex_digits) = line.split_once(' ').unwrap();
        (name.to_owned(), unhex(hex_digits))
    });
    let mut samples = Lines::new();
    for (name, bytes) in parsed {
        let duplicate = samples.insert(name.clone(), bytes);
        assert!(
            duplicate.is_none(),
            "{}: duplicate sample {name}",
            path.display()
        );
    }
    samples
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
