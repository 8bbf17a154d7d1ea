//! Receives and sends datagrams in batches, with one system call per batch.

use std::io::{ErrorKind, IoSlice, IoSliceMut};
use std::net::SocketAddrV4;
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, MultiHeaders, SockaddrIn, recvmmsg, sendmmsg};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::pending::{Disposition, Pending};

/// Maximum number of datagrams per batch. No reply is sent until the entire batch is handled.
const SIZE: usize = 16;

/// Receive buffer size per query. Real queries are much shorter; longer ones are truncated and
/// treated as malformed.
const MAX_QUERY_BYTES: usize = 1232;

/// Buffers for one batch of datagrams.
pub(super) struct Batch {
    questions: Vec<[u8; MAX_QUERY_BYTES]>,
    replies: Vec<Vec<u8>>,
    incoming: MultiHeaders<SockaddrIn>,
    outgoing: MultiHeaders<SockaddrIn>,
}

impl Batch {
    pub(super) fn new() -> Self {
        Self {
            questions: vec![[0; MAX_QUERY_BYTES]; SIZE],
            replies: vec![Vec::new(); SIZE],
            incoming: MultiHeaders::preallocate(SIZE, None),
            outgoing: MultiHeaders::preallocate(SIZE, None),
        }
    }

    /// Receives a batch of queries, handles each and sends the replies that are ready. Returns the
    /// queries whose replies are still pending.
    pub(super) fn exchange(
        &mut self,
        socket: &UdpSocket,
        mut handle: impl FnMut(&[u8], SocketAddrV4, &mut Vec<u8>) -> Disposition,
    ) -> Vec<(SocketAddrV4, Pending)> {
        let Self {
            questions,
            replies,
            incoming,
            outgoing,
        } = self;
        let fd = socket.as_raw_fd();
        let mut buffers: Vec<[IoSliceMut<'_>; 1]> = questions
            .iter_mut()
            .map(|question| [IoSliceMut::new(question)])
            .collect();
        let mut received = Vec::new();
        let _ = socket.try_io(Interest::READABLE, || {
            let flags = MsgFlags::MSG_DONTWAIT;
            received = recvmmsg(fd, incoming, buffers.iter_mut(), flags, None)?.collect();
            // A short read means that the socket is drained, which saves one system call. The next
            // datagram triggers a new readiness event.
            if received.len() < SIZE {
                return Err(ErrorKind::WouldBlock.into());
            }
            Ok(())
        });
        let mut peers = Vec::with_capacity(SIZE);
        let mut later = Vec::new();
        for message in received {
            let (Some(peer), Some(bytes)) = (message.address, message.iovs().next()) else {
                continue;
            };
            let reply = &mut replies[peers.len()];
            reply.clear();
            match handle(bytes, peer.into(), reply) {
                Disposition::Replied => peers.push(Some(peer)),
                Disposition::Pending(pending) => later.push((peer.into(), pending)),
                Disposition::Ignored => {}
            }
        }
        send(fd, outgoing, &replies[..peers.len()], &peers);
        later
    }
}

/// Sends as many replies as the socket accepts. Clients whose reply is dropped will retry.
fn send(
    fd: i32,
    headers: &mut MultiHeaders<SockaddrIn>,
    replies: &[Vec<u8>],
    peers: &[Option<SockaddrIn>],
) {
    let slices: Vec<[IoSlice<'_>; 1]> = replies.iter().map(|r| [IoSlice::new(r)]).collect();
    let mut done = 0;
    while done < replies.len() {
        let sent = sendmmsg(
            fd,
            headers,
            slices[done..].iter(),
            &peers[done..],
            [],
            MsgFlags::MSG_DONTWAIT,
        );
        match sent.map(Iterator::count) {
            Ok(sent) => done += sent.max(1),
            Err(Errno::EAGAIN) => return,
            // Skip this reply; the next one may have a different destination.
            Err(_) => done += 1,
        }
    }
}
