//! `jaco cluster import`: makes a non-member host the only member of the cluster in a backup.
//! The daemon must be stopped. See `docs/operations/recovery.md`.

use std::fs::File;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use jaco_adapters::backup::Backup;
use jaco_adapters::system::{SystemClock, user};
pub use jaco_cli::ports::{Restore, Restored};
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::backup::active_tokens;
use jaco_core::cluster::command::NewNode;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentKind, NodeName};
use jaco_core::members::keys::{CA_KEY, state_key_name, state_keys_in};
use jaco_core::members::restore::{reseal_all, restored, without_tokens};
use jaco_core::ports::node_pki::CertifiedKey;
use jaco_core::ports::{Clock, Sealer};
use jaco_daemon::address::Endpoints;
use jaco_daemon::config::Config;
use jaco_daemon::identity::{self, Identity, StateKeys};
use jaco_daemon::ports::{Cryptography, HostFileSystem};
use zeroize::Zeroizing;

use super::recover::{chown_to_daemon, refused, require_unreachable, stopped_config, unreadable};
use super::wiring::{self, LinuxHost, SystemCryptography};

/// Verifies the entire backup, then makes this host a member, effective on the daemon's next start.
///
/// # Errors
///
/// - `backup_invalid` if the backup cannot be read.
/// - `cluster_already_initialized` if this host is a member.
/// - `validation_failed` if the daemon is running, a former member still responds or the hostname
///   does not match.
/// - `config_invalid` if the configuration or the state key cannot be read.
pub async fn restore(wanted: &Restore<'_>) -> Result<Restored, Error> {
    let config = stopped_config(wanted.config)?;
    check_host(&config, wanted)?;
    let state_keys = state_keys(&config, wanted.state_key)?;

    let input = wanted.input.display();
    let file = File::open(wanted.input).map_err(|error| {
        let message = format!("cannot read {input}: {error}");
        Error::new(ErrorCode::BackupInvalid, message)
    })?;
    let backup = wiring::open_backup(file, &state_keys)?;

    let former: Vec<_> = backup
        .state
        .nodes
        .values()
        .map(|node| (node.name.clone(), node.api_address.clone()))
        .collect();
    require_unreachable(&former).await?;

    let sealer = wiring::sealer(&state_keys);
    let cluster = backup
        .state
        .cluster
        .as_ref()
        .ok_or_else(|| Error::internal("no cluster"))?;

    let endpoints = Endpoints::choose(&config, &LinuxHost::new(&config)).await?;
    let (key, request) = SystemCryptography.new_request(&config.hostname)?;
    let ca_key = sealer
        .open_text(CA_KEY, &cluster.ca_key_sealed)
        .map_err(Error::internal)?;
    let sans = endpoints.own_sans();
    let ca = CertifiedKey {
        cert: &cluster.ca_cert,
        key: &ca_key,
    };
    let (leaf, serial) = SystemCryptography.sign_node(ca, &request, &config.hostname, &sans)?;

    let node = NewNode {
        name: NodeName::new(&config.hostname),
        api_address: endpoints.api_address(),
        cluster_address: endpoints.cluster_address(),
        serial,
        key_hash: SystemCryptography.key_hash(&leaf)?,
    };

    let (mut state, member) = restored(&backup.state, &node, SystemClock.now())?;
    if wanted.revoke_tokens {
        state = without_tokens(state);
    }
    let tokens = active_tokens(&state);
    use_newest_key(&mut state, &state_keys)?;

    let chain = leaf + &cluster.chain();
    let (_, ca_cert) = SystemCryptography.authority_of(&chain)?;
    let identity = Identity::new(
        cluster.id.to_string(),
        member,
        config.hostname.clone(),
        chain,
        key.into(),
        ca_cert,
        Some(endpoints.address),
    );

    let identity = (&identity, &node);
    let written = write(&config, &state_keys, &backup, state, identity).await;
    written.map_err(|error| {
        // Clean up, so that the next restore, init or join starts from scratch.
        let _ = identity::clear(&HostFileSystem::default(), &config);
        let directory = config.data_dir.display();
        let message = format!("cannot write to {directory}: {error}");
        let error = Error::new(ErrorCode::StorageFailed, message).with("reason", error);
        error.with("path", directory)
    })?;

    Ok(Restored {
        node: node.name,
        deployments: backup
            .state
            .deployments
            .keys()
            .filter(|name| name.kind() != DeploymentKind::Api)
            .count(),
        former,
        tokens: tokens.iter().map(ToString::to_string).collect(),
        backup: backup.meta,
    })
}

/// Re-encrypts a state from before a rotation, so that no retired key returns to use.
fn use_newest_key(state: &mut ClusterState, state_keys: &StateKeys) -> Result<(), Error> {
    let Some(cluster) = state.cluster.as_mut().filter(|_| state_keys.len() > 1) else {
        return Ok(());
    };
    cluster.keys.state_key = state_key_name(&state_keys[0]);
    cluster.keys.next_state_key = None;

    let sealer = wiring::sealer(state_keys);
    reseal_all(state, |name, sealed| {
        sealer
            .open_hex(name, sealed)
            .map(|plain| sealer.seal(name, &plain))
    })
    .map_err(Error::internal)
}

/// Writes the data directory. The identity is written last, because it makes this host a member.
async fn write(
    config: &Config,
    state_keys: &StateKeys,
    backup: &Backup,
    state: ClusterState,
    (identity, node): (&Identity, &NewNode),
) -> anyhow::Result<()> {
    let is_new = !config.data_dir.exists();
    identity::prepare(&HostFileSystem::default(), config)?;
    if is_new && let Some(settings) = config.state_key.parent() {
        // The owner of the state key's directory is the daemon's user.
        let owner = std::fs::metadata(settings)?;
        chown(&config.data_dir, Some(owner.uid()), Some(owner.gid()))?;
    }

    identity::clear(&HostFileSystem::default(), config)?;
    identity::save_with_retired(
        &HostFileSystem::default(),
        config,
        &state_keys[..1],
        state_keys,
    )?;
    let voter = (identity.member, &node.name, node.cluster_address.as_str());
    wiring::seed_data_dir(config, state_keys, backup, state, voter).await?;

    chown_to_daemon(config)?;
    identity::save(
        &HostFileSystem::default(),
        config,
        identity,
        &wiring::sealer(state_keys),
    )?;
    chown_to_daemon(config)?;
    Ok(())
}

fn check_host(config: &Config, wanted: &Restore<'_>) -> Result<(), Error> {
    if identity::exists(&HostFileSystem::default(), config) {
        let message = format!(
            "{} belongs to a cluster member; restore on a host that is not a member",
            config.data_dir.display()
        );
        return Err(Error::new(ErrorCode::ClusterAlreadyInitialized, message));
    }
    identity::refuse_go_state(&HostFileSystem::default(), config)?;

    match wanted.name {
        Some(name) if name != config.hostname => {
            let message = format!(
                "this host is named \"{}\": set `hostname: {name}` in jacod's configuration, or \
                 omit --name",
                config.hostname
            );
            Err(refused("name", &message))
        }
        _ => Ok(()),
    }
}

/// Returns the keys that decrypt the backup. Fails if they would overwrite a different key on this
/// host.
fn state_keys(config: &Config, named: Option<&Path>) -> Result<StateKeys, Error> {
    let own = identity::load_state_keys(&HostFileSystem::default(), config, user())
        .map_err(|error| unreadable("state_key", &error))?;
    let path = config.state_key.display();

    let Some(named) = named else {
        return if own.is_empty() {
            let message = format!(
                "{path} is missing: pass a copy of the cluster's state key with --state-key"
            );
            Err(unreadable("state_key", &message))
        } else {
            read_state_keys(&config.state_key)
        };
    };

    let named_keys = read_state_keys(named)?;
    if own.iter().all(|key| named_keys.contains(key)) {
        return Ok(named_keys);
    }
    let message =
        format!("{path} contains a different key: move it away first, or omit --state-key");
    Err(refused("state_key", &message))
}

fn read_state_keys(path: &Path) -> Result<StateKeys, Error> {
    let shown = path.display();
    let text = std::fs::read_to_string(path)
        .map_err(|error| unreadable("state_key", &format!("{shown}: {error}")))?;

    let keys = state_keys_in(&Zeroizing::new(text)).filter(|keys| !keys.is_empty());
    let shape = || {
        unreadable(
            "state_key",
            &format!("{shown} is not a state key file (expected lines of 64 hex digits)"),
        )
    };
    keys.map(Zeroizing::new).ok_or_else(shape)
}
