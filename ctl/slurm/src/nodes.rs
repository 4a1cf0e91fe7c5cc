//! The nodes of a job: which, how many, and what they offer.

use std::collections::BTreeSet;

use api_types::jobs::request::JobRequest;
use api_types::limits::GANG_NODES_MAX;
use api_types::nodes::{Amount, Node, NodeList};

use super::context::Context;
use super::hostlist;
use super::options::{Options, refused};
use super::resources::Resources;
use ctl::error::CliError;

/// Sets the nodes and the resources of a request. Returns notices for the user.
pub(super) async fn apply(
    context: &Context<'_>,
    options: &Options,
    request: &mut JobRequest,
) -> Result<Vec<String>, CliError> {
    request.only_nodes = names(options, &["nodelist", "nodefile"])?;
    request.excluded_nodes = names(options, &["exclude"])?;
    let listed = u32::try_from(request.only_nodes.len()).unwrap_or(u32::MAX);
    let resources = Resources::new(options, listed.max(1))?;
    resources.apply(request);
    let has_parts = if options.has("ntasks") {
        resources.tasks > resources.nodes
    } else {
        options.has("gpus")
    };
    let may_spread = has_parts && listed == 0 && request.array.is_none();
    let has_lists = listed > 0 || !request.excluded_nodes.is_empty();
    let mut notices = Vec::new();
    if may_spread || has_lists || request.scratch_bytes.is_some() {
        let nodes = context.get::<NodeList>("/nodes").await?.items;
        let known = BTreeSet::from_iter(nodes.iter().map(|node| &node.name));
        if let Some(name) = request.only_nodes.iter().find(|name| !known.contains(name)) {
            return Err(
                CliError::usage(format!("--nodelist: there is no node {name}"))
                    .hint("see sinfo -N"),
            );
        }
        let unknown = request
            .excluded_nodes
            .iter()
            .find(|name| !known.contains(name));
        notices.extend(unknown.map(|name| format!("warning: --exclude: there is no node {name}")));
        request.excluded_nodes.retain(|name| known.contains(name));
        let sizes = Vec::from_iter(
            nodes
                .iter()
                .filter(|node| is_eligible(node, request))
                .filter_map(|node| node.capacity),
        );
        if may_spread {
            spread(options, &sizes).unwrap_or(resources).apply(request);
        }
        if nodes
            .iter()
            .filter_map(|node| node.capacity)
            .all(|size| size.scratch_bytes.is_none())
            && request.scratch_bytes.take().is_some()
        {
            notices.push("no node offers scratch space, so none is reserved for $TMPDIR".into());
        }
    }
    check(options, request, listed).map(|()| notices)
}

/// Only decides how many nodes are requested. The scheduler selects them.
fn is_eligible(node: &Node, request: &JobRequest) -> bool {
    let has_feature = |text: &String| {
        let (keys, values) = text.split_once('=').unwrap_or((text, ""));
        let mut own = keys
            .trim_matches('!')
            .split('|')
            .filter_map(|key| node.labels.get(key));
        own.any(|own| values.is_empty() || values.split('|').any(|value| value == own))
            != keys.contains('!')
    };
    let has_model = |model: &String| {
        node.gpus
            .iter()
            .any(|gpu| gpu.model.contains(&model.to_lowercase()))
    };
    !request.excluded_nodes.contains(&node.name)
        && request.constraints.iter().all(has_feature)
        && request.gpu_model.iter().all(has_model)
}

/// The tasks on as few nodes as they fit.
fn spread(options: &Options, sizes: &[Amount]) -> Option<Resources> {
    (1..=GANG_NODES_MAX)
        .take(sizes.len())
        .filter_map(|nodes| Resources::new(options, nodes).ok())
        .find(|resources| {
            let mut each = JobRequest::default();
            resources.apply(&mut each);
            let fits = |size: &&Amount| {
                Some(size.cpu) >= each.cpu
                    && Some(size.memory_bytes) >= each.memory_bytes
                    && Some(size.gpus) >= each.gpus
            };
            sizes.iter().filter(fits).count() >= resources.nodes as usize
        })
}

fn check(options: &Options, request: &JobRequest, listed: u32) -> Result<(), CliError> {
    let Some(nodes) = request.nodes else {
        return Ok(());
    };
    if let Some(kind) = options
        .get("distribution")
        .filter(|kind| kind.starts_with("plane") || kind.starts_with("arbitrary"))
    {
        return Err(refused(
            &format!("--distribution={kind}"),
            "use block or cyclic",
        ));
    }
    if request.array.is_some() {
        return Err(refused(
            "--array on several nodes",
            "submit a job for each index",
        ));
    }
    if (1..nodes).contains(&listed) {
        return Err(refused(
            "a --nodelist with only some of the nodes",
            "list all, or use --exclude",
        ));
    }
    if options
        .get("constraint")
        .is_some_and(|text| text.contains('[') && text.contains('|'))
    {
        return Err(refused(
            "--constraint=[a|b] on several nodes",
            "name one feature, or allow a mix with a|b",
        ));
    }
    Ok(())
}

/// The names in the last of these options. As in Slurm, a value with a slash is a file.
fn names(options: &Options, of: &[&str]) -> Result<Vec<String>, CliError> {
    let Some((option, value)) = options.last_of(of) else {
        return Ok(Vec::new());
    };
    let list = if option == "nodefile" || value.contains('/') {
        ctl::config::read_text(value.as_ref(), ctl::limits::SCRIPT_BYTES_MAX)?
    } else {
        value.into()
    };
    let mut names = hostlist::expand(&list.replace(char::is_whitespace, ","))
        .map_err(|example| super::options::invalid(option, value, example))?;
    if names.is_empty() && option == "nodefile" {
        return Err(super::options::invalid(
            option,
            value,
            "a file with names of nodes",
        ));
    }
    names.sort();
    names.dedup();
    Ok(names)
}
