//! Arguments of `goctl images`.

use clap::{Args, Subcommand};

/// `goctl images`.
#[derive(Args, Debug)]
pub struct Images {
    /// Default: list the images that jobs can use.
    #[command(subcommand)]
    pub action: Option<ImageAction>,
}

/// See [`Images::action`].
#[derive(Subcommand, Debug)]
pub enum ImageAction {
    /// Store an image in the cluster, and print its name for --image
    Push {
        /// An image of your Docker or Podman, an archive of one, or a Dockerfile
        #[arg(value_name = "IMAGE|FILE")]
        source: String,
        /// NAME or NAME:TAG in the cluster [default: the last part of its own name]
        name: Option<String>,
        /// The image to take from an archive that has several
        #[arg(long, value_name = "NAME")]
        select: Option<String>,
        /// The files that a Dockerfile can copy [default: those of its own folder]
        #[arg(long, value_name = "FOLDER")]
        build_folder: Option<std::path::PathBuf>,
    },
    /// List your stored images with their versions, and those that are shared with you
    Stored {
        /// Those of this user (administrators only)
        #[arg(long)]
        user: Option<String>,
    },
    /// Let the members of a project run all tags of your image
    Share {
        /// The image
        name: String,
        /// One of your projects
        project: String,
        /// Take it back
        #[arg(long)]
        remove: bool,
    },
    /// Write a stored image to a tar archive, which docker load and goctl images push read
    Save {
        /// The image
        name: String,
        /// The file, or - for standard output
        file: std::path::PathBuf,
        /// Replace an existing file
        #[arg(long, short)]
        force: bool,
    },
    /// Remove stored images
    Rm {
        /// The images
        #[arg(required = true)]
        names: Vec<String>,
        /// Remove them even if unfinished or kept jobs of other users need them
        #[arg(long)]
        force: bool,
        /// With --force, do not ask. Without a terminal, nothing is asked anyway
        #[arg(long, short)]
        yes: bool,
    },
}
