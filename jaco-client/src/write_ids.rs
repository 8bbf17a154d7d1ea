//! Assigns the IDs that distinguish the retry of a write from a new, equal write.
//!
//! "Scale to 3, to 5, to 3" needs three IDs, or the last write would succeed without any effect.
//! "Restart, lose the response, restart" needs one, or the service would restart twice.

use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::hash::sha256_hex;
use jaco_core::ports::Ids;
use parking_lot::Mutex;
use prost::Message;

use crate::error::CallError;
use crate::system::SystemIds;

tokio::task_local! {
    static CURRENT_ATTEMPT: Arc<WriteIds>;
}

/// The writes of one attempt at an operation.
struct AttemptWrites {
    nonce: String,
    /// The number of requests sent so far, by their hash.
    counts: BTreeMap<String, u64>,
}

impl AttemptWrites {
    fn next_id(&mut self, hash: &str) -> String {
        let count = self.counts.entry(hash.to_owned()).or_default();
        *count += 1;
        sha256_hex(format!("{} {hash} {count}", self.nonce).as_bytes())
    }
}

/// Runs one attempt at an operation. Attempts with the same `nonce` use the same write IDs.
pub(crate) fn as_attempt<F: Future>(nonce: &str, calls: F) -> impl Future<Output = F::Output> {
    let writes = AttemptWrites {
        nonce: nonce.to_owned(),
        counts: BTreeMap::new(),
    };
    let ids = WriteIds {
        attempt: Some(Mutex::new(writes)),
        unanswered: Mutex::default(),
    };
    CURRENT_ATTEMPT.scope(Arc::new(ids), calls)
}

/// The source of write IDs for one client, or for one attempt.
#[derive(Default)]
pub(crate) struct WriteIds {
    /// Without an attempt, new IDs are random.
    attempt: Option<Mutex<AttemptWrites>>,
    /// The ID of each request that has no definite result, by its hash.
    unanswered: Mutex<BTreeMap<String, String>>,
}

impl WriteIds {
    /// Returns the source of the attempt that this task runs, or else this source.
    pub(crate) fn current(self: &Arc<Self>) -> Arc<Self> {
        CURRENT_ATTEMPT
            .try_get()
            .unwrap_or_else(|_| Arc::clone(self))
    }

    /// Returns the ID for a write.
    pub(crate) fn assign<T: Message>(&self, request: &T) -> String {
        let hash = sha256_hex(&[type_name::<T>().as_bytes(), &request.encode_to_vec()].concat());
        let new_id = |hash: &String| match &self.attempt {
            Some(writes) => writes.lock().next_id(hash),
            None => sha256_hex(SystemIds.secret().as_bytes()),
        };

        let mut unanswered = self.unanswered.lock();
        unanswered.entry(hash).or_insert_with_key(new_id).clone()
    }

    /// Records the result of a write.
    pub(crate) fn record(&self, id: &str, error: Option<&CallError>) {
        let mut unanswered = self.unanswered.lock();

        match error {
            // This write may have undone the earlier ones, so repeating them must have an effect.
            None => unanswered.clear(),
            Some(CallError::Refused(error)) if !error.code.is_retryable() => {
                unanswered.retain(|_, other| other != id);
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use jaco_core::error::{Error, ErrorCode};

    use super::*;
    use crate::transport::proto::v1::ScaleRequest;

    fn scale(ids: &WriteIds, replicas: u32) -> String {
        let request = ScaleRequest {
            replicas,
            ..ScaleRequest::default()
        };
        ids.assign(&request)
    }

    #[test]
    fn write_keeps_its_id_until_a_definite_result() {
        let refused = |code| Some(CallError::from(Error::new(code, "refused")));

        for (error, is_kept) in [
            (refused(ErrorCode::OutcomeUnknown), true),
            (refused(ErrorCode::ValidationFailed), false),
            (None, false),
        ] {
            let ids = WriteIds::default();
            let first = scale(&ids, 3);
            ids.record(&first, error.as_ref());

            assert_eq!(scale(&ids, 3) == first, is_kept, "{error:?}");
        }
    }

    #[test]
    fn cancelled_write_loses_its_id_after_another_write() {
        let ids = WriteIds::default();
        let cancelled = scale(&ids, 3);
        assert_eq!(scale(&ids, 3), cancelled);

        ids.record(&scale(&ids, 5), None);
        assert_ne!(scale(&ids, 3), cancelled);
    }

    #[tokio::test]
    async fn attempts_repeat_the_ids_of_their_operation() {
        let writes = async || {
            let ids = CURRENT_ATTEMPT.get();
            [3, 5, 3].map(|replicas| {
                let id = scale(&ids, replicas);
                ids.record(&id, None);
                id
            })
        };
        let first = as_attempt("one", writes()).await;

        assert_ne!(first[0], first[2]);
        assert_eq!(as_attempt("one", writes()).await, first);
        assert_ne!(as_attempt("another", writes()).await, first);
    }
}
