//! State shared by all commands: environment, current cluster and output settings.

mod retired_ca;

use std::cell::OnceCell;
use std::io::BufRead;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::{TimeZone, offset};

use crate::args::Global;
use crate::client::Client;
use crate::client::tls::{self, ServerTrust};
use crate::client::tunnel::parse_proxy;
use crate::config::{Config, ConfigFiles, Context, read_text};
use crate::environment::Environment;
use crate::error::{CliError, ErrorKind};
use crate::limits::{CONFIG_BYTES_MAX, PASSWORD_ATTEMPTS_MAX, PASSWORD_BYTES_MIN};
use crate::output::{Color, Output, View};
use crate::parse;

/// Hint if `GOCTL_SERVER` is set without `GOCTL_TOKEN`.
const NO_TOKEN_FOR_SERVER: &str = "set GOCTL_TOKEN as well: the token of a context is only sent to \
    its own cluster, and GOCTL_SERVER is not known to belong to it";
/// Hint if the server rejects `GOCTL_TOKEN`.
const ENV_TOKEN_HINT: &str = "the token in GOCTL_TOKEN has expired or was revoked: create a new \
    one with goctl token create, or unset GOCTL_TOKEN to use your login";
/// The variables that name a proxy for other programs.
const PROXY_VARIABLES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"];

/// State shared by all commands.
pub struct Session {
    /// Process environment.
    pub environment: Environment,
    /// Output settings.
    pub output: Output,
    requested_context: Option<String>,
    timeout: Option<Duration>,
    verbose: bool,
    no_input: bool,
    open: OnceCell<ConnectedCluster>,
}

/// The connected cluster.
struct ConnectedCluster {
    /// Name of its context, if any.
    context: Option<String>,
    client: Client,
}

/// Parses the URLs in `GOCTL_SERVER`.
fn servers(list: &str) -> Result<Vec<String>, CliError> {
    let urls = list.split(',').map(str::trim).filter(|url| !url.is_empty());
    let urls = urls.map(parse::head_url);
    urls.collect::<Result<_, String>>().map_err(|invalid| {
        CliError::usage(format!("GOCTL_SERVER: {invalid}")).field("GOCTL_SERVER")
    })
}

/// Validates a token from the environment.
fn checked_token(token: &str) -> Result<String, CliError> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
    if token.bytes().all(allowed) {
        return Ok(token.to_owned());
    }
    let message = "GOCTL_TOKEN is not a valid token: it contains quotes, spaces or line breaks";
    Err(CliError::usage(message)
        .field("GOCTL_TOKEN")
        .hint("set it to the line printed by `goctl token create`"))
}

impl Session {
    /// Creates a session. Files are read and connections opened on first use.
    pub fn new(mut environment: Environment, global: &Global) -> Session {
        environment.quiet = global.quiet;
        let view = View {
            now: Timestamp::now(),
            interactive: environment.stdout_tty,
            utc: global.utc,
            color: use_color(global.color, &environment, environment.stdout_tty),
        };
        let output = Output {
            format: global.format.unwrap_or_default(),
            columns: global.columns.clone(),
            no_headers: global.no_headers,
            quiet: global.quiet,
            view,
            width: environment.width.filter(|_| environment.stdout_tty),
            stderr_tty: environment.stderr_tty,
        };
        Session {
            environment,
            output,
            requested_context: global.context.clone(),
            timeout: global.timeout,
            verbose: global.verbose,
            no_input: global.no_input,
            open: OnceCell::new(),
        }
    }

    /// Converts a time from the command line to RFC 3339.
    ///
    /// # Errors
    /// Returns a usage error if the time is invalid.
    pub fn timestamp(&self, option: &str, text: Option<&str>) -> Result<Option<String>, CliError> {
        self.timestamp_with(parse::parse_time, option, text)
    }

    /// Like [`Session::timestamp`], but a duration counts forward from now.
    ///
    /// # Errors
    /// Returns a usage error if the time is invalid.
    pub fn future_timestamp(
        &self,
        option: &str,
        text: Option<&str>,
    ) -> Result<Option<String>, CliError> {
        self.timestamp_with(parse::future_time, option, text)
    }

    fn timestamp_with(
        &self,
        parse: fn(&str, jiff::Timestamp, &TimeZone) -> Result<jiff::Timestamp, String>,
        option: &str,
        text: Option<&str>,
    ) -> Result<Option<String>, CliError> {
        let view = self.output.view;
        let zone = match view.utc {
            true => TimeZone::UTC,
            false => TimeZone::system(),
        };
        if let (Some(text), Some(name)) = (text, self.environment.get("TZ"))
            && !view.utc
            && TimeZone::try_system().is_err()
            && parse(text, view.now, &zone) != parse(text, view.now, &TimeZone::fixed(offset(1)))
        {
            let message = format!("`{text}` is a local time, but TZ={name} is not a time zone");
            let hint = "set TZ to a name such as Europe/Paris, or add --utc";
            return Err(CliError::usage(message).field(option).hint(hint));
        }
        let at = text.map(|text| parse(text, view.now, &zone));
        let at = at.transpose();
        at.map(|at| at.map(|at| at.to_string()))
            .map_err(|message| CliError::usage(message).field(option))
    }

    /// Returns the paths of the configuration files.
    ///
    /// # Errors
    /// Returns an error if the configuration directory cannot be determined.
    pub fn files(&self) -> Result<ConfigFiles, CliError> {
        ConfigFiles::of(&self.environment)
    }

    /// Returns the client of the current cluster.
    ///
    /// # Errors
    /// Returns an error if the context does not exist, or its files cannot be read.
    pub fn client(&self) -> Result<&Client, CliError> {
        if let Some(open) = self.open.get() {
            return Ok(&open.client);
        }
        let open = self.connect()?;
        Ok(&self.open.get_or_init(|| open).client)
    }

    /// Creates a client for other heads than those of the context.
    ///
    /// # Errors
    /// Returns an error if a URL or the certificate is invalid.
    pub fn client_for(
        &self,
        heads: Vec<String>,
        trust: ServerTrust<'_>,
        proxy: Option<&str>,
        token: Option<String>,
    ) -> Result<Client, CliError> {
        let proxy = proxy.map(parse_proxy).transpose()?;
        let mut client = Client::new(heads, trust, proxy, token, self.timeout, self.verbose)?;
        client.ignores_proxy_variable = PROXY_VARIABLES
            .iter()
            .any(|name| self.environment.get(name).is_some());
        Ok(client)
    }

    /// Returns the name of the current context, if any.
    ///
    /// # Errors
    /// Returns an error if the selected context does not exist.
    pub fn context_name(&self, config: &Config) -> Result<Option<String>, CliError> {
        let Some(name) = self.requested_context.as_ref().or(config.current.as_ref()) else {
            return Ok(None);
        };
        if config.context.contains_key(name) {
            return Ok(Some(name.clone()));
        }
        let known: Vec<&str> = config.context.keys().map(String::as_str).collect();
        let hint = match known.is_empty() {
            true => "goctl login https://HOST:PORT".to_owned(),
            false => format!("contexts: {}", known.join(", ")),
        };
        // In Slurm `-c 4` sets the number of CPUs.
        let hint = match name.bytes().all(|byte| byte.is_ascii_digit()) {
            true => format!("-c selects a context: use --cpu {name} to request CPUs"),
            false => hint,
        };
        let error = CliError::new(ErrorKind::NotFound, format!("context `{name}` not found"));
        Err(error.field("context").hint(hint))
    }

    /// The socket of the job in which this program runs, unless the user has chosen a login. One in
    /// the home directory counts only where there is a network to use it.
    fn job_socket(&self) -> Option<&str> {
        let socket = self.environment.get("GO_API_SOCKET")?;
        let is_chosen = self.requested_context.is_some()
            || ["GOCTL_SERVER", "GOCTL_TOKEN"]
                .iter()
                .any(|name| self.environment.get(name).is_some());
        let has_login = || {
            self.files()
                .and_then(|files| files.read_config())
                .is_ok_and(|config| config.current.is_some())
        };
        let has_network = || {
            std::fs::read_to_string("/proc/net/route").is_ok_and(|table| table.lines().count() > 1)
        };
        (!(is_chosen || has_login() && has_network())).then_some(socket)
    }

    fn connect(&self) -> Result<ConnectedCluster, CliError> {
        if let Some(socket) = self.job_socket() {
            let client = self
                .client_for(
                    vec!["http://localhost".into()],
                    ServerTrust::System(None),
                    None,
                    None,
                )?
                .through_socket(socket, self.environment.get("GO_JOB_ID"))?;
            return Ok(ConnectedCluster {
                context: None,
                client,
            });
        }
        let files = self.files()?;
        let config = files.read_config()?;
        let name = self.context_name(&config)?;
        let context = name.as_ref().and_then(|name| config.context.get(name));
        let server = self.environment.get("GOCTL_SERVER");
        let (None, None) = (context, server) else {
            return self.open(&files, name.as_deref(), context, server);
        };
        let hint = "goctl login https://HOST:PORT";
        Err(
            CliError::new(ErrorKind::Unauthenticated, "no cluster configured")
                .field("context")
                .hint(hint),
        )
    }

    fn open(
        &self,
        files: &ConfigFiles,
        name: Option<&str>,
        context: Option<&Context>,
        server: Option<&str>,
    ) -> Result<ConnectedCluster, CliError> {
        let known = context.map(|context| &context.heads[..]);
        let known = known.unwrap_or_default();
        let mut heads = match server {
            Some(list) => servers(list)?,
            None => known.to_vec(),
        };
        // Even if GOCTL_SERVER is set, send the token of a context only to its own cluster: to the
        // heads in the context, and to servers with a certificate signed by its CA.
        let has_ca = self.environment.get("GOCTL_CA_FILE").is_none()
            && context.is_some_and(|context| context.ca.is_some() || context.ca_file.is_some());
        let belongs_to_context =
            |head: &String| known.contains(head) || (has_ca && head.starts_with("https:"));
        let own_heads = heads.iter().all(belongs_to_context);
        let last = name
            .filter(|_| server.is_none())
            .and_then(|name| files.last_head(name));
        if let Some(at) = last.and_then(|last| heads.iter().position(|head| *head == last)) {
            heads.rotate_left(at);
        }
        let ca = self.ca_certificate(context)?;
        // Any server can have a certificate that the system trusts, so that proves only its name.
        let system_roots = context.is_some_and(|context| context.system_roots)
            && self.environment.get("GOCTL_CA_FILE").is_none()
            && heads.iter().all(|head| known.contains(head));
        let trust = ServerTrust::of(ca.as_deref(), system_roots);
        let token = match (self.environment.get("GOCTL_TOKEN"), name) {
            (Some(token), _) => Some(checked_token(token)?),
            (None, Some(name)) if own_heads => files
                .read_credentials()?
                .get(name)
                .map(|known| known.token.clone()),
            (None, Some(_) | None) => None,
        };
        let login_hint = match (&token, self.environment.get("GOCTL_TOKEN")) {
            (None, _) if !own_heads => Some(NO_TOKEN_FOR_SERVER),
            (_, Some(_)) => Some(ENV_TOKEN_HINT),
            (_, None) => None,
        };
        let proxy = match context {
            Some(context) if own_heads => context.proxy.as_deref(),
            Some(_) | None => None,
        };
        let mut client = self.client_for(heads, trust, proxy, token)?;
        client.login_hint = login_hint;
        let context = name.filter(|_| server.is_none()).map(str::to_owned);
        Ok(ConnectedCluster { context, client })
    }

    /// Returns the CA certificate (PEM), after checking the fingerprint if the context has one.
    fn ca_certificate(&self, context: Option<&Context>) -> Result<Option<String>, CliError> {
        if let Some(path) = self.environment.get("GOCTL_CA_FILE") {
            return read_text(Path::new(path), CONFIG_BYTES_MAX).map(Some);
        }
        let Some(context) = context else {
            return Ok(None);
        };
        let pem = context.ca_pem()?;
        if let (Some(pem), Some(expected)) = (&pem, &context.ca_sha256)
            && !tls::same_fingerprint(&tls::fingerprint(pem)?, expected)
        {
            let message = "the certificate of this context does not match its ca_sha256";
            return Err(CliError::failed(message)
                .field("ca_sha256")
                .hint("goctl login URL"));
        }
        Ok(pem)
    }

    /// Saves which head responded, so that the next command tries it first.
    pub fn close(&self) {
        if let Some(ConnectedCluster {
            context: Some(context),
            client,
        }) = self.open.get()
            && client.has_responded()
            && let Ok(files) = self.files()
        {
            files.remember_head(context, client.head());
        }
    }

    /// Asks for confirmation of a destructive action.
    ///
    /// # Errors
    /// Returns an error if the answer is no, or if prompting is impossible and `yes` is false.
    pub fn confirm(&self, label: &str, yes: bool) -> Result<(), CliError> {
        if yes {
            return Ok(());
        }
        if !self.can_prompt() {
            let message = format!(
                "{}: cannot prompt for confirmation",
                label.trim_end_matches(['.', '?'])
            );
            return Err(CliError::usage(message)
                .field("--yes")
                .hint("use --yes to skip the confirmation"));
        }
        let input = self.prompt(&format!("{label} [y/N] "), "--yes")?;
        match input.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(CliError::failed("aborted, nothing was changed")),
        }
    }

    /// True if the user can be prompted for input.
    pub fn can_prompt(&self) -> bool {
        self.environment.stdin_tty && !self.no_input
    }

    /// Prompts for a line. `option` is the option to use where prompting is impossible.
    ///
    /// # Errors
    /// Returns an error if prompting is impossible.
    pub fn prompt(&self, label: &str, option: &str) -> Result<String, CliError> {
        self.require_interactive(label, option)?;
        crate::output::prompt(label);
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line)?;
        Ok(line.trim_end_matches(['\n', '\r']).to_owned())
    }

    /// Prompts for a secret without echoing it. `option` is the option to use where prompting is
    /// impossible.
    ///
    /// # Errors
    /// Returns an error if prompting is impossible.
    pub fn prompt_secret(&self, label: &str, option: &str) -> Result<String, CliError> {
        self.require_interactive(label, option)?;
        rpassword::prompt_password(label).map_err(CliError::from)
    }

    /// Prompts twice for a new password, up to [`PASSWORD_ATTEMPTS_MAX`] times.
    ///
    /// # Errors
    /// Returns an error if prompting is impossible, or no attempt was valid.
    pub fn prompt_new_password(&self) -> Result<String, CliError> {
        new_password(|label| self.prompt_secret(label, "--password-stdin"))
    }

    fn require_interactive(&self, label: &str, option: &str) -> Result<(), CliError> {
        if self.can_prompt() {
            return Ok(());
        }
        let message = format!("cannot prompt for input: {}", label.trim());
        let hint = format!("use {option}: see --help");
        Err(CliError::usage(message).field(option).hint(hint))
    }
}

fn new_password(
    mut prompt: impl FnMut(&str) -> Result<String, CliError>,
) -> Result<String, CliError> {
    for left in (0..PASSWORD_ATTEMPTS_MAX).rev() {
        let new = prompt("New password: ")?;
        let invalid = if new.len() < PASSWORD_BYTES_MIN {
            format!("the password must have at least {PASSWORD_BYTES_MIN} characters")
        } else if prompt("New password again: ")? != new {
            "the passwords do not match".into()
        } else {
            return Ok(new);
        };
        if left > 0 {
            crate::output::print_stderr(&format!("{invalid}; try again"));
        } else {
            return Err(CliError::usage(invalid).hint("the password was not changed"));
        }
    }
    Err(CliError::usage("no new password"))
}

/// True if a stream should be colorized.
fn use_color(color: Color, environment: &Environment, tty: bool) -> bool {
    match color {
        Color::Always => true,
        Color::Never => false,
        Color::Auto if environment.get("NO_COLOR").is_some() => false,
        Color::Auto if environment.get("CLICOLOR_FORCE").is_some_and(|v| v != "0") => true,
        Color::Auto => tty && environment.get("TERM") != Some("dumb"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_password_allows_three_attempts() {
        let typed = |inputs: &[&str]| {
            let mut inputs = inputs.iter();
            new_password(|_| {
                let next = inputs.next().map(|text| (*text).to_owned());
                next.ok_or_else(|| CliError::failed("asked again"))
            })
        };
        let good = typed(&[
            "short",
            "long enough",
            "long enuogh",
            "long enough",
            "long enough",
        ]);
        assert_eq!(good.ok().as_deref(), Some("long enough"));
        let never = typed(&["short", "short", "short"]).map_err(|error| error.message);
        assert_eq!(
            never,
            Err("the password must have at least 8 characters".into())
        );
    }
}
