//! Decides when to pull an image. Failed pulls back off from 1 s to 1 h, and a new revision resets
//! the back-off.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::backoff::Backoff;
use crate::cluster::registry_logins::RegistryCredentials;
use crate::manifest::spec::PullPolicy;
use crate::time::Timestamp;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3600));

/// The failed pulls on one node, by image.
#[derive(Clone, Debug, Default)]
pub struct PullFailures {
    failures: BTreeMap<String, PullFailure>,
    /// The credentials that the pulls used.
    credentials: RegistryCredentials,
}

/// The latest failure to pull an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullFailure {
    pub attempt: u32,
    pub next_retry_at: Timestamp,
    pub reason: String,
    /// The newest revision that requested the image. A newer revision bypasses the back-off.
    pub revision: u64,
}

/// The action to take for an image before starting a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetch {
    /// The image is already present.
    Nothing,
    /// Pull the image now.
    Pull,
    /// A pull for this revision failed with this reason, and its retry is not due yet.
    Wait(String),
    /// The image is missing, and the pull policy forbids pulling it.
    Refuse,
}

/// An image that a replica needs, and its status on the node.
#[derive(Clone, Copy, Debug)]
pub struct ImageNeed<'a> {
    /// The image reference.
    pub image: &'a str,
    /// The effective pull policy.
    pub policy: PullPolicy,
    /// The revision of the replica.
    pub revision: u64,
    /// The newest revision that the image was pulled for since the daemon started, or zero.
    pub pulled_for: u64,
    /// True if Docker is known to have the image.
    pub is_here: bool,
}

impl PullFailures {
    /// Updates the credentials. If they changed, clears all failures, since missing credentials may
    /// have caused them.
    pub fn set_credentials(&mut self, credentials: &RegistryCredentials) {
        if !self.credentials.ptr_eq(credentials) && self.credentials != *credentials {
            self.failures.clear();
        }
        self.credentials = credentials.clone();
    }

    /// Decides what to do for an image now. The policy `always` pulls once per revision, not per
    /// replica.
    pub fn fetch(&self, need: ImageNeed<'_>, now: Timestamp) -> Fetch {
        // Check presence too, since a pulled image may have been removed from the node.
        let new_enough = need.policy != PullPolicy::Always || need.pulled_for >= need.revision;
        if need.is_here && new_enough {
            return Fetch::Nothing;
        }
        if need.policy == PullPolicy::Never {
            return Fetch::Refuse;
        }
        // Replicas share the back-off, so a failure for one makes all of them wait.
        match self.held(need.image, need.revision, now) {
            Some(failure) => Fetch::Wait(failure.reason.clone()),
            None => Fetch::Pull,
        }
    }

    /// Returns the failure whose back-off currently blocks pulling `image`, if any.
    pub fn held(&self, image: &str, revision: u64, now: Timestamp) -> Option<&PullFailure> {
        let failure = self.failures.get(image)?;
        (failure.revision >= revision && failure.next_retry_at > now).then_some(failure)
    }

    /// Records a failed pull and schedules the next attempt.
    pub fn failed(&mut self, image: &str, revision: u64, reason: &str, now: Timestamp) {
        let before = self
            .failures
            .get(image)
            .filter(|failure| failure.revision >= revision);
        let attempt = before.map_or(0, |failure| failure.attempt) + 1;
        let failure = PullFailure {
            attempt,
            next_retry_at: now + BACKOFF.delay(attempt),
            reason: reason.to_owned(),
            revision,
        };
        self.failures.insert(image.to_owned(), failure);
    }

    /// Clears the failures of an image after a successful pull.
    pub fn succeeded(&mut self, image: &str) {
        self.failures.remove(image);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pull_backoff_doubles_and_resets_on_new_revision() {
        let mut book = PullFailures::default();
        let mut waits = Vec::new();
        for _ in 0..14 {
            book.failed("web:1", 1, "no", Timestamp(0));
            let failure = book.held("web:1", 1, Timestamp(0)).unwrap();
            waits.push(failure.next_retry_at.0 / 1000);
        }
        assert_eq!(
            waits,
            [
                1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 3600, 3600
            ]
        );
        assert_eq!(book.held("web:1", 2, Timestamp(0)), None);
        book.failed("web:1", 2, "no", Timestamp(0));
        assert_eq!(book.held("web:1", 2, Timestamp(0)).unwrap().attempt, 1);
    }
}
