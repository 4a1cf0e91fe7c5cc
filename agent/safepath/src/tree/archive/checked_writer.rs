//! Output of an archive that can be aborted.
//!
//! Archive writers write their end markers when they are dropped, even after an error. Discarding
//! these keeps an incomplete archive from looking complete.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind, Write};

use crate::error::PathError;

/// State shared between the writer and the code that can abort it.
#[derive(Default)]
pub(super) struct State {
    aborted: Cell<bool>,
    failure: RefCell<Option<io::Error>>,
}

impl State {
    /// Discards all further output.
    pub(super) fn abort(&self) {
        self.aborted.set(true);
    }

    /// Takes the error of the underlying writer, if there is one.
    pub(super) fn failure(&self) -> Option<PathError> {
        self.failure.take().map(PathError::Writer)
    }
}

/// Forwards output until it is aborted or the underlying writer fails.
pub(super) struct CheckedWriter<'a> {
    writer: &'a mut dyn Write,
    state: &'a State,
}

impl<'a> CheckedWriter<'a> {
    pub(super) fn new(writer: &'a mut dyn Write, state: &'a State) -> CheckedWriter<'a> {
        CheckedWriter { writer, state }
    }

    fn checked<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.map_err(|error| {
            if error.kind() == ErrorKind::Interrupted {
                return error;
            }
            let kind = error.kind();
            self.state.abort();
            self.state.failure.replace(Some(error));
            kind.into()
        })
    }
}

impl Write for CheckedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.state.aborted.get() {
            return Ok(bytes.len());
        }
        let written = match self.writer.write(bytes) {
            Ok(0) if !bytes.is_empty() => Err(ErrorKind::WriteZero.into()),
            result => result,
        };
        self.checked(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.state.aborted.get() {
            return Ok(());
        }
        let flushed = self.writer.flush();
        self.checked(flushed)
    }
}
