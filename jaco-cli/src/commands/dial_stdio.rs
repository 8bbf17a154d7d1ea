//! `jaco dial-stdio`: the remote end of an SSH context.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::thread;
use std::time::Duration;

use jaco_core::error::Error;

use crate::connection::local_daemon;
use crate::{Context, Failure};

/// Maximum time to wait for the daemon's first byte. With socket activation, connecting succeeds
/// even if the daemon is not running.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(10);

/// Relays standard input and output to the local daemon until it closes the connection.
pub(crate) fn run(context: &Context) -> Result<(), Failure> {
    let socket = local_daemon(&context.global)?;
    let outgoing = socket.try_clone().map_err(Error::internal)?;
    thread::spawn(move || {
        // Signal end of input to the daemon, whether the relay succeeded or not.
        let _ = relay(io::stdin().lock(), &outgoing);
        let _ = outgoing.shutdown(Shutdown::Write);
    });

    // Fail if the daemon does not respond, so that the caller tries another node. Write errors are
    // ignored, because they mean that the caller has disconnected.
    let mut begin = [0; 1 << 10];
    socket
        .set_read_timeout(Some(FIRST_BYTE_TIMEOUT))
        .map_err(Error::internal)?;
    let count = (&socket).read(&mut begin).unwrap_or(0);
    socket.set_read_timeout(None).map_err(Error::internal)?;
    if count == 0 {
        let reason = "no response from jacod on this host".to_owned();
        return Err(Failure::Unreachable(reason));
    }

    let _ = relay(begin[..count].chain(&socket), io::stdout().lock());
    Ok(())
}

/// Copies bytes as they arrive. `io::copy` would use `splice`, which locks the stdout pipe while it
/// waits for the daemon and so blocks the process that polls the pipe.
fn relay(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut bytes = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut bytes)?;
        if count == 0 {
            return Ok(());
        }
        to.write_all(&bytes[..count])?;
        to.flush()?;
    }
}
