//! Parsers for `--input` and `--output`. The server checks the parts.

use api_types::staging::{Input, Output};

/// Parses `SOURCE[:PATH]`. The path follows the last colon after the host and its port.
pub fn input(text: &str) -> Result<Input, String> {
    let host = text.find("://").map_or(0, |scheme| scheme + "://".len());
    let after_host = text[host..].find('/').map(|slash| host + slash);
    let colon = text
        .rfind(':')
        .filter(|colon| after_host.is_some_and(|start| *colon > start));
    let (source, path) = colon.map_or((text, ""), |colon| (&text[..colon], &text[colon + 1..]));
    if after_host.is_none() || source.starts_with(['/', '.', '~']) {
        return Err(format!(
            "`{text}` is not an input: use https://HOST/PATH, s3+https://HOST/BUCKET/KEY or \
             VOLUME/PATH; the files of this computer are not available"
        ));
    }
    if let Some((volume, "")) = source.split_once('/') {
        return Err(format!(
            "a whole volume cannot be an input: use {volume}/PATH, or mount it with --volume \
             {volume}"
        ));
    }
    Ok(Input {
        source: source.into(),
        path: path.trim_start_matches("./").into(),
        ..Input::default()
    })
}

/// Parses `PATH:VOLUME/PATH` or `PATH:URL`.
pub fn output(text: &str) -> Result<Output, String> {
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
        ] {
            assert!(input(text).is_err(), "{text}");
        }
    }
}
