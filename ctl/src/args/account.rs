//! Arguments of commands for the user's own account: logins, tokens, keys, secrets, contexts.

use std::path::PathBuf;

use api_types::users::token::Scope;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use crate::parse;
use crate::parse::enums::scope;

/// `goctl login`.
#[derive(Args, Debug)]
#[command(
    after_help = "The cluster certificate is trusted only if it matches the SHA-256 given, or if \
    you confirm it. A one-time password must be changed at once: the new one is read from the \
    second line of standard input, or prompted for."
)]
pub struct Login {
    /// URL of any head: https://HOST:PORT
    #[arg(value_name = "URL", value_parser = parse::head_url)]
    pub url: String,
    /// User name [default: the last one used on this cluster, or your local one; for root: admin]
    #[arg(short, long, value_parser = NonEmptyStringValueParser::new())]
    pub user: Option<String>,
    /// SHA-256 of the cluster certificate, as printed by `goagent init`
    #[arg(long, value_name = "HEX", value_parser = parse::fingerprint)]
    pub ca_sha256: Option<String>,
    /// File with the cluster certificate (PEM)
    #[arg(long, value_name = "FILE", conflicts_with = "ca_sha256")]
    pub ca_file: Option<PathBuf>,
    /// Read the password from standard input, and the new one, if required, from the second line
    #[arg(long)]
    pub password_stdin: bool,
    /// Name of the context [default: name of the cluster]
    #[arg(long, value_name = "NAME")]
    pub context_name: Option<String>,
    /// Confirm a code in a browser on any computer [default with single sign-on, unless --user or
    /// --password-stdin is given]
    #[arg(long, conflicts_with_all = ["user", "password_stdin"])]
    pub browser: bool,
    /// HTTP proxy through which this context reaches the heads, as http://HOST:PORT, or none
    /// [default: that of the last login at this URL]
    #[arg(long, value_name = "URL")]
    pub proxy: Option<String>,
}

/// `goctl passwd`.
#[derive(Args, Debug)]
pub struct Passwd {
    /// Read the old and the new password from standard input, one per line
    #[arg(long)]
    pub password_stdin: bool,
}

/// `goctl token …`.
#[derive(Subcommand, Debug)]
pub enum Token {
    /// List your API tokens
    #[command(visible_alias = "ls")]
    List,
    /// Create an API token; it is printed only once
    Create {
        /// Description of the token
        #[arg(long, default_value = "", hide_default_value = true)]
        label: String,
        /// Lifetime, for example 12h or 90d; asks for your password if it exceeds that of the
        /// current token [default: 30d, or that of the current token]
        #[arg(long, value_name = "TIME", value_parser = parse::positive_seconds)]
        ttl: Option<u64>,
        /// Scopes: read, jobs, account, admin [default: those of the current token]
        #[arg(long, value_name = "A,B", value_delimiter = ',', value_parser = scope())]
        #[arg(hide_possible_values = true)]
        scope: Vec<Scope>,
        /// Read your password from standard input; needed to outlive the current token
        #[arg(long)]
        password_stdin: bool,
    },
    /// Replace a token with a new one with the same scopes; it is printed only once
    Rotate {
        /// Token ID, as shown by `goctl token list`
        id: String,
        /// Lifetime of the new token, for example 90d [default: that of the old one]
        #[arg(long, value_name = "TIME", value_parser = parse::positive_seconds)]
        ttl: Option<u64>,
        /// Read your password from standard input; needed to outlive the current token
        #[arg(long)]
        password_stdin: bool,
    },
    /// Revoke a token
    Revoke {
        /// Token ID, as shown by `goctl token list`
        id: String,
    },
}

/// `goctl key …`.
#[derive(Args, Debug)]
pub struct Key {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<KeyAction>,
}

/// Actions on the user's SSH public keys.
#[derive(Subcommand, Debug)]
pub enum KeyAction {
    /// List your keys
    #[command(visible_alias = "ls")]
    List,
    /// Add a public key
    Add {
        /// File with one public key, - for standard input [default: ~/.ssh/id_ed25519.pub]
        file: Option<PathBuf>,
        /// Description of the key [default: the comment in the key]
        #[arg(long)]
        label: Option<String>,
    },
    /// Remove a public key
    #[command(visible_alias = "rm")]
    Remove {
        /// Fingerprint, as shown by `goctl key list`: SHA256:…
        fingerprint: String,
    },
}

/// `goctl secret …`.
#[derive(Args, Debug)]
#[command(
    after_help = "Jobs request a secret by name: goctl submit --secret NAME, or \
    #GO --secret NAME. Its value is in the file /run/secrets/NAME inside the container. Values are \
    never displayed again, not even to you."
)]
pub struct Secret {
    /// Action [default: list]
    #[command(subcommand)]
    pub action: Option<SecretAction>,
}

/// Actions on secrets.
#[derive(Subcommand, Debug)]
pub enum SecretAction {
    /// List your secrets and those of your projects, without their values
    #[command(visible_alias = "ls")]
    List,
    /// Create or update a secret; prompts for the value unless --file is given
    Set {
        /// Name of the secret
        name: String,
        /// Rejected: command-line arguments are visible to other users of this machine.
        #[arg(hide = true, allow_hyphen_values = true)]
        typed: Vec<String>,
        /// Read the value from this file, byte for byte; - for standard input
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Store the secret in this project, for the jobs of its members
        #[arg(long, value_name = "NAME")]
        project: Option<String>,
        /// Use it as the password for this registry: docker.io, registry.lab:5000
        #[arg(long, value_name = "HOST", requires = "login")]
        registry: Option<String>,
        /// User name at the registry
        #[arg(long, value_name = "NAME", requires = "registry")]
        login: Option<String>,
        /// Use it as the signing key (whsec_…) for the webhook at this URL
        #[arg(long, value_name = "URL", conflicts_with = "registry")]
        webhook: Option<String>,
    },
    /// Delete a secret
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the secret
        name: String,
        /// Project that the secret belongs to
        #[arg(long, value_name = "NAME")]
        project: Option<String>,
    },
}

/// `goctl can-i …`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl can-i VERB\n       goctl can-i METHOD PATH")]
#[command(after_help = parse::verb::help())]
pub struct CanI {
    /// Verb from the list below, or an HTTP method: GET, POST, PUT, DELETE
    #[arg(value_name = "VERB|METHOD")]
    pub what: String,
    /// Path of the API, for example /jobs/12/cancel
    pub path: Option<String>,
}

/// `goctl context …`.
#[derive(Subcommand, Debug)]
pub enum Context {
    /// List the contexts
    #[command(visible_alias = "ls")]
    List,
    /// Print the name of the current context
    Current,
    /// Switch to a context
    Use {
        /// Name of the context
        name: String,
    },
    /// Add a context manually; `goctl login` does this for you
    Add {
        /// Name of the context
        name: String,
        /// URLs of the heads: https://HOST:PORT
        #[arg(required = true, value_name = "URL", value_parser = parse::head_url)]
        heads: Vec<String>,
        /// File with the cluster certificate (PEM)
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// HTTP proxy through which the heads are reached: http://HOST:PORT
        #[arg(long, value_name = "URL")]
        proxy: Option<String>,
    },
    /// Rename a context
    Rename {
        /// Current name
        name: String,
        /// New name
        new: String,
    },
    /// Delete a context and its token
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the context
        name: String,
    },
}

/// `goctl config …`.
#[derive(Subcommand, Debug)]
pub enum Config {
    /// Print the path of the configuration file
    Path,
    /// Print the configuration; it contains no secrets
    Show,
}

/// `goctl open`.
#[derive(Args, Debug)]
pub struct Open {
    /// Show this job instead of the overview
    #[arg(value_parser = crate::parse::selector::parse_reference)]
    pub job: Option<api_types::jobs::JobRef>,
    /// Only print the link; it works once, within two minutes
    #[arg(long)]
    pub no_browser: bool,
}
