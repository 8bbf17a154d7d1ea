//! Queries upstreams in order until one returns a final answer, and caches the answers.
//!
//! Identical queries are merged, because each extra copy in flight would make it easier to forge an
//! answer. Each client is limited to its share of the pending queries.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::{RData, RecordType};
use jaco_core::discovery::forward::{
    ForwardOutcome, Next, after, kept_for, order, should_deprioritise,
};
use tokio::sync::watch;
use tokio::time::timeout;

use super::cache::{Cache, CacheKey};
use super::exchange::{self, NameCase};
use super::message;

/// Maximum number of concurrent upstream queries, each of which needs a socket. Further queries get
/// SERVFAIL.
const MAX_IN_FLIGHT: usize = 512;
/// Maximum number of pending queries per client. Further queries get SERVFAIL.
const MAX_PER_CLIENT: usize = 64;

/// The result of a shared query: `None` while it is pending, and `Some(None)` if no upstream
/// answered.
type SharedAnswer = watch::Receiver<Option<Option<Message>>>;

pub(super) struct DnsForwarder {
    upstreams: Vec<SocketAddr>,
    timeout: Duration,
    /// The time of each upstream's last failure, cleared when it answers again.
    failed: RefCell<Vec<Option<Instant>>>,
    name_case: RefCell<Vec<NameCase>>,
    cache: RefCell<Cache>,
    in_flight: RefCell<HashMap<CacheKey, SharedAnswer>>,
    /// Number of pending queries for each client.
    waiting: RefCell<BTreeMap<Ipv4Addr, usize>>,
}

impl DnsForwarder {
    pub(super) fn new(upstreams: Vec<SocketAddr>, timeout: Duration) -> Self {
        Self {
            failed: RefCell::new(vec![None; upstreams.len()]),
            name_case: RefCell::new(vec![NameCase::Unknown; upstreams.len()]),
            upstreams,
            timeout,
            cache: RefCell::default(),
            in_flight: RefCell::default(),
            waiting: RefCell::default(),
        }
    }

    /// Builds a reply from the cache, if it has an answer.
    pub(super) fn cached(&self, request: &Message) -> Option<Message> {
        let mut cache = self.cache.borrow_mut();
        let answer = cache.get(&CacheKey::of(request), Instant::now())?;
        Some(forwarded_reply(request, answer))
    }

    /// Resolves a query through the upstreams. Replies with SERVFAIL if none answers or the client
    /// has too many pending queries.
    pub(super) async fn resolve(&self, request: &Message, client: Ipv4Addr) -> Message {
        let Some(_slot) = QuerySlot::take(&self.waiting, client) else {
            return message::reply(request, ResponseCode::ServFail);
        };
        match self.answer(request).await {
            Some(answer) => forwarded_reply(request, answer),
            None => message::reply(request, ResponseCode::ServFail),
        }
    }

    async fn answer(&self, request: &Message) -> Option<Message> {
        let key = CacheKey::of(request);
        loop {
            let known = self.in_flight.borrow().get(&key).cloned();
            let Some(mut answered) = known else {
                return self.query_shared(key, request).await;
            };
            if let Ok(answer) = answered.wait_for(Option::is_some).await {
                return answer.clone().flatten();
            }
            // The task that owned the shared query was cancelled, so take over.
        }
    }

    /// Sends one query on behalf of all clients that ask the same question while it is pending.
    async fn query_shared(&self, key: CacheKey, request: &Message) -> Option<Message> {
        if self.in_flight.borrow().len() >= MAX_IN_FLIGHT {
            return None;
        }
        let (sender, answered) = watch::channel(None);
        self.in_flight.borrow_mut().insert(key.clone(), answered);
        let flight = PendingQuery {
            all: &self.in_flight,
            key,
        };
        let answer = self.query_upstreams(request).await;
        if let Some(answer) = &answer {
            let kept = Duration::from_secs(lifetime(answer).into());
            if !kept.is_zero() {
                let mut cache = self.cache.borrow_mut();
                cache.insert(flight.key.clone(), answer, Instant::now(), kept);
            }
        }
        sender.send_replace(Some(answer.clone()));
        answer
    }

    async fn query_upstreams(&self, request: &Message) -> Option<Message> {
        let ago = |failed: &Option<Instant>| failed.map(|at| at.elapsed());
        let failed: Vec<_> = self.failed.borrow().iter().map(ago).collect();
        for at in order(&failed) {
            let upstream = self.upstreams[at];
            let mut name_case = self.name_case.borrow()[at];
            let asked = timeout(self.timeout, ask(request, upstream, &mut name_case)).await;
            let (outcome, answer) = asked.unwrap_or((ForwardOutcome::Failed, None));
            self.name_case.borrow_mut()[at] = name_case;
            let dead = should_deprioritise(outcome);
            self.failed.borrow_mut()[at] = dead.then(Instant::now);
            if after(outcome) == Next::Final {
                return answer;
            }
            tracing::debug!(subsystem = "dns", %upstream, ?outcome, "trying next upstream");
        }
        None
    }
}

/// A guard that removes a query from the in-flight table when its task ends.
struct PendingQuery<'a> {
    all: &'a RefCell<HashMap<CacheKey, SharedAnswer>>,
    key: CacheKey,
}

impl Drop for PendingQuery<'_> {
    fn drop(&mut self) {
        self.all.borrow_mut().remove(&self.key);
    }
}

/// A guard for one of a client's pending-query slots.
struct QuerySlot<'a> {
    waiting: &'a RefCell<BTreeMap<Ipv4Addr, usize>>,
    client: Ipv4Addr,
}

impl<'a> QuerySlot<'a> {
    fn take(waiting: &'a RefCell<BTreeMap<Ipv4Addr, usize>>, client: Ipv4Addr) -> Option<Self> {
        let mut taken = waiting.borrow_mut();
        // A client may take at most half of the free slots, so that some always remain for others.
        let free = MAX_IN_FLIGHT.saturating_sub(taken.values().sum());
        let count = taken.entry(client).or_default();
        if *count >= MAX_PER_CLIENT.min(free.div_ceil(2)) {
            return None;
        }
        *count += 1;
        Some(Self { waiting, client })
    }
}

impl Drop for QuerySlot<'_> {
    fn drop(&mut self) {
        let mut waiting = self.waiting.borrow_mut();
        if let Some(count) = waiting.get_mut(&self.client) {
            *count -= 1;
            if *count == 0 {
                waiting.remove(&self.client);
            }
        }
    }
}

/// Queries one upstream over UDP, and retries over TCP if the answer is truncated.
pub(super) async fn ask(
    request: &Message,
    upstream: SocketAddr,
    name_case: &mut NameCase,
) -> (ForwardOutcome, Option<Message>) {
    let mut question = question(request);
    let (mut outcome, mut answer) = classify(exchange::udp(&question, upstream, name_case).await);
    if outcome == ForwardOutcome::Answered(ResponseCode::FormErr.into()) && question.edns.is_some()
    {
        // The server does not support EDNS, so retry without it.
        question.edns = None;
        (outcome, answer) = classify(exchange::udp(&question, upstream, name_case).await);
    }
    if after(outcome) == Next::OverTcp {
        (outcome, answer) = classify(exchange::tcp(&question, upstream).await);
        if outcome == ForwardOutcome::Truncated {
            // A truncated answer over TCP cannot be retried, so treat it as a failure.
            (outcome, answer) = (ForwardOutcome::Failed, None);
        }
    }
    (outcome, answer)
}

fn classify(answer: std::io::Result<Message>) -> (ForwardOutcome, Option<Message>) {
    match answer {
        Ok(answer) if answer.truncation => (ForwardOutcome::Truncated, None),
        Ok(answer) => {
            let code = answer.response_code.into();
            (ForwardOutcome::Answered(code), Some(answer))
        }
        Err(_) => (ForwardOutcome::Failed, None),
    }
}

/// Builds the upstream query for a request, with a fresh ID and without the client's EDNS options.
fn question(request: &Message) -> Message {
    let mut question = Message::new(exchange::id(), request.message_type, OpCode::Query);
    question.metadata.recursion_desired = request.recursion_desired;
    question.metadata.checking_disabled = request.checking_disabled;
    question.metadata.authentic_data = request.authentic_data;
    question.queries.clone_from(&request.queries);
    question.edns = message::edns(request);
    question
}

/// Builds the reply from an upstream's answer, restoring the case that the client used for the
/// name.
fn forwarded_reply(request: &Message, mut answer: Message) -> Message {
    let asked = &request.queries[0].name;
    for record in &mut answer.answers {
        if record.name == *asked {
            record.name.clone_from(asked);
        }
    }
    let mut reply = message::reply(request, answer.response_code);
    reply.metadata.authentic_data = answer.authentic_data;
    reply.answers = answer.answers;
    reply.authorities = answer.authorities;
    reply.additionals = answer.additionals;
    reply
}

/// Returns the number of seconds for which an answer may be cached.
fn lifetime(answer: &Message) -> u32 {
    let denies = answer.response_code == ResponseCode::NXDomain || answer.answers.is_empty();
    let soa = answer.authorities.iter();
    let mut soa = soa.filter(|record| record.record_type() == RecordType::SOA);
    let denial = soa.next().and_then(|record| match &record.data {
        RData::SOA(soa) => Some(record.ttl.min(soa.minimum)),
        _ => None,
    });
    if denies && denial.is_none() {
        // A negative answer without an SOA record has no TTL and must not be cached (RFC 2308).
        return 0;
    }
    kept_for(answer.answers.iter().map(|record| record.ttl), denial)
}
