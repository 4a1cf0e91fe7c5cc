//! Writes the output of the tasks of a step, in whole lines so that they do not mix.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::rc::Rc;

use shim::step::Channel;

/// A longer line is written in parts.
const LINE_BYTES_MAX: usize = 64 << 10;

/// A stream of the task with this rank.
type Source = (usize, Channel);

#[derive(Default)]
pub(crate) struct Output {
    /// Other streams go to those of this process.
    pub(crate) files: BTreeMap<Source, Rc<File>>,
    /// Each line begins with its rank, padded to this width.
    pub(crate) label_width: Option<usize>,
    pub(crate) is_unbuffered: bool,
    /// The lines that have not ended.
    partial: BTreeMap<Source, Vec<u8>>,
}

impl Output {
    pub(crate) fn unbuffered() -> Output {
        Output {
            is_unbuffered: true,
            ..Output::default()
        }
    }

    pub(super) fn write(&mut self, rank: usize, channel: Channel, data: &[u8]) -> io::Result<()> {
        let pending = self.partial.entry((rank, channel)).or_default();
        pending.extend(data);
        let end = match pending.iter().rposition(|byte| *byte == b'\n') {
            _ if self.is_unbuffered && self.label_width.is_none() => pending.len(),
            Some(last) => last + 1,
            None if pending.len() > LINE_BYTES_MAX => pending.len(),
            None => return Ok(()),
        };
        let rest = pending.split_off(end);
        let lines = std::mem::replace(pending, rest);
        self.emit((rank, channel), lines)
    }

    /// Writes the last lines, which may have no end.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.partial)
            .into_iter()
            .try_for_each(|(source, rest)| self.emit(source, rest))
    }

    fn emit(&self, (rank, channel): Source, mut text: Vec<u8>) -> io::Result<()> {
        if let Some(width) = self.label_width {
            let label = format!("{rank:width$}: ");
            let lines = text
                .split_inclusive(|byte| *byte == b'\n')
                .map(|line| line.strip_suffix(b"\n").unwrap_or(line));
            text = Vec::from_iter(lines.flat_map(|line| [label.as_bytes(), line, b"\n"])).concat();
        }
        match self.files.get(&(rank, channel)) {
            Some(file) => (&**file).write_all(&text),
            None if channel == Channel::Stdout => io::stdout()
                .write_all(&text)
                .and_then(|()| io::stdout().flush()),
            None => io::stderr().write_all(&text),
        }
    }
}
