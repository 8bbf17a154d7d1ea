//! The daemon's lifecycle: startup, resuming its membership and shutdown.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Parser;
use jaco_core::error::Report;
use jaco_core::ports::ControlPlane;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use super::config::{self, Config};
use super::control_plane::Daemon;
use super::supervisor::Supervisor;
use super::wiring::journal::{self, Journal};
use super::wiring::{SystemClock, manager};
use super::{exit, identity, stalled, wiring};

/// The JACO daemon, which runs on every node of a cluster.
#[derive(Debug, Parser)]
#[command(name = "jacod", version)]
pub struct Args {
    /// Configuration file (default: /etc/jaco/jacod.yaml, if it exists)
    #[arg(long, env = "JACO_CONFIG")]
    config: Option<PathBuf>,
    /// Log level; overrides the configuration file and JACO_LOG
    #[arg(long)]
    log_level: Option<String>,
    /// Check the configuration and exit
    #[arg(long)]
    check_config: bool,
}

/// The reason why the daemon exited with an error.
pub enum DaemonError {
    /// The configuration is invalid.
    Config(Report),
    /// The daemon failed to start or to keep running.
    Run(anyhow::Error),
}

/// Runs the daemon until it receives a termination signal.
///
/// # Errors
///
/// Fails if the configuration is invalid or a required resource is unavailable.
pub fn run(args: &Args) -> Result<(), DaemonError> {
    wiring::use_small_pages();
    let mut environment = wiring::environment();
    if args.log_level.is_some() {
        environment.log_level.clone_from(&args.log_level);
    }
    let config = config::load(args.config.as_deref(), &environment).map_err(DaemonError::Config)?;
    if args.check_config {
        println!("configuration is valid");
        return Ok(());
    }
    // This modifies the environment, so it must run before any other thread starts.
    wiring::take_inherited_sockets();
    let spans = wiring::spans(&config).map_err(DaemonError::Run)?;
    start_logging(&config.log_level, spans.as_ref());
    wiring::apply_process_limits();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| DaemonError::Run(error.into()))?;
    let served = runtime.block_on(serve(Arc::new(config)));
    // A hung file server must not delay the start of the next daemon.
    runtime.shutdown_timeout(BLOCKING_TASKS_TIMEOUT);
    if let Some(spans) = spans {
        spans.finish();
    }
    if served.map_err(DaemonError::Run)? == StopReason::LoopCrashed {
        exit::restart_after_crash();
    }
    Ok(())
}

#[derive(PartialEq, Eq)]
enum StopReason {
    Signal,
    LoopCrashed,
}

/// Sets up logging: structured fields for the journal, text for a terminal and JSON otherwise.
fn start_logging(level: &str, spans: Option<&wiring::Spans>) {
    let filter = EnvFilter::new(format!(
        "{level},audit=info,openraft=off,bollard=warn,hyper=warn,h2=warn,opentelemetry=off,{}=off",
        wiring::SPANS
    ));
    let registry = tracing_subscriber::registry().with(spans.map(wiring::Spans::layer));
    // systemd sets this variable if our output is connected to the journal.
    if std::env::var_os("JOURNAL_STREAM").is_some()
        && let Ok(journal) = Journal::open(journal::SOCKET.into())
    {
        return registry.with(journal.with_filter(filter)).init();
    }
    let text = fmt::layer().with_target(false).with_writer(std::io::stderr);
    if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
        registry.with(text.with_filter(filter)).init();
    } else {
        wiring::use_json_access_log();
        let json = text.json().flatten_event(true);
        registry.with(json.with_filter(filter)).init();
    }
}

/// Maximum time to wait for blocking file operations at the end of shutdown.
const BLOCKING_TASKS_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that in-flight requests get to finish at shutdown. The service manager waits 90 s.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(20);

async fn serve(config: Arc<Config>) -> anyhow::Result<StopReason> {
    identity::prepare(&config).with_context(|| format!("prepare {}", config.data_dir.display()))?;
    let supervisor = Supervisor::new(&config.data_dir, Arc::new(SystemClock));
    let daemon = Daemon::new(Arc::clone(&config), Arc::clone(&supervisor));
    let mut is_stalled = false;
    if identity::exists(&config) {
        let file = config.state_key.display();
        let state_keys =
            identity::load_state_keys(&config).with_context(|| format!("read {file}"))?;
        anyhow::ensure!(!state_keys.is_empty(), "the state key {file} is missing");
        let sealer = wiring::sealer(&state_keys);
        let identity = identity::load(&config, &sealer).context("read this node's identity")?;
        match wiring::check_disk(&config) {
            Ok(()) => {
                let opened = wiring::open(&config, &identity, &state_keys).await?;
                daemon.activate(identity, opened).await?;
                tracing::info!(subsystem = "cluster", "resumed cluster membership");
            }
            Err(error) => {
                daemon.refuse_all_calls(error);
                stalled::begin(&supervisor, &config, &identity, &state_keys).await;
                is_stalled = true;
            }
        }
    } else {
        tracing::info!(
            subsystem = "cluster",
            "this node is not part of a cluster yet"
        );
    }
    let socket = wiring::serve_local(
        &supervisor,
        &config,
        Arc::clone(&daemon) as Arc<dyn ControlPlane>,
    )
    .await?;
    let member = daemon.membership();
    tokio::spawn(async move {
        // A member is ready only once its containers are isolated.
        if let Some(member) = member {
            member.signals.wait_for_isolation().await;
        }
        manager::ready();
    });
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let reason = tokio::select! {
        _ = terminate.recv() => StopReason::Signal,
        _ = interrupt.recv() => StopReason::Signal,
        () = supervisor.until_restart(manager::feed_watchdog) => StopReason::LoopCrashed,
        () = stalled::wait_for_disk_space(&config), if is_stalled => exit::restart(),
    };
    tracing::info!(
        subsystem = "cluster",
        "shutting down; containers keep running"
    );
    if let Some(member) = daemon.membership() {
        let resumed = member.volumes.end_pauses();
        let _ = tokio::time::timeout(Duration::from_secs(5), resumed).await;
        member.ingress.leave(SHUTDOWN_GRACE).await;
        let _ = tokio::time::timeout(Duration::from_secs(5), member.consensus.shutdown()).await;
    }
    if let Some(socket) = socket {
        let _ = std::fs::remove_file(socket);
    }
    Ok(reason)
}
