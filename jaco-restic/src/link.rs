//! The connection to the daemon.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use jaco_core::ports::volume_copies::FileCall;
use jaco_core::ports::volume_worker::wire::{FromDaemon, FromWorker};
use jaco_core::ports::volume_worker::{JobOutcome, JobRequest};
use parking_lot::Mutex;

use crate::failure::JobResult;
use crate::repository::{CallError, FileCalls};

/// A thread that waits for the answer to its call.
type Caller = Sender<Result<Vec<u8>, CallError>>;

/// A socket on which the calls of several threads overlap.
pub(crate) struct DaemonLink {
    socket: Mutex<UnixStream>,
    /// The callers in the order of their calls, which is that of the answers.
    callers: Sender<Caller>,
}

impl DaemonLink {
    /// Starts reading from the daemon, and returns the link and the jobs. The process exits as soon
    /// as the daemon is gone, even in the middle of a job, so that it cannot disturb the next one.
    pub(crate) fn connect(socket: UnixStream) -> io::Result<(Arc<Self>, Receiver<JobRequest>)> {
        let (job_sender, jobs) = mpsc::channel();
        let (callers, waiting) = mpsc::channel();

        let mut reader = socket.try_clone()?;
        std::thread::Builder::new().spawn(move || {
            while deliver(&mut reader, &job_sender, &waiting).is_some() {}
            std::process::exit(0);
        })?;

        let socket = Mutex::new(socket);
        Ok((Arc::new(Self { socket, callers }), jobs))
    }

    pub(crate) fn finish(&self, outcome: JobResult<JobOutcome>) -> io::Result<()> {
        send(&mut self.socket.lock(), &FromWorker::Done(outcome), &[])
    }
}

impl FileCalls for DaemonLink {
    fn call(&self, call: FileCall, data: &[u8]) -> Result<Vec<u8>, CallError> {
        let gone = || CallError::Failed("the daemon is gone".to_owned());
        let (caller, answer) = mpsc::channel();

        let mut socket = self.socket.lock();
        self.callers.send(caller).map_err(|_| gone())?;
        send(&mut socket, &FromWorker::File(call), data).map_err(|_| gone())?;
        drop(socket);

        answer.recv().map_err(|_| gone())?
    }
}

/// Passes the next message on. Returns `None` if the connection has ended.
fn deliver(
    socket: &mut UnixStream,
    jobs: &Sender<JobRequest>,
    waiting: &Receiver<Caller>,
) -> Option<()> {
    let message = serde_json::from_slice(&read_block(socket)?).ok()?;
    let data = read_block(socket)?;

    let answer = match message {
        FromDaemon::Job(request) => return jobs.send(request).ok(),
        FromDaemon::Answer => Ok(data),
        FromDaemon::Missing => Err(CallError::Missing),
        FromDaemon::NoRoom(reason) => Err(CallError::NoRoom(reason)),
        FromDaemon::Failed(reason) => Err(CallError::Failed(reason)),
    };
    waiting.try_recv().ok()?.send(answer).ok()
}

fn send(socket: &mut UnixStream, message: &FromWorker, data: &[u8]) -> io::Result<()> {
    for block in [&serde_json::to_vec(message)?, data] {
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        socket.write_all(&length.to_be_bytes())?;
        socket.write_all(block)?;
    }
    Ok(())
}

fn read_block(socket: &mut UnixStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length).ok()?;

    let mut block = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut block).ok()?;
    Some(block)
}
