use std::collections::BTreeSet;
use std::net::IpAddr;

pub(crate) const ADDRESS_LABEL: &str = "jaco.public-address";
const MAX_VALUE_BYTES: usize = 255;

pub(crate) fn is_address_label(key: &str, value: &str) -> bool {
    key == ADDRESS_LABEL && value.len() <= MAX_VALUE_BYTES && parse(value).is_some()
}

fn parse(value: &str) -> Option<BTreeSet<IpAddr>> {
    if value == "none" {
        return Some(BTreeSet::new());
    }

    value
        .split(',')
        .map(|text| {
            let address = text.trim().parse::<IpAddr>().ok()?.to_canonical();
            is_routable(address).then_some(address)
        })
        .collect()
}

fn is_routable(address: IpAddr) -> bool {
    let stays_on_link = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };

    !(stays_on_link || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}
