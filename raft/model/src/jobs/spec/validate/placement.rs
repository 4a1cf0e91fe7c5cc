//! Validation of what a [`JobSpec`] asks of its nodes.

use alloc::format;

use super::excerpt;
use crate::jobs::spec::{FieldError, JobSpec, field_error};
use crate::limits::{LISTED_NODES_MAX, NAMED_RESOURCES_MAX};
use crate::name::is_valid_name;

impl JobSpec {
    pub(super) fn node_list_error(&self) -> Option<FieldError> {
        let placement = self.placement.as_ref()?;
        if !placement.only_nodes.is_empty()
            && placement.only_nodes.is_subset(&placement.excluded_nodes)
        {
            return Some(field_error(
                "only_nodes",
                "all of these nodes are also excluded".into(),
                "change one of the two lists",
            ));
        }
        let lists = [
            ("only_nodes", &placement.only_nodes),
            ("excluded_nodes", &placement.excluded_nodes),
        ];
        lists.into_iter().find_map(|(field, names)| {
            let message = if names.len() > LISTED_NODES_MAX {
                format!("{} names, at most {LISTED_NODES_MAX}", names.len())
            } else {
                let name = names.iter().find(|name| !is_valid_name(name))?;
                format!("`{}` is not the name of a node", excerpt(name))
            };
            Some(field_error(field, message, "`goctl nodes` shows the names"))
        })
    }

    pub(super) fn node_resource_error(&self) -> Option<FieldError> {
        let placement = self.placement.as_ref()?;
        if placement.gpu_memory.0 > 0 && self.gpu_count() == 0 {
            return Some(field_error(
                "gpu_memory_bytes",
                "requires a GPU".into(),
                "request GPUs too",
            ));
        }
        let are_valid = placement.resources.len() <= NAMED_RESOURCES_MAX
            && placement
                .resources
                .iter()
                .all(|(name, count)| *count > 0 && is_valid_name(name));
        (!are_valid).then(|| {
            let message = format!("at most {NAMED_RESOURCES_MAX} as NAME:COUNT, each from 1");
            field_error(
                "resources",
                message,
                "`goctl nodes` shows them as labels resource.NAME",
            )
        })
    }
}
