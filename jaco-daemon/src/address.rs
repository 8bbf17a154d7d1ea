//! Chooses the address that this node listens on and advertises.
//!
//! The address is chosen when the host becomes a member, and stored with its identity. Other
//! members keep dialling it, so only `advertise_addr` changes it. An only member follows its host.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use jaco_core::error::Error;
use jaco_core::network::advertise::{check_kept, choose, has};

use crate::config::Config;
use crate::ports::LocalHost;

/// Interval between checks for the stored address. At boot, the address may be assigned after the
/// daemon has started.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const MAX_CHECKS: u32 = 40;

/// A member's listen addresses and the host that it advertises.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The IP address used for listeners that are configured with an unspecified host.
    pub address: IpAddr,
    pub(crate) listen: SocketAddr,
    pub(crate) cluster: SocketAddr,
    pub(crate) advertise: String,
}

impl Endpoints {
    /// Chooses the endpoints of a host that is becoming a member.
    ///
    /// # Errors
    ///
    /// Returns `config_invalid` if no address is configured and the host does not have exactly one
    /// suitable address.
    pub async fn choose(config: &Config, host: &dyn LocalHost) -> Result<Self, Error> {
        if let Some(address) = configured_address(config) {
            return Ok(Self::at(address, config));
        }

        let interfaces = host.interfaces().await?;
        let advertised = config.advertise.as_ref().and_then(|name| name.parse().ok());
        let address = match advertised.filter(|address| has(&interfaces, *address)) {
            Some(own) => own,
            None => choose(&interfaces, config.ipam_pool, config.mesh_pool)?.into(),
        };
        Ok(Self::at(address, config))
    }

    /// Restores the endpoints of a restarting member. If an older version stored no address,
    /// chooses one now.
    ///
    /// # Errors
    ///
    /// Returns `config_invalid` if the stored address does not appear on the host in time.
    pub(crate) async fn restore(
        config: &Config,
        host: &dyn LocalHost,
        kept: Option<IpAddr>,
        is_only_member: bool,
    ) -> Result<Self, Error> {
        let Some(kept) = kept.filter(|_| configured_address(config).is_none()) else {
            return Self::choose(config, host).await;
        };

        let advertised: Option<IpAddr> =
            config.advertise.as_ref().and_then(|name| name.parse().ok());
        let mut checks = 1;
        loop {
            let interfaces = host.interfaces().await?;
            let wanted = advertised
                .filter(|address| has(&interfaces, *address))
                .unwrap_or(kept);
            let Err(error) = check_kept(wanted, &interfaces) else {
                return Ok(Self::at(wanted, config));
            };

            match checks {
                1 => {
                    tracing::warn!(subsystem = "cluster", %error, "node address is not available \
                        yet; waiting");
                }
                MAX_CHECKS if is_only_member => {
                    return Self::choose(config, host).await.map_err(|_| error);
                }
                MAX_CHECKS => return Err(error),
                _ => {}
            }
            checks += 1;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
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

    /// Returns the subject alternative names for the certificate of a cluster's first member.
    pub fn own_sans(&self) -> [String; 3] {
        ["127.0.0.1", "localhost", &self.advertise].map(str::to_owned)
    }

    /// Returns the advertised `host:port` of the API.
    pub fn api_address(&self) -> String {
        format!("{}:{}", self.advertise, self.listen.port())
    }

    /// Returns the advertised `host:port` of raft.
    pub fn cluster_address(&self) -> String {
        format!("{}:{}", self.advertise, self.cluster.port())
    }
}

/// Returns the IP address configured for either listener. It also applies to the other listener.
fn configured_address(config: &Config) -> Option<IpAddr> {
    let hosts = [config.listen.ip(), config.cluster.ip()];
    hosts.into_iter().find(|host| !host.is_unspecified())
}
