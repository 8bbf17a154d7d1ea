//! Where this node listens and what others dial (spec 11, "Which address").
//!
//! Settled once, when the host becomes a member, and kept with its identity: the others go on
//! dialling what they were told, whatever interfaces come and go.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use jaco_core::error::Error;
use jaco_core::node::advertise::{check_kept, choose, has};

use super::config::Config;
use super::wiring;

/// How often, and how many times, a member looks for its address: a host that boots may have it
/// later than its daemon.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const MAX_CHECKS: u32 = 40;

/// The listeners of a member, and the host by which others reach them.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
    /// The address that stands for an unspecified host.
    pub(super) address: IpAddr,
    pub(super) listen: SocketAddr,
    pub(super) cluster: SocketAddr,
    pub(super) advertise: String,
}

impl Endpoints {
    /// For a host that becomes a member now.
    ///
    /// # Errors
    /// `config_invalid` when nothing is named and the host does not have one address to dial.
    pub(super) async fn choose(config: &Config) -> Result<Self, Error> {
        if let Some(address) = named(config) {
            return Ok(Self::at(address, config));
        }
        let interfaces = wiring::interfaces().await?;
        let advertised = config.advertise.as_ref().and_then(|host| host.parse().ok());
        let address = match advertised.filter(|address| has(&interfaces, *address)) {
            Some(own) => own,
            None => choose(&interfaces, config.ipam_pool, config.mesh_pool)?.into(),
        };
        Ok(Self::at(address, config))
    }

    /// For a member that starts again. One from before addresses were kept chooses now.
    ///
    /// # Errors
    /// `config_invalid` when the host does not have the address, and does not get it soon.
    pub(super) async fn restore(config: &Config, kept: Option<IpAddr>) -> Result<Self, Error> {
        let Some(kept) = kept.filter(|_| named(config).is_none()) else {
            return Self::choose(config).await;
        };
        let mut checks = 1;
        while let Err(error) = check_kept(kept, &wiring::interfaces().await?) {
            match checks {
                1 => tracing::warn!(subsystem = "cluster", %error, "wait for the address"),
                MAX_CHECKS => return Err(error),
                _ => {}
            }
            checks += 1;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(Self::at(kept, config))
    }

    fn at(address: IpAddr, config: &Config) -> Self {
        let listener = |wanted: SocketAddr| {
            if wanted.ip().is_unspecified() {
                SocketAddr::new(address, wanted.port())
            } else {
                wanted
            }
        };
        let listen = listener(config.listen);
        let advertise = config.advertise.clone();
        Self {
            address,
            listen,
            cluster: listener(config.cluster),
            advertise: advertise.unwrap_or_else(|| listen.ip().to_string()),
        }
    }

    /// The names and addresses that the certificate of a cluster's first member is for.
    pub(super) fn own_sans(&self) -> [String; 3] {
        ["127.0.0.1", "localhost", &self.advertise].map(str::to_owned)
    }

    /// `host:port` of the API as others dial it.
    pub(super) fn api_address(&self) -> String {
        format!("{}:{}", self.advertise, self.listen.port())
    }

    /// `host:port` of raft as others dial it.
    pub(super) fn cluster_address(&self) -> String {
        format!("{}:{}", self.advertise, self.cluster.port())
    }
}

/// The host that the configuration names for a listener: it is meant for the other one too.
fn named(config: &Config) -> Option<IpAddr> {
    let hosts = [config.listen.ip(), config.cluster.ip()];
    hosts.into_iter().find(|host| !host.is_unspecified())
}
