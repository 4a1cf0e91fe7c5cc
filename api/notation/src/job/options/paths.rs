//! Job options for the directory and the streams of the program.

use api_types::jobs::request::JobRequest;
use clap::Args;

use crate::parse::update::{Update, text_or_none};

/// The directory and the streams of the program, as paths in its container.
#[derive(Args, Clone, Debug, Default)]
pub struct PathOptions {
    /// Start the program in this directory of the container [default: the working directory]
    #[arg(long, value_name = "DIR", value_parser = text_or_none)]
    pub workdir: Option<Update<String>>,
    /// Read the standard input from this file in the container
    #[arg(long, value_name = "FILE", value_parser = text_or_none)]
    pub stdin: Option<Update<String>>,
    /// Write the standard output to this file in the container; {job}, {task} and {node} are
    /// replaced
    #[arg(long, value_name = "FILE", value_parser = text_or_none)]
    pub stdout: Option<Update<String>>,
    /// Write the standard error to this file in the container, which may be that of --stdout
    #[arg(long, value_name = "FILE", value_parser = text_or_none)]
    pub stderr: Option<Update<String>>,
    /// Append to the files of --stdout and --stderr instead of truncating them
    #[arg(long)]
    pub append_output: bool,
}

impl PathOptions {
    pub(super) fn apply(self, request: &mut JobRequest) {
        request.workdir = Update::apply(self.workdir, request.workdir.take());
        request.stdin = Update::apply(self.stdin, request.stdin.take());
        request.stdout = Update::apply(self.stdout, request.stdout.take());
        request.stderr = Update::apply(self.stderr, request.stderr.take());
        request.append_output |= self.append_output;
    }
}
