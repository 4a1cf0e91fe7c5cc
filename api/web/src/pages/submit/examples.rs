//! Jobs to start from. They run in any image with a shell.

use api_types::jobs::request::JobRequest;
use maud::{Markup, html};

use crate::error::{Error, Result};

const TIME_LIMIT_SECONDS: u64 = 600;

struct Example {
    name: &'static str,
    label: &'static str,
    script: &'static str,
    entries: &'static [&'static str],
}

static EXAMPLES: [Example; 3] = [
    Example {
        name: "hello",
        label: "a first job",
        script: "echo \"Hello from the cluster\" | tee hello.txt\n",
        entries: &[],
    },
    Example {
        name: "samples",
        label: "one task for each sample",
        script: "echo \"Analysing $GO_ENTRY\" | tee result.txt\n",
        entries: &["liver", "lung", "kidney"],
    },
    Example {
        name: "progress",
        label: "a job that reports its progress",
        script: "for step in $(seq 60); do\n  echo \"$step/60 steps\" | tee -a \"$GO_PROGRESS\"\n  \
            sleep 1\ndone\n",
        entries: &[],
    },
];

pub(super) fn request(name: &str) -> Result<JobRequest> {
    let example = EXAMPLES.iter().find(|example| example.name == name);
    let example = example.ok_or_else(|| Error::not_found("there is no such example"))?;
    Ok(JobRequest {
        name: Some(name.into()),
        script: Some(example.script.into()),
        entries: example.entries.iter().map(ToString::to_string).collect(),
        time_limit_seconds: Some(TIME_LIMIT_SECONDS),
        ..JobRequest::default()
    })
}

pub(super) fn links() -> Markup {
    html! {
        p .muted {
            "Examples: "
            @for (index, example) in EXAMPLES.iter().enumerate() {
                @if index > 0 { ", " }
                a href={ "/submit?example=" (example.name) } { (example.label) }
            }
        }
    }
}
