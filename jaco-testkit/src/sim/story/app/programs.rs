//! The programs in the containers. Each acts only on its image, its command and its environment.

use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use jaco_core::ports::container_runtime::{ContainerRequest, HealthStatus};
use tokio::time::sleep;

use super::clients;
use super::files::DATA_PATH;
use super::folder::rotations_of;
use super::state::{self, AppState, LiveContainer, StoryApp, number_in};
use crate::sim::manifests::SimContainer;
use crate::sim::story::script::words::{AppRole, DEPLOYMENT, ProjectFeature, Quality};
use crate::sim::story::transcript::{ProcessExit, ProcessRecord};
use crate::sim::world::guest::Guest;
use crate::sim::world::host::SimHost;

const SECOND: Duration = Duration::from_secs(1);

struct AppProgram {
    app: Arc<StoryApp>,
    container: Arc<LiveContainer>,
    process: ProcessRecord,
    has_healthcheck: bool,
    has_bad_argument: bool,
}

impl Guest for StoryApp {
    fn launch(self: Arc<Self>, host: &Arc<SimHost>, id: &str, request: &ContainerRequest) {
        let mut state = self.lock();
        let mut process = describe(&state, host, request);
        let volume = request.volumes.values().next();
        let container = Arc::new(LiveContainer {
            host: Arc::clone(host),
            id: id.to_owned(),
            name: request.name.clone(),
            volume: volume
                .map_or(DATA_PATH, |volume| &volume.engine_name)
                .to_owned(),
            position: state.transcript.processes.len(),
        });
        if process.role == AppRole::Db {
            process.found = Some(container.read());
        }

        state.changed_at = process.began;
        state.transcript.processes.push(process.clone());
        state.containers.push(Arc::clone(&container));
        if process.role == AppRole::Db || process.role == AppRole::Worker && volume.is_some() {
            state.write(&container, |_| {});
        }

        let program = AppProgram {
            app: Arc::clone(&self),
            container,
            process,
            has_healthcheck: request.spec.healthcheck.is_some(),
            has_bad_argument: request.spec.command.iter().flatten().count() > 1,
        };
        host.kernel().start(program.run());
    }

    fn scrub(&self, host: &SimHost, source: &str, volume: &str) {
        let mut file = state::load(host, source);
        file.last_row = None;
        state::store(host, volume, file);
    }
}

fn describe(state: &AppState, host: &SimHost, request: &ContainerRequest) -> ProcessRecord {
    let spec = &request.spec;
    let mut words = spec.entrypoint.iter().chain(&spec.command).flatten();
    let image = spec.image.rsplit('@').next().unwrap_or_default();
    let is_preview = request.deployment() != DEPLOYMENT;

    ProcessRecord {
        role: words
            .find_map(|word| AppRole::from_str(word, false).ok())
            .expect("each command names a program"),
        is_preview,
        host: host.name.to_string(),
        release: state.images.get(image).copied(),
        setting: spec
            .environment
            .get("SETTING")
            .and_then(|value| value.parse().ok()),
        secret: request
            .contents
            .values()
            .find_map(|content| number_in(content.bytes()?)),
        variable: spec
            .environment
            .get("MODE")
            .and_then(|value| number_in(value.as_bytes())),
        passwords: request
            .contents
            .values()
            .filter_map(|content| content.bytes())
            .chain(spec.environment.get("PASSWORD").map(String::as_bytes))
            .filter_map(rotations_of)
            .collect(),
        found: state
            .find(AppRole::Db, is_preview)
            .map(|database| database.read()),
        began: state.now(),
        ended: Duration::MAX,
        exit: None,
    }
}

impl AppProgram {
    async fn run(self) {
        let exit = match self.process.role {
            AppRole::Migrate => self.migrate().await,
            AppRole::Verify => self.verify().await,
            AppRole::Report => self.work(SECOND).await.map(|()| ProcessExit::Passed),
            _ => self.serve().await,
        };

        if let Some(exit) = exit {
            self.container.exit((exit != ProcessExit::Passed).into());
            self.app.lock().transcript.processes[self.container.position].exit = Some(exit);
        }
    }

    /// Waits, and returns `None` if the container was stopped during that time.
    async fn work(&self, duration: Duration) -> Option<()> {
        sleep(duration).await;
        self.container.is_alive().then_some(())
    }

    async fn serve(&self) -> Option<ProcessExit> {
        self.work(SECOND).await?;
        if self.has_healthcheck {
            let runtime = &self.container.host.machine.runtime;
            runtime.set_health(self.container.name.as_str(), HealthStatus::Healthy);
        }

        self.work(SECOND).await?;
        let crashes = matches!(
            (self.process.role, self.process.release?.quality),
            (AppRole::Web, Quality::CrashingWeb) | (AppRole::Worker, Quality::CrashingWorker)
        );
        crashes.then_some(ProcessExit::Failed)
    }

    async fn verify(&self) -> Option<ProcessExit> {
        self.work(2 * SECOND).await?;

        let fails = self.process.has_quality(Quality::FailingVerify)
            || clients::handle(&self.app.lock(), &self.process).is_err();
        Some(if fails {
            ProcessExit::Failed
        } else {
            ProcessExit::Passed
        })
    }

    /// Migrates without a transaction, over one connection.
    async fn migrate(&self) -> Option<ProcessExit> {
        self.work(SECOND).await?;
        let release = self.process.release?;
        if self.has_bad_argument {
            self.work(8 * SECOND).await?;
            return Some(ProcessExit::Failed);
        }
        let Some(database) = self.app.lock().find(AppRole::Db, self.process.is_preview) else {
            return Some(ProcessExit::Failed);
        };

        let schema = database.read().schema;
        if schema > release.number && self.app.lock().has(ProjectFeature::StrictSchema) {
            return Some(ProcessExit::Failed);
        }
        if schema >= release.number {
            return Some(ProcessExit::Passed);
        }

        let seconds = match release.quality {
            Quality::HangingMigration => u32::MAX,
            Quality::SlowMigration => 15,
            Quality::FailingMigration => 6,
            _ => 2,
        };
        for second in 0..=seconds {
            while database.is_paused() {
                self.work(SECOND / 10).await?;
            }
            if !database.is_alive() {
                return Some(ProcessExit::LostDatabase);
            }
            if second == 0 {
                self.app
                    .lock()
                    .write(&database, |file| file.half_migrated = Some(release.number));
            }
            if second < seconds {
                self.work(SECOND).await?;
            }
        }

        if release.quality == Quality::FailingMigration {
            return Some(ProcessExit::Failed);
        }
        self.app.lock().write(&database, |file| {
            file.schema = release.number;
            file.half_migrated = None;
        });
        Some(ProcessExit::Passed)
    }
}
