//! Recognizes a launcher by its command line. The package `preload` compiles this file too.

/// File name of the package `preload`, beside the executable.
pub const LIBRARY: &str = "libgopreload.so";

/// A program whose variables depend on its arguments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Launcher {
    /// `mpirun` of any MPI.
    Mpirun,
    /// `torchrun`, or its Python module.
    Torchrun,
    /// Apptainer, whose containers do not see [`LIBRARY`].
    Container,
}

/// The launcher that a process is, and the position of its name.
pub fn find<'a>(mut words: impl Iterator<Item = &'a [u8]>) -> Option<(Launcher, usize)> {
    let mut previous = file_name(words.next()?);
    if !previous.starts_with(b"python") && !matches!(previous, b"sh" | b"bash" | b"dash") {
        return Some((named(previous)?, 0));
    }
    for (position, word) in (1..).zip(words.take_while(|word| *word != b"-c")) {
        if !word.starts_with(b"-") && !matches!(previous, b"-W" | b"-X") {
            return Some((named(word)?, position));
        }
        previous = word;
    }
    None
}

/// The launcher with this path, or with this name as a module.
pub fn named(path: &[u8]) -> Option<Launcher> {
    let name = str::from_utf8(file_name(path)).ok()?;
    match name.split_once('.').unwrap_or((name, "")) {
        ("mpirun" | "mpiexec", "" | "openmpi" | "mpich" | "hydra") => Some(Launcher::Mpirun),
        ("orterun" | "prterun" | "oshrun", "") => Some(Launcher::Mpirun),
        ("torchrun", "") | ("torch", "distributed.run" | "distributed.launch") => {
            Some(Launcher::Torchrun)
        }
        ("apptainer" | "singularity", "") => Some(Launcher::Container),
        _ => None,
    }
}

/// The items of a value of `LD_PRELOAD`, without [`LIBRARY`].
pub fn other_libraries(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    list.split(|byte| b" :".contains(byte))
        .filter(|path| !path.is_empty() && file_name(path) != LIBRARY.as_bytes())
}

/// A value of `LD_PRELOAD` that ends with the [`LIBRARY`] in `dir`.
pub fn with_library<'a>(list: &'a [u8], dir: &'a [u8]) -> impl Iterator<Item = u8> {
    let others = other_libraries(list).flat_map(|path| [path, b":"]);
    let parts = others.chain([dir, b"/", LIBRARY.as_bytes()]);
    parts.flatten().copied()
}

fn file_name(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}
