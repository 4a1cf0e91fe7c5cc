//! Opens what a user names as an image: one of their engine, an archive, or a Dockerfile.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use image_archive::{Content, ImageArchive, decompressed};

use super::{is_path, temporary_file};
use crate::upload::local_engine;

/// The bytes from which the kind of a file is told. A Dockerfile has its first `FROM` within them.
const START_BYTES: u64 = 64 << 10;

/// An image on this computer.
#[derive(Default)]
pub struct ImageSource {
    /// A name or a path.
    pub text: String,
    /// One of several images in an archive.
    pub selected: Option<String>,
    /// The files of a build, if they are not those beside its Dockerfile.
    pub build_folder: Option<PathBuf>,
}

impl ImageSource {
    /// The image, and the name that it gets unless the user gives one. Blocks.
    pub(super) fn open(
        &self,
        architectures: &[String],
        is_quiet: bool,
    ) -> io::Result<(ImageArchive, String)> {
        let read = |file| ImageArchive::open(file, architectures, self.selected.as_deref());
        let Some(path) = self.file()? else {
            self.refuse_build_folder()?;
            let archive = temporary_file()?;
            local_engine::save(&self.text, &archive).map_err(|error| self.with_file_hint(error))?;
            return Ok((read(archive)?, last_part(&self.text)));
        };
        let name = path.file_name().unwrap_or_default();
        let name = name.to_string_lossy().to_lowercase();
        let mut file = File::open(&path)?;
        let mut start = Vec::new();
        (&mut file).take(START_BYTES).read_to_end(&mut start)?;

        if is_dockerfile(&name, &start)? {
            let archive = temporary_file()?;
            let folder = self.build_folder.as_deref();
            local_engine::build(&path, folder, &architectures[0], is_quiet, &archive)?;
            return Ok((read(archive)?, name_of_build(&path, &name)?));
        }
        self.refuse_build_folder()?;
        if Content::of(&start) == Content::Compressed || !path.is_file() {
            let mut content = decompressed(start.chain(file))?;
            file = temporary_file()?;
            io::copy(&mut content, &mut file).map_err(|error| {
                io::Error::other(format!("it cannot be unpacked ({error}): copy it again"))
            })?;
        }
        let archive = read(file)?;
        let name = match &archive.name {
            Some(own) => last_part(own),
            None => to_name(name.split(".tar").next().unwrap_or_default()),
        };
        Ok((archive, name))
    }

    /// `None` for an image of an engine.
    fn file(&self) -> io::Result<Option<PathBuf>> {
        let path = Path::new(&self.text);
        if path.join("oci-layout").is_file() {
            return Err(io::Error::other(
                "it is a folder: pack it with tar cf image.tar -C FOLDER .",
            ));
        }
        if !(is_path(&self.text) || self.text.contains('.') && path.is_file()) {
            return Ok(None);
        }
        if !path.is_dir() {
            return Ok(Some(path.into()));
        }
        let mut files = ["Containerfile", "Dockerfile"].into_iter();
        match files.find(|name| path.join(name).exists()) {
            Some(name) => Ok(Some(path.join(name))),
            None => Err(io::Error::other("the folder has no Dockerfile")),
        }
    }

    /// A name without a dot means an image of an engine, also if a file has that name.
    fn with_file_hint(&self, error: io::Error) -> io::Error {
        if !Path::new(&self.text).is_file() {
            return error;
        }
        io::Error::other(format!(
            "for the file of that name, write ./{}; as the name of an image, it fails: {error}",
            self.text
        ))
    }

    fn refuse_build_folder(&self) -> io::Result<()> {
        if self.build_folder.is_some() {
            return Err(io::Error::other("it is no Dockerfile: omit --build-folder"));
        }
        Ok(())
    }
}

/// False for an archive, whatever its name is. Refuses what is neither.
fn is_dockerfile(name: &str, start: &[u8]) -> io::Result<bool> {
    let is_named = name.contains("dockerfile") || name.contains("containerfile");
    let refusal = match Content::of(start) {
        Content::Tar | Content::Compressed => return Ok(false),
        Content::Unknown => return Ok(is_named),
        Content::Text if is_named || has_from_instruction(start) => return Ok(true),
        Content::Text => {
            "it is text, but no Dockerfile, because it does not begin with FROM: name an archive \
             of docker save, or a Dockerfile"
        }
        Content::Sif => {
            "it is an image of Apptainer or Singularity: use the Docker image that it was built \
             from, which apptainer inspect names, or run apptainer exec in a job without an image"
        }
        Content::SquashFs => {
            "it is a SquashFS image, as Enroot writes it: use the Docker image that it was built \
             from"
        }
    };
    Err(io::Error::other(refusal))
}

/// Without this test, any text would send its whole folder to the engine.
fn has_from_instruction(text: &[u8]) -> bool {
    let text = api_types::encoding::decode(text).text;
    let lines = text.lines();
    let mut instructions = lines.map(|line| Vec::from_iter(line.split_whitespace()));
    let first = instructions.find(|words| {
        let word = words.first();
        word.is_some_and(|word| !word.starts_with('#') && !word.eq_ignore_ascii_case("ARG"))
    });
    // A program in Python can begin with that word too.
    first.is_some_and(|words| words[0].eq_ignore_ascii_case("FROM") && !words.contains(&"import"))
}

/// The folder of a Dockerfile, and what else its name says.
fn name_of_build(path: &Path, name: &str) -> io::Result<String> {
    let whole = path.canonicalize()?;
    let folder = whole.parent().and_then(Path::file_name);
    let folder = folder.unwrap_or_default().display();
    let variant = name.replace("dockerfile", "").replace("containerfile", "");
    Ok(to_name(&format!("{folder} {variant}")))
}

fn last_part(reference: &str) -> String {
    reference
        .rsplit('/')
        .next()
        .and_then(|name| name.split('@').next())
        .unwrap_or_default()
        .into()
}

fn to_name(text: &str) -> String {
    let words = Vec::from_iter(
        text.split(|letter: char| !letter.is_ascii_alphanumeric())
            .filter(|word| !word.is_empty()),
    );
    if words.is_empty() {
        "image".into()
    } else {
        words.join("-").to_lowercase()
    }
}
