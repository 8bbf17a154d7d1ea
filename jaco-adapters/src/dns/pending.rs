//! Questions that the zones do not answer.

use std::net::Ipv4Addr;
use std::rc::Rc;

use hickory_proto::op::Message;

use super::forwarder::DnsForwarder;
use super::message::Transport;

/// The result of handling a message.
pub(super) enum Handled {
    /// The reply is written.
    Replied,
    /// An upstream must be asked first.
    Pending(Pending),
    /// It deserves no reply.
    Ignored,
}

/// A question for the upstreams.
pub(super) struct Pending {
    pub(super) request: Message,
    pub(super) transport: Transport,
    pub(super) asker: Ipv4Addr,
    pub(super) forwarder: Rc<DnsForwarder>,
}
