//! Who this daemon is in its cluster: one file in the data directory, and the state key.
//!
//! The file is written last when a cluster is formed or joined, so that a daemon that was cut
//! off half-way starts over as uninitialized.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;

use jaco_core::cluster::keys::{key_in, state_keys_in};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::hex;
use jaco_core::ports::Sealer;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

pub(super) use crate::secret_file::write as write_secret;

use super::config::Config;
use super::wiring::user;

const FILE: &str = "node.json";
const MESH_KEY: &str = "mesh.key";
/// A copy of the cluster's CA certificate for scripts. The Go version has it in the same place.
const CA_FILE: &str = "node/ca.crt";
/// Where a member's copy of the state is.
pub(super) const LOG_DIR: &str = "raft";
/// Where the contents of deployments are.
pub(super) const CONTENTS_DIR: &str = "contents";
/// Where parts of images are that operators have sent.
pub(super) const UPLOADS_DIR: &str = "uploads";

/// The keys that open what this node has stored, the newest first.
pub(super) type StateKeys = Zeroizing<Vec<[u8; 32]>>;

/// What a member needs to come back after a restart.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) cluster_id: String,
    pub(super) member: u64,
    pub(super) hostname: String,
    /// The node's certificate, then those of CAs, the cluster's last; PEM.
    pub(super) chain: String,
    /// Its private key; PEM. In the file it is sealed.
    #[serde(default, skip_serializing)]
    pub(super) key: Zeroizing<String>,
    /// The certificates of the CAs that it trusts, the cluster's first; PEM.
    pub(super) ca_cert: String,
    /// What the others dial, where the configuration names nothing (`address.rs`).
    #[serde(default)]
    pub(super) address: Option<IpAddr>,
}

/// The file as written: the key is sealed with the state key, which lies elsewhere.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    identity: Identity,
    /// Hex. Absent in what versions wrote that did not seal it.
    #[serde(default)]
    key_sealed: String,
}

/// The names under which keys are sealed.
const NODE_KEY: &str = "node-key";
const MESH_KEY_NAME: &str = "mesh-key";

/// Whether this data directory has an identity.
pub(super) fn exists(config: &Config) -> bool {
    config.data_dir.join(FILE).exists()
}

/// Returns true if the Go version has used this data directory. We write the CA's certificate only
/// after the identity, and delete it first.
pub(super) fn has_go_state(config: &Config) -> bool {
    config.data_dir.join(CA_FILE).exists() && !exists(config)
}

/// Protects the Go version's raft log, which has the same path as ours.
pub(super) fn refuse_go_state(config: &Config) -> Result<(), Error> {
    if has_go_state(config) {
        let directory = config.data_dir.display();
        let message =
            format!("{directory} has the state of the Go version; run `jaco migrate check`");
        return Err(Error::new(ErrorCode::ClusterAlreadyInitialized, message));
    }
    Ok(())
}

/// Updates the copy of the CA's certificate. The daemon works without it.
pub(super) fn publish_ca(config: &Config, identity: &Identity) {
    let path = config.data_dir.join(CA_FILE);
    let written = fs::create_dir_all(path.with_file_name(""))
        .and_then(|()| write_secret(&path, identity.ca_cert.as_bytes()));
    if let Err(error) = written {
        tracing::warn!(subsystem = "cluster", %error, "failed to write {CA_FILE}");
    }
}

/// The identity of this data directory. A key that lies there in the clear is sealed.
pub(super) fn load(config: &Config, sealer: &dyn Sealer) -> io::Result<Identity> {
    let json = fs::read(config.data_dir.join(FILE))?;
    let stored: Stored = serde_json::from_slice(&json).map_err(io::Error::other)?;
    let mut identity = stored.identity;
    if stored.key_sealed.is_empty() {
        if let Err(error) = save(config, &identity, sealer) {
            tracing::warn!(subsystem = "cluster", %error, "seal this node's key");
        }
        return Ok(identity);
    }
    let key = sealer.open_text(NODE_KEY, &stored.key_sealed);
    identity.key = Zeroizing::new(key.map_err(io::Error::other)?.to_string());
    Ok(identity)
}

/// Makes this daemon a member from its next start on.
pub(super) fn save(config: &Config, identity: &Identity, sealer: &dyn Sealer) -> io::Result<()> {
    let stored = Stored {
        identity: identity.clone(),
        key_sealed: hex(&sealer.seal(NODE_KEY, identity.key.as_bytes())),
    };
    let json = serde_json::to_vec_pretty(&stored).map_err(io::Error::other)?;
    write_secret(&config.data_dir.join(FILE), &json)
}

/// The private key of this node's end of the mesh, made by `draw` on the first boot. One that
/// lies there in the clear is sealed.
pub(super) fn mesh_key(
    config: &Config,
    sealer: &dyn Sealer,
    draw: impl FnOnce() -> [u8; 32],
) -> io::Result<Zeroizing<[u8; 32]>> {
    let path = config.data_dir.join(MESH_KEY);
    let shape = || io::Error::other(format!("{} is not a key", path.display()));
    let key = match fs::read_to_string(&path) {
        Ok(text) if text.trim().len() > 64 => {
            let key = open_mesh_key(text.trim(), sealer)?;
            let key = key.as_slice().try_into().map_err(|_| shape())?;
            return Ok(Zeroizing::new(key));
        }
        Ok(text) => key_in(&text).ok_or_else(shape)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => draw(),
        Err(error) => return Err(error),
    };
    write_secret(&path, hex(&sealer.seal(MESH_KEY_NAME, &key)).as_bytes())?;
    Ok(Zeroizing::new(key))
}

/// Seals the key of the mesh with the newest state key.
pub(super) fn reseal_mesh_key(config: &Config, sealer: &dyn Sealer) -> io::Result<()> {
    let path = config.data_dir.join(MESH_KEY);
    let key = open_mesh_key(fs::read_to_string(&path)?.trim(), sealer)?;
    write_secret(&path, hex(&sealer.seal(MESH_KEY_NAME, &key)).as_bytes())
}

fn open_mesh_key(sealed: &str, sealer: &dyn Sealer) -> io::Result<Zeroizing<Vec<u8>>> {
    let opened = sealer.open_hex(MESH_KEY_NAME, sealed);
    opened.map(Zeroizing::new).map_err(io::Error::other)
}

/// Deletes what a membership left: the keys and the copy of the state (spec 10, Between members).
/// The state key goes too, unless somebody else keeps it.
pub(super) fn forget(config: &Config) -> io::Result<()> {
    let gone = |result: io::Result<()>| match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    gone(fs::remove_file(config.data_dir.join(CA_FILE)))?;
    gone(fs::remove_file(config.data_dir.join(FILE)))?;
    gone(fs::remove_file(config.data_dir.join(MESH_KEY)))?;
    clear(config)?;
    gone(fs::remove_file(&config.state_key))
}

/// Deletes what an attempt to become a member left that was cut off: it must not come back as the
/// log of another cluster.
pub(super) fn clear(config: &Config) -> io::Result<()> {
    for directory in [LOG_DIR, CONTENTS_DIR, UPLOADS_DIR] {
        match fs::remove_dir_all(config.data_dir.join(directory)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Every file and directory that makes a host a member.
pub(super) fn written(config: &Config) -> io::Result<Vec<PathBuf>> {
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

/// Makes the data directory, readable by this user only.
pub(super) fn prepare(config: &Config) -> io::Result<()> {
    fs::create_dir_all(&config.data_dir)?;
    fs::set_permissions(&config.data_dir, fs::Permissions::from_mode(0o700))
}

/// The state keys, the newest first; more than one while it is replaced, none before the node is a
/// member. A file that others can read is refused: it opens everything.
pub(super) fn load_state_keys(config: &Config) -> io::Result<StateKeys> {
    let path = &config.state_key;
    if let Ok(file) = fs::metadata(path) {
        let (mode, owner) = (file.mode() & 0o777, file.uid());
        // Root reads it for the daemon's user (`jaco cluster recover`).
        let is_foreign = ![0, owner].contains(&user()) && owner != 0;
        if mode & 0o177 != 0 || is_foreign {
            let path = path.display();
            return Err(io::Error::other(format!(
                "{path} has mode {mode:04o} and owner {owner}; it must have mode 0600 and belong \
                 to the daemon's user: chmod 600 {path}"
            )));
        }
    }
    let text = match fs::read_to_string(path) {
        Ok(text) => Zeroizing::new(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(StateKeys::default()),
        Err(error) => return Err(error),
    };
    let shape = || io::Error::other(format!("{} is not lines of 64 hex digits", path.display()));
    state_keys_in(&text).map(Zeroizing::new).ok_or_else(shape)
}

/// Keeps the state keys, outside the data directory.
pub(super) fn save_state_keys(config: &Config, keys: &[[u8; 32]]) -> io::Result<()> {
    if let Some(dir) = config.state_key.parent() {
        fs::create_dir_all(dir)?;
    }
    let lines = keys.iter().map(|key| hex(key) + "\n");
    let text = Zeroizing::new(lines.collect::<String>());
    write_secret(&config.state_key, text.as_bytes())
}
