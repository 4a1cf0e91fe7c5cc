//! Secrets must not leak. The values of secrets, passwords, API keys and private keys are searched
//! for in everything that a cluster writes (logs, state, snapshots, also one sent to a follower,
//! the agents' databases, job files) and in the engine's metadata: as plain text, hexadecimal and
//! base64.

use std::collections::BTreeMap;
use std::io::{BufRead, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tests::client::Client;
use tests::cluster::eventually;
use tests::live_cluster::{IMAGE, LiveCluster, Program, TestJob, shared_engine};
use tests::user::User;
use tokio::runtime::Runtime;

use super::secrets::{canary, set_secret};

/// Few log entries per snapshot, so that a follower that was down for a moment needs a snapshot.
const ENV: [(&str, &str); 2] = [
    ("GODOCKER_RAFT__SNAPSHOT_THRESHOLD", "40"),
    ("GODOCKER_RAFT__TRAILING_LOGS", "10"),
];
/// Shortest half of a secret. Shorter byte sequences may occur by chance.
const HALF_BYTES_MIN: usize = 8;
/// Length of an Ed25519 private key.
const SEED_BYTES: usize = 32;

/// A secret value in all encodings that are searched for. Each is split into halves, because
/// compressed tables may store only one half of a repeated value as such.
struct Secret {
    what: &'static str,
    halves: Vec<Vec<u8>>,
}

impl Secret {
    fn new(what: &'static str, secret: &[u8]) -> Secret {
        let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut forms = vec![secret.to_vec(), hex.into_bytes()];
        // In base64, the encoding depends on the offset modulo 3. The digits at the edges also
        // depend on neighbouring bytes.
        for shift in 0..3 {
            let shifted = [&vec![0; shift][..], secret].concat();
            let digits = STANDARD.encode(&shifted[..shifted.len() / 3 * 3]);
            forms.push(digits.as_bytes()[if shift == 0 { 0 } else { 4 }..].to_vec());
        }
        let halves = forms.iter().flat_map(|form| halves(form)).collect();
        Secret { what, halves }
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        self.halves.iter().any(|half| contains_bytes(bytes, half))
    }
}

fn halves(word: &[u8]) -> [Vec<u8>; 2] {
    let (first, second) = word.split_at(word.len() / 2);
    [first.to_vec(), second.to_vec()]
}

/// True if the bytes contain the word.
fn contains_bytes(bytes: &[u8], word: &[u8]) -> bool {
    let mut rest = bytes;
    // Unlike a loop here, this search is optimised. Each node has a copy of `goctl`.
    while rest.skip_until(word[0]).is_ok() && !rest.is_empty() {
        if rest.starts_with(&word[1..]) {
            return true;
        }
    }
    false
}

/// Reads every file below a directory, except for clients' credentials.
fn files(dir: &Path, contents: &mut BTreeMap<PathBuf, Vec<u8>>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        match file(&entry?.path(), contents) {
            // The cluster is running, and its databases remove old files.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            seen => seen?,
        }
    }
    Ok(())
}

fn file(path: &Path, contents: &mut BTreeMap<PathBuf, Vec<u8>>) -> std::io::Result<()> {
    let kind = std::fs::symlink_metadata(path)?.file_type();
    if kind.is_dir() {
        return files(path, contents);
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if kind.is_file() && name != "credentials-goctl.toml" && name != "admin.token" {
        contents.insert(path.to_owned(), std::fs::read(path)?);
    }
    Ok(())
}

/// Returns the secret part of an API key `god_ID_SECRET`. The secret may contain underscores.
fn secret_part(token: &str) -> anyhow::Result<&[u8]> {
    let secret = token
        .trim()
        .splitn(3, '_')
        .nth(2)
        .context("invalid API key")?;
    Ok(secret.as_bytes())
}

/// An SSH key pair in files, and its private key bytes.
struct KeyPair {
    dir: tempfile::TempDir,
    seed: Vec<u8>,
}

impl KeyPair {
    fn new() -> anyhow::Result<KeyPair> {
        let dir = tempfile::tempdir()?;
        let created = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-C", "bob@lab", "-f"])
            .arg(dir.path().join("id"))
            .output()?;
        ensure!(created.status.success(), "{created:?}");
        let text = std::fs::read_to_string(dir.path().join("id"))?;
        let digits: String = text.lines().filter(|line| !line.starts_with('-')).collect();
        let bytes = STANDARD.decode(digits)?;
        // PROTOCOL.key of OpenSSH: the private section contains the public key, followed by 64
        // bytes, the private key and the public key again.
        let index = [&0_u32.to_be_bytes()[..3], &[64]].concat();
        let at = bytes
            .windows(4)
            .position(|four| four == index)
            .context("no private key in the file")?
            + 4;
        let seed = bytes[at..at + SEED_BYTES].to_vec();
        Ok(KeyPair { dir, seed })
    }

    fn path(&self, name: &str) -> anyhow::Result<String> {
        let path = self.dir.path().join(name);
        Ok(path.to_str().context("the path is not UTF-8")?.to_owned())
    }
}

/// A user who has logged in, changed the password, mistyped it, and created API keys.
struct Bob {
    user: User,
    secrets: Vec<Secret>,
}

impl Bob {
    fn new(live: &LiveCluster) -> anyhow::Result<Bob> {
        let created = [
            "admin", "user", "create", "bob", "--uid", "1002", "--gid", "1002",
        ];
        let once = live.cluster.goctl(&created)?;
        let once = once
            .lines()
            .next()
            .context("no password was printed")?
            .trim()
            .to_owned();
        let (first, second, wrong) = (canary("first-"), canary("second-"), canary("wrong-"));
        let head = live.cluster.heads().remove(0);
        let head = live.cluster.node(&head)?;
        let url = head.api.clone().context("the head has no API address")?;
        let ca = head.data_dir.join("tls/ca.crt");
        let ca = ca.to_str().context("the path is not UTF-8")?;
        let login = [
            "login",
            &url,
            "-u",
            "bob",
            "--ca-file",
            ca,
            "--password-stdin",
        ];
        let user = User::new()?;
        let done = |args: &[&str], input: &str| {
            let output = user.run_with_input(args, input)?;
            let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
            ensure!(output.status.success(), "goctl {args:?}: {stderr}");
            Ok(String::from_utf8(output.stdout)?)
        };
        done(&login, &format!("{once}\n{first}\n"))?;
        let token = user.token()?;
        done(
            &["passwd", "--password-stdin"],
            &format!("{first}\n{second}\n"),
        )?;
        let mistyped_login = User::new()?.run_with_input(&login, &format!("{wrong}\n"))?;
        ensure!(!mistyped_login.status.success(), "{mistyped_login:?}");
        let created = done(&["token", "create", "--label", "ci", "--scope", "read"], "")?;
        let id = created
            .trim()
            .split('_')
            .nth(1)
            .context("invalid API key")?
            .to_owned();
        let rotated = done(&["token", "rotate", &id], "")?;
        let secrets = vec![
            Secret::new("the one-time password", once.as_bytes()),
            Secret::new("the first password", first.as_bytes()),
            Secret::new("the second password", second.as_bytes()),
            Secret::new("the mistyped password", wrong.as_bytes()),
            Secret::new("the API key from the login", secret_part(&token)?),
            Secret::new("the API key before rotation", secret_part(&created)?),
            Secret::new("the API key after rotation", secret_part(&rotated)?),
        ];
        Ok(Bob { user, secrets })
    }

    /// Registers the public key. Private keys must be rejected by `goctl`, and by the heads.
    fn register_key(
        &self,
        keys: &KeyPair,
        client: &Client,
        runtime: &Runtime,
    ) -> anyhow::Result<()> {
        self.user.goctl(&["key", "add", &keys.path("id.pub")?])?;
        let rejected = self
            .user
            .run_with_input(&["key", "add", &keys.path("id")?], "")?;
        ensure!(!rejected.status.success(), "{rejected:?}");
        let text = std::fs::read_to_string(keys.path("id")?)?;
        for wrong in [
            json!({"key": text}),
            json!({"key": "ssh-ed25519 A", "label": text}),
        ] {
            let sent = runtime.block_on(client.post::<Value>(0, "/keys", &wrong));
            let message = format!("{:#}", sent.err().context("the private key was accepted")?);
            ensure!(message.contains("422"), "{message}");
        }
        Ok(())
    }

    /// Checks that a user cannot use or list another user's secret.
    fn check_isolation(&self, name: &str) -> anyhow::Result<()> {
        let submit_args = ["submit", "--image", IMAGE, "--secret", name, "--", "true"];
        let rejected = self.user.run_with_input(&submit_args, "")?;
        ensure!(!rejected.status.success(), "{rejected:?}");
        ensure!(!self.user.goctl(&["secret", "ls"])?.contains(name));
        Ok(())
    }
}

/// Checks that no file of the cluster contains a secret, and returns all files.
fn search(live: &LiveCluster, secrets: &[Secret]) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut contents = BTreeMap::new();
    files(&live.cluster.path(), &mut contents)?;
    for secrets in secrets {
        let shortest = secrets.halves.iter().map(Vec::len).min();
        ensure!(
            shortest >= Some(HALF_BYTES_MIN),
            "{} is too short to search for",
            secrets.what
        );
        for (path, bytes) in &contents {
            ensure!(
                !secrets.is_in(bytes),
                "{} is in {}",
                secrets.what,
                path.display()
            );
        }
    }
    Ok(contents)
}

/// Makes every head snapshot its state. One of them receives its snapshot from the leader, because
/// it was down while the log was purged.
fn make_snapshots(
    live: &mut LiveCluster,
    client: &Client,
    runtime: &Runtime,
) -> anyhow::Result<()> {
    let leader = live.cluster.leader()?;
    let follower = live
        .cluster
        .heads()
        .into_iter()
        .find(|head| *head != leader);
    let follower = follower.context("no follower")?;
    live.cluster.kill(&follower)?;
    let index = runtime
        .block_on(client.raft_status(client.head(&leader)?))?
        .applied;
    let others: Vec<String> = live
        .cluster
        .heads()
        .into_iter()
        .filter(|head| *head != follower)
        .collect();
    wait_snapshots(client, runtime, &others, index)?;
    live.cluster.restart(&follower)?;
    wait_snapshots(client, runtime, &[follower], index)
}

/// Appends log entries until these heads have a snapshot that includes entry `index`.
fn wait_snapshots(
    client: &Client,
    runtime: &Runtime,
    heads: &[String],
    index: u64,
) -> anyhow::Result<()> {
    eventually("the heads have new snapshots", || {
        runtime.block_on(async {
            let leader = client.leader().await?;
            client
                .put::<Value>(leader, "/queues/filler", &json!({}))
                .await?;
            for head in heads {
                let status = client.raft_status(client.head(head)?).await?;
                if status.snapshot < Some(index) {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
    })
}

/// Checks that the search finds known public values in the snapshot of each head.
fn check_snapshots(
    live: &LiveCluster,
    contents: &BTreeMap<PathBuf, Vec<u8>>,
    expected: &[&[u8]],
) -> anyhow::Result<()> {
    for head in live.cluster.heads() {
        let dir = live.cluster.node(&head)?.data_dir.join("snapshots");
        let copies: Vec<_> = contents
            .iter()
            .filter(|(path, _)| path.starts_with(&dir))
            .collect();
        let tables = copies
            .iter()
            .filter(|(path, _)| path.extension().is_some_and(|it| it == "sst"));
        ensure!(tables.count() > 0, "{head} has no snapshot");
        for word in expected {
            let seen = copies
                .iter()
                .any(|(_, bytes)| halves(word).iter().any(|half| contains_bytes(bytes, half)));
            let word = String::from_utf8_lossy(word);
            ensure!(seen, "{word} is not in the snapshot of {head}");
        }
    }
    Ok(())
}

/// Checks that the engine knows the mount but no secret, and that the node unmounts the secrets.
fn check_engine(
    live: &LiveCluster,
    engine: &str,
    id: u64,
    secrets: &[Secret],
) -> anyhow::Result<()> {
    let container = eventually("the job has a container", || {
        let job = live.show(id)?;
        let container = job["attempts"][0]["container"].as_str();
        Ok(container.map(str::to_owned))
    })?;
    let docker = |args: &[&str]| -> anyhow::Result<Vec<u8>> {
        let output = Command::new("docker")
            .args(["-H", engine])
            .args(args)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(output.stdout)
    };
    let inspected = docker(&["inspect", "--size", &container])?;
    ensure!(contains_bytes(&inspected, b"/run/secrets"), "{inspected:?}");
    let seen = secrets.iter().find(|secrets| secrets.is_in(&inspected));
    ensure!(
        seen.is_none(),
        "docker inspect shows {}",
        seen.map_or("", |it| it.what)
    );
    let cluster_dir = live.cluster.path();
    // The agent unmounts them shortly after the job has started.
    eventually("the job's secrets are unmounted on the node", || {
        let mounts = std::fs::read_to_string("/proc/self/mountinfo")?;
        let mut cluster_dir = mounts
            .lines()
            .filter(|line| line.contains(&*cluster_dir.to_string_lossy()));
        Ok((!cluster_dir.any(|line| line.contains(".secrets "))).then_some(()))
    })
}

#[test]
fn secrets_are_in_no_cluster_file_or_engine_metadata() -> anyhow::Result<()> {
    let engine = shared_engine()?;
    let mut live = LiveCluster::with(&engine, 3, &ENV)?;
    let (client, runtime) = (Client::for_admin(&live.cluster)?, Runtime::new()?);
    let (bob, keys) = (Bob::new(&live)?, KeyPair::new()?);
    bob.register_key(&keys, &client, &runtime)?;
    let (value, registry) = (canary("value-"), canary("registry-"));
    let name = canary("name-");
    set_secret(&live, &[&name], &value)?;
    set_secret(&live, &["id"], &std::fs::read_to_string(keys.path("id")?)?)?;
    let hub = ["hub", "--registry", "registry.invalid", "--login", "ada"];
    set_secret(&live, &hub, &registry)?;
    let join = ["admin", "join-token", "create", "--role", "worker", "-q"];
    let join = live.cluster.goctl(&join)?;
    let join = agent_core::join_token::JoinToken::decode(join.trim())?.secret;
    let admin = std::fs::read_to_string(live.cluster.path().join("admin.token"))?;
    let mut secrets = bob.secrets;
    secrets.extend([
        Secret::new("the secret", value.as_bytes()),
        Secret::new("the private key", &keys.seed),
        Secret::new("the registry's password", registry.as_bytes()),
        Secret::new("the join token", join.as_bytes()),
        Secret::new("the API key of the administrator", secret_part(&admin)?),
    ]);
    let bob = Bob {
        secrets: Vec::new(),
        ..bob
    };

    let id = live.submit(&TestJob {
        args: &["--secret", &name, "--secret", "id"],
        program: Program::Script("cat /run/secrets/* >/dev/null; sleep 600"),
    })?;
    live.wait_running(id)?;
    bob.check_isolation(&name)?;
    check_engine(&live, &engine, id, &secrets)?;
    search(&live, &secrets)?;
    live.cluster
        .goctl(&["cancel", &id.to_string(), "--grace", "0s"])?;
    live.wait_finished(id)?;
    make_snapshots(&mut live, &client, &runtime)?;
    let contents = search(&live, &secrets)?;
    let public = std::fs::read_to_string(keys.path("id.pub")?)?;
    let public = public.split(' ').nth(1).context("invalid public key")?;
    // Use the end of the key. Its beginning is common to all keys of the type, so that tables may
    // store it only once.
    let public = &public.as_bytes()[public.len() - 24..];
    check_snapshots(&live, &contents, &[name.as_bytes(), public])
}
