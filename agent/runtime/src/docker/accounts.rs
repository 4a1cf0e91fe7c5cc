//! Adds the job's user to `/etc/passwd` and `/etc/group` of its container, because programs look up
//! their user and images do not contain the site's accounts.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use agent_core::runtime_error::RuntimeError;
use model::users::UnixIds;
use tokio::sync::OnceCell;

use super::read_only_mount::ReadOnlyMount;
use crate::container::JOB_DIR;

/// Number of images and bytes of their files above which the cache is emptied.
const IMAGES_MAX: usize = 1_000;
const CACHE_BYTES_MAX: usize = 8 << 20;

/// The account files of an image.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ImageAccounts {
    pub(super) passwd: String,
    pub(super) group: String,
}

/// Cache of account files, by image id.
#[derive(Default)]
pub(super) struct AccountsCache(Mutex<HashMap<String, Arc<OnceCell<ImageAccounts>>>>);

impl AccountsCache {
    pub(super) fn of(&self, image: &str) -> Arc<OnceCell<ImageAccounts>> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let files = cache.values().filter_map(|cell| cell.get());
        let bytes: usize = files
            .map(|files| files.passwd.len() + files.group.len())
            .sum();
        let is_full = cache.len() >= IMAGES_MAX || bytes >= CACHE_BYTES_MAX;
        if is_full && !cache.contains_key(image) {
            cache.clear();
        }
        cache.entry(image.to_owned()).or_default().clone()
    }
}

impl ImageAccounts {
    /// Adds this user and its groups; `None` if the image has all of them.
    pub(super) fn with_user(&self, user: &str, ids: &UnixIds) -> Option<ImageAccounts> {
        let UnixIds { uid, gid, groups } = ids;
        let mut files = ImageAccounts {
            passwd: with_newline(&self.passwd),
            group: with_newline(&self.group),
        };
        if !has_id(&self.passwd, *uid) {
            let line = format!("{user}:x:{uid}:{gid}:{user}:{JOB_DIR}:/bin/sh\n");
            files.passwd.push_str(&line);
        }
        for (index, group) in std::iter::once(gid).chain(groups).enumerate() {
            if !has_id(&files.group, *group) {
                let name = if index == 0 {
                    user.to_owned()
                } else {
                    format!("group{group}")
                };
                files.group.push_str(&format!("{name}:x:{group}:\n"));
            }
        }
        let unchanged = files.passwd.len() == with_newline(&self.passwd).len()
            && files.group.len() == with_newline(&self.group).len();
        (!unchanged).then_some(files)
    }

    /// Writes both files to this directory, and returns their mounts. Blocking.
    pub(super) fn write(&self, dir: &Path) -> Result<[ReadOnlyMount; 2], RuntimeError> {
        let write = |name, target, text| ReadOnlyMount::of_text(dir.join(name), target, text);
        Ok([
            write("passwd", "/etc/passwd", &self.passwd)?,
            write("group", "/etc/group", &self.group)?,
        ])
    }
}

/// True if a line of `/etc/passwd` or `/etc/group` has this id.
fn has_id(file: &str, id: u32) -> bool {
    let id_of = |line: &str| line.split(':').nth(2)?.parse::<u32>().ok();
    file.lines().any(|line| id_of(line) == Some(id))
}

fn with_newline(file: &str) -> String {
    let end = if file.is_empty() || file.ends_with('\n') {
        ""
    } else {
        "\n"
    };
    format!("{file}{end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(uid: u32, gid: u32, groups: &[u32]) -> UnixIds {
        UnixIds {
            uid,
            gid,
            groups: groups.into(),
        }
    }

    #[test]
    fn unknown_user_is_added_to_account_files() {
        let image = ImageAccounts {
            passwd: "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false".into(),
            group: "root:x:0:\nnogroup:x:65534:\nstaff:x:50:\n".into(),
        };
        assert_eq!(image.with_user("ada", &ids(65_534, 65_534, &[50])), None);
        let accounts = image
            .with_user("ada", &ids(1_001, 1_002, &[50, 2_000]))
            .unwrap_or_default();
        let added = "\nada:x:1001:1002:ada:/mnt/go-docker:/bin/sh\n";
        assert!(
            accounts.passwd.ends_with(&format!("/bin/false{added}")),
            "{}",
            accounts.passwd
        );
        assert!(
            accounts
                .group
                .ends_with("staff:x:50:\nada:x:1002:\ngroup2000:x:2000:\n")
        );
        let from_empty = ImageAccounts::default()
            .with_user("ada", &ids(7, 7, &[]))
            .unwrap_or_default();
        assert_eq!(from_empty.passwd.lines().count(), 1);
    }

    #[test]
    fn account_cache_is_limited_in_bytes() {
        let cache = AccountsCache::default();
        let files = ImageAccounts {
            passwd: "x".repeat(CACHE_BYTES_MAX / 2),
            group: String::new(),
        };
        for image in ["a", "b", "c"] {
            assert!(cache.of(image).set(files.clone()).is_ok());
        }
        assert!(!cache.of("a").initialized(), "emptied before `c`");
        assert!(cache.of("c").initialized());
    }
}
