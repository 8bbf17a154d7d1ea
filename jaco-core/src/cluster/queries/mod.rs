//! Answers the questions about the state that several features ask. Nothing here changes it.

pub mod update;
pub mod releases;
pub mod previews;
pub mod per_node_losses;
pub mod occupied_ports;
pub mod lineage;
pub mod images;
pub mod host_data;
pub mod generations;
pub mod floating;
pub mod sources;
pub mod exposure;
pub mod epoch;
pub mod dns_zones;
pub mod deleted;
pub mod console_logins;
pub mod commit_log;
pub mod bind_owners;
