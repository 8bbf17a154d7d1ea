//! Divides the requests of a route between the old and the new version during an update.
//!
//! The version is drawn at random before a replica is chosen. Balancing by load or locality would
//! give each version other requests, and the [judge](crate::scheduler::judge) could not compare
//! their errors.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use super::upstreams::Upstream;
use crate::cluster::deployment::Deployment;
use crate::id::{DeploymentName, ReplicaId, ServiceName};

/// The cookie that keeps a browser on its version while a canary holds. Its value is random.
const CANARY_COOKIE: &str = "jaco_rollout=";

/// The versions behind one route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteVersions {
    pub(super) deployment: DeploymentName,
    pub(super) service: ServiceName,
    pub(super) revision: u64,
    pub(super) is_judged: bool,
    /// The positions of each version's replicas among the route's upstreams.
    old: Vec<usize>,
    new: Vec<usize>,
    canary: Option<u8>,
}

/// The version that one request is sent to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionDraw {
    pub(super) is_new: bool,
    /// Identifies a client that stays on its version, whose errors are not independent.
    pub(super) client: Option<u64>,
    needs_cookie: bool,
}

impl RouteVersions {
    /// Returns the versions among `upstreams`, or `None` if no update needs them.
    pub(super) fn of(
        deployment: &Deployment,
        service: &ServiceName,
        upstreams: &[Upstream],
        canaries: &BTreeSet<&ReplicaId>,
    ) -> Option<Self> {
        let is_new = |at: &usize| {
            let replica = &deployment.replicas[&upstreams[*at].replica];
            replica.service == *service && deployment.is_up_to_date(replica)
                || canaries.contains(&replica.id)
        };
        let (new, old) = (0..upstreams.len()).partition(is_new);
        let versions = Self {
            deployment: deployment.name.clone(),
            service: service.clone(),
            revision: deployment.current,
            is_judged: deployment.judged_services().next().is_some(),
            old,
            new,
            canary: deployment.canary_share(service),
        };

        (versions.is_judged || versions.new_share().is_some()).then_some(versions)
    }

    /// Returns the new version's share of the requests in percent, while both versions serve.
    pub(super) fn new_share(&self) -> Option<u8> {
        if self.old.is_empty() || self.new.is_empty() {
            return None;
        }

        let of_replicas = 100 * self.new.len() / (self.old.len() + self.new.len());
        self.canary.or(u8::try_from(of_replicas.clamp(1, 99)).ok())
    }

    /// Draws the version for a request. `cookies` are the lines of its `Cookie` header.
    pub fn draw<'a>(&self, cookies: impl Iterator<Item = &'a str>, random: u64) -> VersionDraw {
        let has_canary = self.canary.is_some() && self.new_share().is_some();
        let known = cookies
            .flat_map(|line| line.split(';'))
            .filter_map(|cookie| cookie.trim().strip_prefix(CANARY_COOKIE))
            .find_map(|value| u64::from_str_radix(value, 16).ok())
            .filter(|_| has_canary);
        let ticket = known.unwrap_or(random);

        VersionDraw {
            is_new: self
                .new_share()
                .map_or(self.old.is_empty(), |share| ticket % 100 < share.into()),
            client: has_canary.then_some(ticket),
            needs_cookie: has_canary && known.is_none(),
        }
    }

    /// Returns the version of a client that a sticky cookie keeps on the upstream `pinned`.
    pub fn of_sticky_client(&self, pinned: usize, address: IpAddr) -> VersionDraw {
        let mut hasher = DefaultHasher::new();
        address.hash(&mut hasher);

        VersionDraw {
            is_new: self.new.contains(&pinned),
            client: Some(hasher.finish()),
            needs_cookie: false,
        }
    }

    /// Returns the positions of the upstreams that do not have the drawn version.
    pub fn others(&self, draw: VersionDraw) -> &[usize] {
        if draw.is_new { &self.old } else { &self.new }
    }

    /// Returns the upstreams to leave out of a second attempt, if a response calls for one. A page
    /// of one version names files that only that version has.
    pub fn after_not_found(&self, method: &str, status: u16, answered: usize) -> Option<&[usize]> {
        self.new_share()?;

        let own = if self.new.contains(&answered) {
            &self.new
        } else {
            &self.old
        };
        (status == 404 && matches!(method, "GET" | "HEAD")).then_some(own)
    }
}

/// Returns true if the response to the second attempt replaces the 404 of the first.
pub fn is_found(status: u16) -> bool {
    (200..400).contains(&status)
}

/// Returns true if a shared cache may serve a response with these lines of `Cache-Control` to other
/// clients. With a cookie, it would put them all on one version.
pub fn is_shared<'a>(cache_control: impl Iterator<Item = &'a str>) -> bool {
    let mut positive = BTreeMap::new();

    for directive in cache_control.flat_map(|line| line.split(',')) {
        let directive = directive.trim().to_ascii_lowercase();
        match directive.split_once('=').unwrap_or((&directive, "")) {
            ("private" | "no-store" | "no-cache", "") => return false,
            (name, value) => positive.insert(name.to_owned(), value != "0"),
        };
    }

    // The first of these that is present decides whether a response can be fresh.
    let is_fresh = ["s-maxage", "max-age", "public"]
        .iter()
        .find_map(|name| positive.get(*name));
    [is_fresh, positive.get("stale-while-revalidate")].contains(&Some(&true))
}

impl VersionDraw {
    /// Returns the `Set-Cookie` value that keeps a new client on this version.
    pub fn cookie(self, is_tls: bool) -> Option<String> {
        let ticket = self.client.filter(|_| self.needs_cookie)?;
        let secure = if is_tls { "; Secure" } else { "" };

        Some(format!(
            "{CANARY_COOKIE}{ticket:016x}; Path=/; HttpOnly; SameSite=Lax{secure}"
        ))
    }
}
