//! Operates the two servers of a synchronous pair, through scripts in their containers.

use jaco_core::id::ReplicaId;
use jaco_core::ports::ContainerExec;
use jaco_core::volumes::sync_pair::watch::{PrimaryReading, StandbyProgress, StandbyReading};

use super::psql::{PsqlSession, unexpected_reply};
use crate::services::copy_error::CopyError;

/// The log that a primary keeps, so that a standby can return without a new copy.
const KEPT_LOG: &str = "1GB";

const READ_PRIMARY: &str = "SELECT (current_setting('synchronous_standby_names') = :'name')::int, \
    pg_current_wal_flush_lsn() - '0/0', \
    (SELECT count(*) FROM pg_stat_activity WHERE wait_event ~* '^wal(init)?(write|sync)$'), \
    (SELECT pg_current_wal_lsn() - min(restart_lsn) FROM pg_replication_slots \
        WHERE active_pid = pg_backend_pid()), \
    (SELECT (system_identifier + 2::numeric ^ 64) % 2::numeric ^ 64 \
        FROM pg_control_system())::numeric(20), \
    max(flush_lsn) - '0/0', max(replay_lsn) - '0/0' FROM pg_stat_replication \
    WHERE application_name = :'name' AND usename = 'jaco_standby' AND state <> 'backup';";

const READ_STANDBY: &str = "SELECT (NOT pg_is_in_recovery())::int, \
    (SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming'), \
    pg_last_wal_replay_lsn() - '0/0';";

/// A server of a pair.
#[derive(Clone, Copy)]
pub(crate) struct PairServer<'a> {
    pub(crate) containers: &'a dyn ContainerExec,
    pub(crate) replica: &'a ReplicaId,
}

/// A connection to such a server.
pub(crate) struct PairSession(PsqlSession);

impl PairServer<'_> {
    /// Connects to the server. Returns `None` while it starts.
    pub(crate) async fn connect(self) -> Result<Option<PairSession>, CopyError> {
        Ok(self.run(&["session"]).await?.map(PairSession))
    }

    /// Checks a primary whose volume is at `volume`, and lets it admit a standby. Returns false
    /// while it starts.
    pub(crate) async fn prepare(self, volume: &str) -> Result<bool, CopyError> {
        Ok(self.run(&["prepare", volume]).await?.is_some())
    }

    /// Sets the name of the standby for which a primary's commits wait, if any.
    pub(crate) async fn configure(
        self,
        awaited: Option<&str>,
        keeps_log: bool,
    ) -> Result<(), CopyError> {
        let kept = if keeps_log { KEPT_LOG } else { "" };

        self.run(&["configure", awaited.unwrap_or_default(), kept])
            .await
            .map(drop)
    }

    /// Gives a standby the configuration files that its primary has now.
    pub(crate) async fn copy_settings(self) -> Result<(), CopyError> {
        let script = concat!(
            include_str!("upstream.sh"),
            "changed=$(copy_settings)\n",
            "[ -z \"$changed\" ] || as_server pg_ctl reload --silent --pgdata \"$PGDATA\"\necho\n"
        );
        let mut script = PsqlSession::start(self.containers, self.replica, script, &[]).await?;

        script.first_line().await.map(drop)
    }

    async fn run(self, arguments: &[&str]) -> Result<Option<PsqlSession>, CopyError> {
        let script = include_str!("pair.sh");
        let mut script =
            PsqlSession::start(self.containers, self.replica, script, arguments).await?;

        Ok((script.first_line().await? == "ready").then_some(script))
    }
}

impl PairSession {
    /// Creates the standby's login, and keeps the log from now on. Returns the server's port.
    ///
    /// A rewind and the copies of the settings read the server's files, which needs a superuser.
    pub(crate) async fn admit(&mut self, password: &str) -> Result<u16, CopyError> {
        self.release_log().await?;

        // A rewind reads the timeline of a promoted server from its last checkpoint.
        let commands = format!(
            "SELECT 'CREATE ROLE jaco_standby' WHERE to_regrole('jaco_standby') IS NULL \\gexec\n\
             ALTER ROLE jaco_standby SUPERUSER REPLICATION LOGIN PASSWORD '{password}';\n\
             SELECT FROM pg_create_physical_replication_slot('jaco_standby_' || pg_backend_pid(), \
             true, true) \\gset\n\
             CHECKPOINT;\nSHOW port;"
        );
        self.0
            .query(&commands)
            .await?
            .parse()
            .map_err(|_| unexpected_reply())
    }

    /// Stops keeping the log for a standby's first copy. The end of the session does the same.
    pub(crate) async fn release_log(&mut self) -> Result<(), CopyError> {
        let command = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
                       WHERE active_pid = pg_backend_pid();";
        self.0.query(command).await.map(drop)
    }

    pub(crate) async fn remove_login(&mut self) -> Result<(), CopyError> {
        self.0
            .query("DROP ROLE IF EXISTS jaco_standby;")
            .await
            .map(drop)
    }

    pub(crate) async fn checkpoint(&mut self) -> Result<(), CopyError> {
        self.0.query("CHECKPOINT;").await.map(drop)
    }

    /// Begins the promotion of a standby. It stops receiving, and replays the rest of its log.
    pub(crate) async fn promote(&mut self) -> Result<(), CopyError> {
        self.0
            .query("SELECT pg_promote(false) WHERE pg_is_in_recovery();")
            .await
            .map(drop)
    }

    /// Reads a primary's view of the standby with this name.
    pub(crate) async fn read_primary(&mut self, name: &str) -> Result<PrimaryReading, CopyError> {
        let command = format!("\\set name {name}\n{READ_PRIMARY}");
        let [
            Some(is_waiting),
            Some(flushed),
            writers,
            kept,
            Some(system),
            confirmed,
            replayed,
        ] = self.numbers(&command).await?
        else {
            return Err(unexpected_reply());
        };

        Ok(PrimaryReading {
            system,
            is_waiting: is_waiting == 1,
            flushed,
            is_flushing: writers > Some(0),
            standby: confirmed.map(|flushed| StandbyProgress {
                flushed,
                replayed: replayed.unwrap_or_default(),
            }),
            kept_bytes: kept.unwrap_or_default(),
            free_bytes: match kept {
                Some(_) => self.0.free_bytes().await?,
                None => u64::MAX,
            },
        })
    }

    pub(crate) async fn read_standby(&mut self) -> Result<StandbyReading, CopyError> {
        let [is_promoted, receivers, replayed] = self.numbers(READ_STANDBY).await?;

        Ok(StandbyReading {
            is_promoted: is_promoted == Some(1),
            is_streaming: receivers > Some(0),
            replayed: replayed.unwrap_or_default(),
        })
    }

    /// Returns the columns of a query's only row.
    async fn numbers<const N: usize>(
        &mut self,
        query: &str,
    ) -> Result<[Option<u64>; N], CopyError> {
        let row = self.0.query(query).await?;
        let columns = Vec::from_iter(row.split('|').map(|column| column.parse().ok()));

        columns.try_into().map_err(|_| unexpected_reply())
    }
}
