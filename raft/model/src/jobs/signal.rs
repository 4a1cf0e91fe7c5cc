//! Signals that users can have sent to the program of a job.

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use crate::limits::{TIME_LIMIT_MAX, WARNING_TIME_DEFAULT};
use crate::unit::Millis;

/// A signal that every runtime delivers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Signal {
    /// SIGTERM: the job may shut down cleanly.
    #[default]
    Term,
    /// SIGKILL, to all processes of the attempt.
    Kill,
    /// SIGHUP.
    Hup,
    /// SIGINT.
    Int,
    /// SIGQUIT.
    Quit,
    /// SIGUSR1.
    Usr1,
    /// SIGUSR2.
    Usr2,
}

/// A signal that announces the time limit. Written as in Slurm: `USR1@60`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WarningSignal {
    /// The signal.
    pub signal: Signal,
    /// How long before the time limit it is sent.
    pub before: Millis,
    /// Slurm's prefix `B:`. Without it, the signal of a [`crate::jobs::spec::Compat::Slurm`] job
    /// goes to the processes that `srun` has started. In all other cases it goes to the program.
    pub to_batch_script: bool,
}

impl Signal {
    /// All signals.
    pub const ALL: [Signal; 7] = [
        Signal::Term,
        Signal::Kill,
        Signal::Hup,
        Signal::Int,
        Signal::Quit,
        Signal::Usr1,
        Signal::Usr2,
    ];

    /// The name: `SIGTERM`.
    pub fn as_str(self) -> &'static str {
        self.name_and_number().0
    }

    /// The number on Linux.
    pub fn number(self) -> u8 {
        self.name_and_number().1
    }

    fn name_and_number(self) -> (&'static str, u8) {
        match self {
            Signal::Hup => ("SIGHUP", 1),
            Signal::Int => ("SIGINT", 2),
            Signal::Quit => ("SIGQUIT", 3),
            Signal::Kill => ("SIGKILL", 9),
            Signal::Usr1 => ("SIGUSR1", 10),
            Signal::Usr2 => ("SIGUSR2", 12),
            Signal::Term => ("SIGTERM", 15),
        }
    }
}

impl FromStr for Signal {
    type Err = String;

    /// Parses `USR1`, `sigusr1` or `10`.
    fn from_str(text: &str) -> Result<Signal, String> {
        let upper = text.to_ascii_uppercase();
        let name = format!("SIG{}", upper.strip_prefix("SIG").unwrap_or(&upper));
        let matches =
            |signal: &Signal| signal.as_str() == name || text.parse() == Ok(signal.number());
        let unknown = || "must be one of HUP, INT, QUIT, KILL, USR1, USR2 and TERM".into();
        Signal::ALL.into_iter().find(matches).ok_or_else(unknown)
    }
}

impl FromStr for WarningSignal {
    type Err = String;

    /// Parses `USR1@60`, `USR1` or `B:USR1@60`.
    fn from_str(text: &str) -> Result<WarningSignal, String> {
        let to_batch_script = text.starts_with("B:");
        let text = text.strip_prefix("B:").unwrap_or(text);
        let (name, before) = match text.split_once('@') {
            Some((name, seconds)) => (name, seconds.parse().ok().map(Millis::seconds)),
            None => (text, Some(WARNING_TIME_DEFAULT)),
        };
        let before = before.filter(|before| (Millis(1)..=TIME_LIMIT_MAX).contains(before));
        let max = TIME_LIMIT_MAX.0 / 1000;
        let before = before.ok_or_else(|| format!("`@` must be followed by 1 to {max} seconds"))?;
        match name.parse()? {
            Signal::Kill => Err("a job cannot handle KILL".into()),
            signal => Ok(WarningSignal {
                signal,
                before,
                to_batch_script,
            }),
        }
    }
}

impl fmt::Display for WarningSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.signal.as_str().trim_start_matches("SIG");
        let prefix = if self.to_batch_script { "B:" } else { "" };
        write!(f, "{prefix}{name}@{}", self.before.0 / 1000)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn warning_signal_is_parsed_as_in_slurm() {
        let parsed = |text: &str| text.parse().map(|signal: WarningSignal| signal.to_string());
        for (text, expected) in [
            ("B:USR2@30", "B:USR2@30"),
            ("sigint", "INT@60"),
            ("10@5", "USR1@5"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected));
        }
        for text in [
            "",
            "@5",
            "STOP",
            "KILL@5",
            "USR1@",
            "USR1@0",
            "USR1@-1",
            "USR1@99999999",
        ] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }
}
