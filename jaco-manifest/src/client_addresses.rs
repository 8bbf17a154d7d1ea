//! Describes which clients reach the published ports of a spec, and with which address.

use super::spec::{DeploymentSpec, Placement, ServiceSpec};
use crate::values::id::NetworkName;
use crate::values::notice::Notice;

impl ServiceSpec {
    /// Returns true if a port has `mode: host`, so clients depend on the nodes of the replicas.
    pub fn has_host_ports(&self) -> bool {
        !self.ports.is_empty() && !self.host_ports.is_empty()
    }
}

impl DeploymentSpec {
    /// Returns true if the network has no route to the outside.
    pub fn is_internal(&self, network: &NetworkName) -> bool {
        self.networks
            .get(network)
            .is_some_and(|network| network.internal)
    }

    /// Returns true if a service has only internal networks, and so cannot answer other hosts.
    pub fn is_enclosed(&self, service: &ServiceSpec) -> bool {
        !service.networks.is_empty()
            && service
                .networks
                .keys()
                .all(|network| self.is_internal(network))
    }

    /// Returns a notice for each service that some clients do not reach with their own address.
    pub fn client_address_notices(&self) -> Vec<Notice> {
        let mut notices = Vec::new();

        for (name, service) in self
            .services
            .iter()
            .filter(|(_, service)| !service.ports.is_empty())
        {
            let host_ports = &service.host_ports;
            let (own, shared): (Vec<_>, Vec<_>) = service
                .ports
                .iter()
                .filter(|port| !port.is_local && !port.proxy_protocol)
                .map(|port| (port.host, port.protocol))
                .partition(|port| host_ports.contains(port));

            if self.is_enclosed(service) {
                notices.push(Notice::PortsOnLoopback { name: name.clone() });
            } else if !shared.is_empty() && service.placement != Placement::Global {
                notices.push(Notice::StandInAddresses { name: name.clone() });
            } else if !shared.is_empty() || !own.is_empty() {
                notices.push(Notice::StandInAddressesForIpv6 { name: name.clone() });
            }
        }
        notices
    }
}
