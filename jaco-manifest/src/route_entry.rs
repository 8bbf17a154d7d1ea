//! A route as `jaco.yaml` states it.

use std::time::Duration;

use super::read::Located;
use super::route_rules::RouteRules;

/// One entry of `routes`.
pub(crate) struct RouteEntry {
    pub(crate) domain: String,
    /// `None` if the route only redirects.
    pub(crate) service: Option<Located<String>>,
    pub(crate) port: u16,
    /// If unset, the deployment's `acme` setting applies.
    pub(crate) tls: Option<bool>,
    pub(crate) path: String,
    pub(crate) strip_path: bool,
    pub(crate) response_timeout: Option<Duration>,
    pub(crate) aliases: Vec<Located<String>>,
    pub(crate) rules: RouteRules,
    /// The value of `public`.
    pub(crate) is_public: Option<bool>,
    /// True if `rules` has an access rule of a route with a shorter path.
    pub(crate) inherits: bool,
    /// The services that `rules` name.
    pub(crate) other_services: Vec<Located<String>>,
    /// The location of the entry itself.
    pub(crate) entry: Located<()>,
}
