//! Parses DNS queries for `jaco_core` and encodes its answers.

use std::net::Ipv4Addr;

use hickory_proto::ProtoError;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::PTR;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder};
use jaco_core::discovery::{DnsAnswer, QueryKind, TTL};

/// Maximum UDP payload that we send and advertise. It avoids IP fragmentation.
pub(super) const MAX_UDP_PAYLOAD: u16 = 1232;

/// Maximum UDP payload for clients without EDNS (RFC 1035).
const MAX_PLAIN_UDP_PAYLOAD: u16 = 512;

/// The transport of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The result of parsing a received message.
pub(super) enum ReceivedQuery {
    Request(Message),
    /// A malformed or unsupported request, with the response code to return.
    Refused(Message, ResponseCode),
    /// A message that gets no reply: it is shorter than a header, or is itself a response.
    Ignored,
}

/// Parses and classifies a received message.
pub(super) fn receive(bytes: &[u8]) -> ReceivedQuery {
    let Ok(request) = Message::from_vec(bytes) else {
        return malformed(bytes);
    };
    let refused = match &request {
        request if request.message_type == MessageType::Response => return ReceivedQuery::Ignored,
        request if request.op_code != OpCode::Query => ResponseCode::NotImp,
        request if request.queries.len() != 1 => ResponseCode::FormErr,
        request if request.version() > 0 => ResponseCode::BADVERS,
        request if !is_served(&request.queries[0]) => ResponseCode::Refused,
        _ => return ReceivedQuery::Request(request),
    };
    ReceivedQuery::Refused(request, refused)
}

/// Classifies an unparsable message. A FORMERR reply needs only the ID, and is sent only if the
/// message is a query.
fn malformed(bytes: &[u8]) -> ReceivedQuery {
    const RESPONSE: u8 = 0x80;
    match bytes {
        [a, b, flags, _, ..] if bytes.len() >= 12 && flags & RESPONSE == 0 => {
            let id = u16::from_be_bytes([*a, *b]);
            let empty = Message::new(id, MessageType::Query, OpCode::Query);
            ReceivedQuery::Refused(empty, ResponseCode::FormErr)
        }
        _ => ReceivedQuery::Ignored,
    }
}

fn is_served(query: &Query) -> bool {
    let transfer = matches!(query.query_type, RecordType::AXFR | RecordType::IXFR);
    query.query_class == DNSClass::IN && !transfer
}

/// Returns the queried name as text. Dots and backslashes inside a label are escaped, so that such
/// a name cannot match one of ours.
pub(super) fn name_of(query: &Query) -> String {
    let mut text = String::with_capacity(query.name.len());
    for label in query.name.iter() {
        if !text.is_empty() {
            text.push('.');
        }
        for &byte in label {
            match byte {
                b'.' => text.push_str("\\046"),
                b'\\' => text.push_str("\\092"),
                byte => text.push(char::from(byte)),
            }
        }
    }
    text
}

/// Returns the kind of record that a query requests.
pub(super) fn kind_of(query: &Query) -> QueryKind {
    match query.query_type {
        RecordType::A => QueryKind::A,
        RecordType::PTR => QueryKind::Ptr,
        _ => QueryKind::Other,
    }
}

/// Returns true for a query about the address or the name of a host.
pub(super) fn asks_for_host(query: &Query) -> bool {
    use RecordType::{A, AAAA, ANY, MX, PTR};
    matches!(query.query_type, A | AAAA | ANY | MX | PTR)
}

/// Builds the authoritative reply for an answer from the zones.
pub(super) fn authoritative(request: &Message, answer: DnsAnswer<'_>) -> Message {
    let code = match &answer {
        DnsAnswer::NxDomain => ResponseCode::NXDomain,
        DnsAnswer::Forward => ResponseCode::ServFail,
        DnsAnswer::Addresses(_) | DnsAnswer::Pointer(_) | DnsAnswer::Empty => ResponseCode::NoError,
    };
    let mut reply = reply(request, code);
    reply.metadata.authoritative = true;
    let name = || request.queries[0].name.clone();
    let record = |data| Record::from_rdata(name(), TTL, data);
    match answer {
        DnsAnswer::Addresses(addresses) => {
            let data = addresses
                .into_iter()
                .map(|address: Ipv4Addr| RData::A(address.into()));
            reply.answers = data.map(record).collect();
        }
        DnsAnswer::Pointer(target) => match Name::from_ascii(format!("{target}.")) {
            Ok(target) => reply.answers = vec![record(RData::PTR(PTR(target)))],
            // A replica ID that is too long for a label has no name.
            Err(_) => reply.metadata.response_code = ResponseCode::NXDomain,
        },
        DnsAnswer::Empty | DnsAnswer::NxDomain | DnsAnswer::Forward => {}
    }
    reply
}

/// Builds an empty reply with the request's ID and question.
pub(super) fn reply(request: &Message, code: ResponseCode) -> Message {
    let mut reply = Message::response(request.id, request.op_code);
    reply.metadata.recursion_desired = request.recursion_desired;
    reply.metadata.recursion_available = true;
    reply.metadata.checking_disabled = request.checking_disabled;
    reply.metadata.response_code = code;
    reply.queries.clone_from(&request.queries);
    reply.edns = edns(request);
    reply
}

/// Returns our EDNS options for a request or its reply, or `None` if the request does not use EDNS.
pub(super) fn edns(request: &Message) -> Option<Edns> {
    let asked = request.edns.as_ref()?;
    let mut edns = Edns::new();
    edns.set_max_payload(MAX_UDP_PAYLOAD);
    edns.set_dnssec_ok(asked.flags().dnssec_ok);
    Some(edns)
}

/// Encodes a reply within the client's size limit. Records that do not fit are omitted and the TC
/// flag is set.
pub(super) fn write(
    reply: &Message,
    request: &Message,
    transport: Transport,
    into: &mut Vec<u8>,
) -> Result<(), ProtoError> {
    let mut encoder = BinEncoder::new(into);
    encoder.set_max_size(match (transport, &request.edns) {
        (Transport::Tcp, _) => u16::MAX,
        (Transport::Udp, None) => MAX_PLAIN_UDP_PAYLOAD,
        (Transport::Udp, Some(edns)) => edns
            .max_payload()
            .clamp(MAX_PLAIN_UDP_PAYLOAD, MAX_UDP_PAYLOAD),
    });
    reply.emit(&mut encoder)
}
