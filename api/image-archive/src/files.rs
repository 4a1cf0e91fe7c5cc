//! The files of a tar archive, by their paths.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use sha2::{Digest, Sha256};
use tar::EntryType;

/// An archive with more entries is no image.
const ENTRIES_MAX: usize = 100_000;
const JSON_BYTES_MAX: u64 = 8 << 20;
/// Bytes of all manifests and configurations that are read. A file counts each time it is named.
const JSON_TOTAL_BYTES_MAX: usize = 20 << 20;

pub(crate) struct Files {
    file: File,
    /// The offset and the size of each.
    places: BTreeMap<String, (u64, u64)>,
    /// Docker stores a repeated layer as a link.
    links: BTreeMap<String, String>,
    /// The folder that has the image, as after `tar cf image.tar FOLDER`. Usually empty.
    top: String,
    json_bytes_read: usize,
}

impl Files {
    pub(crate) fn read(mut file: File) -> io::Result<Files> {
        file.rewind()?;
        let (mut places, mut links) = (BTreeMap::new(), BTreeMap::new());
        let length = file.metadata()?.len();
        for entry in tar::Archive::new(&file)
            .entries_with_seek()?
            .take(ENTRIES_MAX)
        {
            let entry = entry.map_err(|_| damaged("it is no complete tar archive"))?;
            let path = plain(&String::from_utf8_lossy(&entry.path_bytes()));
            let target =
                String::from_utf8_lossy(&entry.link_name_bytes().unwrap_or_default()).into_owned();
            if entry.raw_file_position().saturating_add(entry.size()) > length {
                return Err(damaged("its end is missing"));
            }
            match entry.header().entry_type() {
                EntryType::Regular => {
                    places.extend([(path, (entry.raw_file_position(), entry.size()))])
                }
                EntryType::Link => links.extend([(path, plain(&target))]),
                EntryType::Symlink => {
                    links.extend([(path.clone(), plain(&format!("{path}/../{target}")))])
                }
                _ => {}
            }
        }
        Ok(Files {
            file,
            top: top_folder(&places).into(),
            places,
            links,
            json_bytes_read: 0,
        })
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.place(path).is_some()
    }

    /// Only one file can be read at a time.
    pub(crate) fn open(&self, path: &str) -> io::Result<io::Take<&File>> {
        let (offset, size) = self
            .place(path)
            .ok_or_else(|| damaged(format!("it lacks {path:.100}")))?;
        (&self.file).seek(SeekFrom::Start(offset))?;
        Ok((&self.file).take(size))
    }

    /// Verifies a file that is named by its digest.
    pub(crate) fn json(&mut self, path: &str) -> io::Result<serde_json::Value> {
        let mut bytes = Vec::new();
        self.open(path)?
            .take(JSON_BYTES_MAX)
            .read_to_end(&mut bytes)?;
        self.json_bytes_read += bytes.len();
        if self.json_bytes_read > JSON_TOTAL_BYTES_MAX {
            return Err(io::Error::other(format!(
                "its manifests and configurations have more than {} MiB: save only one image",
                JSON_TOTAL_BYTES_MAX >> 20
            )));
        }
        let name = path
            .trim_end_matches(".json")
            .rsplit(['/', ':'])
            .next()
            .unwrap_or_default();
        if name.len() == 64 && name != hex::encode(Sha256::digest(&bytes)) {
            return Err(damaged(format!("{path:.100} does not match its digest")));
        }
        serde_json::from_slice(&bytes).map_err(|error| damaged(format!("{path:.100}: {error}")))
    }

    fn place(&self, path: &str) -> Option<(u64, u64)> {
        let path = plain(&format!("{}/{path}", self.top));
        self.places
            .get(self.links.get(&path).unwrap_or(&path))
            .copied()
    }
}

pub(crate) fn damaged(cause: impl Display) -> io::Error {
    io::Error::other(format!("it is damaged ({cause}): save or copy it again"))
}

/// The folder of an OCI layout or of the files of `docker save`, if the archive has nothing else.
fn top_folder(places: &BTreeMap<String, (u64, u64)>) -> &str {
    let mut folders = places.keys().filter_map(|path| {
        let (folder, name) = path.rsplit_once('/')?;
        matches!(name, "oci-layout" | "manifest.json").then_some(folder)
    });
    let folder = folders.next().unwrap_or_default();
    // macOS adds a file `._FOLDER` beside it.
    let mut paths = places.keys().filter(|path| !path.starts_with("._"));
    if paths.all(|path| path.starts_with(folder)) {
        folder
    } else {
        ""
    }
}

fn plain(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
        if name == ".." {
            names.pop();
        } else {
            names.push(name);
        }
    }
    names.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_may_be_in_one_folder_of_its_archive() {
        for (paths, top) in [
            ("oci-layout index.json blobs/sha256/a", ""),
            ("._tool tool/oci-layout tool/blobs/sha256/a", "tool"),
            ("bin/sh app/manifest.json", ""),
        ] {
            let places = paths.split(' ').map(|path| (path.to_owned(), (0, 0)));
            assert_eq!(top_folder(&BTreeMap::from_iter(places)), top);
        }
    }
}
