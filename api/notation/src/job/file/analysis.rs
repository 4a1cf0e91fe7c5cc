//! The file of an analysis: a `form`, and the `jobs` of a batch.

use api_types::analyses::{AnalysisRequest, Field, Form, Step};
use serde_json::Value;

use super::keys;
use super::node::Node;
use crate::job::Client;
use crate::job::options::LineParser;

const EXPECTED: &str = "expected the keys `form` and `jobs`";

pub(super) fn read(tree: &Node, client: &dyn Client) -> Result<AnalysisRequest, String> {
    let Node::Map(entries) = tree else {
        return Err(EXPECTED.into());
    };
    let mut form = None;
    let mut jobs = None;
    for (key, node) in entries {
        match (key.as_str(), node) {
            ("form", Node::Map(entries)) if form.is_none() => form = Some(read_form(entries)?),
            ("jobs", Node::List(items)) if jobs.is_none() => jobs = Some(items),
            ("form", _) => return Err("`form` must be one map, with a `title`".into()),
            ("jobs", _) => return Err("`jobs` must be one list".into()),
            _ => return Err(format!("unknown field `{key:.60}`: {EXPECTED}")),
        }
    }
    let (form, jobs) = form.zip(jobs).ok_or(EXPECTED)?;
    let parser = &mut LineParser::default();
    let mut steps = Vec::new();
    for (index, job) in jobs.iter().enumerate() {
        let step = read_step(job, parser, client);
        steps.push(step.map_err(|message| format!("jobs[{index}]: {message}"))?);
    }
    Ok(AnalysisRequest {
        form,
        steps,
        projects: Vec::new(),
    })
}

fn read_step(job: &Node, parser: &mut LineParser, client: &dyn Client) -> Result<Step, String> {
    let mut job = job.clone();
    let mut each_sample = false;
    if let Node::Map(entries) = &mut job {
        let is_own = |(key, _): &mut (String, Node)| key.replace('-', "_") == "each_sample";
        for (key, value) in entries.extract_if(.., is_own) {
            let Some(Node::Scalar(Value::Bool(is_set), _)) = keys::flag(&value) else {
                return Err(format!("{key}: use true or false"));
            };
            each_sample = is_set;
        }
    }
    let request = keys::request(&job, parser, client).map_err(|invalid| invalid.message)?;
    Ok(Step {
        each_sample,
        request,
    })
}

fn read_form(entries: &[(String, Node)]) -> Result<Form, String> {
    let is_list = |key: &str| matches!(key, "fields" | "samples");
    let plain = entries.iter().filter(|(key, _)| !is_list(key)).cloned();
    let form = serde_path_to_error::deserialize(&Node::Map(plain.collect()));
    let mut form: Form = form.map_err(|error| format!("form: {error}"))?;
    for (key, node) in entries.iter().filter(|(key, _)| is_list(key)) {
        let Node::Map(named) = node else {
            return Err(format!("form.{key}: use `NAME: {{type: text}}` for each"));
        };
        for (name, node) in named {
            let field = read_field(name, node);
            let field = field.map_err(|error| format!("form.{key}.{name:.60}: {error}"))?;
            if key == "fields" {
                form.fields.push(field);
            } else {
                form.samples.push(field);
            }
        }
    }
    Ok(form)
}

/// `NAME: number` is short for `NAME: {type: number}`.
fn read_field(name: &str, node: &Node) -> Result<Field, String> {
    let mut entries = match node {
        Node::Map(entries) => entries.clone(),
        Node::Scalar(..) | Node::List(_) => vec![("type".into(), node.clone())],
    };
    for (key, value) in &mut entries {
        if matches!(key.as_str(), "default" | "choices") {
            *value = as_text(value);
        } else if matches!(key.as_str(), "min" | "max")
            && let Node::Scalar(Value::String(text), _) = &*value
            && let Ok(number) = text.parse::<serde_json::Number>()
        {
            *value = Node::Scalar(number.into(), None);
        }
    }
    entries.push(("name".into(), Node::Scalar(name.into(), None)));
    serde_path_to_error::deserialize(&Node::Map(entries)).map_err(|error| error.to_string())
}

/// Numbers and flags are text in a variable.
fn as_text(node: &Node) -> Node {
    match node {
        Node::Scalar(value @ (Value::Number(_) | Value::Bool(_)), None) => {
            Node::Scalar(value.to_string().into(), None)
        }
        Node::List(items) => Node::List(items.iter().map(as_text).collect()),
        Node::Scalar(..) | Node::Map(_) => node.clone(),
    }
}
