//! The programs and wheels for the computers of users, which the package `godocker-downloads`
//! installs, and the commands that install them.

use std::path::Path;

/// A kind of computer for which `make clients` builds `goctl`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum System {
    Windows,
    Mac,
    Linux,
}

/// The files in the directory of the package.
pub(super) struct Clients {
    names: Vec<String>,
}

impl System {
    pub(super) const ALL: [System; 3] = [System::Windows, System::Mac, System::Linux];

    /// The system that a `User-Agent` header names. Browsers do not tell a Mac's processor.
    pub(super) fn of_browser(user_agent: &str) -> Option<System> {
        let names = [
            ("Windows NT", System::Windows),
            ("Macintosh", System::Mac),
            ("Linux x86_64", System::Linux),
        ];
        let (_, system) = names.iter().find(|(name, _)| user_agent.contains(name))?;
        Some(*system)
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            System::Windows => "Windows",
            System::Mac => "macOS on Apple's processors",
            System::Linux => "Linux on x86-64",
        }
    }

    /// The program in which its users type commands.
    pub(super) fn terminal(self) -> &'static str {
        match self {
            System::Windows => "PowerShell",
            System::Mac | System::Linux => "a terminal",
        }
    }

    /// Moves the download into a directory of `PATH`.
    pub(super) fn install_program(self) -> &'static str {
        match self {
            System::Windows => {
                "Move-Item -Force $HOME\\Downloads\\goctl.exe \
                 $env:LOCALAPPDATA\\Microsoft\\WindowsApps"
            }
            // macOS refuses an unsigned program that has the attribute of a download.
            System::Mac => {
                "xattr -c ~/Downloads/goctl && sudo mkdir -p /usr/local/bin && \
                 sudo install ~/Downloads/goctl /usr/local/bin"
            }
            System::Linux => "install -D ~/Downloads/goctl ~/.local/bin/goctl",
        }
    }

    pub(super) fn install_wheel(self, name: &str) -> String {
        match self {
            System::Windows => format!(r"pip install $HOME\Downloads\{name}"),
            System::Mac | System::Linux => format!("pip install ~/Downloads/{name}"),
        }
    }

    /// What to do if the shell then finds no `goctl`.
    pub(super) fn path_hint(self) -> Option<&'static str> {
        (self == System::Linux).then_some("If goctl is not found, log in to your computer again.")
    }

    fn program_ending(self) -> &'static str {
        match self {
            System::Windows => "-windows-amd64.exe",
            System::Mac => "-macos-arm64",
            System::Linux => "-linux-amd64",
        }
    }

    /// The start of the platform tag of its wheel.
    fn platform(self) -> &'static str {
        match self {
            System::Windows => "-win_amd64",
            System::Mac => "-macosx_",
            System::Linux => "-manylinux",
        }
    }
}

impl Clients {
    /// Empty if the directory is missing. Leaves out names that a header or a shell would misread.
    pub(super) async fn read(dir: &Path) -> Clients {
        let is_plain = |name: &String| {
            name.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte))
        };
        let mut names = Vec::new();
        if let Ok(mut entries) = tokio::fs::read_dir(dir).await {
            while let Ok(Some(entry)) = entries.next_entry().await {
                names.extend(entry.file_name().into_string().ok().filter(is_plain));
            }
        }
        Clients { names }
    }

    pub(super) fn program(&self, system: System) -> Option<&str> {
        self.find(|name| name.starts_with("goctl-") && name.ends_with(system.program_ending()))
    }

    /// The version in the names of the programs.
    pub(super) fn version(&self) -> Option<&str> {
        System::ALL.into_iter().find_map(|system| {
            let name = self.program(system)?.strip_prefix("goctl-")?;
            name.strip_suffix(system.program_ending())
        })
    }

    /// The wheel with the Python package and the program.
    pub(super) fn wheel(&self, system: System) -> Option<&str> {
        self.find(|name| name.ends_with(".whl") && name.contains(system.platform()))
    }

    pub(super) fn pure_wheel(&self) -> Option<&str> {
        self.find(|name| name.ends_with("-any.whl"))
    }

    pub(super) fn licenses(&self) -> Option<&str> {
        self.find(|name| name.ends_with("-licenses.txt"))
    }

    /// The name under which a browser saves one of the files; `None` if there is no such file.
    pub(super) fn saved_name(&self, name: &str) -> Option<&str> {
        let own = self.find(|own| own == name)?;
        let mut systems = System::ALL.into_iter();
        Some(
            match systems.find(|system| self.program(*system) == Some(own)) {
                Some(System::Windows) => "goctl.exe",
                Some(System::Mac | System::Linux) => "goctl",
                None => own,
            },
        )
    }

    fn find(&self, matches: impl Fn(&str) -> bool) -> Option<&str> {
        self.names
            .iter()
            .map(String::as_str)
            .filter(|name| matches(name))
            .max()
    }
}
