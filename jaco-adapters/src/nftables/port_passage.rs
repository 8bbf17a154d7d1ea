//! Reads how far recent flows to published ports have come through the host's firewall.

use std::collections::BTreeSet;

use jaco_core::ingress::port_passage::PortPassage;
use jaco_core::ports::HostError;
use serde_json::Value;

use super::nft;
use super::port_rules::{ADMITTED, DELIVERED, TABLE};

pub(super) async fn observe() -> Result<PortPassage, HostError> {
    let passage = PortPassage {
        admitted: ports(ADMITTED).await?,
        delivered: ports(DELIVERED).await?,
        closed_chains: objects(&["chains"])
            .await?
            .iter()
            .map(|object| &object["chain"])
            .filter(|chain| chain["hook"] == "forward" && chain["policy"] == "drop")
            .map(|chain| ["family", "table", "name"].map(|key| chain[key].as_str().unwrap_or("")))
            .map(|names| names.map(str::to_owned))
            .collect(),
    };
    Ok(passage)
}

async fn ports(set: &str) -> Result<BTreeSet<u16>, HostError> {
    Ok(objects(&["set", TABLE.0, TABLE.1, set])
        .await?
        .iter()
        .filter_map(|object| object["set"]["elem"].as_array())
        .flatten()
        .filter_map(|element| element["elem"]["val"].as_u64()?.try_into().ok())
        .collect())
}

async fn objects(subject: &[&str]) -> Result<Vec<Value>, HostError> {
    let listing = nft::run(&[&["--json", "list"], subject].concat(), b"").await?;
    let listing: Value = serde_json::from_slice(&listing)
        .map_err(|error| HostError::Failed(format!("nft: {error}")))?;

    Ok(listing["nftables"].as_array().cloned().unwrap_or_default())
}
