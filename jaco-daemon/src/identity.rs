//! This daemon's identity in its cluster: one file in the data directory, plus the state key.
//!
//! The file is written last when creating or joining a cluster, so an interrupted daemon starts
//! again as a non-member.

#![allow(clippy::redundant_field_names)] // in the code that `derive(new)` generates

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::{fs, io};

use derive_new::new;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::members::keys::{RETIRED_KEY, key_in};
use jaco_core::ports::Sealer;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::config::Config;
use crate::ports::file_system::{FileOwnership, FileSystem};

const FILE: &str = "node.json";
const MESH_KEY: &str = "mesh.key";
/// A copy of the cluster's CA certificate for scripts. The Go version has it in the same place.
const CA_FILE: &str = "node/ca.crt";
/// Directory of the member's raft log and state.
pub const LOG_DIR: &str = "raft";
/// Directory of the blobs that deployments use.
pub const CONTENTS_DIR: &str = "contents";
/// Directory of the archived logs of containers.
pub const CONTAINER_LOGS_DIR: &str = "logs";
/// Directory of the image parts that operators have uploaded.
pub const UPLOADS_DIR: &str = "uploads";
/// The directory with the large binds that containers mount.
pub const LARGE_FILES_DIR: &str = "binds";
/// Directory of the standby copies that this node keeps.
pub const STANDBY_DIR: &str = "standby";

/// The keys that decrypt this node's stored data, newest first.
pub type StateKeys = Zeroizing<Vec<[u8; 32]>>;

/// The data that a member needs to rejoin its cluster after a restart.
#[derive(Clone, Serialize, Deserialize, new)]
#[non_exhaustive]
pub struct Identity {
    pub cluster_id: String,
    pub member: u64,
    pub hostname: String,
    /// PEM certificate chain, from the node's certificate to the cluster's CA.
    pub chain: String,
    /// PEM private key of the node's certificate. It is encrypted in the file.
    #[serde(default, skip_serializing)]
    pub key: Zeroizing<String>,
    /// PEM certificates of the trusted CAs, starting with the cluster's CA.
    pub ca_cert: String,
    /// The address that other members dial if none is configured (see `address.rs`).
    #[serde(default)]
    pub address: Option<IpAddr>,
}

/// The on-disk form of the identity. Its key is encrypted with the state key, which is stored
/// separately.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    identity: Identity,
    /// The encrypted key, in hex. Empty in files from versions that did not encrypt it.
    #[serde(default)]
    key_sealed: String,
}

/// Record names that the keys are encrypted under.
const NODE_KEY: &str = "node-key";
const MESH_KEY_NAME: &str = "mesh-key";

/// Returns true if the data directory contains an identity.
pub fn exists(files: &dyn FileSystem, config: &Config) -> bool {
    files.exists(&config.data_dir.join(FILE))
}

/// Returns true if the Go version has used this data directory. We write the CA's certificate only
/// after the identity, and delete it first.
pub fn has_go_state(files: &dyn FileSystem, config: &Config) -> bool {
    files.exists(&config.data_dir.join(CA_FILE)) && !exists(files, config)
}

/// Fails if the data directory has the Go version's raft log, which uses the same path as ours.
pub fn refuse_go_state(files: &dyn FileSystem, config: &Config) -> Result<(), Error> {
    if has_go_state(files, config) {
        let directory = config.data_dir.display();
        let message = format!(
            "{directory} contains state from the Go version; run `jaco cluster from-go check`"
        );
        return Err(Error::new(ErrorCode::ClusterAlreadyInitialized, message));
    }
    Ok(())
}

/// Updates the copy of the CA's certificate. The daemon works without it.
pub(crate) fn publish_ca(files: &dyn FileSystem, config: &Config, identity: &Identity) {
    let path = config.data_dir.join(CA_FILE);
    let written = files
        .create_directory(&path.with_file_name(""))
        .and_then(|()| files.replace(&path, identity.ca_cert.as_bytes()));
    if let Err(error) = written {
        tracing::warn!(subsystem = "cluster", %error, "failed to write {CA_FILE}");
    }
}

/// Loads the identity. If its key is stored in plaintext, encrypts it.
pub fn load(files: &dyn FileSystem, config: &Config, sealer: &dyn Sealer) -> io::Result<Identity> {
    let json = files.read(&config.data_dir.join(FILE))?;
    let stored: Stored = serde_json::from_slice(&json).map_err(io::Error::other)?;
    let mut identity = stored.identity;

    if stored.key_sealed.is_empty() {
        if let Err(error) = save(files, config, &identity, sealer) {
            tracing::warn!(subsystem = "cluster", %error, "failed to encrypt the node key");
        }
        return Ok(identity);
    }

    let key = sealer
        .open_text(NODE_KEY, &stored.key_sealed)
        .map_err(|error| {
            let path = config.state_key.display();
            io::Error::other(format!("{error}; copy {path} from another member"))
        })?;
    identity.key = Zeroizing::new(key.to_string());
    Ok(identity)
}

/// Saves the identity, which makes this daemon a member on its next start.
pub fn save(
    files: &dyn FileSystem,
    config: &Config,
    identity: &Identity,
    sealer: &dyn Sealer,
) -> io::Result<()> {
    let stored = Stored {
        identity: identity.clone(),
        key_sealed: hex(&sealer.seal(NODE_KEY, identity.key.as_bytes())),
    };
    let json = serde_json::to_vec_pretty(&stored).map_err(io::Error::other)?;
    files.replace(&config.data_dir.join(FILE), &json)
}

/// Loads this node's WireGuard private key, or generates it with `generate` on first boot. If the
/// key is stored in plaintext, encrypts it.
pub(crate) fn mesh_key(
    files: &dyn FileSystem,
    config: &Config,
    sealer: &dyn Sealer,
    generate: impl FnOnce() -> [u8; 32],
) -> io::Result<Zeroizing<[u8; 32]>> {
    let path = config.data_dir.join(MESH_KEY);
    let shape = || {
        io::Error::other(format!(
            "{} does not contain a valid key; delete it, and jacod creates another",
            path.display()
        ))
    };

    let key = match files.read_text(&path) {
        Ok(text) if text.trim().len() > 64 => {
            let key = open_mesh_key(text.trim(), sealer)?;
            let key = key.as_slice().try_into().map_err(|_| shape())?;
            return Ok(Zeroizing::new(key));
        }
        Ok(text) => key_in(&text).ok_or_else(shape)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => generate(),
        Err(error) => return Err(error),
    };

    files.replace(&path, hex(&sealer.seal(MESH_KEY_NAME, &key)).as_bytes())?;
    Ok(Zeroizing::new(key))
}

/// Re-encrypts the mesh key with the newest state key.
pub(crate) fn reseal_mesh_key(
    files: &dyn FileSystem,
    config: &Config,
    sealer: &dyn Sealer,
) -> io::Result<()> {
    let path = config.data_dir.join(MESH_KEY);
    let key = open_mesh_key(files.read_text(&path)?.trim(), sealer)?;
    files.replace(&path, hex(&sealer.seal(MESH_KEY_NAME, &key)).as_bytes())
}

fn open_mesh_key(sealed: &str, sealer: &dyn Sealer) -> io::Result<Zeroizing<Vec<u8>>> {
    let opened = sealer.open_hex(MESH_KEY_NAME, sealed);
    opened.map(Zeroizing::new).map_err(io::Error::other)
}

/// Deletes all membership data: the identity, the keys and the copy of the state. This includes the
/// state key file.
pub(crate) fn forget(files: &dyn FileSystem, config: &Config) -> io::Result<()> {
    files.remove_durably(&config.data_dir.join(CA_FILE))?;
    files.remove_durably(&config.data_dir.join(FILE))?;
    clear(files, config)?;
    files.remove(&config.state_key)
}

/// Deletes data from an interrupted attempt to join or leave, so that it is not loaded as that of
/// another cluster.
pub fn clear(files: &dyn FileSystem, config: &Config) -> io::Result<()> {
    // It is encrypted with the former state key.
    files.remove_durably(&config.data_dir.join(MESH_KEY))?;

    for directory in [LOG_DIR, CONTENTS_DIR, CONTAINER_LOGS_DIR, UPLOADS_DIR] {
        files.remove(&config.data_dir.join(directory))?;
    }
    Ok(())
}

/// Returns all files and directories that hold membership data.
pub fn written(config: &Config) -> io::Result<Vec<PathBuf>> {
    let mut paths = vec![config.data_dir.join(FILE), config.state_key.clone()];
    for directory in [LOG_DIR, CONTENTS_DIR] {
        let directory = config.data_dir.join(directory);
        for entry in fs::read_dir(&directory)? {
            paths.push(entry?.path());
        }
        paths.push(directory);
    }
    Ok(paths)
}

/// Creates the data directory, accessible only to the daemon's user.
pub fn prepare(files: &dyn FileSystem, config: &Config) -> io::Result<()> {
    files.create_directory(&config.data_dir)?;
    files.restrict(&config.data_dir)
}

/// Loads the state keys, newest first. There are several during a rotation and none before the node
/// is a member. Rejects a file that other users can read, since the keys decrypt everything.
pub fn load_state_keys(
    files: &dyn FileSystem,
    config: &Config,
    user: u32,
) -> io::Result<StateKeys> {
    let path = &config.state_key;
    if let Some(FileOwnership { user: owner, mode }) = files.ownership(path) {
        // Root may read the file of the daemon's user, as `jaco cluster recover` does.
        let is_foreign = ![0, owner].contains(&user) && owner != 0;
        if mode & 0o177 != 0 || is_foreign {
            let path = path.display();
            return Err(io::Error::other(format!(
                "{path} has mode {mode:04o} and owner {owner}; it must have mode 0600 and belong \
                 to the daemon's user: chmod 600 {path}"
            )));
        }
    }

    let text = match files.read_text(path) {
        Ok(text) => Zeroizing::new(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(StateKeys::default()),
        Err(error) => return Err(error),
    };

    let shape = || {
        io::Error::other(format!(
            "{} is not a state key file (expected lines of 64 hex digits)",
            path.display()
        ))
    };
    let active = text.lines().filter(|line| !line.starts_with(RETIRED_KEY));
    let keys: Option<Vec<[u8; 32]>> = active.map(key_in).collect();
    keys.map(Zeroizing::new).ok_or_else(shape)
}

/// Returns the keys that rotations have retired.
pub(crate) fn retired_keys(files: &dyn FileSystem, config: &Config) -> io::Result<StateKeys> {
    let text = match files.read_text(&config.state_key) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Zeroizing::default(),
        text => Zeroizing::new(text?),
    };
    let keys = text
        .lines()
        .filter_map(|line| key_in(line.strip_prefix(RETIRED_KEY)?));

    Ok(Zeroizing::new(keys.collect()))
}

/// Saves the state keys, which are stored outside the data directory.
pub fn save_state_keys(
    files: &dyn FileSystem,
    config: &Config,
    keys: &[[u8; 32]],
) -> io::Result<()> {
    save_with_retired(files, config, keys, &[])
}

/// Saves the state keys, and adds the `former` ones to those that only open earlier backups.
pub fn save_with_retired(
    files: &dyn FileSystem,
    config: &Config,
    keys: &[[u8; 32]],
    former: &[[u8; 32]],
) -> io::Result<()> {
    if let Some(dir) = config.state_key.parent() {
        files.create_directory(dir)?;
    }

    let earlier = retired_keys(files, config)?;
    let retired = BTreeSet::from_iter(earlier.iter().chain(former).copied())
        .into_iter()
        .filter(|key| !keys.contains(key))
        .map(|key| format!("{RETIRED_KEY}{}\n", hex(&key)));

    let lines = keys.iter().map(|key| hex(key) + "\n").chain(retired);
    let text = Zeroizing::new(lines.collect::<String>());
    files.replace(&config.state_key, text.as_bytes())
}
