//! Tells the heads what this node has at the path of each volume, and checks it before each use.
//!
//! Each volume has a task and at most one blocked thread, so a file server that hangs delays no
//! other volume.

mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::cluster::policy::Volume;
use model::files::volume_view::{Directory, MountPoints, VolumeLack, VolumeOrder, VolumeView};
use model::jobs::assignment::Assignment;
use model::nodes::availability::Observation;
use model::since;
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use self::warnings::Warnings;
use super::directory::{self, Absence};
use super::owner::Owner;
use super::{RETRY_INTERVAL, START_DELAY_MAX, Watcher, aliases, mounts};

/// How often a directory is examined that is there and needs no comparison.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// It takes a list to learn of a change and another to learn what its report means, and a head may
/// be behind.
const LISTS_MAX: u32 = 4;
/// Pause while waiting for the first list, or for a comparison of the nodes.
const COMPARISON_INTERVAL: Duration = Duration::from_millis(200);
/// A disk may have to spin up.
const LOOK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a file request waits for the heads, or for a directory that was missing, whose server
/// may hang.
const FILE_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const TOO_MANY_MOUNTS: &str = "too many file systems are or were mounted in volumes: choose a \
    narrower path, or name old ones in goctl admin volume rescan --unmounted";

/// The volumes as a head has last listed them.
#[derive(Default)]
pub(super) struct KnownVolumes {
    /// With the time at which they were requested.
    list: watch::Sender<(Option<Instant>, BTreeMap<String, Known>)>,
    /// Has them requested now.
    wake: Notify,
}

#[derive(Clone, Default)]
struct Known {
    order: VolumeOrder,
    /// Those of all volumes, as the heads know them.
    mount_points: Arc<MountPoints>,
    /// Held by the thread that accesses its directory.
    access: Arc<Mutex<()>>,
    /// The same for the directory of each user or project, which may be on another server.
    access_by_path: Arc<Mutex<BTreeMap<String, Arc<Mutex<()>>>>>,
    /// Held while it is reported.
    progress: Arc<Mutex<Progress>>,
    warnings: Arc<std::sync::Mutex<Warnings>>,
}

#[derive(Default)]
struct Progress {
    looked_at: Option<Instant>,
    /// The probe file that this node has written.
    probe: Option<(Volume, u64)>,
}

impl Known {
    fn directory(&self) -> Option<&Directory> {
        self.order.view.as_ref()?.directory.as_ref()
    }

    /// True unless all users get all its files.
    fn is_restricted(&self) -> bool {
        !self.order.volume.access.everyone || self.order.volume.host_path.contains('$')
    }

    /// Where its fixed path leads.
    fn resolved_path(&self) -> PathBuf {
        let target = self.directory().and_then(|known| known.target.as_deref());
        target.unwrap_or(self.order.volume.fixed_path()).into()
    }

    /// False if its path stands for another directory, whatever its variables are.
    fn may_be_at(&self, host_path: &str) -> bool {
        let [own, other] =
            [self.order.volume.host_path.as_str(), host_path].map(|path| Path::new(path).iter());
        own.clone().count() == other.clone().count()
            && own
                .zip(other)
                .all(|(own, other)| own == other || own.as_encoded_bytes().contains(&b'$'))
    }

    /// True if this is its directory for a user, in any project.
    fn is_at(&self, host_path: &str, owner: &Owner) -> bool {
        let volume = &self.order.volume;
        if volume.host_path.contains("$PROJECT") {
            self.may_be_at(host_path)
        } else {
            owner.path_in(volume, "").as_deref() == Some(host_path)
        }
    }

    /// False if its directory is no longer the one that the heads know. Blocks.
    fn is_in_place(&self) -> bool {
        directory::look(&self.order, &self.mount_points).is_ok_and(|found| {
            self.directory()
                .is_none_or(|known| known.storage == found.storage)
        })
    }

    /// Fails if the directory of one user or project lacks a file system. Blocks.
    fn check_mounts(&self, host_path: &str) -> Result<(), String> {
        let volume = &self.order.volume;
        if !volume.host_path.contains('$') {
            return Ok(());
        }
        mounts::check_dir(host_path.as_ref(), &self.mount_points)
            .map_err(|reason| format!("volume {}: {reason}", volume.name))
    }

    /// Checks the directory of a user, and creates it if the volume asks for that. Returns its
    /// mount points, to which any links may have led. Blocks.
    fn provide_dir(&self, host_path: &str, owner: &Owner) -> Result<Option<MountPoints>, String> {
        self.check_mounts(host_path)?;
        if self.order.volume.nodes.creates_dirs {
            owner.create_dir(&self.order.volume)?;
        }
        Ok(mounts::of(host_path, false))
    }

    /// Fails for a local directory in a volume that counts as being on a file server. Blocks.
    fn check_own_disk(&self, host_path: &str) -> Result<(), String> {
        let is_remote = self.directory().is_some_and(|known| !known.is_local);
        if is_remote && !self.order.allows_local && directory::is_on_own_disk(host_path.as_ref()) {
            return Err(format!(
                "your directory of volume {} is on the disk of one node, unlike the others: an \
                 administrator can move it, or set --node or --assume-shared",
                self.order.volume.name
            ));
        }
        Ok(())
    }

    /// The same volume, for accesses to the directory of one user or project.
    async fn for_dir(&self, host_path: &str) -> Known {
        let mut accesses = self.access_by_path.lock().await;
        Known {
            access: accesses.entry(host_path.into()).or_default().clone(),
            ..self.clone()
        }
    }

    /// `None` if its file system does not answer.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Known) -> T + Send + 'static,
    ) -> Option<T> {
        let own = self.clone();
        let access = self.access.clone().lock_owned();
        let done = async {
            let access = access.await;
            let task = spawn_blocking(move || {
                let result = work(&own);
                drop(access);
                result
            });
            task.await.ok()
        };
        timeout(LOOK_TIMEOUT, done).await.ok()?
    }

    /// The recorded view with what is there now, and the mount points of a directory that is.
    async fn look(&self) -> (VolumeView, Option<MountPoints>) {
        let look = |own: &Known| {
            let volume = &own.order.volume;
            let found = directory::look(&own.order, &own.mount_points)?;
            let follows_links = volume.host_path.contains('$');
            Ok((found, mounts::of(volume.fixed_path(), follows_links)))
        };
        let silence = || Err(Absence::Hidden("its file system does not answer".into()));
        match self.blocking(look).await.unwrap_or_else(silence) {
            Ok((found, seen)) => (self.view_of(Ok(found)), seen),
            Err(absence) => (self.view_of(Err(absence)), None),
        }
    }

    fn view_of(&self, found: Result<Directory, Absence>) -> VolumeView {
        let mut view = VolumeView {
            missing: None,
            is_hidden: matches!(found, Err(Absence::Hidden(_))),
            ..self.order.view.clone().unwrap_or_default()
        };
        match found {
            Ok(found) => view.directory = Some(found),
            Err(Absence::Missing(reason) | Absence::Hidden(reason)) => {
                view.missing = Some(model::text::truncated(reason));
            }
        }
        view
    }
}

impl Watcher {
    pub(super) async fn watch_volumes(self: &Arc<Self>) {
        let mut tasks = JoinSet::new();
        loop {
            let (asked_at, mut pause) = (Instant::now(), RETRY_INTERVAL);
            if let Some((interval, orders, mount_points)) = self.calls.volumes().await {
                let mount_points = Arc::new(mount_points);
                pause = Duration::from_millis(interval.0).max(pause);
                let mut old = self.volumes.list.borrow().1.clone();
                let new = BTreeMap::from_iter(orders.into_iter().map(|order| {
                    let (name, path) = (order.volume.name.clone(), &order.volume.host_path);
                    let is_same = old
                        .get(&name)
                        .is_some_and(|old| old.order.volume.host_path == *path);
                    let same = is_same.then(|| old.remove(&name)).flatten();
                    (
                        name,
                        Known {
                            order,
                            mount_points: mount_points.clone(),
                            ..same.unwrap_or_default()
                        },
                    )
                }));
                for removed in old.into_values() {
                    tasks.spawn(async move {
                        remove_probe(&removed, &mut *removed.progress.lock().await).await
                    });
                }
                for known in new.values() {
                    tasks.spawn(self.clone().follow_order(known.clone()));
                }
                self.volumes.list.send_replace((Some(asked_at), new));
            }
            while tasks.try_join_next().is_some() {}
            drop(timeout(pause, self.volumes.wake.notified()).await);
        }
    }

    /// Fails with the reason if an attempt must be given back because of a volume.
    pub(crate) async fn check_volumes(&self, assignment: &Assignment) -> Result<(), String> {
        self.wait_for_volumes().await;
        let staged = assignment.staging.iter().flat_map(|access| &access.volumes);
        let mounted = assignment.spec.volumes.iter().zip(&assignment.mounts);
        let paths = staged
            .map(|(name, access)| (name, &access.host_path))
            .chain(mounted.map(|(wanted, mount)| (&wanted.name, &mount.host_path)));
        for (name, path) in Vec::from_iter(paths) {
            let has_moved = || self.known(name).is_some_and(|known| !known.may_be_at(path));
            if has_moved() {
                self.refresh_volumes().await;
            }
            if has_moved() {
                return Err(format!("volume {name} was given another path meanwhile"));
            }
        }
        for (name, is_transfer) in Vec::from_iter(assignment.spec.volume_uses()) {
            let (mut tries, begin) = (0, Instant::now());
            while let Some(lack) = self
                .lack_of(name)
                .await
                .filter(|lack| lack.prevents(is_transfer))
            {
                // Its server hangs, and other jobs need the resources of the attempt.
                if begin.elapsed() >= LOOK_TIMEOUT {
                    return Err(lack.describe(name));
                }
                if tries >= LISTS_MAX {
                    if lack != VolumeLack::NotCompared || begin.elapsed() > START_DELAY_MAX {
                        return Err(lack.describe(name));
                    }
                    sleep(COMPARISON_INTERVAL).await;
                }
                tries += 1;
                self.refresh_volumes().await;
            }
        }
        Ok(())
    }

    /// Waits until a head has listed the volumes once.
    pub(crate) async fn wait_for_volumes(&self) {
        // The sender is a field of this watcher.
        let _ = self
            .volumes
            .list
            .subscribe()
            .wait_for(|(at, _)| at.is_some())
            .await;
    }

    /// Checks, and perhaps creates, the directories of the owner of an attempt.
    pub(crate) async fn provide_dirs(
        &self,
        assignment: &Assignment,
        default_ids: (u32, u32),
    ) -> Result<(), String> {
        let owner = Owner::of(assignment, default_ids);
        let used = assignment
            .spec
            .volume_uses()
            .filter_map(|(name, _)| self.known(name));
        for known in Vec::from_iter(used.filter(|known| known.order.volume.host_path.contains('$')))
        {
            let path = owner.path_in(&known.order.volume, &assignment.spec.project);
            self.provide_dir(&known, &path.unwrap_or_default(), &owner, START_DELAY_MAX)
                .await?;
        }
        Ok(())
    }

    /// Runs [`Known::provide_dir`], and reports the file systems that are new. Each question to
    /// the heads ends after `head_timeout`.
    async fn provide_dir(
        &self,
        known: &Known,
        path: &str,
        owner: &Owner,
        head_timeout: Duration,
    ) -> Result<(), String> {
        let provide = async |known: &Known| {
            let (dir, owner) = (path.to_owned(), owner.clone());
            let known = known.for_dir(path).await;
            let provided = known.blocking(move |own| own.provide_dir(&dir, &owner));
            provided.await.ok_or("a volume does not answer")
        };
        let mut known = known.clone();
        let mut seen = provide(&known).await?;
        if seen.is_err() {
            // An administrator may just have retired the missing mount.
            drop(timeout(head_timeout, self.refresh_volumes()).await);
            known = self.known(&known.order.volume.name).unwrap_or(known);
            seen = provide(&known).await?;
        }
        let seen = seen?;
        timeout(head_timeout, self.report_mounts(&known, seen))
            .await
            .unwrap_or(Ok(()))
            .map_err(|reason| format!("volume {}: {reason}", known.order.volume.name))
    }

    /// The directory of an account in a volume, unless this node lacks that volume.
    pub(crate) fn dir_of(&self, name: &str, owner: &Owner, project: &str) -> Option<String> {
        let known = self.known(name)?;
        let has_other_files = known.order.lack == Some(VolumeLack::OtherFiles);
        if has_other_files || known.order.lack.is_some_and(|lack| lack.prevents(false)) {
            return None;
        }
        owner.path_in(&known.order.volume, project)
    }

    /// The name of a volume that has this directory for some user or project.
    pub(crate) fn volume_at(&self, host_path: &str) -> Option<String> {
        let (_, volumes) = &*self.volumes.list.borrow();
        let is_exact = |known: &&Known| known.order.volume.host_path == host_path;
        let exact = volumes.values().find(is_exact);
        let known = exact.or_else(|| volumes.values().find(|known| known.may_be_at(host_path)))?;
        Some(known.order.volume.name.clone())
    }

    /// Fails if an input or an output would not use the files of its volume now. Blocks.
    pub(crate) fn check_transfer(&self, name: &str, host_path: &str) -> Result<(), String> {
        match self.known(name) {
            Some(known) if known.order.lack == Some(VolumeLack::OtherFiles) => {
                Err(VolumeLack::OtherFiles.describe(name))
            }
            Some(known) if !known.may_be_at(host_path) => {
                Err(format!("volume {name} was given another path meanwhile"))
            }
            Some(known) if !known.is_in_place() => Err(format!(
                "the directory of volume {name} was unmounted or replaced"
            )),
            Some(known) => known
                .check_mounts(host_path)
                .and_then(|()| known.check_own_disk(host_path)),
            None => Ok(()),
        }
    }

    /// Checks, and perhaps creates, the directory of a user for `cp`. False if it is gone.
    pub(crate) async fn provide_path(
        &self,
        host_path: &str,
        owner: &Owner,
    ) -> Result<bool, String> {
        let listed = timeout(START_DELAY_MAX, self.wait_for_volumes()).await;
        listed.or(Err("no head has told the node of its volumes yet"))?;
        let meant = || {
            let (_, volumes) = &*self.volumes.list.borrow();
            Vec::from_iter(
                volumes
                    .values()
                    .filter(|known| known.is_at(host_path, owner))
                    .cloned(),
            )
        };
        if meant().is_empty() {
            self.refresh_volumes().await;
        }
        let volumes = meant();
        if volumes.is_empty() {
            return Err("the path of the volume has just been changed: try again".into());
        }
        for known in volumes {
            let was_missing = known.order.lack == Some(VolumeLack::Missing);
            let limit = if was_missing {
                FILE_REQUEST_TIMEOUT
            } else {
                LOOK_TIMEOUT
            };
            if timeout(limit, known.blocking(Known::is_in_place)).await != Ok(Some(true)) {
                return Ok(false);
            }
            Box::pin(self.check_mounted_volumes(&known)).await?;
            self.provide_dir(&known, host_path, owner, FILE_REQUEST_TIMEOUT)
                .await?;
            let path = host_path.to_owned();
            known
                .for_dir(host_path)
                .await
                .blocking(move |own| own.check_own_disk(&path))
                .await
                .ok_or("a volume does not answer")??;
        }
        Ok(true)
    }

    /// Fails if a new mount has made the heads close a volume, or they do not answer.
    async fn check_mounted_volumes(&self, known: &Known) -> Result<(), String> {
        let name = &known.order.volume.name;
        if self.report_mounted_volumes(known).await {
            self.refresh_volumes().await;
            if self.report_mounted_volumes(known).await {
                return Err(format!(
                    "the mounts of volume {name} have just changed: try again"
                ));
            }
        }
        match self.newest_lack(name) {
            Some(lack @ VolumeLack::OpensOther) => Err(lack.describe(name)),
            Some(_) | None => Ok(()),
        }
    }

    /// Another use may have reported a mount while this one looked.
    fn newest_lack(&self, name: &str) -> Option<VolumeLack> {
        self.known(name)
            .map_or(Some(VolumeLack::Missing), |known| known.order.lack)
    }

    /// Looks at a volume, and reports a change. It counts as missing until a head confirms it.
    async fn lack_of(&self, name: &str) -> Option<VolumeLack> {
        let Some(known) = self.known(name) else {
            return Some(VolumeLack::Missing);
        };
        let view = self.look_at(&known).await;
        if Some(&view) == known.order.view.as_ref() {
            if view.missing.is_none() && self.report_mounted_volumes(&known).await {
                return Some(VolumeLack::Missing);
            }
            return self.newest_lack(name);
        }
        self.report_view(&known.order.volume, view).await;
        Some(VolumeLack::Missing)
    }

    /// Like [`Known::look`], and reports the file systems that are new.
    async fn look_at(&self, known: &Known) -> VolumeView {
        let (mut view, seen) = known.look().await;
        if let Some(directory) = &mut view.directory
            && *self.cluster_version.borrow() < Some(since::VOLUME_TARGETS)
        {
            directory.target = None;
        }
        if view.missing.is_some() {
            return view;
        }
        match self.report_mounts(known, seen).await {
            Ok(()) => view,
            Err(reason) => known.view_of(Err(Absence::Hidden(reason.into()))),
        }
    }

    /// `None` if the cluster is too old for them, or the volume does not answer.
    async fn aliases_of(&self, known: &Known) -> Option<BTreeSet<String>> {
        if *self.cluster_version.borrow() < Some(since::VOLUME_TARGETS) {
            return None;
        }
        if !known.is_restricted() {
            return Some(BTreeSet::new());
        }
        let mut others = self.volumes.list.borrow().1.clone();
        others.remove(&known.order.volume.name);
        let others = Vec::from_iter(others.values().map(Known::resolved_path));
        let found = known.blocking(move |own| aliases::of(&own.order.volume, &others));
        found.await?
    }

    /// Reports the volumes that a new mount shows in this one. True if there are any, so that the
    /// heads may close it, or if it does not answer.
    async fn report_mounted_volumes(&self, known: &Known) -> bool {
        if *self.cluster_version.borrow() < Some(since::VOLUME_TARGETS) {
            return false;
        }
        let top = known.resolved_path();
        let lacks_alias = |other: &&Known| {
            let is_inside = |alias: &String| Path::new(alias).starts_with(&top);
            let mut views = other.order.view.iter();
            other.order.volume.name != known.order.volume.name
                && other.is_restricted()
                && views.any(|view| !view.aliases.iter().any(is_inside))
        };
        let others = Vec::from_iter(
            self.volumes
                .list
                .borrow()
                .1
                .values()
                .filter(lacks_alias)
                .cloned(),
        );
        if others.is_empty() {
            return false;
        }
        let describe = |other: &Known| (other.order.volume.clone(), other.resolved_path());
        let volumes = Vec::from_iter(others.iter().map(describe));
        let found = known.blocking(move |_| aliases::mounted_in(&top, &volumes));
        let Some(found) = found.await else {
            return true;
        };
        let mut has_found = false;
        for (other, alias) in others.iter().zip(found) {
            if let Some((alias, mut view)) = alias.zip(other.order.view.clone()) {
                view.aliases.insert(alias);
                self.report_view(&other.order.volume, view).await;
                has_found = true;
            }
        }
        has_found
    }

    /// Fails if one cannot be remembered, since its loss would then go unnoticed.
    async fn report_mounts(
        &self,
        known: &Known,
        seen: Option<MountPoints>,
    ) -> Result<(), &'static str> {
        let mut new = seen.unwrap_or_default();
        new.0.retain(|point| !known.mount_points.0.contains(point));
        if new.0.is_empty() {
            return Ok(());
        }
        if !MountPoints::clone(&known.mount_points).add(&new) {
            return Err(TOO_MANY_MOUNTS);
        }
        for part in new.parts() {
            // The next look reports them again.
            if !self.report(Observation::Mounted(part)).await {
                return Ok(());
            }
        }
        self.refresh_volumes().await;
        Ok(())
    }

    async fn refresh_volumes(&self) {
        let (now, mut list) = (Some(Instant::now()), self.volumes.list.subscribe());
        self.volumes.wake.notify_one();
        drop(
            timeout(
                START_DELAY_MAX,
                list.wait_for(|(asked_at, _)| *asked_at >= now),
            )
            .await,
        );
    }

    fn known(&self, name: &str) -> Option<Known> {
        self.volumes.list.borrow().1.get(name).cloned()
    }

    async fn follow_order(self: Arc<Self>, known: Known) {
        let Ok(mut progress) = known.progress.try_lock() else {
            return;
        };
        let VolumeOrder {
            volume,
            view: recorded,
            writes_probe,
            probes,
            ..
        } = &known.order;
        let is_settled = !writes_probe
            && progress.probe.is_none()
            && recorded
                .as_ref()
                .is_some_and(|view| view.missing.is_none() && view.probe.is_none());
        if is_settled
            && progress
                .looked_at
                .is_some_and(|at| at.elapsed() < LOOK_INTERVAL)
        {
            return;
        }
        let mut view = self.look_at(&known).await;
        if view.missing.is_none() {
            known.look_for_trouble().await;
        }
        // A new loss is reported first, since its server may hang. The links of single users may
        // be on the missing file system, so their aliases stay.
        let is_known_loss = recorded.as_ref().is_some_and(|view| view.missing.is_some());
        if view.missing.is_none() || is_known_loss && !volume.host_path.contains('$') {
            view.aliases = self.aliases_of(&known).await.unwrap_or(view.aliases);
        }
        let is_unchanged = Some(&view) == recorded.as_ref();
        // After a restart, only the heads know of its file.
        let earlier = progress
            .probe
            .as_ref()
            .map(|(_, probe)| *probe)
            .or(view.probe);
        view.probe = None;
        if *writes_probe
            && volume.writable
            && is_unchanged
            && let Some(probe) = earlier.or(getrandom::u64().ok())
        {
            let written = known
                .blocking(move |own| directory::write_probe(&own.order.volume, probe))
                .await;
            view.probe = written.and_then(Result::ok).map(|()| probe);
        }
        let probe = view.probe;
        *progress = Progress {
            looked_at: Some(Instant::now()),
            probe: probe.or(earlier).map(|probe| (volume.clone(), probe)),
        };
        let is_recorded = Some(&view) == recorded.as_ref() || self.report_view(volume, view).await;
        // Only now can no other node be told to look for it.
        if is_recorded && probe.is_none() {
            remove_probe(&known, &mut progress).await;
        }
        for probe in probes.clone().into_iter().filter(|_| is_unchanged) {
            if let Some(Some(is_seen)) = known
                .blocking(move |own| directory::sees_probe(&own.order.volume, probe))
                .await
            {
                self.report(Observation::Probe {
                    name: volume.name.clone(),
                    probe,
                    is_seen,
                })
                .await;
            }
        }
    }

    async fn report_view(&self, volume: &Volume, view: VolumeView) -> bool {
        self.report(Observation::Volume {
            name: volume.name.clone(),
            host_path: volume.host_path.clone(),
            view,
        })
        .await
    }
}

async fn remove_probe(known: &Known, progress: &mut Progress) {
    if let Some((volume, probe)) = progress.probe.take() {
        known
            .blocking(move |_| directory::remove_probe(&volume, probe))
            .await;
    }
}
