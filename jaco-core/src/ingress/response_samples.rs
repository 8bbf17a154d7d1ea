//! Counts the responses of routes during an update, until the leader collects them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::versions::{RouteVersions, VersionDraw};
use crate::cluster::deployment::Deployment;
use crate::id::{DeploymentName, ServiceName};

/// Maximum number of errors that one sample describes. A few dozen decide any rollout.
const MAX_ERRORS: usize = 128;

/// The responses that a node has served since the last collection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseSamples(BTreeMap<DeploymentName, BTreeMap<ServiceName, ServiceSample>>);

/// The responses of the routes to one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceSample {
    revision: u64,
    /// The responses with any status.
    pub(crate) all: ErrorCount,
    /// The errors among them that a good version also causes while it starts, such as 502.
    pub(crate) unavailable: u64,
    /// The requests for pages that the new version got. An error is a page that only the old has.
    pub(crate) new_pages: ErrorCount,
    /// The responses of each version while both served.
    pub(crate) old: ErrorCount,
    pub(crate) new: ErrorCount,
    /// The first errors while both versions served.
    pub(crate) errors: Vec<VersionError>,
}

/// A number of requests, and how many of them failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ErrorCount {
    pub(crate) requests: u64,
    pub(crate) errors: u64,
}

/// A request that failed while both versions served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionError {
    pub(crate) is_new: bool,
    /// The new version's share of the requests at that time, in percent.
    pub(crate) new_share: u8,
    pub(crate) client: Option<u64>,
}

impl ServiceSample {
    pub(crate) fn add(&mut self, other: &Self) {
        self.all.add(other.all);
        self.unavailable = self.unavailable.saturating_add(other.unavailable);
        self.new_pages.add(other.new_pages);
        self.old.add(other.old);
        self.new.add(other.new);
        self.errors.extend(&other.errors);
    }
}

impl ErrorCount {
    pub(crate) fn add(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
    }

    /// Returns the share of failed requests, or zero without any requests.
    pub(crate) fn rate(self) -> f64 {
        self.errors as f64 / self.requests.max(1) as f64
    }

    fn count(&mut self, is_error: bool) {
        self.requests += 1;
        self.errors += u64::from(is_error);
    }
}

impl ResponseSamples {
    /// Counts a request for the version that was drawn. `status` is `None` if a replica received
    /// it and did not respond, even if a retry succeeded.
    pub fn count(&mut self, versions: &RouteVersions, draw: VersionDraw, status: Option<u16>) {
        let Some(sample) = self.sample(versions) else {
            return;
        };
        let is_error = status.is_none_or(|status| status >= 500);
        sample.all.count(is_error);
        sample.unavailable += u64::from(is_error && status != Some(500));

        let Some(new_share) = versions.new_share() else {
            return;
        };
        let side = if draw.is_new {
            &mut sample.new
        } else {
            &mut sample.old
        };
        side.count(is_error);

        let error = VersionError {
            is_new: draw.is_new,
            new_share,
            client: draw.client,
        };
        let is_repeated = || draw.client.is_some() && sample.errors.contains(&error);
        if is_error && sample.errors.len() < MAX_ERRORS && !is_repeated() {
            sample.errors.push(error);
        }
    }

    /// Records whether the other version had to answer a request. Paths with an extension do not
    /// count, since the names of scripts and styles differ between good versions.
    pub fn count_fallback(
        &mut self,
        versions: &RouteVersions,
        draw: VersionDraw,
        path: &str,
        was_needed: bool,
    ) {
        let is_page = path
            .rsplit('/')
            .next()
            .is_some_and(|name| !name.contains('.'));

        if draw.is_new
            && is_page
            && versions.new_share().is_some()
            && let Some(sample) = self.sample(versions)
        {
            sample.new_pages.count(was_needed);
        }
    }

    fn sample(&mut self, versions: &RouteVersions) -> Option<&mut ServiceSample> {
        if !versions.is_judged {
            return None;
        }

        let services = self.0.entry(versions.deployment.clone()).or_default();
        let sample = services.entry(versions.service.clone()).or_default();
        if sample.revision != versions.revision {
            *sample = ServiceSample {
                revision: versions.revision,
                ..ServiceSample::default()
            };
        }
        Some(sample)
    }

    /// Returns the samples of a deployment's current revision.
    pub(crate) fn of<'a>(
        &'a self,
        deployment: &'a Deployment,
    ) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceSample)> {
        let samples = self.0.get(&deployment.name).into_iter().flatten();

        samples.filter(|(_, sample)| sample.revision == deployment.current)
    }
}
