//! Re-encrypts a member's log with a new state key.
//!
//! The log is copied to a new file, because redb keeps the pages of replaced records. The member
//! stays available: writes block only while the last entries are copied.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use jaco_core::ports::Sealer;
use redb::{Database, ReadableDatabase, ReadableTable};

use super::{LOG, LogStore, META, open_database, record_name};

const PARTIAL: &str = "log.partial";

/// Length of the random nonce prefix, which identifies a record without decrypting it.
const PREFIX: usize = 12;

impl LogStore {
    /// Rewrites the log, encrypted with the newest key.
    ///
    /// # Errors
    ///
    /// Fails on a disk error or if a record cannot be decrypted. The old file then remains in use.
    pub fn reseal(&self, file: &Path) -> io::Result<()> {
        let partial = file.with_file_name(PARTIAL);
        let done = self.rewrite(file, &partial);
        if done.is_err() {
            // Free the disk space, which the log may need.
            let _ = std::fs::remove_file(&partial);
        }
        done
    }

    fn rewrite(&self, file: &Path, partial: &Path) -> io::Result<()> {
        match std::fs::remove_file(partial) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let fresh = open_database(partial).map_err(io::Error::other)?;
        let mut written = BTreeMap::new();
        copy(&self.db.read(), &fresh, &*self.sealer, &mut written).map_err(io::Error::other)?;
        let mut db = self.db.write();
        copy(&db, &fresh, &*self.sealer, &mut written).map_err(io::Error::other)?;
        std::fs::rename(partial, file)?;
        // Switch to the new file now, even if the directory sync fails.
        *db = fresh;
        match file.parent() {
            Some(dir) => std::fs::File::open(dir)?.sync_all(),
            None => Ok(()),
        }
    }
}

/// Updates `to` to match `from`. `written` tracks the records that were already copied.
fn copy(
    from: &Database,
    to: &Database,
    sealer: &dyn Sealer,
    written: &mut BTreeMap<u64, Vec<u8>>,
) -> Result<(), redb::Error> {
    let (read, write) = (from.begin_read()?, to.begin_write()?);
    {
        let (old, mut new) = (read.open_table(LOG)?, write.open_table(LOG)?);
        let mut present = BTreeMap::new();
        for record in old.iter()? {
            let (index, sealed) = record?;
            let (index, sealed) = (index.value(), sealed.value());
            let prefix = sealed[..PREFIX.min(sealed.len())].to_vec();
            if written.get(&index) != Some(&prefix) {
                let name = record_name(index);
                let plain = sealer.open(&name, sealed);
                let plain = plain.map_err(|error| redb::Error::Io(io::Error::other(error)))?;
                new.insert(index, sealer.seal(&name, &plain).as_slice())?;
            }
            present.insert(index, prefix);
        }
        for index in written.keys().filter(|index| !present.contains_key(index)) {
            new.remove(index)?;
        }
        *written = present;
        let (old, mut new) = (read.open_table(META)?, write.open_table(META)?);
        new.retain(|_, _| false)?;
        for pair in old.iter()? {
            let (key, value) = pair?;
            new.insert(key.value(), value.value())?;
        }
    }
    write.commit()?;
    Ok(())
}
