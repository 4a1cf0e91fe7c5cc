//! Arguments of `ssh-config` and `ssh-proxy`.

use clap::Args;

/// `goctl ssh-config`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  goctl ssh-config --write && ssh 42.go      a shell in job 42
  scp 42_7.go:result.txt .                   a file from task 7 of array 42
  goctl -c lab ssh-config --write --suffix lab     ssh 42.lab, for a second cluster")]
pub struct SshConfig {
    /// Write the configuration to ~/.ssh/goctl/, and include it in ~/.ssh/config
    #[arg(long)]
    pub write: bool,
    /// Last part of the host names, as in 42.go
    #[arg(long, value_name = "NAME", default_value = "go", value_parser = suffix)]
    pub suffix: String,
}

/// `goctl ssh-proxy`.
#[derive(Args, Debug)]
#[command(after_help = "Example:
  ssh -o 'ProxyCommand goctl ssh-proxy %h' 42.go")]
pub struct SshProxy {
    /// Job or task, with or without a suffix: 42.go, 42_7
    pub host: String,
}

fn suffix(text: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match !text.is_empty() && text.chars().all(is_allowed) {
        true => Ok(text.into()),
        false => Err("use lower-case letters, digits and `-`".into()),
    }
}
