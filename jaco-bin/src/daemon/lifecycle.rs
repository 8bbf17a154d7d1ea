//! The process of the daemon: arguments, logging, the runtime, signals and exit codes.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use jaco_adapters::journal::{self, Journal};
use jaco_adapters::system::{manager, use_small_pages};
use jaco_adapters::transport::otlp::Spans;
use jaco_adapters::transport::spans::SPANS;
use jaco_core::error::Report;
use jaco_daemon::config::{self, ExtendedConfig};
use jaco_daemon::{Daemon, StopReason};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use super::{exit, wiring};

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
    use_small_pages();

    let mut environment = wiring::environment();
    if args.log_level.is_some() {
        environment.log_level.clone_from(&args.log_level);
    }
    let extended =
        config::load_extended(args.config.as_deref(), &environment).map_err(DaemonError::Config)?;
    let config = &extended.config;
    if args.check_config {
        println!("configuration is valid");
        return Ok(());
    }

    // This modifies the environment, so it must run before any other thread starts.
    wiring::take_inherited_sockets();
    let spans = wiring::spans(config).map_err(DaemonError::Run)?;
    start_logging(&config.log_level, spans.as_ref());
    wiring::apply_process_limits();

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| DaemonError::Run(error.into()))?;
    let served = runtime.block_on(serve(extended));
    // A hung file server must not delay the start of the next daemon.
    runtime.shutdown_timeout(BLOCKING_TASKS_TIMEOUT);
    if let Some(spans) = spans {
        spans.finish();
    }

    if served.map_err(DaemonError::Run)? == Some(StopReason::LoopCrashed) {
        exit::restart_after_crash();
    }
    Ok(())
}

/// Sets up logging: structured fields for the journal, text for a terminal and JSON otherwise.
fn start_logging(level: &str, spans: Option<&Spans>) {
    let filter = EnvFilter::new(format!(
        "{level},audit=info,openraft=off,bollard=warn,hyper=warn,h2=warn,opentelemetry=off,\
         {SPANS}=off"
    ));
    let registry = tracing_subscriber::registry().with(spans.map(Spans::layer));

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

/// Runs the daemon. Returns the reason why it stopped, or `None` after a signal.
async fn serve(extended: ExtendedConfig) -> anyhow::Result<Option<StopReason>> {
    let ports = wiring::extended_ports(&extended);
    let config = extended.config;
    let daemon = Daemon::start(ports, config.clone()).await?;
    let socket = wiring::serve_local(daemon.supervisor(), &config, daemon.control_plane()).await?;

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let reason = tokio::select! {
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
        reason = daemon.supervise(manager::feed_watchdog) => Some(reason),
        never = announce_readiness(&daemon) => match never {},
    };

    match reason {
        Some(StopReason::LogFailed) => std::process::exit(1),
        Some(StopReason::Removed | StopReason::DiskRecovered) => exit::restart(),
        _ => daemon.shut_down().await,
    }

    if let Some(socket) = socket {
        let _ = std::fs::remove_file(socket);
    }
    Ok(reason)
}

async fn announce_readiness(daemon: &Daemon) -> Infallible {
    daemon.ready().await;
    manager::ready();
    std::future::pending().await
}
