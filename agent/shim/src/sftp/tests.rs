//! Tests of the limits and the paths of the SFTP server.

#![allow(clippy::unwrap_used, reason = "tests")]

use russh_sftp::protocol::{Close, OpenDir, Read as ReadRequest};

use super::*;

fn open(server: &mut Server, path: &Path) -> io::Result<SftpHandle> {
    let request = protocol::Open {
        id: 1,
        filename: path.to_str().unwrap().into(),
        pflags: OpenFlags::READ,
        attrs: FileAttributes::default(),
    };
    match server.handle(request.into())? {
        Packet::Handle(response) => Ok(response.handle),
        other => panic!("{other:?}"),
    }
}

#[test]
fn handles_and_reads_are_limited() {
    let mut server = Server::default();
    let zero = Path::new("/dev/zero");
    let handles: Vec<_> = (0..HANDLES_MAX).map(|_| open(&mut server, zero)).collect();
    let handle = handles.into_iter().map(Result::unwrap).next_back().unwrap();
    assert!(open(&mut server, zero).is_err());
    let (id, path) = (1, "/".into());
    assert!(server.handle(OpenDir { id, path }.into()).is_err());

    let read = || ReadRequest {
        id,
        handle: handle.clone(),
        offset: 0,
        len: u32::MAX,
    };
    let Ok(Packet::Data(response)) = server.handle(read().into()) else {
        panic!("no data");
    };
    assert_eq!(response.data.len(), DATA_BYTES_MAX as usize);

    let handle = handle.clone();
    server.handle(Close { id, handle }.into()).unwrap();
    open(&mut server, zero).unwrap();
    assert!(server.handle(read().into()).is_err());
}

#[test]
fn invalid_packet_is_answered_and_oversized_one_ends_the_session() {
    let unknown_type = [0, 0, 0, 5, 99, 0, 0, 0, 7];
    let input = [&unknown_type[..], &u32::MAX.to_be_bytes()].concat();
    let mut output = Vec::new();
    assert!(serve_on(&input[..], &mut output).is_err());
    let response = Packet::try_from(&mut Bytes::copy_from_slice(&output[4..]));
    let Ok(Packet::Status(status)) = response else {
        panic!("{response:?}");
    };
    assert_eq!((status.id, status.status_code), (7, StatusCode::BadMessage));
}

#[test]
fn only_the_last_component_of_a_real_path_may_be_missing() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    symlink(".", root.join("link")).unwrap();
    assert_eq!(real_path(&root.join("link/new")).unwrap(), root.join("new"));
    assert!(real_path(&root.join("new/newer")).is_err());
    let current = std::env::current_dir().unwrap();
    assert_eq!(real_path(Path::new("new")).unwrap(), current.join("new"));
}
