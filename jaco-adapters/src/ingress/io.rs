//! I/O helpers shared by client and upstream connections.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite};

/// Maximum combined size in bytes of slices that are copied into a single write.
const MAX_JOINED: usize = 1024;

/// The byte stream of a client connection.
pub(crate) trait Io: AsyncRead + AsyncWrite + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + 'static> Io for T {}

/// Writes several slices. Small ones, such as a head with a short body, are joined first, which is
/// cheaper than a vectored write.
pub(crate) fn write_slices<S: AsyncWrite>(
    stream: Pin<&mut S>,
    cx: &mut Context<'_>,
    slices: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    if let [only] = slices {
        return stream.poll_write(cx, only);
    }
    let mut joined = [0; MAX_JOINED];
    let mut length = 0;
    for slice in slices {
        match joined.get_mut(length..length + slice.len()) {
            Some(room) => room.copy_from_slice(slice),
            None => return stream.poll_write_vectored(cx, slices),
        }
        length += slice.len();
    }
    stream.poll_write(cx, &joined[..length])
}
