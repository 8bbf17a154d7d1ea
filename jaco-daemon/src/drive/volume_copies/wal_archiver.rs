//! Copies the write-ahead log of a running PostgreSQL to the store.
//!
//! A failure of the store keeps the session open, so the server keeps its log for the next attempt.
//! Any other failure ends the session, and the next one continues the stream if it can.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::backoff::Backoff;
use jaco_core::cluster::volume_copies::{CopyEvent, SnapshotStore};
use jaco_core::cluster::wal_archive::{WalArchive, WalEvent, WalStall, WalStart, WalStream};
use jaco_core::node::health::intervals::COPY_INTERVAL;
use jaco_core::time::Timestamp;
use jaco_core::volumes::wal_archive::pieces::{self, WalPiece, day};
use jaco_core::volumes::wal_archive::{
    ARCHIVE_INTERVAL, STALL_AFTER, WalContext, WalNote, WalTask, may_keep,
};
use tokio::time::{Instant, sleep, timeout};

use super::copier::Copier;
use super::work::CopyResult;
use crate::services::copy_error::CopyError;
use crate::services::postgres::session::{WalAccess, WalSession};
use crate::services::wal_store::WalStore;

const SESSION_BACKOFF: Backoff = Backoff::new(COPY_INTERVAL, Duration::from_secs(30));

/// The interval at which a server whose log is not archived is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The reason why a session has ended.
enum SessionEnd {
    /// The next session may continue the stream.
    Failed(CopyError),
    Unsupported,
    Unreplayable(String),
}

impl From<CopyError> for SessionEnd {
    fn from(error: CopyError) -> Self {
        Self::Failed(error)
    }
}

/// The progress of a task across its sessions.
struct WalProgress<'a> {
    copier: &'a Copier,
    task: &'a WalTask,
    /// The last time at which the store had all commits, or the start of the task.
    complete_at: Instant,
    reported_at: Option<Instant>,
    failed_sessions: u32,
}

/// A session, and the stream that it extends.
struct WalArchiver<'a, 'p> {
    progress: &'p mut WalProgress<'a>,
    session: WalSession,
    folder: String,
    /// The open store, with the settings that it was opened for.
    store: Option<(Option<SnapshotStore>, WalStore)>,
    stream: WalStream,
    /// True once the state has had the stream.
    is_recorded: bool,
    /// The time of the last piece of the stream that it replaces.
    previous_end: Option<Timestamp>,
    last: Option<WalPiece>,
    /// The position up to which the server need not keep its log.
    archived: u64,
    /// The time and the values of the newest note.
    noted: Option<(Timestamp, WalContext)>,
    noted_settings: String,
    /// The notes that the store lacks.
    notes: VecDeque<(Timestamp, WalNote)>,
    watched_at: Instant,
}

/// Archives the log for as long as the task is due.
pub(super) async fn run(copier: Arc<Copier>, task: WalTask) {
    let member = &copier.member;
    let obsolete = async {
        loop {
            let index = member.state().index;
            if !task.is_due(&member.state(), &member.name) {
                return;
            }
            member.consensus.applied_after(index).await;
        }
    };

    let progress = WalProgress {
        copier: &copier,
        task: &task,
        complete_at: Instant::now(),
        reported_at: None,
        failed_sessions: 0,
    };
    tokio::select! {
        biased;
        () = obsolete => {}
        never = progress.keep_archiving() => match never {},
    }
}

impl WalProgress<'_> {
    async fn keep_archiving(mut self) -> Infallible {
        loop {
            let Err(end) = self.run_session().await;
            let recorded = self.recorded();

            let event = match end {
                SessionEnd::Failed(error) => {
                    tracing::debug!(subsystem = "runtime", %error, "failed to archive log");
                    self.report_stall(&error.to_string()).await;

                    self.failed_sessions += 1;
                    sleep(SESSION_BACKOFF.delay(self.failed_sessions)).await;
                    continue;
                }
                SessionEnd::Unsupported => {
                    (recorded != WalArchive::default()).then_some(WalEvent::Unsupported)
                }
                SessionEnd::Unreplayable(reason) => {
                    let is_known = recorded.stall.is_some_and(|stall| stall.reason == reason);
                    let since = self.copier.member.clock.now() - self.complete_at.elapsed();
                    (!is_known).then_some(WalEvent::Broken(WalStall { since, reason }))
                }
            };

            if let Some(event) = event {
                self.report(event).await;
            }
            sleep(RECHECK_INTERVAL).await;
        }
    }

    async fn run_session(&mut self) -> Result<Infallible, SessionEnd> {
        let containers = self.copier.node.containers();
        let (mut session, data) = match WalSession::open(containers, &self.task.replica).await? {
            WalAccess::Open(session, data) => (session, data),
            WalAccess::Unsupported => return Err(SessionEnd::Unsupported),
            WalAccess::Unreplayable(reason) => return Err(SessionEnd::Unreplayable(reason)),
        };
        let folder = self.task.folder(&data).ok_or(SessionEnd::Unsupported)?;

        let stream = session.new_stream(self.copier.member.clock.now()).await?;
        let archiver = WalArchiver {
            archived: session.head().await?,
            progress: self,
            session,
            folder,
            store: None,
            stream,
            is_recorded: false,
            previous_end: None,
            last: None,
            noted: None,
            noted_settings: String::new(),
            notes: VecDeque::new(),
            watched_at: Instant::now(),
        };
        archiver.run().await
    }

    fn recorded(&self) -> WalArchive {
        let (deployment, volume) = &self.task.volume;
        let state = self.copier.member.state();
        let record = state.volume_copies.record(deployment, volume);

        record.map(|record| record.wal.clone()).unwrap_or_default()
    }

    async fn report_stall(&mut self, reason: &str) {
        let delay = self.complete_at.elapsed();
        if delay < STALL_AFTER
            || self
                .reported_at
                .is_some_and(|at| at.elapsed() < STALL_AFTER)
        {
            return;
        }
        self.reported_at = Some(Instant::now());

        let reason = self.copier.redact(&self.task.volume.0, reason).await;
        if self
            .recorded()
            .stall
            .is_none_or(|stall| stall.reason != reason)
        {
            let since = self.copier.member.clock.now() - delay;
            self.report(WalEvent::Stalled(WalStall { since, reason }))
                .await;
        }
    }

    /// Tries once to record an event. The archive must not wait for a leader.
    async fn report(&self, event: WalEvent) {
        let member = &self.copier.member;
        let (deployment, volume) = self.task.volume.clone();
        let command = member.copy_report(&deployment, CopyEvent::Wal { volume, event });

        let _ = timeout(ARCHIVE_INTERVAL, member.write(command)).await;
    }
}

impl WalArchiver<'_, '_> {
    async fn run(mut self) -> Result<Infallible, SessionEnd> {
        let began_at = self.stream.began_at;
        let slot = |number: u64| format!("jaco_{}_{number}", began_at.0);
        let mut number = 0;
        self.session.create_slot(&slot(number)).await?;
        self.resume().await?;

        // A replication connection can advance a slot only by streaming. After each segment, a new
        // slot therefore replaces the old one, once the store has all that precedes the new one.
        let mut held_segment = self.stream.segment_start(self.archived);
        loop {
            let began = Instant::now();
            let segment = self.stream.segment_start(self.archived);
            if segment == held_segment {
                self.extend().await?;
            } else {
                self.session.create_slot(&slot(number + 1)).await?;
                self.extend().await?;
                self.session.drop_slot(&slot(number)).await?;
                number += 1;
                held_segment = segment;
            }

            self.progress.complete_at = began;
            self.progress.failed_sessions = 0;
            self.record().await?;
            self.rest(began + ARCHIVE_INTERVAL).await;
        }
    }

    /// Continues the recorded stream if the server still has its last piece.
    async fn resume(&mut self) -> CopyResult {
        let Some(stream) = self.progress.recorded().stream else {
            return Ok(());
        };

        let stream = &stream;
        let found = self.with_store(|store| async move { store.last_piece(stream).await });
        let Some((last, stored)) = found.await? else {
            return Ok(());
        };

        self.previous_end = Some(last.at);

        let own = &self.stream;
        let is_same = (&stream.system, stream.timeline) == (&own.system, own.timeline);
        // After a clock was set back, two commits could have the same time.
        let is_past = last.end <= self.archived && last.at < self.stream.began_at;
        if is_same && is_past && self.session.read(stream, last).await? == Some(stored) {
            self.stream.clone_from(stream);
            self.last = Some(last);
            self.archived = last.end;
        }
        Ok(())
    }

    /// Copies all that the server has flushed by now.
    async fn extend(&mut self) -> Result<(), SessionEnd> {
        let stream = &self.stream.clone();
        let is_forced = self.is_urgent();
        self.take_note(self.now()).await?;
        let at = self.now();
        if self.last.is_some_and(|last| at < last.at) {
            return Err(CopyError::Failed("the clock was set back".to_owned()).into());
        }
        let head = self.session.head().await?;

        // Its link exists before its record does, so the stream ends where it can be replayed.
        if self.session.has_tablespace().await? {
            return Err(SessionEnd::Unreplayable(
                "the server has a tablespace".to_owned(),
            ));
        }

        while let Some((at, note)) = self.notes.pop_front() {
            let note = &note;
            self.with_store(|store| async move { store.put_note(stream, at, note).await })
                .await?;
        }

        for piece in pieces::next(stream, self.last, (head, at), is_forced) {
            let Some(bytes) = self.session.read(stream, piece).await? else {
                let reason = "PostgreSQL has removed a part of it";
                return Err(CopyError::Failed(reason.to_owned()).into());
            };

            let bytes = &bytes;
            let put = |store: WalStore| async move {
                store.put_piece(stream, piece, bytes.clone()).await
            };
            self.with_store(put).await?;
            self.last = Some(piece);
            self.archived = self.archived.max(piece.end);
        }
        Ok(())
    }

    /// Brings the state's record up to date. Fails if that has dropped the stream.
    async fn record(&mut self) -> CopyResult {
        let progress = &*self.progress;
        let recorded = progress.recorded();

        if recorded.stream.as_ref() == Some(&self.stream) {
            self.is_recorded = true;
            if recorded.stall.is_some() && progress.complete_at.elapsed() < STALL_AFTER {
                progress.report(WalEvent::CaughtUp).await;
            }
        } else if self.is_recorded {
            return Err(CopyError::Failed(
                "the cluster has dropped its stream".to_owned(),
            ));
        } else {
            let start = WalStart {
                stream: self.stream.clone(),
                replica: progress.task.replica.clone(),
                previous_end: self.previous_end,
            };
            progress.report(WalEvent::Began(start)).await;
        }
        Ok(())
    }

    /// Waits until the next round, or until a change of the state needs one.
    async fn rest(&mut self, until: Instant) {
        let member = &self.progress.copier.member;

        while Instant::now() < until {
            let remaining = until.saturating_duration_since(Instant::now());
            member.changed_after(member.state().index, remaining).await;
            if self.is_urgent() {
                return;
            }
        }
    }

    /// Returns true if the stream is older than a copy of the volume, or than a new release.
    fn is_urgent(&self) -> bool {
        let task = self.progress.task;
        let state = self.progress.copier.member.state();

        self.last
            .is_some_and(|last| task.has_copy_since(&state, last.at))
            || task.context(&state).as_ref() != self.noted.as_ref().map(|(_, context)| context)
    }

    /// Queues a note if its values or the day have changed.
    async fn take_note(&mut self, at: Timestamp) -> CopyResult {
        let WalProgress { copier, task, .. } = *self.progress;
        let Some(context) = task.context(&copier.member.state()) else {
            return Ok(());
        };
        let checksums = self.session.settings_checksums().await?;
        if let Some((noted_at, noted)) = &self.noted
            && (day(*noted_at), noted, &self.noted_settings) == (day(at), &context, &checksums)
        {
            return Ok(());
        }

        let note = WalNote {
            server: task.server.clone(),
            folder: self.folder.clone(),
            settings: self.session.settings().await?,
            migrations: context.migrations.clone(),
            deployment: copier.describe(&task.volume.0).await?,
        };
        self.notes.push_back((at, note));
        self.noted = Some((at, context));
        self.noted_settings = checksums;
        Ok(())
    }

    /// Repeats a call of the store until it succeeds, or the server can keep no more log.
    async fn with_store<T, F: Future<Output = Result<T, CopyError>>>(
        &mut self,
        call: impl Fn(WalStore) -> F,
    ) -> Result<T, CopyError> {
        let mut reason = "the store is slower than the database".to_owned();

        loop {
            let mut attempt = pin!(call(self.open_store()?));
            let outcome = loop {
                self.watch(&reason).await?;
                if let Ok(outcome) = timeout(ARCHIVE_INTERVAL, &mut attempt).await {
                    break outcome;
                }
            };

            match outcome {
                Ok(value) => return Ok(value),
                Err(error) => reason = error.to_string(),
            }
            sleep(COPY_INTERVAL).await;
        }
    }

    /// While the store holds up a round, reports that, and bounds the log that waits for it.
    async fn watch(&mut self, reason: &str) -> CopyResult {
        if self.watched_at.max(self.progress.complete_at).elapsed() < 2 * ARCHIVE_INTERVAL {
            return Ok(());
        }
        self.watched_at = Instant::now();

        let backlog = self.session.head().await?.saturating_sub(self.archived);
        if !may_keep(backlog, self.session.psql.free_bytes().await?) {
            let reason = format!("{reason}; PostgreSQL can keep no more of it");
            return Err(CopyError::Failed(reason));
        }

        self.progress.report_stall(reason).await;
        self.take_note(self.now()).await
    }

    fn open_store(&mut self) -> Result<WalStore, CopyError> {
        let WalProgress { copier, task, .. } = *self.progress;
        let settings = copier.member.state().volume_copies.store.clone();

        match &self.store {
            Some((opened_for, store)) if *opened_for == settings => Ok(store.clone()),
            _ => {
                let store = copier.store.wal(&task.volume)?;
                self.store = Some((settings, store.clone()));
                Ok(store)
            }
        }
    }

    fn now(&self) -> Timestamp {
        self.progress.copier.member.clock.now()
    }
}
