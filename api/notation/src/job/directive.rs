//! `#GO` lines: options of `goctl submit` in the leading comments of a script.
//!
//! An invalid line is an error: ignoring `--mem` would be worse than rejecting the script.

/// Bytes at the top of a script that are searched for directives.
pub const DIRECTIVE_BYTES_MAX: usize = 32 << 10;

/// A parsed `#GO` line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Directive {
    /// Line number in the script, from 1.
    pub line: usize,
    /// Words, split as by a shell.
    pub words: Vec<String>,
}

/// Returns the directives at the top of a script, in order.
///
/// # Errors
/// Returns the line number and what is wrong with the line.
pub fn parse(script: &str) -> Result<Vec<Directive>, (usize, String)> {
    let mut directives = Vec::new();
    let mut bytes_read = 0;
    for (at, line) in script.split('\n').enumerate() {
        bytes_read += line.len() + 1;
        let text = line.trim();
        if bytes_read > DIRECTIVE_BYTES_MAX || !(text.is_empty() || text.starts_with('#')) {
            break;
        }
        let Some(options) = text.strip_prefix("#GO") else {
            continue;
        };
        if !options.is_empty() && !options.starts_with([' ', '\t']) {
            continue;
        }
        let words =
            shlex::split(options).ok_or_else(|| (at + 1, split_error(options).to_owned()))?;
        if words.is_empty() {
            return Err((at + 1, "no options after #GO".into()));
        }
        directives.push(Directive {
            line: at + 1,
            words,
        });
    }
    Ok(directives)
}

/// Returns a script without its directives. If they are invalid, it returns the script unchanged.
pub fn remove(script: &str) -> String {
    let directives = parse(script).unwrap_or_default();
    let is_kept = |line| {
        directives
            .binary_search_by_key(&line, |it| it.line)
            .is_err()
    };
    let lines = (1..).zip(script.split_inclusive('\n'));
    let kept = lines.filter(|(line, _)| is_kept(*line));
    kept.map(|(_, text)| text).collect()
}

/// Describes why a line cannot be split into words.
fn split_error(options: &str) -> &'static str {
    let continued = options.strip_suffix('\\');
    if continued.is_some_and(|options| shlex::split(options).is_some()) {
        "a #GO line cannot be continued with a backslash: start the next line with #GO as well"
    } else {
        "unclosed quote"
    }
}

/// Prefixes of option lines of other batch systems.
const OTHER_SYSTEMS: [(&str, &str); 4] = [
    ("#SBATCH", "Slurm"),
    ("#PBS", "PBS"),
    ("#BSUB", "LSF"),
    ("#$ -", "Grid Engine"),
];

/// Finds comment lines that look like directives but are ignored, and returns a warning for each.
pub fn ignored_directives(script: &str) -> Vec<(usize, String)> {
    let mut warnings = Vec::new();
    let mut foreign = None;
    let mut lines = (1..).zip(script.lines().map(str::trim)).peekable();
    let is_leading = |(_, text): &(usize, &str)| text.is_empty() || text.starts_with('#');
    while let Some((at, text)) = lines.next_if(is_leading) {
        let is_meant = is_directive(text) || misspelled_options(text).is_some();
        if let Some(found) = super::typography::suspect(text).filter(|_| is_meant) {
            warnings.push((at, format!("this line has {found}")));
        }
        if let Some(options) = misspelled_options(text).filter(|_| !is_directive(text)) {
            warnings.push((at, format!("this line is ignored: write #GO {options}")));
        } else if let Some((_, name)) = OTHER_SYSTEMS
            .iter()
            .find(|(start, _)| text.starts_with(start))
        {
            foreign.get_or_insert((at, format!("{name} options are ignored: use #GO lines")));
        }
    }
    warnings.extend(foreign);
    // After `<<`, a here-document may contain another script.
    let mut code = lines.take_while(|(_, text)| !text.contains("<<"));
    if let Some((at, _)) = code.find(|(_, text)| is_directive(text)) {
        let what = "this #GO line is ignored: it must precede the first line of code";
        warnings.push((at, what.into()));
    }
    warnings
}

/// True if a trimmed line is a directive with options.
fn is_directive(text: &str) -> bool {
    let options = text.strip_prefix("#GO");
    options.is_some_and(|options| options.starts_with([' ', '\t']))
}

/// Returns the options of a comment that was probably meant as a directive: `#GO--cpu 4`,
/// `# GO --cpu 4`.
fn misspelled_options(text: &str) -> Option<&str> {
    let text = text.strip_prefix('#')?.trim_start();
    let (word, options) = text.split_at_checked(2)?;
    let options =
        options.trim_start_matches(|c: char| matches!(c, ':' | '\u{200b}') || c.is_whitespace());
    let mut letters = options.trim_start_matches('-').chars();
    let is_option = options.starts_with('-') && letters.next().is_some_and(char::is_alphabetic);
    (word.eq_ignore_ascii_case("go") && is_option).then_some(options)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    fn lines(script: &str) -> Vec<(usize, String)> {
        parse(script)
            .unwrap()
            .into_iter()
            .map(|d| (d.line, d.words.join("|")))
            .collect()
    }

    #[test]
    fn directives_end_at_the_first_line_of_code() {
        let script =
            "#!/bin/sh\n#GO --cpu 2\n\n  # remark\n\t#GO -e 'A=x y'\nset -e\n#GO --cpu 9\n";
        assert_eq!(
            lines(script),
            [(2, "--cpu|2".into()), (5, "-e|A=x y".into())]
        );
    }

    #[test]
    fn similar_comments_are_ignored() {
        assert_eq!(
            lines("#GOAL --cpu 2\n# GO --cpu 2\n##GO --cpu 2\n#go --cpu 2\n"),
            []
        );
    }

    #[test]
    fn carriage_returns_are_stripped() {
        assert_eq!(
            lines("#!/bin/sh\r\n#GO --cpu 2\r\n"),
            [(2, "--cpu|2".into())]
        );
    }

    #[test]
    fn only_the_top_of_a_long_script_is_searched() {
        let script = format!("{}#GO --cpu 2\n", "# x\n".repeat(DIRECTIVE_BYTES_MAX / 4));
        assert_eq!(lines(&script), []);
    }

    #[test]
    fn errors_have_line_numbers() {
        assert_eq!(parse("\n#GO 'a\n").unwrap_err().0, 2);
        assert_eq!(parse("#GO\n").unwrap_err().0, 1);
    }

    #[test]
    fn continued_line_is_distinguished_from_an_unclosed_quote() {
        let message = |script: &str| parse(script).unwrap_err().1;
        assert!(message("#GO --cpu 2 \\\n#GO --mem 1G\n").contains("continued with a backslash"));
        assert_eq!(message("#GO --name 'a \\\n"), "unclosed quote");
    }

    /// Scripts and the line numbers of the expected warnings.
    const IGNORED: [(&str, &[usize]); 9] = [
        (
            "#!/bin/sh\n#GO--cpu 4\n# GO --cpu 4\n#go -i x\n#GO: --mem 2G\ntrue\n",
            &[2, 3, 4, 5],
        ),
        ("#SBATCH --mem=2G\n#SBATCH --time=10\n", &[1]),
        ("#GO --mem 2G\n#SBATCH --time=10\n", &[2]),
        ("#PBS -l nodes=1\n", &[1]),
        ("#$ -pe smp 4\n", &[1]),
        ("# go home\n# GOAL - all\n##GO --cpu 4\n# go -- now\n", &[]),
        ("set -e\n#GO --cpu 4\n#GO --mem 2G\n", &[2]),
        ("cat >job.sh <<EOF\n#GO --cpu 4\nEOF\n", &[]),
        ("#GO --cpu 4\ntrue\n", &[]),
    ];

    #[test]
    fn misspelled_directives_are_reported() {
        for (script, expected) in IGNORED {
            let lines: Vec<usize> = ignored_directives(script)
                .iter()
                .map(|(line, _)| *line)
                .collect();
            assert_eq!(lines, expected, "{script}");
        }
        assert!(
            ignored_directives("# GO --cpu 4\n")[0]
                .1
                .ends_with("write #GO --cpu 4")
        );
    }
}
