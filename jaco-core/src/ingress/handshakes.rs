//! Limits the TLS handshakes in progress on a listener.
//!
//! A new handshake never waits: if there are too many, the oldest is aborted. Members do not count
//! toward the total, so a flood of untrusted clients cannot lock them out.
//!
//! Invariants (tests below): there are at most [`PER_ADDRESS`] handshakes per address and
//! [`MAX_TOTAL`] from untrusted clients; an untrusted handshake never evicts a member's.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// Maximum number of concurrent handshakes from one address.
pub const PER_ADDRESS: usize = 16;
/// Maximum number of concurrent handshakes from all addresses that do not belong to members.
pub const MAX_TOTAL: usize = 1_024;

/// Identifies a handshake. Later handshakes get greater tickets.
pub type Ticket = u64;

/// The handshakes in progress on a listener.
#[derive(Clone, Debug, Default)]
pub struct Handshakes {
    next: Ticket,
    in_progress: BTreeMap<Ticket, (IpAddr, bool)>,
    of_address: BTreeMap<IpAddr, Vec<Ticket>>,
    untrusted: usize,
}

impl Handshakes {
    /// Registers a new handshake. Returns its ticket, and that of the handshake to abort, if any.
    pub fn begin(&mut self, address: IpAddr, is_member: bool) -> (Ticket, Option<Ticket>) {
        let address = address.to_canonical();
        let same = self.of_address.get(&address);
        let oldest = same.filter(|same| same.len() >= PER_ADDRESS);
        let mut evicted = oldest.and_then(|same| same.first().copied());
        if evicted.is_none() && !is_member && self.untrusted >= MAX_TOTAL {
            let mut untrusted = self.in_progress.iter().filter(|(_, (_, member))| !member);
            evicted = untrusted.next().map(|(ticket, _)| *ticket);
        }
        if let Some(ticket) = evicted {
            self.end(ticket);
        }
        self.next += 1;
        let ticket = self.next;
        self.in_progress.insert(ticket, (address, is_member));
        self.of_address.entry(address).or_default().push(ticket);
        self.untrusted += usize::from(!is_member);
        (ticket, evicted)
    }

    /// Removes a finished handshake. Does nothing if it was already evicted.
    pub fn end(&mut self, ticket: Ticket) {
        let Some((address, is_member)) = self.in_progress.remove(&ticket) else {
            return;
        };
        self.untrusted -= usize::from(!is_member);
        if let Some(same) = self.of_address.get_mut(&address) {
            same.retain(|other| *other != ticket);
            if same.is_empty() {
                self.of_address.remove(&address);
            }
        }
    }

    /// Returns the number of handshakes in progress.
    pub fn len(&self) -> usize {
        self.in_progress.len()
    }

    /// Returns true if no handshake is in progress.
    pub fn is_empty(&self) -> bool {
        self.in_progress.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn untrusted_handshakes_never_evict_members(
            acts in proptest::collection::vec((0..40u32, 0..4u32), 1..3_000),
        ) {
            let mut handshakes = Handshakes::default();
            let mut members = Vec::new();
            for (address, act) in acts {
                let is_member = address < 3;
                if act == 0 {
                    handshakes.end(u64::from(address) * 7);
                    continue;
                }
                let from = Ipv4Addr::from(address).into();
                let (ticket, evicted) = handshakes.begin(from, is_member);
                if let Some(evicted) = evicted {
                    prop_assert!(evicted < ticket);
                    prop_assert!(is_member || !members.contains(&evicted));
                }
                if is_member {
                    members.push(ticket);
                }
                let same = handshakes.of_address.values().map(Vec::len).max();
                prop_assert!(same.unwrap_or(0) <= PER_ADDRESS);
            }
        }
    }

    #[test]
    fn untrusted_handshakes_evict_their_own_oldest() {
        let mut handshakes = Handshakes::default();
        let address = |n: usize| Ipv4Addr::from(u32::try_from(n).unwrap_or(0)).into();
        let (member, _) = handshakes.begin(address(0), true);
        let (first, _) = handshakes.begin(address(1), false);
        for n in 2..=MAX_TOTAL {
            assert_eq!(handshakes.begin(address(n), false).1, None);
        }
        assert_eq!(handshakes.begin(address(9_999), false).1, Some(first));
        assert_eq!(handshakes.begin(address(10_000), true).1, None);
        assert!(handshakes.in_progress.contains_key(&member));
        assert_eq!(handshakes.len(), MAX_TOTAL + 2);
    }
}
