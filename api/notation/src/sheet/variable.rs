//! The names of the variables for the columns of a sheet.

use api_types::limits::NAME_BYTES_MAX;

/// Precedes a name that is reserved, or begins with a digit.
pub(super) const PREFIX: &str = "ROW_";
/// Variables that shells, interpreters or the cluster set or obey. `*` stands for any end.
const RESERVED: &str = "PATH HOME USER LOGNAME SHELL SHELLOPTS SHLVL PWD OLDPWD CDPATH UID EUID \
    PPID GROUPS IFS ENV LANG LANGUAGE TERM TZ TMP TEMP TMPDIR HOSTNAME RANDOM SECONDS LINENO LINES \
    GID COLUMNS OPTARG OPTIND PS1 PS2 PS4 DISPLAY CLASSPATH JAVA_HOME NODE_OPTIONS VIRTUAL_ENV \
    R_HOME R_LIBS* BASH* PYTHON* PERL5* LD_* LC_* GO_* GODOCKER_* SLURM_* CONDA_* CUDA_* NVIDIA_* \
    OMP_*";
/// Letters with marks, and what stands for them.
const LETTERS: [(&str, &str); 8] = [
    ("àáâãäå", "a"),
    ("ç", "c"),
    ("èéêë", "e"),
    ("ìíîï", "i"),
    ("ñ", "n"),
    ("òóôõöø", "o"),
    ("ùúûüµμ", "u"),
    ("ß", "ss"),
];

/// The variable for the column with this heading and position.
pub(super) fn name(heading: &str, column: usize) -> String {
    let plain: String = heading
        .chars()
        .take(NAME_BYTES_MAX)
        .map(without_mark)
        .collect();
    let words = plain.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let mut name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("_");
    if name.trim_matches('_').is_empty() {
        return format!("{PREFIX}{}", super::letters(column));
    }
    let is_reserved = RESERVED
        .split(' ')
        .any(|reserved| match reserved.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == reserved,
        });
    if is_reserved || name.starts_with(char::is_numeric) {
        name.insert_str(0, PREFIX);
    }
    name.truncate(NAME_BYTES_MAX);
    name
}

fn without_mark(letter: char) -> String {
    let lower = letter.to_lowercase().next().unwrap_or(letter);
    match LETTERS.iter().find(|(marked, _)| marked.contains(lower)) {
        Some((_, plain)) if letter.is_uppercase() => plain.to_uppercase(),
        Some((_, plain)) => (*plain).into(),
        // macOS writes the mark as a character of its own.
        None if ('\u{300}'..='\u{36f}').contains(&letter) => String::new(),
        None => letter.into(),
    }
}
