//! Counts a listener's pending plan and apply requests against the limits in
//! `jaco_core::node::health::backlog`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use futures::StreamExt;
use http::Extensions;
use http_body_util::{BodyStream, StreamBody};
use jaco_client::transport::convert::to_status;
use jaco_core::error::Error;
use jaco_core::id::Identity;
use jaco_core::node::health::backlog::{
    self, MAX_ACTIVE, MAX_ACTIVE_PER_IDENTITY, REQUEST_OVERHEAD,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;

/// The pending requests of one listener.
pub(super) struct Backlog {
    all: Arc<Quota>,
    by_identity: Mutex<BTreeMap<Identity, Weak<Quota>>>,
}

/// The resources in use by a listener or by one identity.
struct Quota {
    bytes: AtomicUsize,
    active: Arc<Semaphore>,
}

/// The bytes charged for one request, which are released on drop.
struct Charge {
    bytes: AtomicUsize,
    own: Arc<Quota>,
    all: Arc<Quota>,
}

/// A permit for a request to parse its manifests.
pub(super) struct ActiveRequest {
    _charge: Arc<Charge>,
    _permits: Vec<OwnedSemaphorePermit>,
}

impl Backlog {
    pub(super) fn new() -> Self {
        Self {
            all: Quota::new(MAX_ACTIVE),
            by_identity: Mutex::default(),
        }
    }

    /// Registers a request and returns a body that fails once it exceeds a limit.
    pub(super) fn enter(
        &self,
        identity: &Identity,
        extensions: &mut Extensions,
        body: Body,
    ) -> Result<Body, Error> {
        let charge = Arc::new(Charge {
            bytes: AtomicUsize::new(0),
            own: self.quota_of(identity),
            all: Arc::clone(&self.all),
        });
        charge.add(REQUEST_OVERHEAD)?;
        extensions.insert(Arc::clone(&charge));
        let frames = BodyStream::new(body).map(move |frame| {
            let frame = frame?;
            let bytes = frame.data_ref().map_or(0, |data| data.len());
            charge.add(bytes).map_err(|error| to_status(&error))?;
            Ok::<_, Status>(frame)
        });
        Ok(Body::new(StreamBody::new(frames)))
    }

    fn quota_of(&self, identity: &Identity) -> Arc<Quota> {
        let mut quotas = self.by_identity.lock();
        if let Some(quota) = quotas.get(identity).and_then(Weak::upgrade) {
            return quota;
        }
        quotas.retain(|_, quota| quota.strong_count() > 0);
        let quota = Quota::new(MAX_ACTIVE_PER_IDENTITY);
        quotas.insert(identity.clone(), Arc::downgrade(&quota));
        quota
    }
}

/// Waits until a registered request may become active.
pub(super) async fn activate(extensions: &Extensions) -> Result<ActiveRequest, Status> {
    let Some(charge) = extensions.get::<Arc<Charge>>() else {
        return Err(to_status(&Error::internal("request was not authenticated")));
    };
    let mut permits = Vec::new();
    // Acquire the identity's permit first, so that one identity cannot fill the listener's queue.
    for quota in [&charge.own, &charge.all] {
        let permit = Arc::clone(&quota.active).acquire_owned().await;
        permits.push(permit.expect("the semaphore is never closed"));
    }
    Ok(ActiveRequest {
        _charge: Arc::clone(charge),
        _permits: permits,
    })
}

impl Quota {
    fn new(active: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes: AtomicUsize::new(0),
            active: Arc::new(Semaphore::new(active)),
        })
    }
}

impl Charge {
    fn add(&self, bytes: usize) -> Result<(), Error> {
        let add = |count: &AtomicUsize| count.fetch_add(bytes, Ordering::Relaxed) + bytes;
        add(&self.bytes);
        backlog::check(add(&self.all.bytes), add(&self.own.bytes))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        for quota in [&self.own, &self.all] {
            quota.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}
