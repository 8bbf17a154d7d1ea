//! A cache of upstream answers, bounded by their TTL and by its size.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, Query};
use jaco_core::discovery::forward::MAX_CACHED_ANSWERS;

/// Maximum size of a cached answer, in bytes.
const MAX_ANSWER_BYTES: usize = 4096;

/// The parts of a query that determine its answer. Names are compared case-insensitively.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct CacheKey {
    query: Query,
    dnssec_ok: bool,
    checking_disabled: bool,
}

impl CacheKey {
    pub(super) fn of(request: &Message) -> Self {
        let edns = request.edns.as_ref();
        Self {
            query: request.queries[0].clone(),
            dnssec_ok: edns.is_some_and(|edns| edns.flags().dnssec_ok),
            checking_disabled: request.checking_disabled,
        }
    }
}

/// The expiry time of an answer, with a sequence number to break ties.
type Expiry = (Instant, u64);

struct CachedAnswer {
    since: Instant,
    expiry: Expiry,
    /// The answer in wire format, which needs a fraction of the memory.
    answer: Box<[u8]>,
}

/// A cache of at most [`MAX_CACHED_ANSWERS`] answers. When it is full, the answer that expires
/// first is evicted.
#[derive(Default)]
pub(super) struct Cache {
    answers: HashMap<CacheKey, CachedAnswer>,
    expiries: BTreeMap<Expiry, CacheKey>,
    inserted: u64,
}

impl Cache {
    /// Returns a cached answer, with its TTLs reduced by its age.
    pub(super) fn get(&mut self, key: &CacheKey, now: Instant) -> Option<Message> {
        let kept = self.answers.get(key)?;
        if kept.expiry.0 <= now {
            self.remove(key);
            return None;
        }
        let age = now.saturating_duration_since(kept.since).as_secs();
        let age = u32::try_from(age).unwrap_or(u32::MAX);
        let mut answer = Message::from_vec(&kept.answer).ok()?;
        let sections = [
            &mut answer.answers,
            &mut answer.authorities,
            &mut answer.additionals,
        ];
        for record in sections.into_iter().flatten() {
            record.decrement_ttl(age);
        }
        Some(answer)
    }

    /// Caches an answer for the duration `time`.
    pub(super) fn insert(&mut self, key: CacheKey, answer: &Message, now: Instant, time: Duration) {
        let Ok(bytes) = answer.to_vec() else {
            return;
        };
        if bytes.len() > MAX_ANSWER_BYTES {
            return;
        }
        self.remove(&key);
        while self.answers.len() >= MAX_CACHED_ANSWERS {
            let Some((_, first)) = self.expiries.pop_first() else {
                break;
            };
            self.answers.remove(&first);
        }
        self.inserted += 1;
        let expiry = (now + time, self.inserted);
        self.expiries.insert(expiry, key.clone());
        let kept = CachedAnswer {
            since: now,
            expiry,
            answer: bytes.into(),
        };
        self.answers.insert(key, kept);
    }

    fn remove(&mut self, key: &CacheKey) {
        if let Some(kept) = self.answers.remove(key) {
            self.expiries.remove(&kept.expiry);
        }
    }
}
