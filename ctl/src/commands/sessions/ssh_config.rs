//! `ssh-config`: the OpenSSH configuration with which `ssh 42.go` reaches job 42.

use std::path::{MAIN_SEPARATOR, Path};

use api_types::cluster::ClusterInfo;
use api_types::users::key::SshKeyList;

use crate::args::ssh::SshConfig;
use crate::client::Request;
use crate::config::{HOME_VARIABLE, read_text, write_text};
use crate::error::CliError;
use crate::limits::CONFIG_BYTES_MAX;
use crate::output::{format, print_stderr};
use crate::session::Session;

/// Name of the cluster in its `known_hosts` file, whichever head responds.
const HOST_KEY_ALIAS: &str = "godocker";
/// The host name in `ProxyCommand`. Only on Windows no shell reads that line.
const HOST_ARGUMENT: &str = if cfg!(windows) { "%h" } else { "'%h'" };
/// The variables that select a cluster, and whether their value is a path.
const VARIABLES: [(&str, bool); 3] = [
    ("GOCTL_CONFIG", true),
    ("GOCTL_SERVER", false),
    ("GOCTL_CA_FILE", true),
];

/// `goctl ssh-config`.
///
/// # Errors
/// Returns an error if the cluster has no gateway, or a file cannot be written.
pub async fn run(session: &Session, args: &SshConfig) -> Result<(), CliError> {
    let cluster = cluster_with_gateway(session).await?;
    let home = session.environment.get(HOME_VARIABLE);
    let home = home.ok_or_else(|| CliError::failed(format!("{HOME_VARIABLE} is not set")))?;
    let (ssh_dir, suffix) = (std::path::absolute(home)?.join(".ssh"), &args.suffix);
    let config_file = ssh_dir.join(format!("goctl/{suffix}.conf"));
    let known_hosts_file = config_file.with_extension("known_hosts");
    let known_hosts = format!(
        "{HOST_KEY_ALIAS} {}\n",
        format::sanitize(&cluster.ssh_host_key)
    );
    let config = format!(
        "# Jobs of the cluster {name}. Created by `goctl ssh-config`.\n\
         # Host key: {fingerprint}\n\
         Host *.{suffix}\n    \
         ProxyCommand {proxy_command} {HOST_ARGUMENT}\n    \
         HostKeyAlias {HOST_KEY_ALIAS}\n    \
         UserKnownHostsFile {known_hosts_file}\n    \
         StrictHostKeyChecking yes\n    \
         ServerAliveInterval 15\n",
        name = format::sanitize(&cluster.name),
        fingerprint = format::sanitize(&cluster.ssh_host_key_fingerprint),
        proxy_command = proxy_command(session)?.replace('%', "%%"),
        known_hosts_file = quoted(&known_hosts_file)?.replace('%', "%%"),
    );
    if !args.write {
        let comment = format!("# The only line of that known_hosts file:\n# {known_hosts}");
        return session.output.stdout(&(config + &comment));
    }
    write_text(&known_hosts_file, &known_hosts)?;
    write_text(&config_file, &config)?;
    include(&ssh_dir.join("config"), &config_file)?;
    let keys = session
        .client()?
        .request_json::<SshKeyList>(&Request::get("/keys"))
        .await;
    if keys.is_ok_and(|keys| keys.items.is_empty()) {
        print_stderr("warning: you have no SSH key yet: goctl key add ~/.ssh/id_ed25519.pub");
    }
    let file = config_file.display();
    let message = format!("{file} written: `ssh 42.{suffix}` opens a shell in job 42\n");
    session.output.stdout(&message)
}

/// Describes the cluster.
///
/// # Errors
/// Returns an error if no head responds, or none has an SSH gateway.
pub async fn cluster_with_gateway(session: &Session) -> Result<ClusterInfo, CliError> {
    let request = Request::get("/cluster");
    let cluster: ClusterInfo = session.client()?.request_json(&request).await?;
    if cluster.heads.iter().all(|head| head.ssh_addr.is_none()) {
        let hint = "use goctl exec, or ask an administrator to set node.ssh_listen";
        return Err(CliError::failed("no head has an SSH gateway").hint(hint));
    }
    Ok(cluster)
}

/// The command line of `ssh-proxy` for the current cluster. Editors start `ssh` with another
/// environment and `PATH`.
fn proxy_command(session: &Session) -> Result<String, CliError> {
    let mut words = Vec::new();
    for (name, is_path) in VARIABLES {
        words.extend(match session.environment.get(name) {
            Some(path) if is_path => {
                Some(format!("{name}={}", std::path::absolute(path)?.display()))
            }
            value => value.map(|value| format!("{name}={value}")),
        });
    }
    if cfg!(windows) && !words.is_empty() {
        let message = format!("ssh on Windows cannot pass on {}", words.join(", "));
        return Err(CliError::failed(message).hint("unset that, and run goctl login URL"));
    }
    if !words.is_empty() {
        words.insert(0, "env".into());
    }
    words.push(std::env::current_exe()?.display().to_string());
    if let Some(context) = session.context_name(&session.files()?.read_config()?)? {
        words.extend(["--context".into(), context]);
    }
    words.push("ssh-proxy".into());
    let line = if cfg!(windows) {
        Some(format!("\"{}\"", words.join("\" \"")))
    } else {
        shlex::try_join(words.iter().map(String::as_str)).ok()
    };
    let line = line.filter(|line| !line.contains(char::is_control));
    line.ok_or_else(|| CliError::failed("a path of goctl contains a control character"))
}

/// A path as an argument in the configuration of OpenSSH.
fn quoted(path: &Path) -> Result<String, CliError> {
    let is_special = |c: char| c.is_control() || matches!(c, '"' | '\\');
    let text = path.to_str().map(|text| text.replace(MAIN_SEPARATOR, "/"));
    let text = text.filter(|text| !text.contains(is_special));
    let invalid = || CliError::failed(format!("ssh cannot use the path {}", path.display()));
    text.map(|text| format!("\"{text}\"")).ok_or_else(invalid)
}

/// Adds an `Include` line to the user's configuration, unless it has it. It must be at the top:
/// further down, it would belong to a `Host` block.
fn include(user_config: &Path, file: &Path) -> Result<(), CliError> {
    let line = format!("Include {}", quoted(file)?);
    let text = match user_config.try_exists()? {
        true => read_text(user_config, CONFIG_BYTES_MAX)?,
        false => String::new(),
    };
    if text.lines().any(|existing| existing.trim() == line) {
        return Ok(());
    }
    write_text(user_config, &format!("{line}\n{text}"))
        .map_err(|error| error.hint(format!("add this as its first line: {line}")))
}
