//! The latest lines of the log, in memory, for `goctl admin debug bundle`.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_core::activity;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Bytes of each of the two kinds of lines.
const KIND_BYTES_MAX: usize = 256 << 10;
/// Longer lines are truncated.
const LINE_BYTES_MAX: usize = 4 << 10;
/// Our packages. Libraries may log headers and payloads, so only their warnings are stored.
const OWN_TARGETS: [&str; 10] = [
    "agent",
    "goagent",
    "api",
    "head",
    "identity",
    "raft",
    "runtime",
    "transport",
    "web",
    "worker",
];

/// The latest lines. Those about jobs and requests are many, and do not displace the others.
pub(super) struct RecentLog(Mutex<Buffers>);

struct Buffers {
    next: u64,
    kinds: [Lines; 2],
}

struct Lines {
    /// Each with its number.
    lines: VecDeque<(u64, Box<str>)>,
    bytes: usize,
}

#[derive(Clone, Copy)]
enum Kind {
    Activity,
    Other,
}

impl RecentLog {
    pub(super) const fn new() -> RecentLog {
        const EMPTY: Lines = Lines {
            lines: VecDeque::new(),
            bytes: 0,
        };
        RecentLog(Mutex::new(Buffers {
            next: 0,
            kinds: [EMPTY; 2],
        }))
    }

    /// All stored lines, oldest first.
    pub(super) fn text(&self) -> String {
        let buffers = self.lock();
        let mut lines: Vec<_> = buffers.kinds.iter().flat_map(|it| &it.lines).collect();
        lines.sort_by_key(|(number, _)| *number);
        lines.iter().flat_map(|(_, line)| [&**line, "\n"]).collect()
    }

    fn push(&self, kind: Kind, line: &[u8]) {
        let line = String::from_utf8_lossy(&line[..line.len().min(LINE_BYTES_MAX)]);
        let line: Box<str> = line.trim_end().into();
        let mut buffers = self.lock();
        let number = buffers.next;
        buffers.next += 1;
        let stored = &mut buffers.kinds[kind as usize];
        stored.bytes += line.len();
        stored.lines.push_back((number, line));
        while stored.bytes > KIND_BYTES_MAX
            && let Some((_, oldest)) = stored.lines.pop_front()
        {
            stored.bytes -= oldest.len();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Buffers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes each line to standard error and to a [`RecentLog`], with control characters escaped.
#[derive(Clone, Copy)]
pub(super) struct Output {
    recent: &'static RecentLog,
    /// `None`: the line is not stored.
    kind: Option<Kind>,
}

impl Output {
    pub(super) fn new(recent: &'static RecentLog) -> Output {
        Output { recent, kind: None }
    }
}

impl MakeWriter<'_> for Output {
    type Writer = Output;

    fn make_writer(&self) -> Output {
        *self
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Output {
        let kind = kind_of(metadata.target(), *metadata.level());
        Output { kind, ..*self }
    }
}

impl Write for Output {
    /// The formatter passes one whole line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = escape(line);
        if let Some(kind) = self.kind {
            self.recent.push(kind, text.as_bytes());
        }
        io::stderr().write_all(text.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Escapes control characters as JSON does, except the final newline. Errors quote users and other
/// nodes, who must not forge lines or control a terminal; `tracing` writes `%error` as it is.
fn escape(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut text = String::with_capacity(line.len());
    for c in line.trim_end_matches('\n').chars() {
        match c {
            '\n' => text.push_str("\\n"),
            c if c.is_control() => {
                let escaped = format!("\\u{:04x}", u32::from(c));
                text.push_str(&escaped);
            }
            c => text.push(c),
        }
    }
    text.push('\n');
    text
}

fn kind_of(target: &str, level: Level) -> Option<Kind> {
    let package = target.split("::").next().unwrap_or(target);
    if package == activity::TARGET {
        return Some(Kind::Activity);
    }
    (level <= Level::WARN || OWN_TARGETS.contains(&package)).then_some(Kind::Other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn activity_is_bounded_and_displaces_no_warning() {
        let recent = RecentLog::new();
        recent.push(Kind::Activity, b"first\n");
        recent.push(Kind::Other, b"warning\n");
        for _ in 0..1_000 {
            recent.push(Kind::Activity, &[b'x'; 2 * LINE_BYTES_MAX]);
        }
        recent.push(Kind::Other, b"last\n");
        let text = recent.text();
        assert!(text.starts_with("warning\nxxx") && text.ends_with("xxx\nlast\n"));
        assert_eq!(text.lines().count(), 2 + KIND_BYTES_MAX / LINE_BYTES_MAX);
    }

    #[test]
    fn a_value_cannot_forge_a_line_or_control_a_terminal() {
        let line = "error=a\nINFO \u{1b}[2J\u{9b}é\n";
        let expected = "error=a\\nINFO \\u001b[2J\\u009bé\n";
        assert_eq!(escape(line.as_bytes()), expected);
    }

    #[test]
    fn only_warnings_of_libraries_are_stored() {
        assert!(kind_of("h2::codec", Level::DEBUG).is_none());
        assert!(kind_of("h2::codec", Level::WARN).is_some());
        assert!(kind_of("worker::runner", Level::DEBUG).is_some());
    }
}
