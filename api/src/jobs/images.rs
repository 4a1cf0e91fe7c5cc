//! Lists the images that nodes have, by requesting them from a bounded number of nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::nodes::image::{NodeImage, NodeImageList};
use futures_util::{StreamExt, stream};
use model::NodeId;
use model::jobs::image::{familiar, normalize};
use model::nodes::{NodeStatus, RuntimeKind};
use tokio::time::timeout;

use crate::files::images::stored_images::visible_to;
use crate::front_end::extract::Json;
use crate::jobs::submit::default_image;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Nodes that one request asks, in total and at once.
const NODES_MAX: usize = 128;
const CONCURRENT_NODES_MAX: usize = 64;
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Images in one response.
const IMAGES_MAX: usize = 10_000;

/// List the tagged images that nodes have, the caller's stored ones, and the default image.
///
/// Omits images that were pulled with credentials, and those that the policy denies. Asks at most
/// 128 nodes for 2,000 images each, and returns at most 10,000.
#[utoipa::path(
    get, path = "/images", tag = "nodes", responses((status = 200, body = NodeImageList)),
)]
pub(crate) async fn list_images(caller: Caller) -> Result<Json<NodeImageList>, Error> {
    let state = caller.read()?;
    let permit = caller.permit(&caller.service.admission.overviews)?;
    let _active = permit.active().await;
    let mut list = NodeImageList::default();
    let mut asked = Vec::new();
    for node in state.nodes() {
        if node.info.capacity.is_some() && node.info.runtime == RuntimeKind::Docker {
            list.nodes += 1;
            if node.status == NodeStatus::Ready && asked.len() < NODES_MAX {
                asked.push(images_of(&caller, node.id));
            }
        }
    }

    let mut images: BTreeMap<String, NodeImage> = BTreeMap::new();
    if let Some(name) = default_image(&state) {
        images.entry(normalize(&name)).or_default().default = true;
    }
    for own in visible_to(&state, caller.name())
        .into_iter()
        .filter(|own| own.state == "ready")
    {
        let image = images.entry(normalize(&own.name)).or_default();
        (image.stored, image.size_bytes) = (true, Some(own.size_bytes));
    }
    let mut responses = stream::iter(asked).buffer_unordered(CONCURRENT_NODES_MAX);
    while let Some(response) = responses.next().await {
        list.responding_nodes += u32::from(response.is_some());
        for (name, size) in response.unwrap_or_default() {
            if images.len() < IMAGES_MAX || images.contains_key(&name) {
                let image = images.entry(name).or_default();
                image.nodes += 1;
                image.size_bytes = image.size_bytes.max(Some(size));
            }
        }
    }
    for (name, image) in images {
        if state.policy().jobs.allows_image(&name).is_ok() {
            list.items.push(NodeImage {
                name: familiar(&name),
                ..image
            });
        }
    }
    list.items.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Json(list))
}

async fn images_of(caller: &Caller, node: NodeId) -> Option<Vec<(String, u64)>> {
    let _permit = caller.node_permit(node).ok()?;
    timeout(NODE_TIMEOUT, caller.service.backend().images(node))
        .await
        .ok()?
}
