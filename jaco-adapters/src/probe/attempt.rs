//! Timeouts and error messages of probes.

use std::io::{self, Read};
use std::time::{Duration, Instant};

use jaco_core::ports::HostError;
use socket2::Socket;

use crate::transport::links::io_failed;

pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Size of a buffer that fits any datagram.
pub(super) const MAX_DATAGRAM_BYTES: usize = 65_535;

/// Converts an I/O error into a message for operators.
pub(super) fn probe_error(error: &io::Error) -> HostError {
    match error.kind() {
        io::ErrorKind::TimedOut => HostError::Failed("no response".to_owned()),
        _ => io_failed(error),
    }
}

/// Waits for a packet that `read` accepts; `None` after the timeout. Raw sockets also receive the
/// packets of other programs.
pub(super) fn answer<T>(
    mut socket: &Socket,
    read: impl Fn(&[u8]) -> Option<T>,
) -> io::Result<Option<T>> {
    let begin = Instant::now();
    let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        let left = PROBE_TIMEOUT.saturating_sub(begin.elapsed());
        if left.is_zero() {
            return Ok(None);
        }
        socket.set_read_timeout(Some(left))?;
        match socket.read(&mut buffer) {
            Ok(length) => {
                if let Some(answer) = read(&buffer[..length]) {
                    return Ok(Some(answer));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}
