//! Answers queries from the zones, the cache or an upstream.

use std::cell::{Cell, RefCell, RefMut};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;

use arc_swap::{ArcSwap, Cache};
use hickory_proto::op::{Message, ResponseCode};
use jaco_core::discovery::{DnsAnswer, Question};
use jaco_core::ports::{Measured, Meter};

use super::batch::Batch;
use super::forwarder::DnsForwarder;
use super::forwarders::Forwarders;
use super::message::{self, ReceivedQuery, Transport};
use super::pending::{Disposition, Pending};
use super::served::ServedZones;

/// State shared by all DNS sockets.
pub(super) struct Responder {
    served: RefCell<Cache<Arc<ArcSwap<ServedZones>>, Arc<ServedZones>>>,
    forwarders: Forwarders,
    batch: RefCell<Batch>,
    /// A counter from which `jaco_core` derives the order of addresses in an answer.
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

    /// Handles a message received on a gateway. Writes the reply unless an upstream must be queried
    /// first.
    pub(super) fn handle(
        &self,
        gateway: Ipv4Addr,
        client: Ipv4Addr,
        bytes: &[u8],
        transport: Transport,
        into: &mut Vec<u8>,
    ) -> Disposition {
        let (request, reply) = match message::receive(bytes) {
            ReceivedQuery::Ignored => return Disposition::Ignored,
            ReceivedQuery::Refused(request, code) => {
                let reply = message::reply(&request, code);
                (request, reply)
            }
            ReceivedQuery::Request(request) => match self.answer(gateway, client, &request) {
                Ok(reply) => (request, reply),
                Err(forwarder) => {
                    return Disposition::Pending(Pending {
                        request,
                        transport,
                        client,
                        forwarder,
                    });
                }
            },
        };
        match message::write(&reply, &request, transport, into) {
            Ok(()) => Disposition::Replied,
            Err(_) => Disposition::Ignored,
        }
    }

    /// Returns the reply from the zones or a cache, or else the forwarder to query.
    fn answer(
        &self,
        gateway: Ipv4Addr,
        client: Ipv4Addr,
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
        let zones = &served.zones;
        let answer = if !message::asks_for_host(query)
            && zones.is_public_name(gateway, client, question.name)
        {
            DnsAnswer::Forward
        } else {
            zones.answer(gateway, client, &question, random)
        };
        if let DnsAnswer::Addresses(addresses) = &answer {
            served.record_answer(addresses);
        }
        match answer {
            DnsAnswer::Forward => {
                let forwarder = self.forwarders.of(served.zones.upstreams(client));
                forwarder.cached(request).ok_or(forwarder)
            }
            answer => Ok(message::authoritative(request, answer)),
        }
    }

    /// Queries the upstreams and returns the encoded reply.
    pub(super) async fn forward(&self, pending: Pending) -> Vec<u8> {
        let Pending {
            request,
            transport,
            client,
            forwarder,
        } = pending;
        let reply = forwarder.resolve(&request, client).await;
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
