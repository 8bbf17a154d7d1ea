//! Answers queries from the zones, the cache or an upstream.

use std::cell::{Cell, RefCell, RefMut};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;

use arc_swap::{ArcSwap, Cache};
use hickory_proto::op::{Message, ResponseCode};
use jaco_core::node::dns::{DnsAnswer, Question};
use jaco_core::ports::{Measured, Meter};

use super::batch::Batch;
use super::forwarder::DnsForwarder;
use super::forwarders::Forwarders;
use super::given::ServedZones;
use super::message::{self, ReceivedQuery, Transport};
use super::pending::{Handled, Pending};

/// What the sockets share.
pub(super) struct Responder {
    served: RefCell<Cache<Arc<ArcSwap<ServedZones>>, Arc<ServedZones>>>,
    forwarders: Forwarders,
    batch: RefCell<Batch>,
    /// Counts answers; the core makes an order of it.
    random: Cell<u64>,
    meter: Arc<dyn Meter>,
}

impl Responder {
    pub(super) fn new(
        served: Arc<ArcSwap<ServedZones>>,
        forwarders: Forwarders,
        meter: Arc<dyn Meter>,
    ) -> Self {
        Self {
            served: RefCell::new(Cache::new(served)),
            forwarders,
            batch: RefCell::new(Batch::new()),
            meter,
            random: Cell::new(RandomState::new().build_hasher().finish()),
        }
    }

    pub(super) fn batch(&self) -> RefMut<'_, Batch> {
        self.batch.borrow_mut()
    }

    /// Answers a message that came to a gateway, unless an upstream must be asked first.
    pub(super) fn handle(
        &self,
        gateway: Ipv4Addr,
        asker: Ipv4Addr,
        bytes: &[u8],
        transport: Transport,
        into: &mut Vec<u8>,
    ) -> Handled {
        let (request, reply) = match message::receive(bytes) {
            ReceivedQuery::Noise => return Handled::Ignored,
            ReceivedQuery::Refused(request, code) => {
                let reply = message::reply(&request, code);
                (request, reply)
            }
            ReceivedQuery::Request(request) => match self.answer(gateway, asker, &request) {
                Ok(reply) => (request, reply),
                Err(forwarder) => {
                    return Handled::Pending(Pending {
                        request,
                        transport,
                        asker,
                        forwarder,
                    });
                }
            },
        };
        match message::write(&reply, &request, transport, into) {
            Ok(()) => Handled::Replied,
            Err(_) => Handled::Ignored,
        }
    }

    /// The reply from the zones or a cache; otherwise the forwarder to use.
    fn answer(
        &self,
        gateway: Ipv4Addr,
        asker: Ipv4Addr,
        request: &Message,
    ) -> Result<Message, Rc<DnsForwarder>> {
        self.meter.record(Measured::NameAsked);
        let query = &request.queries[0];
        let name = message::name_of(query);
        let question = Question {
            name: &name,
            kind: message::kind_of(query),
        };
        let random = self.random.get();
        self.random.set(random.wrapping_add(1));
        let mut served = self.served.borrow_mut();
        let served = served.load();
        let answer = served.zones.answer(gateway, asker, &question, random);
        if let DnsAnswer::Addresses(addresses) = &answer {
            served.give(addresses);
        }
        match answer {
            DnsAnswer::Forward => {
                let forwarder = self.forwarders.of(served.zones.upstreams(asker));
                forwarder.cached(request).ok_or(forwarder)
            }
            answer => Ok(message::own(request, answer)),
        }
    }

    /// Asks the upstreams; the reply is ready to be sent.
    pub(super) async fn forward(&self, pending: Pending) -> Vec<u8> {
        let Pending {
            request,
            transport,
            asker,
            forwarder,
        } = pending;
        let reply = forwarder.resolve(&request, asker).await;
        let mut bytes = Vec::new();
        if message::write(&reply, &request, transport, &mut bytes).is_err() {
            bytes.clear();
            let failed = message::reply(&request, ResponseCode::ServFail);
            // A header and a question always fit.
            let _ = message::write(&failed, &request, transport, &mut bytes);
        }
        bytes
    }
}
