//! Arguments of the commands that enter a running job.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use notation::job::options::JobOptions;

use crate::parse;
use crate::parse::selector::{Selector, parse_single};
use crate::terminal::detach_keys::DetachKeys;

/// `goctl exec`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl exec [OPTIONS] JOB [--] [COMMAND [ARG]...]")]
#[command(
    after_help = "The command runs with the user, directory, environment and limits of the job. \
    Without --tty, input and output pass unchanged. goctl exits with the exit code of the command, \
    or with 255 if the session ends before the command; the command then receives SIGHUP."
)]
pub struct Exec {
    /// Pass the standard input even if it is a terminal; a file or pipe is always passed
    #[arg(short, long, alias = "stdin")]
    pub interactive: bool,
    /// Run the command on a terminal; implies --interactive
    #[arg(short, long)]
    pub tty: bool,
    /// Do not read the standard input, for example in a loop over the lines of a file
    #[arg(short, long, conflicts_with = "interactive")]
    pub no_stdin: bool,
    /// Set an environment variable; without a value, copy the current one. Repeatable
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = parse::assignment)]
    pub env: Vec<(String, Option<String>)>,
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// Program and arguments, run without a shell [default: the shell of the image]
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    pub argv: Vec<String>,
}

/// `goctl shell`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl shell [OPTIONS] [-- COMMAND [ARG]...]")]
#[command(
    after_help = "Ctrl-C cancels the job while it is pending. The job ends when the shell exits, \
    or after --detach-timeout without a client; until then, goctl attach returns to it."
)]
pub struct Shell {
    /// End the job after this time without a client, at most 24h [default: 10m]
    #[arg(long = "detach-timeout", value_name = "TIME")]
    #[arg(value_parser = parse::positive_seconds)]
    pub detach_timeout_seconds: Option<u64>,
    /// The keys that detach.
    #[command(flatten)]
    pub detach: Detach,
    /// Program and arguments to run on the terminal [default: the shell of the image]
    #[arg(value_name = "COMMAND", last = true)]
    pub argv: Vec<String>,
    /// Job options.
    #[command(flatten)]
    pub options: JobOptions,
}

/// `goctl attach`.
#[derive(Args, Debug)]
#[command(
    after_help = "Several clients can attach at once. If the job has no terminal, its new output \
    is printed, and Ctrl-C detaches. goctl exits with the exit code of the job, or with 0 after \
    the detach keys."
)]
pub struct Attach {
    /// Only watch: send no input, and leave the size of the job's terminal as it is
    #[arg(short, long)]
    pub no_stdin: bool,
    /// The keys that detach.
    #[command(flatten)]
    pub detach: Detach,
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
}

/// The keys that detach from a job.
#[derive(Args, Debug)]
pub struct Detach {
    /// Keys that detach and leave the job running, or none
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    pub detach_keys: DetachKeys,
}

/// `goctl port-forward`.
#[derive(Args, Debug)]
#[command(
    after_help = "The job's server may listen on localhost, and the job needs no network. goctl \
    waits for the job to start, and forwards until Ctrl-C or the end of the job. Other users of \
    this machine can connect too."
)]
pub struct PortForward {
    /// Local IP addresses to listen on [default: 127.0.0.1 and ::1]
    #[arg(long, value_name = "IP,IP", value_delimiter = ',')]
    pub address: Vec<IpAddr>,
    /// Job or task: 42, 42_7, last, name:NAME or tag:TAG
    #[arg(value_parser = parse_single)]
    pub job: Selector,
    /// TCP ports: 8888 on both sides, 8080:80, or :80 for any free local port
    #[arg(value_name = "[LOCAL:]REMOTE", required = true, value_parser = ports)]
    pub ports: Vec<Ports>,
}

/// A local port, and the port of a job that it leads to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ports {
    /// 0 for any free port.
    pub local: u16,
    /// The port in the job.
    pub remote: u16,
}

/// `goctl cp`.
#[derive(Args, Debug)]
#[command(override_usage = "goctl cp [OPTIONS] JOB:PATH LOCAL_PATH
       goctl cp [OPTIONS] LOCAL_PATH JOB:PATH
       goctl cp [OPTIONS] VOLUME:PATH LOCAL_PATH
       goctl cp [OPTIONS] LOCAL_PATH VOLUME:PATH")]
#[command(
    after_help = "JOB:PATH, such as 42:out.txt, is a path as the running job sees it; a relative \
    one starts in its working directory. goctl waits for a job that has not started. For a \
    finished job, use goctl files get.\n\n\
    VOLUME:PATH, such as data:reads/a.fastq, starts at the top of a volume (see goctl volumes). It \
    is read and written with your permissions, and needs no job.\n\n\
    Directories are copied with their contents, and DIR/. copies only the contents. Existing files \
    are overwritten. A repeated command copies to the same place as the first one."
)]
pub struct Cp {
    /// Files or directories to copy; write a local name with a colon as ./NAME
    #[arg(value_parser = location, required = true)]
    pub source: Vec<Location>,
    /// Its new path, or an existing directory to copy it into, best written with / at its end
    #[arg(value_parser = location)]
    pub destination: Location,
    /// Where a volume is read or written
    #[command(flatten)]
    pub volume_args: super::files::VolumeArgs,
}

/// One side of a copy.
#[derive(Clone, PartialEq, Debug)]
pub enum Location {
    /// A path on this machine.
    Local(PathBuf),
    /// A path in a job.
    Job(Selector, String),
}

fn ports(text: &str) -> Result<Ports, String> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() { "0" } else { local };
    match (local.parse(), remote.parse()) {
        (Ok(local), Ok(remote @ 1..)) => Ok(Ports { local, remote }),
        _ => Err("use PORT, LOCAL:REMOTE or :REMOTE, with ports from 1 to 65535".into()),
    }
}

fn location(text: &str) -> Result<Location, String> {
    if text.is_empty() {
        return Err("the path is empty".into());
    }
    // A selector can have a colon of its own: `name:train:out.txt`.
    let mut colons = text.match_indices(':');
    let in_job = colons.find_map(|(at, _)| {
        // As with scp, `~` is the directory in which relative paths begin.
        let path = &text[at + 1..].replace(std::path::MAIN_SEPARATOR, "/");
        let path = path.strip_prefix("~/").unwrap_or(path);
        let path = Some(path).filter(|path| !matches!(*path, "" | "~"));
        let job = parse_single(&text[..at]).ok()?;
        Some(Location::Job(job, path.unwrap_or(".").into()))
    });
    Ok(in_job.unwrap_or_else(|| Location::Local(text.into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_written_as_for_kubectl() {
        for (text, local, remote) in [("80", 80, 80), ("8080:80", 8080, 80), (":80", 0, 80)] {
            assert_eq!(ports(text), Ok(Ports { local, remote }));
        }
        for text in ["", "0", "80:", "80:0", "65536", "a:b:80"] {
            assert!(ports(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_selector_before_a_colon_names_a_job() {
        let in_job = |job, path: &str| Ok(Location::Job(job, path.into()));
        assert_eq!(location("7_2:/a:b"), in_job(Selector::Task(7, 2), "/a:b"));
        assert_eq!(location("last:"), in_job(Selector::Last(1), "."));
        assert_eq!(location("7_2:~"), in_job(Selector::Task(7, 2), "."));
        assert_eq!(location("7_2:~/a"), in_job(Selector::Task(7, 2), "a"));
        assert!(matches!(location("name:x:y"), Ok(Location::Job(_, path)) if path == "y"));
        for text in ["./7:a", "notes:a", "7"] {
            assert_eq!(location(text), Ok(Location::Local(text.into())));
        }
    }
}
