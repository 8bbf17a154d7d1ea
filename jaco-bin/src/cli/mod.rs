//! Runs the commands of `jaco-cli` as a process, with logging, traces and the real adapters.

#[cfg(target_os = "linux")]
mod helper;
mod wiring;

use std::ffi::OsString;

use jaco_adapters::system;
use jaco_adapters::transport::otlp::{Collector, ExporterError, Spans};
use jaco_adapters::transport::spans::{SPANS, TRACEPARENT, continue_trace, with_alias};
use jaco_cli::Invocation;
pub use jaco_cli::{Cli, Failure, complete};
use jaco_core::error::Error;
use jaco_core::trace::TraceParent;
use tokio::runtime::Builder;
use tracing::Instrument;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use wiring::CliAdapters;

/// Runs one command, and prints the reason if it fails. Returns the exit code.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    #[cfg(target_os = "linux")]
    if let Some(code) = helper::run(&arguments) {
        return code;
    }

    let command = Invocation::parse(arguments, &CliAdapters).unwrap_or_else(|error| error.exit());
    let spans = spans().unwrap_or_else(|reason| {
        command.note(&format!("JACO_OTLP_ENDPOINT: {reason}"));
        None
    });
    start_logging(command.log_level(), spans.as_ref());

    let code = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let span = span_of_command(command.name());
            runtime.block_on(command.run().instrument(span))
        }
        Err(error) => command.fail(&Error::internal(error).into()),
    };

    if let Some(spans) = spans {
        spans.finish();
    }
    code
}

fn start_logging(level: &str, spans: Option<&Spans>) {
    let filter = EnvFilter::try_new(format!("{level},opentelemetry=off,{SPANS}=off"))
        .unwrap_or_else(|_| EnvFilter::new("error"));
    let text = fmt::layer().with_target(false).with_writer(std::io::stderr);

    let _ = tracing_subscriber::registry()
        .with(spans.map(Spans::layer))
        .with(text.with_filter(filter))
        .try_init();
}

/// Starts exporting spans if `JACO_OTLP_ENDPOINT` is set.
fn spans() -> Result<Option<Spans>, ExporterError> {
    let url = std::env::var("JACO_OTLP_ENDPOINT").unwrap_or_default();
    let collector = || Collector::new(&url, "jaco", &system::hostname());
    let is_named = !url.is_empty();
    is_named.then(|| collector().spans()).transpose()
}

/// Creates the command's root span, continuing the trace in `TRACEPARENT` if it is set.
fn span_of_command(name: &str) -> tracing::Span {
    let span = tracing::info_span!(target: SPANS, "jaco");
    let variable = std::env::var(TRACEPARENT.to_uppercase());
    if let Some(parent) = variable.ok().and_then(|text| TraceParent::parse(&text)) {
        continue_trace(&span, &parent);
    }
    with_alias(&span, &format!("cli.{name}"))
}
