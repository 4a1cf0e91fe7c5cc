//! Compares the release of a head with that of goctl.

use api_types::header;
use reqwest::Response;

use super::Client;
use crate::error::{CliError, ErrorKind};

const OWN: &str = env!("CARGO_PKG_VERSION");
const REMEDY: &str = "see `goctl admin upgrade status`, or use the goctl that the web UI offers";

impl Client {
    /// True if the head that has responded last runs an earlier release than goctl.
    pub fn has_older_head(&self) -> bool {
        self.has_older_head.get()
    }

    pub(super) fn note_release(&self, response: &Response) {
        let release = response.headers().get(header::RELEASE);
        let release = release.and_then(|value| value.to_str().ok());
        let is_older = release.is_none_or(|release| series(release) < series(OWN));
        self.has_older_head.set(is_older);
    }

    /// An older head refuses what it does not know like any other mistake.
    pub(super) fn name_older_head(&self, error: CliError) -> CliError {
        let may_be_unknown = matches!(error.kind, ErrorKind::Usage | ErrorKind::NotFound);
        if !self.has_older_head() || !may_be_unknown {
            return error;
        }
        let note = format!("this head is older than goctl {OWN}, and may not know that: {REMEDY}");
        let hint = Vec::from_iter(error.hint.iter().cloned().chain([note])).join("; ");
        error.hint(hint)
    }
}

/// The first two numbers of a release. The third adds no feature.
fn series(release: &str) -> Vec<u32> {
    let numbers = release.split('.').take(2);
    numbers.filter_map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_compare_by_their_first_two_numbers() {
        assert!(series("0.9.3") < series("0.10.0"));
        assert_eq!(series("0.5.1"), series("0.5.0"));
    }
}
