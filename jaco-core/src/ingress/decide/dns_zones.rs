//! Applies the commands of `jaco dns`, and the leader's reports about zones and domains.

use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::cert_names::is_host_name;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::dns_zones::{
    DnsAction, DnsNameState, DnsReport, ManagedZone, NameChoice, ZoneAddresses, ZoneStatus,
};
use crate::cluster::queries::port_reach::PortReach;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{Domain, Identity, is_address};

pub(crate) fn steer(state: &mut ClusterState, by: &Identity, action: &DnsAction) -> Applied {
    let (kind, name, outcome) = match action {
        DnsAction::Manage(zone, addresses) => {
            (EventType::DnsManage, zone, manage(state, zone, *addresses))
        }
        DnsAction::Unmanage(zone) => (EventType::DnsUnmanage, zone, unmanage(state, zone)),
        DnsAction::Adopt(name, port) => (
            EventType::DnsAdopt,
            name,
            choose(state, name, NameChoice::Adopting, *port),
        ),
        DnsAction::Release(name) => (
            EventType::DnsRelease,
            name,
            choose(state, name, NameChoice::Released, None),
        ),
    };

    record(state, by, kind, &[("domain", name)]);
    outcome
}

pub(crate) fn report(state: &mut ClusterState, report: DnsReport) -> Applied {
    match report {
        DnsReport::Resolved(domains) => state.resolved_domains = domains,
        DnsReport::Zone {
            name,
            revision,
            status,
        } => {
            let mut zone = ManagedZone::named(state, &name)
                .filter(|zone| zone.revision == revision)
                .ok_or_else(|| Error::invalid("zone", "the settings of the zone have changed"))?;

            for (name, choice) in &mut zone.choices {
                let found = status.names.get(name).map(|status| status.state);
                if *choice == NameChoice::Adopting && found == Some(DnsNameState::Managed) {
                    *choice = NameChoice::Adopted;
                }
            }
            zone.status = status;
            zone.store(state);
        }
    }
    Ok(Outcome::Done)
}

fn manage(state: &mut ClusterState, name: &Domain, addresses: Option<ZoneAddresses>) -> Applied {
    let rules = [
        (
            is_host_name(name.as_str()) && !is_address(name.as_str()),
            "the zone must be a domain such as example.com",
        ),
        (!state.is_drill(), "a drill changes no DNS records"),
    ];
    Error::unless_all_hold("zone", &rules)?;

    let mut zone = ManagedZone::named(state, name).unwrap_or_else(|| ManagedZone {
        name: name.clone(),
        revision: 0,
        addresses: ZoneAddresses::default(),
        is_paused: false,
        choices: Default::default(),
        ports: Default::default(),
        status: ZoneStatus::default(),
    });
    zone.addresses = addresses.unwrap_or(zone.addresses);
    zone.is_paused = false;
    revise(state, zone)
}

fn unmanage(state: &mut ClusterState, name: &Domain) -> Applied {
    if state.dns_zones.remove(name).is_none() {
        let message = format!("\"{name:.253}\" is not a managed zone; see `jaco dns list`");
        return Err(Error::invalid("zone", message));
    }

    Ok(Outcome::Done)
}

fn choose(
    state: &mut ClusterState,
    name: &Domain,
    choice: NameChoice,
    port: Option<u16>,
) -> Applied {
    let text = name.as_str();
    if !is_host_name(text.strip_prefix("*.").unwrap_or(text)) {
        return Err(Error::invalid(
            "name",
            "the name must be a domain such as shop.example.com",
        ));
    }

    let Some(mut zone) = ManagedZone::containing(&ManagedZone::all(state), text).cloned() else {
        let message = format!("{name} is in no managed zone; run `jaco dns manage <zone>` first");
        return Err(Error::invalid("name", message));
    };
    if zone.is_paused && choice == NameChoice::Adopting {
        let message = format!(
            "the zone is paused; run `jaco dns manage {}` first",
            zone.name
        );
        return Err(Error::invalid("name", message));
    }

    if let Some(port) = port {
        if PortReach::nodes_of(state, port).is_none() {
            let message = format!("no service publishes port {port} to other hosts");
            return Err(Error::invalid("port", message));
        }
        zone.ports.insert(name.clone(), port);
    } else if choice == NameChoice::Released {
        zone.ports.remove(name);
    }

    zone.choices.insert(name.clone(), choice);
    zone.status.names.remove(name);
    revise(state, zone)
}

fn revise(state: &mut ClusterState, mut zone: ManagedZone) -> Applied {
    zone.revision = state.index;
    zone.status.is_checked = false;
    zone.store(state);
    Ok(Outcome::Done)
}
