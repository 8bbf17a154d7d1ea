//! Injects network faults between hosts at the switch.
//!
//! All faults are in one nftables table that is replaced on every change, so the active rules
//! always match the blocked pairs.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::Result;

use super::namespace::Namespace;

/// The directed pairs of switch ports whose traffic is dropped.
#[derive(Debug, Default)]
pub(super) struct Blocked {
    pairs: BTreeSet<(String, String)>,
}

impl Blocked {
    /// Blocks frames from one port to another, ARP included.
    pub(super) fn add(&mut self, from: String, to: String) {
        self.pairs.insert((from, to));
    }

    /// Unblocks all pairs without updating the switch.
    pub(super) fn clear(&mut self) {
        self.pairs.clear();
    }

    /// Loads the rules for the blocked pairs into the switch.
    pub(super) fn enforce(&self, switch: &Namespace) -> Result<()> {
        switch.nft(&self.script())
    }

    fn script(&self) -> String {
        // Create the table first, so that deleting it cannot fail.
        let mut script = "table bridge faults\ndelete table bridge faults\n".to_owned();
        if self.pairs.is_empty() {
            return script;
        }
        script.push_str("table bridge faults {\n chain forward {\n");
        script.push_str("  type filter hook forward priority 0\n");
        for (from, to) in &self.pairs {
            writeln!(script, "  iifname \"{from}\" oifname \"{to}\" drop")
                .expect("writing to a string cannot fail");
        }
        script.push_str(" }\n}\n");
        script
    }
}
