//! The file of a study: its name, and the `jobs` of a batch.

use api_types::studies::StudyStep;
use serde::Deserialize;
use serde_json::Value;

use super::keys;
use super::node::Node;
use crate::job::Client;
use crate::job::options::LineParser;

const EXPECTED: &str = "expected the keys `study` and `jobs`";

/// A study as its file has it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StudyFile {
    /// Its name.
    pub study: String,
    /// Its steps.
    pub steps: Vec<StudyStep>,
}

pub(super) fn read(tree: &Node, client: &dyn Client) -> Result<StudyFile, String> {
    let Node::Map(entries) = tree else {
        return Err(EXPECTED.into());
    };
    let (mut study, mut jobs) = (None, None);
    for (key, node) in entries {
        match (key.as_str(), node) {
            ("study", Node::Scalar(..)) if study.is_none() => study = texts(node),
            ("jobs", Node::List(items)) if jobs.is_none() => jobs = Some(items),
            ("study", _) => return Err("`study` must be one name".into()),
            ("jobs", _) => return Err("`jobs` must be one list".into()),
            _ => return Err(format!("unknown field `{key:.60}`: {EXPECTED}")),
        }
    }
    let study =
        study.ok_or("it needs a line such as `study: cohort`, with the name of the study")?;
    let parser = &mut LineParser::default();
    let mut steps = Vec::new();
    for (index, job) in jobs.ok_or(EXPECTED)?.iter().enumerate() {
        let step = read_step(job, parser, client);
        steps.push(step.map_err(|message| format!("jobs[{index}]: {message}"))?);
    }
    let study = study.concat();
    Ok(StudyFile { study, steps })
}

fn read_step(
    job: &Node,
    parser: &mut LineParser,
    client: &dyn Client,
) -> Result<StudyStep, String> {
    let mut job = job.clone();
    let mut step = StudyStep::default();
    if let Node::Map(entries) = &mut job {
        let is_own = |(key, _): &mut (String, Node)| {
            matches!(
                key.as_str(),
                "watch" | "always" | "indexed" | "named_by" | "named-by"
            )
        };
        for (key, value) in entries.extract_if(.., is_own) {
            let list = || texts(&value).ok_or_else(|| format!("{key}: use a list, or []"));
            match (key.as_str(), keys::flag(&value)) {
                ("always", Some(Node::Scalar(Value::Bool(is_set), _))) => step.always = is_set,
                ("indexed", Some(Node::Scalar(Value::Bool(is_set), _))) => step.indexed = is_set,
                ("always" | "indexed", _) => return Err(format!("{key}: use true or false")),
                ("watch", _) => step.watch.get_or_insert_default().extend(list()?),
                _ => step.named_by.extend(list()?),
            }
        }
    }
    step.request = keys::request(&job, parser, client).map_err(|invalid| invalid.message)?;
    Ok(step)
}

/// One text, or a list of them.
fn texts(node: &Node) -> Option<Vec<String>> {
    let text = |node: &Node| match node {
        Node::Scalar(Value::Null, _) | Node::List(_) | Node::Map(_) => None,
        Node::Scalar(..) => String::deserialize(node).ok(),
    };
    match node {
        Node::List(items) => items.iter().map(text).collect(),
        other => text(other).map(|text| vec![text]),
    }
}
