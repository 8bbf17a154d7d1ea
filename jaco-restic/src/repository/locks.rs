//! Reads the locks that restic takes, as for `restic prune`.

use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use super::folder::{FileKind, RepositoryFolder};
use crate::format::crypto::Key;

/// The age at which restic itself treats a lock as stale. It renews its own every five minutes.
const STALE_AFTER: SignedDuration = SignedDuration::from_mins(30);

#[derive(Deserialize)]
struct ResticLock {
    time: String,
    exclusive: bool,
}

/// Returns true if a repository has an exclusive lock that is not stale.
///
/// Unreadable locks do not count. A `restic restore` as root leaves a folder that the daemon cannot
/// list, which must not stop all later backups.
pub(super) fn is_locked(folder: &RepositoryFolder, key: &Key, now: Timestamp) -> bool {
    let files = folder.list(FileKind::Lock).unwrap_or_default();

    files
        .into_iter()
        .filter_map(|(id, _)| key.decode_file::<ResticLock>(&folder.read(FileKind::Lock, id).ok()?))
        .filter(|lock| lock.exclusive)
        .filter_map(|lock| lock.time.parse::<Timestamp>().ok())
        .any(|renewed_at| now.duration_since(renewed_at) < STALE_AFTER)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jaco_core::ports::volume_copies::FileCall;
    use serde_json::json;

    use super::*;
    use crate::repository::folder::{CallError, FileCalls};

    struct StoreWithLock(Vec<u8>);

    impl FileCalls for StoreWithLock {
        fn call(&self, call: FileCall, _: &[u8]) -> Result<Vec<u8>, CallError> {
            let listing = [("a".repeat(64), self.0.len())];

            match call {
                FileCall::List(path) if path == "db/locks" => {
                    Ok(serde_json::to_vec(&listing).unwrap())
                }
                FileCall::Read(..) => Ok(self.0.clone()),
                _ => Err(CallError::Missing),
            }
        }
    }

    #[test]
    fn only_a_recent_exclusive_lock_counts() {
        let key = Key::derive("password");
        let now: Timestamp = "2026-03-01T12:00:00Z".parse().unwrap();

        for (time, exclusive, expected) in [
            ("2026-03-01T12:55:00.123456789+01:00", true, true),
            ("2026-03-01T11:55:00Z", false, false),
            ("2026-03-01T11:29:00Z", true, false),
        ] {
            let lock = key.encode_file(&json!({"time": time, "exclusive": exclusive, "pid": 7}));
            let folder = RepositoryFolder::new(Arc::new(StoreWithLock(lock)), "db".to_owned());

            assert_eq!(is_locked(&folder, &key, now), expected, "{time}");
        }
    }
}
