//! The connection to the daemon.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, Receiver};

use bytes::Bytes;
use jaco_core::ports::volume_copies::{FileCall, WorkerMessage, WorkerReply, WorkerRequest};
use parking_lot::Mutex;

use crate::backend::FileCalls;

/// A socket on which each message gets one answer.
pub(crate) struct DaemonLink {
    sender: Mutex<UnixStream>,
    answers: Mutex<Receiver<Vec<u8>>>,
}

impl DaemonLink {
    /// Starts reading from the daemon. The process exits as soon as the daemon is gone, even in the
    /// middle of a step, so that it cannot disturb the next attempt.
    pub(crate) fn new(socket: UnixStream) -> io::Result<Self> {
        let (sender, answers) = mpsc::channel();
        let mut reader = socket.try_clone()?;
        std::thread::spawn(move || {
            while read_block(&mut reader).is_ok_and(|block| sender.send(block).is_ok()) {}
            std::process::exit(0);
        });
        Ok(Self {
            sender: Mutex::new(socket),
            answers: Mutex::new(answers),
        })
    }

    pub(crate) fn request(&self) -> io::Result<WorkerRequest> {
        let block = self.answers.lock().recv().map_err(io::Error::other)?;
        Ok(serde_json::from_slice(&block)?)
    }

    pub(crate) fn finish(&self, outcome: Result<WorkerReply, String>) -> io::Result<()> {
        self.send(&WorkerMessage::Done(outcome), &[])
    }

    fn send(&self, message: &WorkerMessage, data: &[Bytes]) -> io::Result<()> {
        let json = [Bytes::from(serde_json::to_vec(message)?)];
        let mut socket = self.sender.lock();
        for block in [&json[..], data] {
            let length = u32::try_from(block.iter().map(Bytes::len).sum::<usize>());
            socket.write_all(&length.map_err(io::Error::other)?.to_be_bytes())?;
            block.iter().try_for_each(|part| socket.write_all(part))?;
        }
        Ok(())
    }
}

impl FileCalls for DaemonLink {
    fn call(&self, call: FileCall, data: &[Bytes]) -> io::Result<Vec<u8>> {
        // The lock keeps other threads from taking this call's answer.
        let answers = self.answers.lock();
        self.send(&WorkerMessage::File(call), data)?;
        answers.recv().map_err(io::Error::other)
    }
}

fn read_block(socket: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut block = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut block)?;
    Ok(block)
}
