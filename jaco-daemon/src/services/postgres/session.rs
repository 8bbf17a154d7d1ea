//! Reads the write-ahead log of a running PostgreSQL, through `psql` in its container.
//!
//! The slots of a session are temporary. However it ends, the server stops keeping its log, and no
//! copy of the data has a slot that could fill a disk.

use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::id::ReplicaId;
use jaco_core::manifest::settings;
use jaco_core::ports::ContainerExec;
use jaco_core::time::Timestamp;
use jaco_core::volumes::wal_archive::pieces::{PAGE_BYTES, WalPiece};

use super::psql::{PsqlSession, unexpected_reply};
use crate::services::copy_error::CopyError;

/// Enters the data folder, and sets the arguments to its configuration files.
const LIST_SETTINGS: &str = "cd \"$PGDATA\"; for file in *.conf conf.d/*.conf *.crt *.crl *.key \
    jaco.password; do [ ! -r \"$file\" ] || set -- \"$@\" \"$file\"; done";
/// Maximum size of the packed configuration, which a replay gets as a variable.
const MAX_SETTINGS_BYTES: usize = 120_000;
/// A replication connection to a replica's server.
pub(crate) struct WalSession {
    pub(crate) psql: PsqlSession,
}

/// The result of connecting to a replica.
pub(crate) enum WalAccess {
    /// The session, and the server's `PGDATA`.
    Open(WalSession, String),
    /// The server is a standby, or its image or version is not supported.
    Unsupported,
    /// A setting of the server prevents a replay.
    Unreplayable(String),
}

impl WalSession {
    /// Connects to a replica.
    pub(crate) async fn open(
        containers: &dyn ContainerExec,
        replica: &ReplicaId,
    ) -> Result<WalAccess, CopyError> {
        let mut psql =
            PsqlSession::start(containers, replica, include_str!("session.sh"), &[]).await?;

        let data = psql.first_line().await?;
        Ok(match data.strip_prefix('!') {
            Some(reason) => WalAccess::Unreplayable(reason.to_owned()),
            None if data.is_empty() => WalAccess::Unsupported,
            None => WalAccess::Open(Self { psql }, data),
        })
    }

    /// Describes a stream that would begin now.
    pub(crate) async fn new_stream(&mut self, now: Timestamp) -> Result<WalStream, CopyError> {
        let identity = self.psql.query("IDENTIFY_SYSTEM;").await?;
        let size = self.psql.query("SHOW wal_segment_size;").await?;

        let stream = || {
            let mut columns = identity.split('|');
            Some(WalStream {
                began_at: now,
                system: columns.next()?.parse::<u64>().ok()?.to_string(),
                timeline: columns.next()?.parse().ok()?,
                segment_bytes: settings::bytes(&size).filter(|bytes| {
                    bytes.is_power_of_two() && (1 << 20..=1 << 30).contains(bytes)
                })?,
            })
        };
        stream().ok_or_else(unexpected_reply)
    }

    /// Returns the position up to which the server has flushed its log.
    pub(crate) async fn head(&mut self) -> Result<u64, CopyError> {
        let identity = self.psql.query("IDENTIFY_SYSTEM;").await?;

        let position = || {
            let (high, low) = identity.split('|').nth(2)?.split_once('/')?;
            let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
            Some(half(high)? << 32 | half(low)?)
        };
        position().ok_or_else(unexpected_reply)
    }

    /// Creates a slot, which keeps the log from the last checkpoint on.
    pub(crate) async fn create_slot(&mut self, name: &str) -> Result<(), CopyError> {
        let command = format!("CREATE_REPLICATION_SLOT {name} TEMPORARY PHYSICAL RESERVE_WAL;");
        self.psql.request(&command).await.map(drop)
    }

    pub(crate) async fn drop_slot(&mut self, name: &str) -> Result<(), CopyError> {
        let command = format!("DROP_REPLICATION_SLOT {name};");
        self.psql.request(&command).await.map(drop)
    }

    /// Returns the bytes of a piece, or `None` if the server no longer has them.
    pub(crate) async fn read(
        &mut self,
        stream: &WalStream,
        piece: WalPiece,
    ) -> Result<Option<Vec<u8>>, CopyError> {
        let command = format!(
            r#"\! dd if="$PGDATA/pg_wal/{}" bs={PAGE_BYTES} skip={} count={} 2>/dev/null"#,
            stream.segment_name(piece.start),
            piece.start % stream.segment_bytes / PAGE_BYTES,
            piece.bytes().div_ceil(PAGE_BYTES),
        );

        let mut bytes = self.psql.request(&command).await?;
        bytes.truncate(piece.bytes() as usize);
        Ok(piece.matches(&bytes).then_some(bytes))
    }

    /// Returns the checksums of the configuration files.
    pub(crate) async fn settings_checksums(&mut self) -> Result<String, CopyError> {
        let command = format!(r#"\! {LIST_SETTINGS}; sha256sum "$@" </dev/null"#);
        let checksums = self.psql.query(&command).await?;

        (!checksums.is_empty())
            .then_some(checksums)
            .ok_or_else(unexpected_reply)
    }

    /// Returns those files as a `.tar.gz` in base64.
    pub(crate) async fn settings(&mut self) -> Result<String, CopyError> {
        let command = format!(r#"\! {LIST_SETTINGS}; tar -cf - "$@" | gzip | base64"#);
        let packed = self.psql.query(&command).await?;

        if packed.len() > MAX_SETTINGS_BYTES {
            let reason = "the configuration files in PGDATA exceed 88 kB when compressed";
            return Err(CopyError::Failed(reason.to_owned()));
        }
        Ok(packed)
    }

    /// Returns true if the server has a tablespace, whose folder a replay would lack.
    pub(crate) async fn has_tablespace(&mut self) -> Result<bool, CopyError> {
        let links = self
            .psql
            .query(r#"\! find "$PGDATA/pg_tblspc" -maxdepth 1 -type l"#);

        Ok(!links.await?.is_empty())
    }
}
