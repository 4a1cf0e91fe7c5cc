//! Finds out whether all nodes of a gang start the same launcher.
//!
//! Each node writes a digest of its command to its own `/tmp`. Rank 0 reads them in steps, and
//! writes the decision, which the others read in the same way.

use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind, Write};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::steps::hosts::{Host, Hosts};
use crate::variables::{NODE_VARIABLES, is_default, variable};

/// The other nodes may be waiting for the result of this launcher.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Larger files are compared by their sizes.
const COMPARED_BYTES_MAX: u64 = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// False also if a node ends without starting one.
pub(super) fn is_same_on_all_nodes(args: &[&str]) -> io::Result<bool> {
    let hosts = Hosts::of_job()?;
    let digest = digest(args, &hosts.all)?;
    let (path, mut file) = next_file()?;
    super::notice("torchrun has no --nnodes, so it waits to see what the other nodes start");
    let deadline = Instant::now() + WAIT_MAX;
    let agrees = |host| read(host, &path, deadline).is_some_and(|other| other == digest);
    if hosts.own == 0 {
        let is_same = hosts.all[1..].iter().all(agrees);
        file.write_all(if is_same { &digest } else { b"different" })?;
        // A quick command may end this rank before the others have asked.
        for host in hosts.all[1..].iter().filter(|_| is_same) {
            run(host, &format!("printf = >>{path}"));
        }
        return Ok(is_same);
    }
    file.write_all(&digest)?;
    let is_same = agrees(&hosts.all[0]) || file.metadata()?.len() > digest.len() as u64;
    // If rank 0 comes late, it must not wait for this node.
    file.write_all(if is_same { b"" } else { b"different" })?;
    Ok(is_same)
}

/// True on rank 0 if the next one starts no launcher.
pub(super) fn is_only_mpirun() -> io::Result<bool> {
    let hosts = Hosts::of_job()?;
    let (path, mut file) = next_file()?;
    file.write_all(b"mpirun")?;
    let next = hosts.all.get(1).filter(|_| hosts.own == 0);
    let is_silent = |host| read(host, &path, Instant::now() + WAIT_MAX).is_none();
    Ok(next.is_some_and(|host| is_silent(host) && run(host, ":").is_some()))
}

/// Leaves out what differs between nodes without the script's doing.
fn digest(args: &[&str], hosts: &[Host]) -> io::Result<Vec<u8>> {
    let hash = |bytes: Vec<u8>| BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes);
    let is_address = |value| hosts.iter().any(|host| host.address == value);
    let is_of_node = |name: &String| {
        is_default(name)
            || !name.contains("MASTER") && variable(name).is_some_and(is_address)
            || NODE_VARIABLES.iter().any(|prefix| name.starts_with(prefix))
    };
    let variables = super::names().filter(|name| !is_of_node(name) && name != "TMPDIR");
    let variables = BTreeSet::from_iter(variables.map(|name| (name.clone(), variable(&name))));
    let (dir, work) = (
        std::env::current_dir()?,
        variable("GO_JOBDIR").unwrap_or_default(),
    );
    // A script may have prepared other files on each node, or send the output to its own.
    let output = std::fs::canonicalize("/dev/stdout").ok();
    let own = std::fs::read_dir(&work)?
        .flatten()
        .map(|entry| entry.path());
    let files = BTreeSet::from_iter(own.chain(args.iter().map(Into::into)).map(|path| {
        let size = path
            .metadata()
            .ok()
            .filter(Metadata::is_file)
            .map(|file| file.len());
        let small = size.filter(|size| *size < COMPARED_BYTES_MAX);
        (size, small.and_then(|_| std::fs::read(path).ok().map(hash)))
    }));
    let text = format!("{args:?} {dir:?} {variables:?} {output:?} {files:?}");
    let digest = hash(text.replace(&work, "").into());
    Ok(digest.to_string().into())
}

/// The n-th launcher of a node is compared with the n-th of the others.
fn next_file() -> io::Result<(String, File)> {
    let attempt =
        ["GO_JOB_ID", "GO_RANK", "GO_ATTEMPT"].map(|name| variable(name).unwrap_or_default());
    let mut number = 0;
    loop {
        let path = format!("/tmp/.go-launcher-{number}-");
        match File::create_new(path.clone() + &attempt.join("-")) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            file => return Ok((path + "$GO_JOB_ID-$GO_RANK-$GO_ATTEMPT", file?)),
        }
    }
}

fn read(host: &Host, path: &str, deadline: Instant) -> Option<Vec<u8>> {
    while Instant::now() < deadline {
        let line = run(host, &format!("line=; read line <{path}; printf %s $line"))?;
        if !line.is_empty() {
            return Some(line);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    None
}

/// `None` if the rank has ended.
fn run(host: &Host, script: &str) -> Option<Vec<u8>> {
    let program = std::env::current_exe().ok()?;
    let mut shell = Command::new(program.with_file_name(shim::REMOTE_SHELL));
    shell.args([&host.name, script]).current_dir("/");
    let output = shell.env_remove(shim::EACH_NODE_VARIABLE).output().ok()?;
    output.status.success().then_some(output.stdout)
}
