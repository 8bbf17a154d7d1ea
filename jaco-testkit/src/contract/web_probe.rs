//! The contract of `WebProbe`.

use std::net::IpAddr;

use jaco_core::id::Domain;
use jaco_core::ingress::certs::Probed;
use jaco_core::ports::WebProbe;

/// The servers that the probe can reach from this node.
pub struct World {
    /// A server that responds to `/page` of [`World::host`] with 200 and the body `ours`, to
    /// `/elsewhere` with an empty 302 redirect to it, and to every other host with an empty 404.
    pub server: IpAddr,
    /// The only host of the server.
    pub host: Domain,
    /// An address that refuses connections.
    pub nobody: IpAddr,
    /// An address that accepts connections and never responds.
    pub mute: IpAddr,
}

/// Runs all checks of the contract.
pub async fn suite(probe: &dyn WebProbe, world: &World) {
    let World { server, host, .. } = world;
    let answered = |status, body: &str| Probed::Answered {
        status,
        body: body.to_owned(),
    };
    let page = probe.fetch(None, *server, host, "/page").await;
    assert_eq!(page, answered(200, "ours"));
    let elsewhere = probe.fetch(None, *server, host, "/elsewhere").await;
    assert_eq!(elsewhere, answered(302, ""), "a redirect is not followed");
    let other = Domain::from("other.test");
    let other = probe.fetch(None, *server, &other, "/page").await;
    assert_eq!(other, answered(404, ""), "the request has the given host");
    for silent in [world.nobody, world.mute] {
        let probed = probe.fetch(None, silent, host, "/page").await;
        let message = matches!(&probed, Probed::Silent(why) if !why.is_empty());
        assert!(message, "{silent}: {probed:?}");
    }
}
