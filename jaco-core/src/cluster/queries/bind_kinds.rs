//! Rejects a relative bind whose inferred kind changes between data and config. The containers
//! would lose sight of their data or their configuration.

use crate::cluster::deployment::Deployment;
use crate::error::{Error, ErrorCode};
use crate::manifest::annotations::SourceCommit;
use crate::manifest::{BindKind, Bundle};

pub(crate) fn check_bind_kinds(old: &Deployment, new: &Bundle) -> Result<(), Error> {
    for (path, bound) in new.binds.iter().filter(|(_, bound)| !bound.is_chosen) {
        let mut revisions = old.revisions.values().rev();
        let before = revisions.find_map(|revision| revision.bundle.binds.get(path));
        if before.is_none_or(|before| before.kind == bound.kind) {
            continue;
        }

        // The advice is never `config`, which drops the writes to a copy.
        let change = match bound.kind {
            BindKind::Data
                if new
                    .facts
                    .commit
                    .as_ref()
                    .is_some_and(SourceCommit::is_from_source) =>
            {
                "config to data; commit its files, or"
            }
            BindKind::Data => "config to data, because its files are gone; put them back, or",
            BindKind::Config => "data to config, because the files there have changed; to keep it,",
        };
        let message = format!(
            "bind {path:?} would change from {change} set `binds: {{{path}: data}}` for its \
             service in jaco.yaml"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", path));
    }
    Ok(())
}
