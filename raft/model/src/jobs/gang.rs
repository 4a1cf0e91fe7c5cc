//! The host list of a gang, with which its tasks find each other.

use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::name::is_valid_name;
use crate::unit::MilliCpus;

/// The node of one task of a gang.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GangNode {
    /// The name of the node.
    pub name: String,
    /// The host name or IP address at which other nodes reach it.
    pub address: String,
    /// The CPUs of the task. Exclusive tasks on different nodes can differ in them.
    pub cpu: MilliCpus,
}

impl GangNode {
    /// The name of the node stands in for an address that is missing or not valid.
    pub(crate) fn new(name: &str, address: &str, cpu: MilliCpus) -> GangNode {
        let address = Some(address).filter(|address| is_valid_address(address));
        GangNode {
            name: name.into(),
            address: address.unwrap_or(name).into(),
            cpu,
        }
    }
}

/// Returns why `hosts` is not the host list for task `index` of a gang of `nodes`, or of a job that
/// is no gang. The text never quotes the list.
pub(crate) fn invalid_reason(hosts: &[GangNode], nodes: Option<u32>, index: u32) -> Option<String> {
    let (expected, count) = (nodes.unwrap_or(0), hosts.len());
    if count != expected as usize {
        return Some(format!("requires {expected} hosts, got {count}"));
    }
    if nodes.is_some_and(|nodes| index >= nodes) {
        return Some(format!("task {index} is not one of {expected} ranks"));
    }
    let is_valid = |host: &GangNode| is_valid_name(&host.name) && is_valid_address(&host.address);
    let rank = hosts.iter().position(|host| !is_valid(host))?;
    Some(format!("the name or address of host {rank} is not valid"))
}

/// Jobs pass addresses to shells and other programs, so none may look like an option or two words.
fn is_valid_address(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:".contains(&byte);
    (1..=limits::ADDR_BYTES_MAX).contains(&text.len())
        && !text.starts_with('-')
        && text.bytes().all(is_allowed)
}
