//! Creates and connects the adapters. This is the only daemon module that refers to them.

mod backup;
mod certificates;
mod host;
mod listeners;
mod ports;
mod storage;
mod telemetry;

pub(super) use backup::{open_backup, seed_data_dir};
pub(super) use certificates::{
    authority_of, key_hash, new_authority, new_request, present_join_token, sign_node,
};
pub(super) use host::{
    apply_process_limits, check_disk, environment, host_limits, interfaces, is_managed, sealer,
    take_inherited_sockets, user,
};
pub(super) use jaco_adapters::acme::read_certificate;
pub(super) use jaco_adapters::api::server::MANIFEST_PERMITS;
pub(super) use jaco_adapters::backup::Backup;
pub(super) use jaco_adapters::journal;
pub(super) use jaco_adapters::netlink::{has_bridge_netfilter, mesh_mtu};
pub(super) use jaco_adapters::raft::StoppedMember;
pub(super) use jaco_adapters::seal::archive::{open as open_archive, seal as seal_archive};
pub(super) use jaco_adapters::system::manager;
pub(super) use jaco_adapters::system::{SystemClock, SystemIds, use_small_pages};
pub(super) use listeners::{serve_local, serve_remote};
pub(super) use ports::{NodeComponents, node_components, use_json_access_log};
pub(super) use storage::{MemberStorage, blob_store, from_last_state, open, open_stopped_member};
pub(super) use telemetry::{SPANS, Spans, continue_trace, serve_metrics, spans, with_alias};
