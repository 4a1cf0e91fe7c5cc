//! Which jobs of a user do the same work, judged by their names.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::spec::{JobSpec, Program};
use crate::limits::NAME_BYTES_MAX;

const SCRIPT_EXTENSIONS: [&str; 6] = [".py", ".R", ".sh", ".pl", ".jl", ".js"];
/// A word with this many digits names a sample or a run, such as `SRR1039508`, but not `bowtie2`.
const ID_DIGITS_MIN: usize = 3;
/// So does a hexadecimal word of this length.
const HEX_ID_CHARS_MIN: usize = 8;

impl JobSpec {
    /// The words of its name, without the samples and numbers that workflow engines add. A job
    /// that is named after its program also has the script or subcommand of that.
    pub fn name_stem(&self) -> String {
        let name = self.name.split('(').next().unwrap_or_default();
        let mut words = Vec::from_iter(
            name.split(|c: char| !c.is_alphanumeric())
                .filter(|word| !is_id(word)),
        );
        if let Program::Exec(argv) = &self.program
            && let [program, first, ..] = &argv[..]
            && file_name(program) == self.name
            && first.len() <= NAME_BYTES_MAX
            && (first.bytes().all(|byte| byte.is_ascii_lowercase())
                || SCRIPT_EXTENSIONS.iter().any(|end| first.ends_with(end)))
        {
            words.push(file_name(first));
        }
        words.join(" ")
    }

    /// Jobs of a user with the same key share a [`super::sizing::UsageProfile`].
    pub fn profile_key(&self) -> String {
        format!("{} {}", self.image, self.name_stem())
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_id(word: &str) -> bool {
    let digits = word.bytes().filter(u8::is_ascii_digit).count();
    digits == word.len()
        || digits >= ID_DIGITS_MIN
        || word.len() >= HEX_ID_CHARS_MIN && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stem_has_no_sample_or_number() {
        for (name, argv, stem) in [
            ("nf-RNASEQ_STAR_(liver_a)", "", "nf RNASEQ STAR"),
            ("FASTQC (SRR1)", "", "FASTQC"),
            ("snakejob.bowtie2.17.sh", "", "snakejob bowtie2 sh"),
            ("cromwell_aef0cdbb_Call", "", "cromwell Call"),
            ("align-SRR1039508", "", "align"),
            ("python", "/bin/python src/fit.py 7", "python fit.py"),
            ("samtools", "samtools sort a.bam", "samtools sort"),
            ("gzip", "gzip a.fq", "gzip"),
        ] {
            let spec = JobSpec {
                name: name.into(),
                program: Program::Exec(argv.split(' ').map(String::from).collect()),
                ..JobSpec::default()
            };
            assert_eq!(spec.name_stem(), stem);
        }
    }
}
