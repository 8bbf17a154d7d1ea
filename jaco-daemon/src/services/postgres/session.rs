//! Reads the write-ahead log of a running PostgreSQL, through `psql` in its container.
//!
//! The slots of a session are temporary. However it ends, the server stops keeping its log, and no
//! copy of the data has a slot that could fill a disk.

use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::wal_archive::WalStream;
use jaco_core::id::ReplicaId;
use jaco_core::manifest::settings;
use jaco_core::ports::ContainerExec;
use jaco_core::ports::container_exec::{
    ExecInput, ExecInputs, ExecOutput, ExecOutputs, ExecRequest, RESIDENT_COMMAND,
};
use jaco_core::time::Timestamp;
use jaco_core::volumes::wal_archive::pieces::{MAX_PIECE_BYTES, PAGE_BYTES, WalPiece};
use tokio::sync::mpsc;

use crate::services::copy_error::CopyError;

/// The line that `psql` prints after each reply.
const END_OF_REPLY: &str = "jaco-end-of-reply\n";
/// Maximum time for a reply. It includes the pause for a backup.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum size of a reply, which the container controls.
const MAX_REPLY_BYTES: usize = 2 * MAX_PIECE_BYTES as usize;
/// Enters the data folder, and sets the arguments to its configuration files.
const LIST_SETTINGS: &str = "cd \"$PGDATA\"; for file in *.conf conf.d/*.conf *.crt *.crl *.key \
    jaco.password; do [ ! -r \"$file\" ] || set -- \"$@\" \"$file\"; done";
/// Maximum size of the packed configuration, which a replay gets as a variable.
const MAX_SETTINGS_BYTES: usize = 120_000;
/// Number of bytes from the end of the error output that are reported.
const ERROR_BYTES: usize = 400;

/// A replication connection to a replica's server.
pub(crate) struct WalSession {
    commands: mpsc::UnboundedSender<String>,
    outputs: Box<dyn ExecOutputs>,
    errors: Vec<u8>,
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

struct SessionInput(mpsc::UnboundedReceiver<String>);

#[async_trait]
impl ExecInputs for SessionInput {
    async fn next(&mut self) -> Option<ExecInput> {
        Some(ExecInput::Data(self.0.recv().await?.into_bytes()))
    }
}

impl WalSession {
    /// Connects to a replica.
    pub(crate) async fn open(
        containers: &dyn ContainerExec,
        replica: &ReplicaId,
    ) -> Result<WalAccess, CopyError> {
        let script = concat!(include_str!("common.sh"), include_str!("session.sh"));
        let request = ExecRequest {
            command: ["sh", "-c", script, RESIDENT_COMMAND, ""]
                .map(str::to_owned)
                .into(),
            ..ExecRequest::default()
        };

        let (commands, input) = mpsc::unbounded_channel();
        let outputs = containers.exec(replica, &request, Box::new(SessionInput(input)));
        let mut session = Self {
            commands,
            outputs: outputs.await?,
            errors: Vec::new(),
        };

        let data = String::from_utf8_lossy_owned(session.read_until("\n").await?);
        Ok(match data.strip_prefix('!') {
            Some(reason) => WalAccess::Unreplayable(reason.to_owned()),
            None if data.is_empty() => WalAccess::Unsupported,
            None => WalAccess::Open(session, data),
        })
    }

    /// Describes a stream that would begin now.
    pub(crate) async fn new_stream(&mut self, now: Timestamp) -> Result<WalStream, CopyError> {
        let identity = self.query("IDENTIFY_SYSTEM;").await?;
        let size = self.query("SHOW wal_segment_size;").await?;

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
        let identity = self.query("IDENTIFY_SYSTEM;").await?;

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
        self.request(&command).await.map(drop)
    }

    pub(crate) async fn drop_slot(&mut self, name: &str) -> Result<(), CopyError> {
        let command = format!("DROP_REPLICATION_SLOT {name};");
        self.request(&command).await.map(drop)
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

        let mut bytes = self.request(&command).await?;
        bytes.truncate(piece.bytes() as usize);
        Ok(piece.matches(&bytes).then_some(bytes))
    }

    /// Returns the checksums of the configuration files.
    pub(crate) async fn settings_checksums(&mut self) -> Result<String, CopyError> {
        let command = format!(r#"\! {LIST_SETTINGS}; sha256sum "$@" </dev/null"#);
        let checksums = self.query(&command).await?;

        (!checksums.is_empty())
            .then_some(checksums)
            .ok_or_else(unexpected_reply)
    }

    /// Returns those files as a `.tar.gz` in base64.
    pub(crate) async fn settings(&mut self) -> Result<String, CopyError> {
        let command = format!(r#"\! {LIST_SETTINGS}; tar -cf - "$@" | gzip | base64"#);
        let packed = self.query(&command).await?;

        if packed.len() > MAX_SETTINGS_BYTES {
            let reason = "the configuration files in PGDATA exceed 88 kB when compressed";
            return Err(CopyError::Failed(reason.to_owned()));
        }
        Ok(packed)
    }

    /// Returns true if the server has a tablespace, whose folder a replay would lack.
    pub(crate) async fn has_tablespace(&mut self) -> Result<bool, CopyError> {
        let links = self.query(r#"\! find "$PGDATA/pg_tblspc" -maxdepth 1 -type l"#);

        Ok(!links.await?.is_empty())
    }

    /// Returns the free space on the disk of the log.
    pub(crate) async fn free_bytes(&mut self) -> Result<u64, CopyError> {
        let table = self.query(r#"\! df -Pk "$PGDATA""#).await?;

        let kibibytes = || {
            table
                .lines()
                .last()?
                .split_whitespace()
                .nth(3)?
                .parse()
                .ok()
        };
        kibibytes()
            .map(|count: u64| count.saturating_mul(1_024))
            .ok_or_else(unexpected_reply)
    }

    async fn query(&mut self, command: &str) -> Result<String, CopyError> {
        let reply = self.request(command).await?;

        Ok(String::from_utf8_lossy(&reply).trim().to_owned())
    }

    async fn request(&mut self, command: &str) -> Result<Vec<u8>, CopyError> {
        // If the command has ended, its output has the reason.
        drop(
            self.commands
                .send(format!("{command}\n\\echo {END_OF_REPLY}")),
        );

        self.read_until(END_OF_REPLY).await
    }

    async fn read_until(&mut self, end: &str) -> Result<Vec<u8>, CopyError> {
        let read = async {
            let mut reply = Vec::new();
            while !reply.ends_with(end.as_bytes()) {
                match self.outputs.next().await.transpose()? {
                    Some(ExecOutput::Stdout(_)) if reply.len() > MAX_REPLY_BYTES => {
                        return Err(unexpected_reply());
                    }
                    Some(ExecOutput::Stdout(bytes)) => reply.extend(bytes),
                    Some(ExecOutput::Stderr(bytes)) => {
                        self.errors.extend(bytes);
                        self.errors
                            .drain(..self.errors.len().saturating_sub(ERROR_BYTES));
                    }
                    Some(ExecOutput::Exit(_)) | None => return Err(ended(&self.errors)),
                }
            }

            reply.truncate(reply.len() - end.len());
            Ok(reply)
        };

        let silent = || CopyError::Failed("PostgreSQL does not respond".to_owned());
        let reply = tokio::time::timeout(REPLY_TIMEOUT, read).await;
        reply.unwrap_or_else(|_| Err(silent()))
    }
}

fn ended(errors: &[u8]) -> CopyError {
    let errors = String::from_utf8_lossy(errors);
    let words = Vec::from_iter(errors.split_whitespace()).join(" ");

    CopyError::Failed(format!("cannot read from PostgreSQL: {words}"))
}

fn unexpected_reply() -> CopyError {
    CopyError::Failed("the tools in the image have printed an unexpected reply".to_owned())
}
