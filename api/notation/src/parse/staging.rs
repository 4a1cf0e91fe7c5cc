//! Parsers for `--input` and `--output`. The server checks the parts.

use api_types::files::staging::{Input, Output};

/// Parameters that end signed links and download links, and whose values have no colon.
const PARAMETERS_WITHOUT_COLON: [&str; 8] = [
    "secret",
    "sig",
    "signature",
    "x-amz-signature",
    "x-goog-signature",
    "download",
    "dl",
    "raw",
];

/// Parses `SOURCE[:PATH]`. The path follows the last colon after the host and its port.
pub fn input(text: &str) -> Result<Input, String> {
    let text = &*super::with_slashes(text);
    let host = text.find("://").map_or(0, |scheme| scheme + "://".len());
    let after_host = text[host..].find('/').map(|slash| host + slash);
    let colon = text
        .rfind(':')
        .filter(|colon| after_host.is_some_and(|start| *colon > start));
    let (source, path) = colon.map_or((text, ""), |colon| (&text[..colon], &text[colon + 1..]));
    if after_host.is_none() || source.starts_with(['/', '.', '~']) {
        return Err(format!(
            "`{text}` is not an input: use https://HOST/PATH, s3+https://HOST/BUCKET/KEY or \
             VOLUME/PATH; send files of this computer with --upload"
        ));
    }
    if let Some((volume, "")) = source.split_once('/') {
        return Err(format!(
            "a whole volume cannot be an input: use {volume}/PATH, or mount it with --volume \
             {volume}"
        ));
    }
    if source.starts_with("http") && host > 0 && continues_url(source, path) {
        return Err(format!(
            "`:{path}` may be part of the URL or the name of the file: append `:` or `:FILE` to \
             fetch the whole URL, or write `:./{path}`"
        ));
    }
    Ok(Input {
        source: source.into(),
        path: path.trim_start_matches("./").into(),
        ..Input::default()
    })
}

/// True if what follows the last colon of a URL does not look like the name of a file, as in
/// `?region=chr1:100-200`, `?id=GO:0008150` or `/log-12:30.txt`.
fn continues_url(source: &str, path: &str) -> bool {
    if path.is_empty() || path.starts_with("./") {
        return false;
    }
    if !source.contains(['?', '#']) {
        let is_range = |separator| {
            let bounds = path.split_once(separator);
            bounds.is_some_and(|(from, to)| from.parse::<u64>().and(to.parse::<u64>()).is_ok())
        };
        let is_between_digits =
            source.ends_with(char::is_numeric) && path.starts_with(char::is_numeric);
        return path.contains('?') || is_between_digits || is_range("-") || is_range("..");
    }
    let parameter = source.rsplit(['?', '&']).next().unwrap_or_default();
    let (key, _) = parameter.split_once('=').unwrap_or_default();
    if PARAMETERS_WITHOUT_COLON.contains(&&*key.to_lowercase()) && !path.contains(['&', '=']) {
        return false;
    }
    let extension = path.rsplit_once('.').map_or("", |(_, extension)| extension);
    let is_name = extension.starts_with(char::is_alphabetic) || path.starts_with('{');
    !is_name || path.starts_with('/') || path.contains(['?', '&', '=', '+', '%', ')'])
}

/// Parses `PATH:VOLUME/PATH` or `PATH:URL`.
pub fn output(text: &str) -> Result<Output, String> {
    let text = &*super::with_slashes(text);
    let (path, destination) = text.split_once(':').ok_or_else(|| {
        format!(
            "`{text}` is not PATH:VOLUME/PATH; standard output is always saved: use goctl logs JOB"
        )
    })?;
    Ok(Output {
        path: path.trim_start_matches("./").trim_end_matches('/').into(),
        destination: destination.into(),
        ..Output::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_of_an_input_follows_the_last_colon_after_the_host() {
        for (text, source, path) in [
            ("https://h:8443/a.gz", "https://h:8443/a.gz", ""),
            ("http://[::1]:80/a:in/b", "http://[::1]:80/a", "in/b"),
            ("https://h/12:30.csv:", "https://h/12:30.csv", ""),
            (
                "s3+http://h:9000/b/k?secret=s:./x",
                "s3+http://h:9000/b/k?secret=s",
                "x",
            ),
            ("http://h/s?r=chr1:1-2:", "http://h/s?r=chr1:1-2", ""),
            (
                "http://h/s?r=chr1:1-2:1.fa",
                "http://h/s?r=chr1:1-2",
                "1.fa",
            ),
            (
                "http://h/s?v=1&sig=x:README",
                "http://h/s?v=1&sig=x",
                "README",
            ),
            ("http://h/s?id=1:./7", "http://h/s?id=1", "7"),
            ("genomes/{task}.fa:ref.fa", "genomes/{task}.fa", "ref.fa"),
        ] {
            let parsed = input(text).unwrap();
            assert_eq!((&*parsed.source, &*parsed.path), (source, path));
        }
        for text in [
            "",
            "reads.fq",
            "genomes/",
            "genomes/:in",
            "./reads.fq",
            "/home/ada/reads.fq",
            "https://h:1",
            "http://h/seq.fa?region=chr1:100-200",
            "http://h/search?query=gene:BRCA1",
            "http://h/search?query=reviewed:true&format=tsv",
            "http://h/get?url=ftp://other/a.fa",
            "http://h/region/X:100..200",
        ] {
            assert!(input(text).is_err(), "{text}");
        }
    }
}
