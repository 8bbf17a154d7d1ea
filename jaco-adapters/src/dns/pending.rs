//! Queries that the zones cannot answer and that must be forwarded.

use std::net::Ipv4Addr;
use std::rc::Rc;

use hickory_proto::op::Message;

use super::forwarder::DnsForwarder;
use super::message::Transport;

/// The result of handling a message.
pub(super) enum Disposition {
    /// The reply has been written to the buffer.
    Replied,
    /// An upstream must be queried first.
    Pending(Pending),
    /// The message gets no reply.
    Ignored,
}

/// A query that must be forwarded to the upstreams.
pub(super) struct Pending {
    pub(super) request: Message,
    pub(super) transport: Transport,
    pub(super) client: Ipv4Addr,
    pub(super) forwarder: Rc<DnsForwarder>,
}
