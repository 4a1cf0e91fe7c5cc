//! Tests of volumes: path resolution as the user, mount options, and ownership of files that root
//! in a container creates. They need a Docker engine, like `runtime`'s tests `docker_live`.

#[path = "../../../runtime/tests/docker_live/fixture.rs"]
#[allow(dead_code, reason = "shared fixture; these tests need some of it")]
mod fixture;

use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use fixture::{Fixture, assignment, read_text, script};
use model::jobs::assignment::{Assignment, Mount};
use model::users::UnixIds;
use runtime::Runtime;
use worker::Volumes;

const UID: u32 = 12_345;

fn ids() -> UnixIds {
    UnixIds {
        uid: UID,
        gid: UID,
        groups: vec![23_456],
    }
}

/// An engine, a mount directory, and a volume that contains a directory of the user.
struct VolumeFixture {
    docker: Fixture,
    volumes: Volumes,
    root: tempfile::TempDir,
    attempt_dir: AttemptDir,
    _mounts_dir: tempfile::TempDir,
}

impl VolumeFixture {
    async fn new() -> VolumeFixture {
        let mounts_dir = tempfile::tempdir().unwrap();
        let mut docker = Fixture::new().await;
        docker.config.mounts = mounts_dir.path().join("mounts");
        docker.restart().await;
        let root = tempfile::tempdir().unwrap();
        std::fs::set_permissions(root.path(), PermissionsExt::from_mode(0o755)).unwrap();
        create_user_dir(&root.path().join("mine"), 0o700);
        std::fs::write(root.path().join("mine/file"), "mine\n").unwrap();
        VolumeFixture {
            volumes: Volumes::new(&docker.config.mounts).unwrap(),
            attempt_dir: docker.attempt_dir(1, 10),
            docker,
            root,
            _mounts_dir: mounts_dir,
        }
    }

    fn job(&self, text: &str, mounts: &[(&str, &str, bool)]) -> Assignment {
        let mut assignment = assignment(&self.attempt_dir, script(text));
        assignment.ids = Some(ids());
        let mount = |(sub_path, mount_path, writable): &(&str, &str, bool)| Mount {
            host_path: self.root.path().to_string_lossy().into_owned(),
            sub_path: (*sub_path).into(),
            mount_path: (*mount_path).into(),
            writable: *writable,
        };
        assignment.mounts = mounts.iter().map(mount).collect();
        create_user_dir(&self.attempt_dir.work(), 0o750);
        assignment
    }

    fn mount(&self, assignment: &Assignment) -> Result<Assignment, RuntimeError> {
        self.volumes.mount(&self.attempt_dir, assignment, &ids())
    }

    async fn run(&self, mounted: &Assignment) -> String {
        let runtime = &self.docker.runtime;
        runtime.create(mounted, &self.attempt_dir).await.unwrap();
        runtime.start(&self.attempt_dir).await.unwrap();
        runtime.wait(&self.attempt_dir).await.unwrap();
        read_text(&self.attempt_dir.stdout()) + &read_text(&self.attempt_dir.stderr())
    }
}

impl Drop for VolumeFixture {
    fn drop(&mut self) {
        let assignment = self.job("true", &[("", "/a", false); 4]);
        self.volumes.unmount(&self.attempt_dir, &assignment);
    }
}

/// Creates a directory that belongs to the user.
fn create_user_dir(path: &Path, mode: u32) {
    std::fs::create_dir_all(path).unwrap();
    std::fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
    chown(path, Some(UID), Some(UID)).unwrap();
}

#[tokio::test]
async fn mounted_volume_is_unaffected_by_later_renames() {
    let fixture = VolumeFixture::new().await;
    let secret = fixture.root.path().join("secret");
    std::fs::create_dir(&secret).unwrap();
    std::fs::write(secret.join("file"), "secret\n").unwrap();
    let text = "cat /v/file; echo new >/v/new; cat /r/file; \
                (echo x >/r/no) 2>/dev/null || echo ro; \
                grep -E ' /[vr] ' /proc/self/mountinfo | cut -d' ' -f5,6";
    let assignment = fixture.job(text, &[("mine", "/v", true), ("mine", "/r", false)]);
    let mounted = fixture.mount(&assignment).unwrap();
    std::fs::rename(
        fixture.root.path().join("mine"),
        fixture.root.path().join("was"),
    )
    .unwrap();
    symlink(&secret, fixture.root.path().join("mine")).unwrap();
    let output = fixture.run(&mounted).await;
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(lines[..3], ["mine", "mine", "ro"], "{output}");
    for line in &lines[3..] {
        let read_only = line.starts_with("/r ");
        assert!(
            line.contains("nosuid") && line.contains("nodev"),
            "{output}"
        );
        assert_eq!(line.contains(" ro,"), read_only, "{output}");
    }
    let metadata = std::fs::metadata(fixture.root.path().join("was/new")).unwrap();
    assert_eq!(metadata.uid(), UID);
}

#[tokio::test]
async fn inaccessible_and_invalid_sub_paths_are_rejected() {
    let fixture = VolumeFixture::new().await;
    let closed = fixture.root.path().join("closed");
    std::fs::create_dir(&closed).unwrap();
    std::fs::set_permissions(&closed, PermissionsExt::from_mode(0o700)).unwrap();
    symlink("/etc", fixture.root.path().join("mine/link")).unwrap();
    for (sub, expected) in [
        ("closed", "permission denied"),
        ("absent", "no such file"),
        ("mine/link", "symbolic link"),
        ("mine/file", "not a directory"),
        ("../etc", "invalid path"),
        ("/etc", "invalid path"),
    ] {
        let assignment = fixture.job("true", &[(sub, "/v", false)]);
        match fixture.mount(&assignment) {
            Err(RuntimeError::InvalidRequest { reason }) => {
                assert!(reason.contains(expected), "{reason}")
            }
            other => panic!("{sub}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn mounts_of_removed_attempts_are_unmounted() {
    let fixture = VolumeFixture::new().await;
    let assignment = fixture.job("true", &[("mine", "/v", false)]);
    let mounted = fixture.mount(&assignment).unwrap();
    let file = Path::new(&mounted.mounts[0].host_path).join("file");
    fixture
        .volumes
        .remove_stale(std::slice::from_ref(&fixture.attempt_dir));
    assert!(file.exists());
    fixture.volumes.remove_stale(&[]);
    assert!(!file.exists());
}

#[tokio::test]
async fn files_of_root_jobs_are_given_to_the_user() {
    let fixture = VolumeFixture::new().await;
    let text = "id -u; mkdir -p a/b; echo x >a/b/file; ln a/b/file hardlink; \
                chown 777:777 a/b 2>&1; \
                chmod 4755 a/b/file; grep CapEff /proc/self/status";
    let mut assignment = fixture.job(text, &[]);
    std::sync::Arc::make_mut(&mut assignment.spec).run_as_root = true;
    let output = fixture.run(&assignment).await;
    // CHOWN, DAC_OVERRIDE, FOWNER, FSETID, KILL, SETGID, SETUID, NET_BIND_SERVICE.
    assert_eq!(output, "0\nCapEff:\t00000000000004fb\n");
    let user = safepath::Credentials::new(UID, UID, Vec::new()).unwrap();
    let tree = safepath::Root::open(&fixture.attempt_dir.dir, user).unwrap();
    tree.chown_recursive().unwrap();
    for name in ["a/b", "a/b/file", "hardlink"] {
        let metadata = std::fs::metadata(fixture.attempt_dir.work().join(name)).unwrap();
        let owner_and_mode = (metadata.uid(), metadata.gid(), metadata.mode() & 0o7777);
        assert_eq!(owner_and_mode, (UID, UID, 0o755), "{name}");
    }
}

/// Needs a file system that supports ID-mapped mounts.
#[tokio::test]
async fn root_job_reads_only_volume_files_its_user_may_read() {
    let fixture = VolumeFixture::new().await;
    let foreign_file = fixture.root.path().join("mine/foreign_file");
    std::fs::write(&foreign_file, "foreign_file\n").unwrap();
    std::fs::set_permissions(&foreign_file, PermissionsExt::from_mode(0o600)).unwrap();
    chown(&foreign_file, Some(777), Some(777)).unwrap();
    let text = "cat /v/file; cat /v/foreign_file 2>/dev/null || echo closed";
    let mut assignment = fixture.job(text, &[("mine", "/v", false)]);
    std::sync::Arc::make_mut(&mut assignment.spec).run_as_root = true;
    let output = fixture.run(&fixture.mount(&assignment).unwrap()).await;
    assert_eq!(output, "mine\nclosed\n");
}
