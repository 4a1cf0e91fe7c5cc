//! Users can put links into a volume, so a mount point inside of one could lead anywhere.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Mount;
use runtime::Runtime;

use crate::fixture::{Fixture, script};

#[tokio::test]
async fn link_in_a_volume_is_no_mount_point() {
    let fixture = Fixture::new();
    let [point, outer, inner] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let nested_point = point.path().join("nested");
    fs::create_dir(&nested_point).unwrap();
    symlink("/etc", outer.path().join("nested")).unwrap();
    let mount = |source: &Path, target: &Path, writable| Mount {
        host_path: source.to_string_lossy().into_owned(),
        sub_path: String::new(),
        mount_path: target.to_string_lossy().into_owned(),
        writable,
    };
    let job = |job, is_outer_writable| {
        let mut assignment = script(job, "true");
        assignment.mounts = vec![
            mount(outer.path(), point.path(), is_outer_writable),
            mount(inner.path(), &nested_point, true),
        ];
        assignment
    };
    match fixture.prepare(&job(150, true)).await {
        Err(RuntimeError::InvalidRequest { reason }) if reason.contains("inside of") => {}
        other => panic!("{other:?}"),
    }
    let attempt_dir = fixture.prepare(&job(151, false)).await.unwrap();
    match fixture.runtime.start(&attempt_dir).await {
        Err(RuntimeError::StartFailed { reason, .. }) if reason.contains("symbolic link") => {}
        other => panic!("{other:?}"),
    }
    fixture.remove_and_verify(&attempt_dir).await;
}
