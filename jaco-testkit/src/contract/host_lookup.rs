//! The contract of `HostLookup`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use jaco_core::ports::HostLookup;

/// The records of the resolvers behind a lookup.
pub struct World {
    /// A lower-case name and all its addresses, which include both IPv4 and IPv6.
    pub known: (String, BTreeSet<IpAddr>),
    /// A name that exists without an address.
    pub bare: String,
    /// A name that does not exist.
    pub missing: String,
}

/// Runs all checks of the contract. `silent` is a lookup whose resolvers do not respond.
pub async fn suite(lookup: &dyn HostLookup, silent: &dyn HostLookup, world: &World) {
    let (name, addresses) = &world.known;
    assert_eq!(lookup.addresses(name).await.as_ref(), Ok(addresses));
    // Names are case-insensitive.
    let upper = name.to_ascii_uppercase();
    assert_eq!(lookup.addresses(&upper).await.as_ref(), Ok(addresses));
    for nothing in [&world.bare, &world.missing] {
        assert_eq!(lookup.addresses(nothing).await, Ok(BTreeSet::new()));
    }
    assert!(silent.addresses(name).await.is_err());
    // An address needs no resolver.
    for text in ["192.0.2.7", "2001:db8::7"] {
        let itself = BTreeSet::from([text.parse::<IpAddr>().expect("it is an address")]);
        assert_eq!(silent.addresses(text).await, Ok(itself));
    }
}
