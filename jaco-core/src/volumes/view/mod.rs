//! The reports about volumes, their copies and migrations that users see.

pub mod backup;
pub mod recovery;
pub mod sync_pair;
pub mod volume;
pub mod volume_copies;
pub mod wal_archive;
