//! Volumes: directories on the nodes that jobs can mount by name.

pub(crate) mod picked;
pub(crate) mod volume_files;

use api_types::files::volume::{RescanQuery, Volume, VolumeList, VolumeRequest};
use axum::http::StatusCode;
use model::State;
use model::cluster::policy;
use model::command::Command;
use model::files::volume_view::{Sharing, Unmounted, VolumeNodes};
use model::projects::AccessList;
use model::users::Role;

use crate::convert::{access_list, access_list_from_api};
use crate::front_end::extract::{Json, PathName, Query};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Entries of each list of nodes in a volume.
const NAMED_NODES_MAX: usize = 100;

/// List the volumes that the caller may mount. Administrators see all volumes.
#[utoipa::path(
    get, path = "/volumes", tag = "volumes", responses((status = 200, body = VolumeList)),
)]
pub(crate) async fn list_volumes(caller: Caller) -> Result<Json<VolumeList>, Error> {
    Ok(Json(caller.list_volumes()?))
}

/// Show a volume.
#[utoipa::path(
    get, path = "/volumes/{name}", tag = "volumes",
    params(("name" = String, Path, description = "Volume name")),
    responses((status = 200, body = Volume)),
)]
pub(crate) async fn show_volume(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<Volume>, Error> {
    let state = caller.read()?;
    let admin = caller.has_role(Role::Admin);
    let visible = |volume: &&policy::Volume| admin || caller.is_listed(&state, &volume.access);
    let volume = state.volume(&name).filter(visible);
    let volume = volume.ok_or_else(|| Error::unknown("volume", &name))?;
    Ok(Json(volume_to_api(&caller, &state, volume, admin)))
}

/// Create or update a volume. For administrators.
#[utoipa::path(
    put, path = "/volumes/{name}", tag = "volumes",
    params(("name" = String, Path, description = "Volume name")),
    request_body = VolumeRequest,
    responses((status = 200, body = Volume), (status = 201, body = Volume)),
)]
pub(crate) async fn put_volume(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<VolumeRequest>,
) -> Result<Stored<Volume>, Error> {
    let old = caller
        .service
        .state()
        .volume(&name)
        .map(|old| old.nodes.clone());
    let (is_new, old) = (old.is_none(), old.unwrap_or_default());
    let volume = policy::Volume {
        name,
        host_path: request.host_path,
        mount_path: request.mount_path,
        writable: request.writable,
        nodes: VolumeNodes {
            home: request.node.or(old.home).filter(|name| !name.is_empty()),
            is_assumed_shared: request.assume_shared.unwrap_or(old.is_assumed_shared),
            creates_dirs: request.create_dirs.unwrap_or(old.creates_dirs),
            trusts_times: request.trust_times.unwrap_or(old.trusts_times),
            ..VolumeNodes::default()
        },
        access: match request.access {
            Some(who) => access_list_from_api(who),
            None => AccessList::everyone(),
        },
    };
    if caller.has_role(Role::Admin) {
        check_nesting(&caller.service.state(), &volume)?;
    }
    let state = caller
        .apply_and_read(Command::PutVolume(volume.clone()))
        .await?;
    let stored = state.volume(&volume.name).unwrap_or(&volume);
    let object = volume_to_api(&caller, &state, stored, true);
    Ok(Stored { object, is_new })
}

/// Refuses an access list that would have no effect, since another volume leads around it.
fn check_nesting(state: &State, new: &policy::Volume) -> Result<(), Error> {
    let others = state.volumes().filter(|other| other.name != new.name);
    let mut pairs = others.flat_map(|other| [(new, other), (other, new)]);
    let Some((outer, inner)) = pairs.find(|(outer, inner)| outer.opens(inner)) else {
        return Ok(());
    };
    let detail = format!(
        "the volume {} would open the files of {} to users who have no access to them",
        outer.name, inner.name
    );
    let hint = "give the outer volume a path beside the inner one, or fewer users";
    Err(Error::invalid("host_path", detail, hint))
}

/// Forget what the nodes have found of a volume, so that they look again. For administrators.
///
/// They still refuse the files under a file system that is no longer mounted, unless `unmounted`
/// names it.
#[utoipa::path(
    post, path = "/volumes/{name}/rescan", tag = "volumes",
    params(("name" = String, Path, description = "Volume name"), RescanQuery),
    responses((status = 204)),
)]
pub(crate) async fn rescan_volume(
    caller: Caller,
    PathName(name): PathName,
    Query(RescanQuery { unmounted, node }): Query<RescanQuery>,
) -> Result<StatusCode, Error> {
    let unmounted = unmounted.map(|path| Box::new(Unmounted { path, node }));
    caller.apply(Command::RescanVolume(name, unmounted)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete a volume that no active job uses. For administrators.
#[utoipa::path(
    delete, path = "/volumes/{name}", tag = "volumes",
    params(("name" = String, Path, description = "Volume name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_volume(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.apply(Command::RemoveVolume(name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl Caller {
    /// Lists the volumes that the caller may mount. Administrators see all volumes.
    pub(crate) fn list_volumes(&self) -> Result<VolumeList, Error> {
        let state = self.read()?;
        let admin = self.has_role(Role::Admin);
        let visible = |volume: &&policy::Volume| admin || self.is_listed(&state, &volume.access);
        let volumes = state
            .volumes()
            .filter(visible)
            .map(|volume| volume_to_api(self, &state, volume, admin));
        Ok(VolumeList {
            items: volumes.collect(),
        })
    }
}

/// Converts a volume. Only administrators may see its host path and access list.
fn volume_to_api(
    caller: &Caller,
    state: &State,
    volume: &policy::Volume,
    is_admin: bool,
) -> Volume {
    let (found, missing): (Vec<_>, Vec<_>) = state
        .volume_views(&volume.name)
        .partition(|(_, view)| view.missing.is_none());
    let reasons = missing.iter().filter_map(|(node, view)| {
        Some(format!(
            "{}: {}",
            node.name,
            view.missing.as_ref().filter(|_| is_admin)?
        ))
    });
    let silent = state.nodes_without_view(&volume.name).filter(|_| is_admin);
    let reasons = reasons.chain(silent.map(|node| format!("{}: has not looked yet", node.name)));
    let sharing = volume.nodes.sharing;
    let backend = caller.service.backend();
    let disks = found
        .iter()
        .take(NAMED_NODES_MAX)
        .filter_map(|(node, _)| backend.disk_space(node.id, Some(&volume.name)));
    Volume {
        disk: disks.min_by_key(|disk| disk.available_bytes),
        node: volume.nodes.home.clone(),
        assume_shared: volume.nodes.is_assumed_shared,
        create_dirs: volume.nodes.creates_dirs,
        trust_times: volume.nodes.trusts_times,
        shared: (sharing != Sharing::Unknown && !found.is_empty())
            .then_some(sharing == Sharing::Same),
        node_count: (found.len() + missing.len() > 0).then_some(found.len() as u64),
        nodes: found
            .iter()
            .take(NAMED_NODES_MAX)
            .map(|(node, _)| node.name.clone())
            .collect(),
        missing: reasons.take(NAMED_NODES_MAX).collect(),
        name: volume.name.clone(),
        host_path: is_admin.then(|| volume.host_path.clone()),
        access: is_admin.then(|| access_list(&volume.access)),
        mount_path: volume.mount_path.clone(),
        writable: volume.writable,
    }
}
