//! `#GO` lines: options of `goctl submit` in the leading comments of a script.
//!
//! An invalid line is an error: ignoring `--mem` would be worse than rejecting the script.

mod foreign;

use self::foreign::System;
use super::typography::suspect;
use crate::usage_error::UsageError;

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
        if bytes_read > DIRECTIVE_BYTES_MAX || !is_leading(text) {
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

/// Refuses the lines that are meant as options, and that [`parse`] ignores or misreads.
///
/// # Errors
/// Returns the number of the first such line, and what is wrong with it.
pub fn check(script: &str) -> Result<(), (usize, UsageError)> {
    let refusal = |at, cause: String, remedy: &str| {
        let hint = format!("{remedy}; --no-directives ignores all such lines");
        Err((at, UsageError::new(cause).field("#GO").hint(hint)))
    };
    let directives = parse(script).unwrap_or_default();
    let texts = Vec::from_iter(script.split('\n'));
    for directive in &directives {
        // Within plain quotes and in a comment, any character is meant.
        let text = texts[directive.line - 1].trim();
        let unquoted = text.split(['\'', '"']).next().unwrap_or_default();
        if let Some(found) = suspect(unquoted.split(" #").next().unwrap_or_default()) {
            let remedy = "if it is meant, put the value into plain quotes";
            return refusal(directive.line, format!("this line has {found}"), remedy);
        }
    }
    let mut lines = (1..).zip(script.lines().map(str::trim)).peekable();
    while let Some((at, text)) = lines.next_if(|(_, text)| is_leading(text)) {
        if let Some(options) = misspelled_options(text).filter(|_| !is_directive(text)) {
            let found = suspect(text).map(|found| format!(", and has {found}"));
            let cause = format!("this is no #GO line{}", found.unwrap_or_default());
            let remedy = format!("write #GO {options:.200}, or begin a comment with ##");
            return refusal(at, cause, &remedy);
        }
        if directives.is_empty()
            && let Some(system) = System::of(text)
            && let Some(option) = system.essential_option(text)
        {
            let cause = format!(
                "{} options are not read, and the job would differ without {option:.80}",
                system.name
            );
            return refusal(at, cause, system.remedy);
        }
    }
    // After `<<`, a here-document may contain another script.
    let mut code = lines.take_while(|(_, text)| !text.contains("<<"));
    let Some((at, _)) = code.find(|(_, text)| is_directive(text)) else {
        return Ok(());
    };
    let cause = "this #GO line follows the first line of code".into();
    refusal(at, cause, "move it up, or begin it with ##")
}

/// True if a script has lines that are read as options, or refused.
pub fn has_options(script: &str) -> bool {
    parse(script) != Ok(Vec::new()) || check(script).is_err()
}

/// The first line with options of another batch system, and a warning. After [`check`], they only
/// ask for resources, or the script has `#GO` lines for the same purpose.
pub fn foreign_line(script: &str) -> Option<(usize, String)> {
    let lines = (1..).zip(script.lines().map(str::trim));
    let mut leading = lines.take_while(|(_, text)| is_leading(text));
    let (at, system) = leading.find_map(|(at, text)| Some((at, System::of(text)?)))?;
    let warning = format!("{} options are ignored: use #GO lines", system.name);
    Some((at, warning))
}

/// True if a trimmed line may precede a directive.
fn is_leading(text: &str) -> bool {
    text.is_empty() || text.starts_with('#')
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

    /// Scripts, and the numbers of the lines for which they are refused.
    const CHECKED: [(&str, Option<usize>); 33] = [
        ("#!/bin/sh\n#GO--cpu 4\ntrue\n", Some(2)),
        ("# GO --cpu 4\n", Some(1)),
        ("#go -i x\n", Some(1)),
        ("#GO: --mem 2G\n", Some(1)),
        ("#GO -e A=“b”\n", Some(1)),
        ("#GO --cpu 2 # “fast”\n", None),
        ("set -e\n#GO --cpu 4\n#GO --mem 2G\n", Some(2)),
        ("# go home\n# GOAL - all\n##GO --cpu 4\n# go -- now\n", None),
        ("cat >job.sh <<EOF\n#GO --cpu 4\nEOF\n", None),
        ("#SBATCH --mem=2G -c4 -J a # --array\n#SBATCH -t 9\n", None),
        ("#SBATCH -N 1 --ntasks=1 -n1 --export=ALL\n", None),
        ("#SBATCH --mem=2G\n#SBATCH --array=1-3\n", Some(2)),
        ("#SBATCH -J a -a1-3\n", Some(1)),
        ("#SBATCH --nodes 2\n", Some(1)),
        ("#SBATCH -n 16\n", Some(1)),
        ("#SBATCH --export=ALL,A=1\n", Some(1)),
        ("#SBATCH --gres=gpu:1\n", Some(1)),
        ("##SBATCH -a 1-3\ntrue\n#SBATCH -a 1-3\n", None),
        ("#SBATCH -a 1-3\n#GO -a 1-3\n", None),
        ("#PBS -l walltime=1:00:00 -N a\n", None),
        ("#PBS -J 1-3\n", Some(1)),
        ("#PBS-t 1-3\n", Some(1)),
        ("#SBATCH--array=1-3\n", Some(1)),
        ("#PBS -joe\n", None),
        ("#PBS -lnodes=1:ppn=2+1:ppn=4\n", Some(1)),
        ("#$-t 1-3\n", Some(1)),
        ("#PBS -l nodes=1:ppn=8\n", None),
        ("#PBS -l nodes=4:ppn=8\n", Some(1)),
        ("#BSUB -R rusage[ngpus_physical=1]\n", Some(1)),
        ("#$ -pe smp 4\n#$ -cwd\n", None),
        ("#$ -t 1-3\n", Some(1)),
        ("#BSUB -J a\n", None),
        ("#BSUB -J \"a[1-3]\"\n", Some(1)),
    ];

    #[test]
    fn line_that_is_meant_and_not_read_is_refused() {
        for (script, expected) in CHECKED {
            let refused = check(script).err().map(|(line, _)| line);
            assert_eq!(refused, expected, "{script}");
        }
        let (_, error) = check("# GO --cpu 4\n").unwrap_err();
        assert!(error.hint.unwrap().starts_with("write #GO --cpu 4,"));
    }
}
