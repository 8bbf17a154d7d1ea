//! Applies the logs on stdin, and prints them in the format that
//! `jaco-core/tests/cluster/recorded_logs.rs` describes.

use jaco_core::cluster::{ClusterState, Entry, apply};
use jaco_core::hash::sha256_hex;
use serde_json::to_string;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for line in std::io::stdin().lines() {
        let (name, entries): (String, Vec<Entry>) = serde_json::from_str(&line?)?;
        let mut state = ClusterState::default();
        println!("{name}");

        for entry in &entries {
            let result = match apply(&mut state, entry) {
                Ok(outcome) => to_string(&outcome)?,
                Err(error) => error.code.to_string(),
            };
            let hash = sha256_hex(to_string(&state)?.as_bytes());
            println!("{hash:.12}\t{result}\t{}", to_string(entry)?);
        }

        println!("{}\n", to_string(&state)?);
    }

    Ok(())
}
