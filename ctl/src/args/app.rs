//! Arguments of `app` and `admin app`.

use clap::{Args, Subcommand};
use notation::job::options::JobOptions;

use super::job::JobArgs;

/// `goctl app`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  goctl app
  goctl app jupyter --mem 8G --volume data --environment requirements.txt
  goctl app 42")]
pub struct App {
    /// App to start, or the ID of a job with a web port to open; without it, list the apps
    #[arg(value_name = "APP|JOB")]
    pub app: Option<String>,
    /// Install the app, because the image of --image lacks it
    #[arg(long)]
    pub install: bool,
    /// Serve the app at this port of your computer, even if the cluster has a domain for apps; 0:
    /// any free port
    #[arg(long, value_name = "PORT")]
    pub local_port: Option<u16>,
    /// Only print the link
    #[arg(long)]
    pub no_browser: bool,
    /// Further arguments for the program of the app
    #[arg(value_name = "ARGUMENT", last = true)]
    pub args: Vec<String>,
    /// Job options.
    #[command(flatten)]
    pub options: JobOptions,
}

/// `goctl admin app`.
#[derive(Subcommand, Debug)]
pub enum AppAdmin {
    /// Print an app with its job and its packages
    Show {
        /// Name of the app
        app: String,
    },
    /// Create an app from the script or command and the options of goctl submit; with options
    /// alone, change it
    #[command(mut_arg("idempotency_key", |option| option.hide(true)))]
    Set {
        /// Name of the app
        app: String,
        /// Its name in the web UI
        #[arg(long)]
        title: Option<String>,
        /// Keep installing its packages, because the image of --image lacks them
        #[arg(long)]
        install: bool,
        /// Program to run and job options.
        #[command(flatten)]
        job: JobArgs,
    },
    /// Delete an app, or undo the changes to a built-in one
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the app
        app: String,
    },
}
