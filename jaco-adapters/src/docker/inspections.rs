//! A cache of the inspections of running containers, so that the start of one container does not
//! cost an inspection of all the others.
//!
//! The event stream owns the cache and invalidates it. Without a stream, nothing is cached.
//!
//! It also tracks the containers whose inspection hangs, so that only one observation waits for
//! each of them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jaco_core::ports::container_runtime::{ContainerStatus, HealthStatus, ObservedContainer};
use parking_lot::Mutex;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Notify, oneshot};

/// Maximum age of an entry. The engine drops events if their reader is slow.
const TTL: Duration = Duration::from_secs(10);

/// The last inspection of each container, by ID.
#[derive(Debug, Default)]
pub(super) struct InspectionCache {
    current: Mutex<HashMap<String, Inspection>>,
    /// The result of the last complete observation, however old.
    previous: Mutex<Vec<ObservedContainer>>,
    /// The containers whose last observation may be outdated. A channel stays open while an
    /// inspection hangs.
    awaited: Mutex<HashMap<String, Option<oneshot::Receiver<()>>>>,
    /// Notified when a hung inspection ends.
    pub(super) recovered: Arc<Notify>,
}

#[derive(Debug)]
struct Inspection {
    began: Instant,
    /// `None` while the inspection is in progress, and if its result cannot be reused.
    seen: Option<ObservedContainer>,
}

impl InspectionCache {
    pub(super) fn get(&self, id: &str) -> Option<ObservedContainer> {
        self.current.lock().get(id)?.seen.clone()
    }

    /// Records that an inspection begins, and returns the time to pass to [`Self::finish`].
    pub(super) fn begin(&self, id: &str) -> Instant {
        let began = Instant::now();
        let inspection = Inspection { began, seen: None };
        self.current.lock().insert(id.to_owned(), inspection);
        began
    }

    /// Stores a result, unless the container had an event or another inspection in the meantime.
    pub(super) fn finish(&self, began: Instant, seen: &ObservedContainer) {
        self.awaited.lock().remove(&seen.id);

        // An unchecked container becomes unhealthy without an event.
        let is_stable = seen.status == ContainerStatus::Running
            && seen.health != Some(HealthStatus::Unchecked)
            && seen.error.is_empty();
        let mut all = self.current.lock();
        if let Some(inspection) = all.get_mut(&seen.id).filter(|it| it.began == began) {
            inspection.seen = is_stable.then(|| seen.clone());
        }
    }

    /// Stores a complete observation for [`Self::last_seen_running`].
    pub(super) fn remember(&self, seen: &[ObservedContainer]) {
        *self.previous.lock() = seen.to_vec();
        self.awaited
            .lock()
            .retain(|id, _| seen.iter().any(|container| container.id == *id));
    }

    /// Counts a container as hung until `inspection` ends.
    pub(super) fn watch_hung(
        &self,
        id: &str,
        inspection: impl Future<Output = ()> + Send + 'static,
    ) {
        let (mut sender, receiver) = oneshot::channel();
        self.awaited.lock().insert(id.to_owned(), Some(receiver));

        let recovered = Arc::clone(&self.recovered);
        tokio::spawn(async move {
            tokio::select! {
                () = inspection => {}
                () = sender.closed() => return,
            }
            drop(sender);
            recovered.notify_one();
        });
    }

    pub(super) fn is_hung(&self, id: &str) -> bool {
        let mut awaited = self.awaited.lock();
        let channel = awaited.get_mut(id).and_then(Option::as_mut);
        channel.is_some_and(|channel| channel.try_recv() == Err(TryRecvError::Empty))
    }

    /// Records a start, after which the last observation describes an earlier run.
    pub(super) fn note_start(&self, id: &str) {
        self.awaited.lock().insert(id.to_owned(), None);
    }

    /// Returns true if a container has started or hung since its last inspection.
    pub(super) fn is_awaited(&self, id: &str) -> bool {
        self.awaited.lock().contains_key(id)
    }

    pub(super) fn last_seen_running(&self, id: &str) -> Option<ObservedContainer> {
        let previous = self.previous.lock();
        let seen = previous.iter().find(|seen| seen.id == id)?;
        (seen.status == ContainerStatus::Running).then(|| seen.clone())
    }

    pub(super) fn invalidate(&self, id: &str) {
        self.current.lock().remove(id);
    }

    pub(super) fn clear(&self) {
        self.current.lock().clear();
    }

    pub(super) fn expire(&self, now: Instant) {
        self.current.lock().retain(|_, it| now < it.began + TTL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running() -> ObservedContainer {
        ObservedContainer {
            id: "a".to_owned(),
            replica: "shop-web-1".into(),
            spec_hash: String::new(),
            generation: 1,
            status: ContainerStatus::Running,
            health: None,
            started_at: None,
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        }
    }

    #[test]
    fn entry_lasts_until_an_event_or_its_ttl() {
        let cache = InspectionCache::default();
        let began = cache.begin("a");
        cache.finish(began, &running());
        cache.invalidate("b");
        cache.expire(began + TTL / 2);
        assert_eq!(cache.get("a"), Some(running()));
        cache.expire(began + TTL);
        assert_eq!(cache.get("a"), None);
        cache.finish(cache.begin("a"), &running());
        cache.invalidate("a");
        assert_eq!(cache.get("a"), None);
    }

    #[test]
    fn result_that_may_predate_an_event_is_not_stored() {
        let cache = InspectionCache::default();
        let began = cache.begin("a");
        cache.invalidate("a");
        cache.finish(began, &running());
        assert_eq!(cache.get("a"), None);
    }

    #[test]
    fn states_that_change_without_an_event_are_not_stored() {
        let cache = InspectionCache::default();
        let (mut created, mut unchecked) = (running(), running());
        created.status = ContainerStatus::Created;
        unchecked.health = Some(HealthStatus::Unchecked);
        for seen in [created, unchecked] {
            cache.finish(cache.begin("a"), &seen);
            assert_eq!(cache.get("a"), None);
        }
    }

    #[tokio::test]
    async fn late_answer_asks_for_a_patient_inspection() {
        let cache = InspectionCache::default();
        cache.watch_hung("a", async {});
        assert!(cache.is_hung("a"));

        cache.recovered.notified().await;
        assert!(!cache.is_hung("a") && cache.is_awaited("a"));

        cache.finish(cache.begin("a"), &running());
        assert!(!cache.is_awaited("a"));
    }
}
