//! Environments on a node: sends the result of a build job to the heads, and unpacks it once for
//! all attempts that mount it.
//!
//! The directory of an environment has its files, and an empty file for each attempt that uses it.
//! So a restart of `goagent` cannot make it look unused.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, Write};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::Duration;

use agent_core::attempt_dir;
use model::files::upload::{BUILD_DIRECTORY, ENVIRONMENT_PATH, Installed, PACKAGES_FILE, Part};
use model::jobs::assignment::{Assignment, Mount};
use model::limits::{PACKAGES_BYTES_MAX, PART_BYTES_MAX, UPLOAD_PARTS_MAX};
use safepath::{CopyOptions, Credentials, Format, PathError, Root};
use transport::message::UploadOperation;

use super::spool::{Spool, check_space, create_private};
use super::{AttemptUploads, UploadCache};

const FILES: &str = "files";
const USERS: &str = "attempts";

impl UploadCache {
    /// The mount of an attempt's environment, if it has one.
    pub(crate) fn environment_mount(&self, assignment: &Assignment) -> Option<Mount> {
        Some(Mount {
            host_path: self
                .environment_dir(assignment)?
                .join(FILES)
                .to_string_lossy()
                .into_owned(),
            sub_path: String::new(),
            mount_path: ENVIRONMENT_PATH.into(),
            writable: false,
        })
    }

    fn environment_dir(&self, assignment: &Assignment) -> Option<PathBuf> {
        let attachments = assignment.spec.attachments();
        let uid = assignment.ids.as_ref().map_or(0, |ids| ids.uid);
        let name = format!(
            "{}-{uid}-{:.16}",
            attachments.build?,
            attachments.environment?.hex()
        );
        Some(self.dir.join("environments").join(name))
    }

    pub(super) fn gc_environments<F: Fn(&str) -> bool>(
        &self,
        max_age: Duration,
        active: impl Fn() -> F,
    ) {
        let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let discarded = self.dir.join("discarded");
        for environment in entries(&self.dir.join("environments")) {
            let users = environment.path().join(USERS);
            let guard = self
                .environment_users
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let is_active = active();
            for user in entries(&users) {
                if !is_active(&user.file_name().to_string_lossy()) {
                    // A file that remains only keeps the environment longer.
                    let _ = fs::remove_file(user.path());
                }
            }
            let used_at = fs::metadata(&users).and_then(|users| users.modified());
            let is_old = used_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > max_age));
            let is_unused = fs::read_dir(&users).is_ok_and(|mut users| users.next().is_none());
            if is_unused && (is_old || self.store.is_full()) {
                // Fails if an earlier removal was interrupted, which is finished first.
                let _ = fs::rename(environment.path(), &discarded);
            }
            drop(guard);
            if discarded.exists()
                && let Err(error) = safepath::remove_all(&discarded)
            {
                tracing::warn!(%error, "cannot remove an unused environment");
            }
        }
    }
}

impl AttemptUploads {
    /// Unpacks the environment of the attempt, unless the node has it. Blocks.
    pub(crate) fn prepare_environment(&self, ids: &Credentials) -> Result<(), PathError> {
        let id = self.assignment.spec.attachments().environment;
        let Some((dir, id)) = self.cache.environment_dir(&self.assignment).zip(id) else {
            return Ok(());
        };
        self.record_use(&dir).map_err(PathError::Reader)?;
        let _fetching = self
            .block_on(self.cache.lock(&self.assignment.owner, id))
            .map_err(PathError::Reader)?;
        if dir.join(FILES).exists() {
            return Ok(());
        }
        let upload = self.describe(id).map_err(PathError::Reader)?;
        let built_on = upload
            .environment()
            .map_or("", |built| &built.installed.architecture);
        let own = std::env::consts::ARCH;
        if built_on != own {
            let reason = format!(
                "built on {built_on}, but this node is {own}: select nodes with --constraint"
            );
            return Err(PathError::Reader(io::Error::other(reason)));
        }
        let unfinished = dir.join("unfinished");
        create_private(&unfinished)
            .and_then(|()| chown(&unfinished, Some(ids.uid()), Some(ids.gid())))
            .map_err(PathError::Reader)?;
        let disk = File::open(&unfinished).map_err(PathError::Reader)?;
        let mut options = CopyOptions {
            makes_holes: false,
            opens_to_group: false,
            temporary_name: ".go-unpacking",
            is_durable: false,
            reserve: &mut |_| check_space(&disk, self.cache.store.min_free()),
        };
        Root::open(&unfinished, ids.clone())?.unpack(
            self.read(&upload, false),
            Path::new(""),
            &mut options,
        )?;
        nix::unistd::syncfs(&disk).map_err(|errno| PathError::Reader(errno.into()))?;
        fs::rename(unfinished, dir.join(FILES)).map_err(PathError::Reader)
    }

    fn record_use(&self, dir: &Path) -> io::Result<()> {
        let _guard = self
            .cache
            .environment_users
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        create_private(&dir.join(USERS))?;
        File::create(
            dir.join(USERS)
                .join(attempt_dir::name(self.assignment.attempt)),
        )
        .map(drop)
    }

    /// Sends what a build job has installed in its working directory to the heads. Blocks.
    pub(crate) fn store_environment(
        &self,
        work: &Path,
        ids: &Credentials,
    ) -> Result<(), PathError> {
        let Some(id) = self.assignment.spec.attachments().environment else {
            return Ok(());
        };
        let root = Root::open(work, ids.clone())?;
        if !self.describe(id).map_err(PathError::Reader)?.is_complete {
            let mut packages = String::new();
            let list = root.open_file(Path::new(PACKAGES_FILE))?.file;
            list.take(PACKAGES_BYTES_MAX as u64)
                .read_to_string(&mut packages)
                .map_err(PathError::Reader)?;
            let installed = Installed {
                architecture: std::env::consts::ARCH.into(),
                packages,
            };
            let archive = self.pack(&Root::open(&work.join(BUILD_DIRECTORY), ids.clone())?)?;
            self.send_archive(&archive, &installed)
                .map_err(PathError::Reader)?;
        }
        // What remains is removed with the job directory.
        let _ = root.remove(Path::new(BUILD_DIRECTORY));
        Ok(())
    }

    fn pack(&self, environment: &Root) -> Result<File, PathError> {
        let mut spool = Spool::create(&self.cache.dir, self.cache.store.min_free())
            .map_err(PathError::Reader)?;
        let mut writer = BufWriter::with_capacity(PART_BYTES_MAX, &mut spool);
        let limit = (UPLOAD_PARTS_MAX * PART_BYTES_MAX) as u64;
        environment.archive(Path::new(""), Format::Tar, &mut writer, limit)?;
        writer.flush().map_err(PathError::Reader)?;
        drop(writer);
        Ok(spool.file)
    }

    fn send_archive(&self, mut archive: &File, installed: &Installed) -> io::Result<()> {
        let mut read_part = |index: usize| {
            let mut content = Vec::with_capacity(PART_BYTES_MAX);
            archive.seek(io::SeekFrom::Start((index * PART_BYTES_MAX) as u64))?;
            archive
                .take(PART_BYTES_MAX as u64)
                .read_to_end(&mut content)
                .map(|_| content)
        };
        let mut parts = Vec::new();
        while let content = read_part(parts.len())?
            && !content.is_empty()
        {
            parts.push(Part {
                blob: blobs::blob_of(&content),
                entries: 0,
            });
        }
        let blobs = Vec::from_iter(parts.iter().map(|part| part.blob));
        self.send_missing(
            &UploadOperation::Built(installed.clone(), parts),
            &blobs,
            read_part,
        )
    }
}
