//! Records why the last upgrade of this host failed. `jaco cluster self-upgrade` writes the file
//! next to the binaries because the daemon may be down; the next daemon that starts reports it to
//! the cluster.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use jaco_core::cluster::node::FailedUpgrade;

const FILE: &str = "jacod.failed";

/// Writes the failure record in `directory`, or deletes it if `failed` is `None`.
pub(crate) fn keep(directory: &Path, failed: Option<&FailedUpgrade>) -> io::Result<()> {
    let path = directory.join(FILE);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    let Some(failed) = failed else {
        return Ok(());
    };
    let mut file = File::create_new(path)?;
    file.write_all(&serde_json::to_vec(failed)?)?;
    // The daemon runs as a different user and must be able to read the file.
    file.set_permissions(Permissions::from_mode(0o644))
}

/// Reads the failure record in `directory`, if there is one.
pub fn read(directory: &Path) -> Option<FailedUpgrade> {
    serde_json::from_slice(&fs::read(directory.join(FILE)).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use jaco_core::time::Timestamp;

    use super::*;

    #[test]
    fn last_failure_is_kept_until_upgrade_succeeds() {
        let host = tempfile::tempdir().unwrap();
        let failed = |at| FailedUpgrade {
            version: "1.0.1".to_owned(),
            reason: "jacod does not respond".to_owned(),
            at: Timestamp(at),
        };
        for last in [None, Some(failed(1)), Some(failed(2)), None] {
            keep(host.path(), last.as_ref()).unwrap();
            assert_eq!(read(host.path()), last);
        }
    }
}
