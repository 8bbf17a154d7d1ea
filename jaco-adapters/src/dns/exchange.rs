//! Sends one query to one upstream. The caller applies the timeout.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use aws_lc_rs::rand;
use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::Name;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, ToSocketAddrs, UdpSocket};

use super::message::MAX_UDP_PAYLOAD;

/// Returns an unpredictable query ID.
pub(super) fn id() -> u16 {
    let mut bytes = [0; 2];
    rand::fill(&mut bytes).expect("the OS random number generator works");
    u16::from_be_bytes(bytes)
}

/// The observed case sensitivity of an upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum NameCase {
    #[default]
    Unknown,
    /// The upstream has resolved a name whose case was changed.
    Ignored,
    /// The upstream resolves names only in their original case.
    Significant,
}

/// Queries over UDP with the case of each letter randomised. A server echoes the question
/// unchanged, so a forged answer must also guess the case.
///
/// Some servers do not preserve the case, or fail to resolve the name. If the answer has a
/// different case, or is negative and the server has not resolved a name yet, the query is repeated
/// in its original case. A forger then has to succeed twice.
pub(super) async fn udp(
    question: &Message,
    upstream: SocketAddr,
    name_case: &mut NameCase,
) -> io::Result<Message> {
    if *name_case == NameCase::Significant {
        return datagram(question, upstream).await;
    }
    let mut randomised = question.clone();
    for query in &mut randomised.queries {
        query.name = with_random_case(&query.name);
    }
    let answer = datagram(&randomised, upstream).await?;
    let mut both = randomised.queries.iter().zip(&answer.queries);
    let is_kept = both.all(|(ours, theirs)| ours.name.eq_case(&theirs.name));
    let denies = is_answer(&answer) && answer.answers.is_empty() && !answer.truncation;
    if is_kept && !(denies && *name_case == NameCase::Unknown) {
        // For a short name, the random case may equal the original case.
        let mut both = randomised.queries.iter().zip(&question.queries);
        let has_changed = both.any(|(random, own)| !random.name.eq_case(&own.name));
        if has_changed && !answer.answers.is_empty() {
            *name_case = NameCase::Ignored;
        }
        return Ok(answer);
    }
    randomised.metadata.id = id();
    randomised.queries.clone_from(&question.queries);
    let again = datagram(&randomised, upstream).await?;
    if is_kept && !again.answers.is_empty() {
        *name_case = NameCase::Significant;
    }
    Ok(again)
}

/// Returns true for a positive or negative answer, and false for a failure.
fn is_answer(answer: &Message) -> bool {
    matches!(
        answer.response_code,
        ResponseCode::NoError | ResponseCode::NXDomain
    )
}

fn with_random_case(name: &Name) -> Name {
    // One bit for each byte of the longest possible name.
    let mut bits = [0; 32];
    rand::fill(&mut bits).expect("the OS random number generator works");
    let mut bits = bits
        .iter()
        .flat_map(|byte| (0..8).map(move |bit| byte >> bit & 1 == 1));
    let labels = name.iter().map(|label| -> Vec<u8> {
        let letters = label.iter().zip(bits.by_ref());
        let cased = letters.map(|(letter, upper)| {
            if upper {
                letter.to_ascii_uppercase()
            } else {
                letter.to_ascii_lowercase()
            }
        });
        cased.collect()
    });
    Name::from_labels(labels).unwrap_or_else(|_| name.clone())
}

/// Queries over UDP from a new source port, because the ID alone is easy to guess.
async fn datagram(question: &Message, upstream: SocketAddr) -> io::Result<Message> {
    let any: IpAddr = match upstream {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    // Connecting filters out datagrams from other sources and reports ICMP errors immediately.
    socket.connect(upstream).await?;
    socket
        .send(&question.to_vec().map_err(io::Error::other)?)
        .await?;
    let mut buffer = [0; MAX_UDP_PAYLOAD as usize];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // Skip forged answers and late answers to other queries.
        if let Some(answer) = answer(question, &buffer[..length])? {
            return Ok(answer);
        }
    }
}

/// Sends a query over TCP and returns the answer.
pub(super) async fn tcp(question: &Message, upstream: impl ToSocketAddrs) -> io::Result<Message> {
    let mut stream = TcpStream::connect(upstream).await?;
    let bytes = question.to_vec().map_err(io::Error::other)?;
    write_message(&mut stream, &bytes).await?;
    let mut buffer = Vec::new();
    read_message(&mut stream, &mut buffer).await?;
    answer(question, &buffer)?.ok_or_else(|| io::Error::other("response does not match the query"))
}

/// Parses the answer to `question`. Returns `None` if the bytes answer a different query, and an
/// error if they match its ID but are malformed.
fn answer(question: &Message, bytes: &[u8]) -> io::Result<Option<Message>> {
    if !bytes.starts_with(&question.id.to_be_bytes()) {
        return Ok(None);
    }
    let answer = Message::from_vec(bytes).map_err(io::Error::other)?;
    let ours = answer.message_type == MessageType::Response && answer.queries == question.queries;
    // A server that cannot parse a query does not echo the question. Accept that only for error
    // responses.
    let bare = answer.queries.is_empty() && !is_answer(&answer);
    Ok((ours || bare).then_some(answer))
}

/// Reads one length-prefixed message from a TCP connection.
pub(super) async fn read_message(stream: &mut TcpStream, into: &mut Vec<u8>) -> io::Result<()> {
    let length = stream.read_u16().await?;
    into.resize(usize::from(length), 0);
    stream.read_exact(into).await.map(drop)
}

/// Writes one length-prefixed message to a TCP connection, in a single write.
pub(super) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    let framed = [&length.to_be_bytes(), message].concat();
    stream.write_all(&framed).await
}
