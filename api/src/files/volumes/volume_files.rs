//! The files of volumes, without a job. A node accesses them as the user, and as a job could.

use api_types::files::FilePage;
use api_types::files::record::{FileRecord, VolumeFilesQuery};
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::join_all;
use model::files::fingerprint::{AskedPath, Fingerprints};
use model::files::record::{Position, RecordQuery};
use model::files::volume_view::VolumeLack;
use model::nodes::{Node, NodeStatus};
use model::projects::DEFAULT;
use model::users::{FileRoot, Role, Scope};
use model::{JobId, State};
use results::node::Received;
use tokio::time::{Duration, Instant, sleep, timeout};

use crate::BackendError;
use crate::backend::files::{FileError, FileRef};
use crate::files::changes::{limit_rate, record_response};
use crate::files::download::OpenFile;
use crate::files::stream::from_node;
use crate::files::tasks::checksums::Checksums;
use crate::files::tasks::records::{Output, failure};
use crate::files::{Access, FileNode, FileTarget, entry_to_api, node_error};
use crate::front_end::extract::{Json, PathName, Query};
use crate::limits::PAGE_MAX;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Nodes that are asked whether they have the directory of a volume.
const PROBED_NODES_MAX: usize = 16;
/// How long a request waits for the nodes to examine a new volume, and how often it checks.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
const COMPARISON_INTERVAL: Duration = Duration::from_millis(100);
/// How many of the nodes that have lacked the directory so far a request asks, and how long it
/// waits for them. The others report a new copy at their next look.
const NEW_COPY_NODES_MAX: usize = 256;
const NEW_COPY_TIMEOUT: Duration = Duration::from_secs(2);

/// List a directory of a volume.
#[utoipa::path(
    get, path = "/volumes/{name}/files", tag = "files",
    params(("name" = String, Path, description = "Volume name"), VolumeFilesQuery),
    responses((status = 200, body = FilePage)),
)]
pub(crate) async fn list_volume_files(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<VolumeFilesQuery>,
) -> Result<Json<FilePage>, Error> {
    let target = find(&caller, &name, &query, Access::Read).await?;
    let list = caller
        .service
        .backend()
        .files()
        .list(target.file, query.cursor, PAGE_MAX)
        .await;
    let list = list.map_err(|error| node_error(error, &target.node))?;
    Ok(Json(FilePage {
        attempt: String::new(),
        missing: Vec::new(),
        node: target.node.name,
        next_cursor: list
            .entries
            .last()
            .filter(|_| list.more)
            .map(|last| last.name.clone()),
        items: list.entries.into_iter().map(entry_to_api).collect(),
    }))
}

/// Download a file or directory of a volume.
///
/// The response has the records of `GET /jobs/{id}/tasks/files`, without tasks.
#[utoipa::path(
    get, path = "/volumes/{name}/files/content", tag = "files",
    params(("name" = String, Path, description = "Volume name"), VolumeFilesQuery),
    responses((status = 200, body = FileRecord, content_type = "application/octet-stream")),
)]
pub(crate) async fn read_volume_files(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<VolumeFilesQuery>,
) -> Result<Response, Error> {
    let target = find(&caller, &name, &query, Access::Read).await?;
    let mut checksums = Checksums::new(query.checksums_after);
    let resume = query.from_path.map(|path| Position {
        path,
        offset: query.from_offset.unwrap_or(0),
    });
    let attempt = target.file.attempt;
    let records = caller
        .service
        .results
        .read_node(
            target.file,
            RecordQuery {
                resume,
                ..RecordQuery::default()
            },
        )
        .await;
    let mut records = records.map_err(|error| error.at(&target.node.name))?;
    Ok(Output::respond(
        &caller,
        None,
        target.permits,
        |mut output| async move {
            loop {
                match records.next(attempt).await {
                    Ok(Received::Item(item)) => checksums.write(&mut output, item).await,
                    Ok(Received::End) => break,
                    Ok(Received::Failure(error)) | Err(error) => {
                        break output.write(&failure(error), bytes::Bytes::new()).await;
                    }
                }
            }
            output.finish().await;
            Ok(())
        },
    ))
}

/// Unpack a tar archive into a directory of a volume.
///
/// Missing directories are created. Each file replaces an existing one once it is complete.
#[utoipa::path(
    put, path = "/volumes/{name}/files/content", tag = "files",
    params(("name" = String, Path, description = "Volume name"), VolumeFilesQuery),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses((status = 204, description = "All files were written")),
)]
pub(crate) async fn put_volume_files(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<VolumeFilesQuery>,
    body: Body,
) -> Response {
    let event = caller.start_event(query.path.as_deref().unwrap_or_default());
    let unpack = async {
        let target = find(&caller, &name, &query, Access::Write).await?;
        let unpacked = tokio::select! {
            unpacked = caller.service.backend().files().unpack(target.file, limit_rate(body)) => {
                unpacked
            }
            error = caller.access_revoked(None) => Err(error),
        };
        unpacked
            .map(|_| StatusCode::NO_CONTENT)
            .map_err(|error| node_error(error, &target.node))
    };
    record_response(event, unpack.await)
}

pub(in crate::files) async fn open(
    caller: &Caller,
    name: &str,
    query: &VolumeFilesQuery,
) -> Result<OpenFile, Error> {
    OpenFile::new(caller, find(caller, name, query, Access::Read).await?, None).await
}

/// The directory of a volume that the caller may read, on a node that has it.
pub(crate) struct Directory<'a> {
    caller: &'a Caller,
    target: FileTarget,
}

impl<'a> Directory<'a> {
    pub(crate) async fn find(
        caller: &'a Caller,
        name: &str,
        query: &VolumeFilesQuery,
    ) -> Result<Directory<'a>, Error> {
        let target = find(caller, name, query, Access::Read).await?;
        Ok(Directory { caller, target })
    }

    /// Describes each of these paths.
    pub(crate) async fn fingerprints(&self, paths: Vec<AskedPath>) -> Result<Fingerprints, Error> {
        let files = self.caller.service.backend().files();
        let found = files.fingerprints(self.target.file.clone(), paths).await;
        found.map_err(|error| node_error(error, &self.target.node))
    }
}

/// Checks access, and finds a node that has the directory of the volume.
pub(in crate::files) async fn find(
    caller: &Caller,
    name: &str,
    query: &VolumeFilesQuery,
    access: Access,
) -> Result<FileTarget, Error> {
    // A token that cannot run jobs must not reach the files of its user.
    caller.require(Scope::Jobs, Role::User)?;
    let permit = caller.stream_permit()?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let root = root(caller, &state, name, query.project.as_deref(), access)?;
    let (mut state, deadline) = (state, Instant::now() + COMPARISON_TIMEOUT);
    while is_being_compared(&state, name, query.node.as_deref()) && Instant::now() < deadline {
        sleep(COMPARISON_INTERVAL).await;
        state = caller.service.local_snapshot().data;
    }
    let top_of = |node: &Node| FileRef {
        requester: caller.name().clone(),
        attempt: JobId(0).task().attempt(0),
        node: node.id,
        owner: caller.name().clone(),
        path: String::new(),
        root: root.clone(),
        is_published: false,
    };
    let nodes = candidates(&state, name, query.node.as_deref())?;
    if query.node.is_none() && !nodes.is_empty() {
        refuse_new_copy(caller, &state, name, top_of).await?;
    }
    for node in nodes {
        let node_permit = caller.node_permit(node.id)?;
        let top = top_of(node);
        if !matches!(
            open_dir(caller, top.clone()).await,
            Err(BackendError::File(FileError::NoDirectory, _))
        ) {
            return Ok(FileTarget {
                is_finished: false,
                is_last: true,
                file: FileRef {
                    path: query.path.clone().unwrap_or_default(),
                    ..top
                },
                node: FileNode {
                    name: node.name.clone(),
                    is_removed: false,
                    is_published: false,
                    denied_hint: "your user lacks the permission: `goctl files ls` shows the mode",
                },
                permits: (permit, node_permit),
                disk_quotas: Vec::new(),
                is_for_guest: false,
            });
        }
    }
    let named = if query.node.is_some() {
        " of this name"
    } else {
        ""
    };
    let detail = format!("no ready node{named} was found that has the directory of volume {name}");
    Err(Error::new(
        Code::NotFound,
        detail,
        "name a node that has it, or ask an administrator: `goctl volumes -o wide` tells them why",
    ))
}

/// Fails if a node has got a second copy of the directory, which it has not yet reported.
async fn refuse_new_copy(
    caller: &Caller,
    state: &State,
    name: &str,
    top_of: impl Fn(&Node) -> FileRef,
) -> Result<(), Error> {
    let answers = join_all(
        nodes_without_copy(state, name)
            .map(|node| timeout(NEW_COPY_TIMEOUT, open_dir(caller, top_of(node)))),
    );
    for answer in answers.await {
        match answer {
            Ok(Err(BackendError::File(
                FileError::IsDirectory | FileError::InvalidPath | FileError::NotFile,
                _,
            ))) => {
                return Err(Error::conflict(
                    VolumeLack::NotCompared.describe(name),
                    "another node has just got the directory: try again in a few seconds",
                ));
            }
            Ok(Err(busy @ BackendError::File(FileError::Retry, _))) => return Err(busy.into()),
            _ => {}
        }
    }
    Ok(())
}

/// Opening a directory as a file fails at once, with an error that tells whether it exists.
async fn open_dir(caller: &Caller, dir: FileRef) -> Result<(), BackendError> {
    from_node(caller.service.backend().files().open(dir))
        .await
        .map(drop)
}

/// The nodes on which a copy that they have not yet reported would prevent transfers.
fn nodes_without_copy<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Node> {
    let needs_one_copy = state.volume(name).is_some_and(|volume| {
        volume.writable && volume.nodes.home.is_none() && !volume.nodes.is_assumed_shared
    });
    state
        .volume_views(name)
        .filter(move |(node, view)| {
            needs_one_copy && node.status == NodeStatus::Ready && view.directory.is_none()
        })
        .map(|(node, _)| node)
        .take(NEW_COPY_NODES_MAX)
}

fn ready_nodes(state: &State) -> impl Iterator<Item = &Node> {
    state
        .nodes()
        .filter(|node| node.status == NodeStatus::Ready && node.info.capacity.is_some())
}

fn is_being_compared(state: &State, name: &str, named: Option<&str>) -> bool {
    if let Some(named) = named {
        return state
            .nodes_without_view(name)
            .any(|node| node.name == named);
    }
    let is_open = state
        .nodes_without_view(name)
        .any(|node| node.status == NodeStatus::Ready)
        || state.volume(name).is_some_and(|it| it.nodes.needs_probe);
    is_open && !candidates(state, name, None).is_ok_and(|nodes| !nodes.is_empty())
}

/// The nodes whose files are those of the volume, or the one that the caller has named.
fn candidates<'a>(
    state: &'a State,
    name: &'a str,
    named: Option<&str>,
) -> Result<Vec<&'a Node>, Error> {
    let lack = |node: &Node| node.availability.lacks.get(name).copied();
    if let Some(named) = named {
        // A node that is not ready starts no jobs, but still serves files.
        let node = state.node_named(named).filter(|node| {
            matches!(node.status, NodeStatus::Ready | NodeStatus::NotReady)
                && node.info.capacity.is_some()
        });
        if node.and_then(lack) == Some(VolumeLack::OpensOther) {
            let cause = VolumeLack::OpensOther.describe(name);
            return Err(Error::conflict(cause, "ask an administrator"));
        }
        return Ok(Vec::from_iter(node));
    }
    let nodes = Vec::from_iter(state.nodes_with_volume(name).take(PROBED_NODES_MAX));
    match ready_nodes(state)
        .filter_map(lack)
        .filter(|lack| nodes.is_empty() && *lack != VolumeLack::Missing)
        .min()
    {
        Some(VolumeLack::OtherFiles) => {
            let home = state
                .volume(name)
                .and_then(|volume| volume.nodes.home.clone())
                .unwrap_or_default();
            Err(Error::conflict(
                format!("the files of volume {name} are on {home}, which cannot provide them now"),
                "`goctl nodes` and `goctl volumes` show its state",
            ))
        }
        Some(lack @ VolumeLack::OpensOther) => {
            Err(Error::conflict(lack.describe(name), "ask an administrator"))
        }
        Some(lack) => Err(Error::conflict(
            lack.describe(name),
            "ask an administrator, or choose the copy of one node with --node",
        )),
        None => Ok(nodes),
    }
}

fn root(
    caller: &Caller,
    state: &State,
    name: &str,
    project: Option<&str>,
    access: Access,
) -> Result<FileRoot, Error> {
    let unknown =
        || Error::unknown("volume", name).with_hint("`goctl volumes` lists those that you may use");
    let volume = state.volume(name).ok_or_else(unknown)?;
    let confined = caller.confined_job().and_then(|own| state.job(own));
    let project = project.or(confined.map(|job| job.spec.project.as_str()));
    let projects = state.projects().filter(|candidate| {
        project.is_none_or(|named| named == candidate.name)
            && candidate.can_submit(caller.name())
            && !candidate.closed
            && volume.access.allows(caller.name(), &candidate.name)
    });
    let project = projects
        .min_by_key(|candidate| {
            (
                Some(&candidate.name) != caller.user.default_project.as_ref(),
                candidate.name != DEFAULT,
            )
        })
        .ok_or_else(unknown)?;
    caller.check_volume(state, name, &project.name, access == Access::Write)?;
    if access == Access::Write && !volume.writable {
        return Err(Error::forbidden(
            format!("volume {name} is read-only"),
            "see `goctl volumes` for a writable one",
        ));
    }
    let host_path = volume.host_path_for(&caller.user, &project.name);
    let host_path = host_path.ok_or_else(|| {
        Error::forbidden(
            format!("volume {name}: your account has no user id"),
            caller.user.name.user_id_remedy(),
        )
    })?;
    Ok(FileRoot::Volume {
        host_path,
        ids: caller.user.ids.clone(),
    })
}
