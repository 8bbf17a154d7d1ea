//! Reads the input of a job, of which each file call returns the next part.

use std::io::{self, Cursor, Read};

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::JobRequest;

use crate::repository::{CallError, FileCalls};

/// The stream, as the daemon passes it on.
pub(crate) struct DaemonInput<'a> {
    calls: &'a dyn FileCalls,
    path: String,
    chunk: Cursor<Vec<u8>>,
}

impl<'a> DaemonInput<'a> {
    pub(crate) fn new(calls: &'a dyn FileCalls, request: &JobRequest) -> Self {
        Self {
            calls,
            path: request.stream_path(),
            chunk: Cursor::default(),
        }
    }
}

impl Read for DaemonInput<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.position() == self.chunk.get_ref().len() as u64 {
            self.chunk = match self
                .calls
                .call(FileCall::Read(self.path.clone(), None), &[])
            {
                Ok(chunk) => Cursor::new(chunk),
                Err(CallError::Missing) => return Err(io::Error::other("the upload ended early")),
                Err(CallError::Failed(reason) | CallError::NoRoom(reason)) => {
                    return Err(io::Error::other(reason));
                }
            };
        }
        self.chunk.read(buffer)
    }
}
