//! SFTP server: version 3, with the extensions of OpenSSH.
//!
//! It runs in a process of the job, so the kernel checks every access. The packets are those of
//! `russh-sftp`, whose strings are UTF-8: files with other names are listed, but cannot be opened.
//! The library's own loop is not used, because it needs an asynchronous runtime and continues after
//! a framing error.

mod attributes;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, ReadDir};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, symlink};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use russh_sftp::extensions::{
    EXPAND_PATH, FSYNC, HARDLINK, LIMITS, LimitsExtension as Limits, STATVFS,
};
use russh_sftp::protocol::{
    self, Attrs, Data, ExtendedReply, FileAttributes, Name, OpenFlags, Packet, SftpHandle,
    StatusCode, Version,
};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, fstatvfs, renameat_with, statvfs};
use rustix::io::Errno;
use serde::Serialize;
use serde::de::DeserializeOwned;

use attributes::PERMISSION_BITS;

/// Maximum size of a packet, as in OpenSSH.
const PACKET_BYTES_MAX: u32 = 256 << 10;
/// Maximum bytes of a file in one packet.
const DATA_BYTES_MAX: u32 = PACKET_BYTES_MAX - 1024;
/// Maximum number of open files and directories.
const HANDLES_MAX: usize = 256;
/// Directory entries in one packet, which has room for this many of the longest names.
const ENTRIES_MAX: usize = 100;

const POSIX_RENAME: &str = "posix-rename@openssh.com";
const FSTATVFS: &str = "fstatvfs@openssh.com";
const LSETSTAT: &str = "lsetstat@openssh.com";
/// The extensions and their versions.
const EXTENSIONS: [(&str, &str); 8] = [
    (POSIX_RENAME, "1"),
    (STATVFS, "2"),
    (FSTATVFS, "2"),
    (HARDLINK, "1"),
    (FSYNC, "1"),
    (LSETSTAT, "1"),
    (LIMITS, "1"),
    (EXPAND_PATH, "1"),
];

/// The open files and directories of a client, by handle.
#[derive(Default)]
struct Server {
    files: BTreeMap<SftpHandle, File>,
    directories: BTreeMap<SftpHandle, ReadDir>,
    last_handle: u64,
}

/// Serves one client on the standard input and output, until the end of the input.
pub(crate) fn serve() -> io::Result<()> {
    // `Stdout` would write each packet in two parts, up to and after its last newline.
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    serve_on(io::stdin().lock(), output)
}

fn serve_on(mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    let mut server = Server::default();
    while let Some(mut packet) = read_packet(&mut input)? {
        // The id follows the type. It is also needed if the rest is invalid.
        let id = packet.get(1..).and_then(<[u8]>::first_chunk);
        let id = id.map_or(0, |id| u32::from_be_bytes(*id));
        let response = match Packet::try_from(&mut packet) {
            Ok(request) => server.handle(request).unwrap_or_else(|it| failure(id, &it)),
            Err(_) => Packet::error(id, StatusCode::BadMessage),
        };
        output.write_all(&Bytes::try_from(response).map_err(io::Error::other)?)?;
    }
    Ok(())
}

/// Returns `None` at the end of the input.
fn read_packet(input: &mut impl Read) -> io::Result<Option<Bytes>> {
    let mut length = [0; 4];
    match input.read_exact(&mut length) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        result => result?,
    }
    let length = u32::from_be_bytes(length);
    if length > PACKET_BYTES_MAX {
        let reason = format!("SFTP packet of {length} bytes, at most {PACKET_BYTES_MAX}");
        return Err(io::Error::other(reason));
    }
    let mut packet = vec![0; length as usize];
    input.read_exact(&mut packet)?;
    Ok(Some(packet.into()))
}

impl Server {
    fn handle(&mut self, request: Packet) -> io::Result<Packet> {
        let id = request.get_request_id();
        match request {
            Packet::Init(_) => return Ok(version()),
            Packet::Open(it) => return self.open(&it),
            Packet::OpenDir(it) => return self.open_directory(id, &it.path),
            Packet::Read(it) => return self.read(&it),
            Packet::ReadDir(it) => return self.read_directory(id, &it.handle),
            Packet::Stat(it) => return Ok(attrs(id, &fs::metadata(it.path)?)),
            Packet::Lstat(it) => return Ok(attrs(id, &fs::symlink_metadata(it.path)?)),
            Packet::Fstat(it) => return Ok(attrs(id, &self.file(&it.handle)?.metadata()?)),
            Packet::RealPath(it) => return Ok(name(id, &real_path(it.path.as_ref())?)),
            Packet::ReadLink(it) => return Ok(name(id, &fs::read_link(it.path)?)),
            Packet::Extended(it) => return self.extended(id, &it.request, it.data),
            Packet::Close(it) => self.close(&it.handle)?,
            Packet::Write(it) => self.file(&it.handle)?.write_all_at(&it.data, it.offset)?,
            Packet::SetStat(it) => attributes::set(&it.path, &it.attrs)?,
            Packet::FSetStat(it) => attributes::set_open(self.file(&it.handle)?, &it.attrs)?,
            Packet::Remove(it) => fs::remove_file(it.filename)?,
            Packet::MkDir(it) => {
                let mode = it.attrs.permissions.unwrap_or(0o777) & PERMISSION_BITS;
                DirBuilder::new().mode(mode).create(it.path)?;
            }
            Packet::RmDir(it) => fs::remove_dir(it.path)?,
            Packet::Rename(it) => rename_without_replacing(&it.oldpath, &it.newpath)?,
            // OpenSSH sends the target first, contrary to the draft, and other clients follow it.
            Packet::Symlink(it) => symlink(it.linkpath, it.targetpath)?,
            Packet::Version(_)
            | Packet::Status(_)
            | Packet::Handle(_)
            | Packet::Data(_)
            | Packet::Name(_)
            | Packet::Attrs(_)
            | Packet::ExtendedReply(_) => return Ok(Packet::error(id, StatusCode::BadMessage)),
        }
        Ok(Packet::error(id, StatusCode::Ok))
    }

    fn extended(&self, id: u32, request: &str, data: Vec<u8>) -> io::Result<Packet> {
        match request {
            LIMITS => {
                let limits = Limits {
                    max_packet_len: PACKET_BYTES_MAX.into(),
                    max_read_len: DATA_BYTES_MAX.into(),
                    max_write_len: DATA_BYTES_MAX.into(),
                    max_open_handles: HANDLES_MAX as u64,
                };
                return reply(id, &limits);
            }
            STATVFS => {
                let status = statvfs(decode::<String>(data)?)?;
                return reply(id, &attributes::file_system(&status));
            }
            FSTATVFS => {
                let status = fstatvfs(self.file(&decode(data)?)?)?;
                return reply(id, &attributes::file_system(&status));
            }
            EXPAND_PATH => {
                let path = PathBuf::from(decode::<String>(data)?);
                // As in OpenSSH, `~` is the directory in which the session starts.
                let path = path.strip_prefix("~").unwrap_or(&path);
                return Ok(name(id, &real_path(path)?));
            }
            POSIX_RENAME => {
                let (from, to): (String, String) = decode(data)?;
                fs::rename(from, to)?;
            }
            HARDLINK => {
                let (original, link): (String, String) = decode(data)?;
                fs::hard_link(original, link)?;
            }
            LSETSTAT => {
                let (path, attrs): (String, FileAttributes) = decode(data)?;
                attributes::set_without_following(&path, &attrs)?;
            }
            FSYNC => self.file(&decode(data)?)?.sync_all()?,
            _ => return Ok(Packet::error(id, StatusCode::OpUnsupported)),
        }
        Ok(Packet::error(id, StatusCode::Ok))
    }

    fn new_handle(&mut self) -> io::Result<SftpHandle> {
        if self.files.len() + self.directories.len() >= HANDLES_MAX {
            let reason = format!("{HANDLES_MAX} files are open already: close one");
            return Err(io::Error::other(reason));
        }
        self.last_handle += 1;
        Ok(self.last_handle.to_string().into())
    }

    fn file(&self, handle: &SftpHandle) -> io::Result<&File> {
        Ok(self.files.get(handle).ok_or(Errno::BADF)?)
    }

    fn open(&mut self, request: &protocol::Open) -> io::Result<Packet> {
        let (id, handle) = (request.id, self.new_handle()?);
        let has = |flag| request.pflags.contains(flag);
        let mut flags = match (has(OpenFlags::READ), has(OpenFlags::WRITE)) {
            (true, true) => OFlags::RDWR,
            (false, true) => OFlags::WRONLY,
            (_, false) => OFlags::RDONLY,
        };
        flags.set(OFlags::APPEND, has(OpenFlags::APPEND));
        flags.set(OFlags::CREATE, has(OpenFlags::CREATE));
        flags.set(OFlags::TRUNC, has(OpenFlags::TRUNCATE));
        flags.set(OFlags::EXCL, has(OpenFlags::EXCLUDE));
        let mode = Mode::from_raw_mode(request.attrs.permissions.unwrap_or(0o666));
        let file = rustix::fs::open(&request.filename, flags | OFlags::NOCTTY, mode)?;
        self.files.insert(handle.clone(), file.into());
        Ok(protocol::Handle { id, handle }.into())
    }

    fn open_directory(&mut self, id: u32, path: &str) -> io::Result<Packet> {
        let handle = self.new_handle()?;
        self.directories.insert(handle.clone(), fs::read_dir(path)?);
        Ok(protocol::Handle { id, handle }.into())
    }

    fn close(&mut self, handle: &SftpHandle) -> io::Result<()> {
        let file = self.files.remove(handle).map(drop);
        let closed = file.or_else(|| self.directories.remove(handle).map(drop));
        Ok(closed.ok_or(Errno::BADF)?)
    }

    fn read(&self, request: &protocol::Read) -> io::Result<Packet> {
        let (id, file) = (request.id, self.file(&request.handle)?);
        let mut data = vec![0; request.len.min(DATA_BYTES_MAX) as usize];
        let length = file.read_at(&mut data, request.offset)?;
        if length == 0 && request.len > 0 {
            return Ok(Packet::error(id, StatusCode::Eof));
        }
        data.truncate(length);
        Ok(Data { id, data }.into())
    }

    fn read_directory(&mut self, id: u32, handle: &SftpHandle) -> io::Result<Packet> {
        let mut files = Vec::new();
        for entry in self.directories.get_mut(handle).ok_or(Errno::BADF)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            match entry.metadata() {
                // It was removed in the meantime.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                metadata => files.push(attributes::entry(name, &metadata?)),
            }
            if files.len() == ENTRIES_MAX {
                break;
            }
        }
        Ok(match files.is_empty() {
            true => Packet::error(id, StatusCode::Eof),
            false => Name { id, files }.into(),
        })
    }
}

/// The absolute path without links. Its last component may be missing: clients resolve the
/// destination of a copy before they create it.
fn real_path(path: &Path) -> io::Result<PathBuf> {
    let path = Path::new(".").join(path);
    match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == ErrorKind::NotFound => {
            Ok(parent.canonicalize()?.join(name))
        }
        (result, _) => result,
    }
}

fn rename_without_replacing(from: &str, to: &str) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // NFS does not have the flag.
        Err(Errno::INVAL) if fs::symlink_metadata(to).is_err() => fs::rename(from, to),
        result => Ok(result?),
    }
}

fn decode<T: DeserializeOwned>(data: Vec<u8>) -> io::Result<T> {
    russh_sftp::de::from_bytes(&mut data.into()).map_err(io::Error::other)
}

fn reply(id: u32, value: &impl Serialize) -> io::Result<Packet> {
    let data = russh_sftp::ser::to_bytes(value).map_err(io::Error::other)?;
    let data = data.into();
    Ok(ExtendedReply { id, data }.into())
}

fn version() -> Packet {
    let mut version = Version::new();
    let extensions = EXTENSIONS.map(|(name, version)| (name.to_owned(), version.to_owned()));
    version.extensions.extend(extensions);
    version.into()
}

fn attrs(id: u32, metadata: &Metadata) -> Packet {
    let attrs = attributes::of(metadata);
    Attrs { id, attrs }.into()
}

fn name(id: u32, path: &Path) -> Packet {
    let files = vec![protocol::File::dummy(path.to_string_lossy())];
    Name { id, files }.into()
}

fn failure(id: u32, error: &io::Error) -> Packet {
    let code = match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => StatusCode::NoSuchFile,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => StatusCode::PermissionDenied,
        ErrorKind::Unsupported => StatusCode::OpUnsupported,
        _ => StatusCode::Failure,
    };
    Packet::status(id, code, &error.to_string(), "en")
}

#[cfg(test)]
mod tests;
