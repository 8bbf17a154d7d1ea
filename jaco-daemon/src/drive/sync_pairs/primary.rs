//! Keeps a primary's wait for its standby in line with the state, and reports on both.

use std::convert::Infallible;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::sync_pair::{
    STANDBY_PASSWORD, StandbyLogin, SyncEvent, SyncPair, SyncPhase,
};
use jaco_core::hash::hex;
use jaco_core::volumes::sync_pair::watch::{PairStep, PrimaryReading, PrimaryWatch, READ_INTERVAL};
use tokio::time::sleep;

use super::agent::PairAgent;
use crate::services::copy_error::CopyError;

/// The standby that the server waits for, and true if it keeps its log for one.
type PrimarySettings = (Option<String>, bool);

struct Primary<'a> {
    agent: PairAgent<'a>,
    /// The settings that the server is known to have.
    settings: Option<PrimarySettings>,
    attempt: u64,
    watch: PrimaryWatch,
    /// True while the session keeps the log for a standby's first copy.
    keeps_log: bool,
}

pub(super) async fn run(agent: PairAgent<'_>) -> Infallible {
    let member = &agent.services.member;
    let volume = &agent.own.volume;
    let mut primary = Primary {
        agent,
        settings: None,
        attempt: 0,
        watch: PrimaryWatch::default(),
        keeps_log: false,
    };

    loop {
        let state = member.state();
        let pair = state.sync_pair(volume);
        let step = |state: &ClusterState| {
            state
                .sync_pair(volume)
                .map(|pair| (pair.attempt, pair.phase))
        };

        if let Some(pair) = pair {
            let outcome = primary.advance(&state, pair).await;
            primary.agent.recover(outcome);
        }
        tokio::select! {
            biased;
            () = member.until(|now| step(now) != step(&state)) => {}
            () = sleep(READ_INTERVAL) => {}
        }
    }
}

impl Primary<'_> {
    async fn advance(&mut self, state: &ClusterState, pair: &SyncPair) -> Result<(), CopyError> {
        if std::mem::replace(&mut self.attempt, pair.attempt) != pair.attempt {
            self.watch = PrimaryWatch::default();
        }
        if pair.phase != SyncPhase::Preparing {
            self.configure(pair).await?;
        }

        let event = match pair.phase {
            SyncPhase::Resting | SyncPhase::SwitchingOver | SyncPhase::FailingOver => {
                self.agent.session = None;
                None
            }
            SyncPhase::Ending => {
                // A role that owns objects stays. No one has its password.
                let removed = self.remove_login().await;
                self.agent.recover(removed);
                Some(SyncEvent::Ended)
            }
            SyncPhase::Preparing => self.prepare(pair).await.unwrap_or_else(|error| {
                self.agent.session = None;
                Some(SyncEvent::Failed(error.to_string()))
            }),
            _ => self.watch(state, pair).await?,
        };

        if let Some(event) = event {
            self.agent.report(pair.attempt, event).await;
        }
        Ok(())
    }

    async fn configure(&mut self, pair: &SyncPair) -> Result<(), CopyError> {
        let awaited = pair.is_awaited().then(|| pair.application_name());
        let settings = (
            awaited,
            pair.standby.is_some() && pair.phase != SyncPhase::Ending,
        );

        if self.settings.take().as_ref() != Some(&settings) {
            self.agent
                .server
                .configure(settings.0.as_deref(), settings.1)
                .await?;
        }
        self.settings = Some(settings);
        Ok(())
    }

    async fn remove_login(&mut self) -> Result<(), CopyError> {
        match self.agent.session().await? {
            Some(session) => session.remove_login().await,
            None => Ok(()),
        }
    }

    /// Admits a standby. Returns no event while the server starts.
    async fn prepare(&mut self, pair: &SyncPair) -> Result<Option<SyncEvent>, CopyError> {
        self.configure(pair).await?;

        let services = self.agent.services;
        if !self.agent.server.prepare(&self.agent.own.target).await? {
            return Ok(None);
        }
        let Some(session) = self.agent.session().await? else {
            return Ok(None);
        };

        let password = services.ids.secret();
        let login = StandbyLogin {
            port: session.admit(&password).await?,
            password_sealed: hex(&services.sealer.seal(STANDBY_PASSWORD, password.as_bytes())),
        };
        self.keeps_log = true;
        Ok(Some(SyncEvent::Prepared(login)))
    }

    async fn watch(
        &mut self,
        state: &ClusterState,
        pair: &SyncPair,
    ) -> Result<Option<SyncEvent>, CopyError> {
        let reading = self.read(pair).await;
        let reading = self.agent.recover(reading).flatten();

        let is_fenced = self.agent.services.locks.has_lease(&self.agent.own.volume);
        let now = self.agent.started_at.elapsed();
        match self.watch.next(state, pair, reading, is_fenced, now) {
            PairStep::Report(event) => return Ok(Some(event)),
            PairStep::Checkpoint if let Some(session) = &mut self.agent.session => {
                session.checkpoint().await?;
                self.watch.after_checkpoint(pair.phase);
            }
            _ => {}
        }
        Ok(None)
    }

    async fn read(&mut self, pair: &SyncPair) -> Result<Option<PrimaryReading>, CopyError> {
        let Some(session) = self.agent.session().await? else {
            return Ok(None);
        };

        if pair.is_synchronous() && std::mem::take(&mut self.keeps_log) {
            session.release_log().await?;
        }
        session
            .read_primary(&pair.application_name())
            .await
            .map(Some)
    }
}
