//! The directories that the daemon creates for users.

use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::thread;

use safepath::{ConfiguredDir, Credentials};

use crate::fixture::with_fixture;

#[test]
fn concurrent_calls_create_a_directory_or_complete_that_of_a_crash() {
    with_fixture(|fixture| {
        let parent = fixture.volume.with_file_name("closed");
        DirBuilder::new().mode(0o700).create(&parent).unwrap();
        let unfinished = parent.join("left");
        DirBuilder::new().mode(0o1000).create(unfinished).unwrap();
        let dir = ConfiguredDir::open(&parent).unwrap();
        let ids = Credentials::new(7, 8, Vec::new()).unwrap();
        for name in ["left", "new"] {
            let below = Path::new(name).join("sub");
            thread::scope(|scope| {
                for _ in 0..8 {
                    scope.spawn(|| dir.create_for(&below, &ids).unwrap());
                }
            });
            for path in [name.as_ref(), below.as_path()] {
                let found = parent.join(path).metadata().unwrap();
                assert_eq!((found.uid(), found.mode() & 0o7777), (7, 0o700));
            }
        }
    });
}
