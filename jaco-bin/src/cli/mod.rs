//! The command line: arguments in, one call or a few, data on standard output (spec 09).

mod archive;
mod args;
mod clusters_file;
mod commands;
mod completion;
mod context;
mod contexts;
mod diagnostics;
mod docker;
mod exit;
mod files;
mod go_output;
mod printer;
#[cfg(target_os = "linux")]
mod programs;
mod releases;
mod spellings;
mod ssh;
mod systemd;
mod wiring;

pub use args::Cli;
pub use completion::complete;
pub use exit::Failure;

use std::ffi::OsString;

use args::{Command, Global, StateCommand};
use clap::{CommandFactory, FromArgMatches};
use context::Context;
use jaco_core::manifest::spec::FileKind;
use jaco_core::view::keys::RotatedKey;
use printer::Printer;
use tracing::Instrument;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

/// Runs one command, and prints the reason if it fails. Returns the exit code.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let matches = Cli::command().get_matches_from(spellings::translated(arguments));
    let name = matches.subcommand_name().unwrap_or_default();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let printer = Printer::new(&cli.global);
    let spans = wiring::spans().unwrap_or_else(|reason| {
        printer.note(&format!("JACO_OTLP_ENDPOINT: {reason}"));
        None
    });
    start_logging(&cli.global, spans.as_ref());
    let mut context = Context {
        global: cli.global,
        printer,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let outcome = match runtime {
        Ok(runtime) => {
            let work = async {
                wiring::complete_server_flags(&mut context.global).await;
                let done = dispatch(&context, cli.command).await;
                if done.is_ok() {
                    wiring::refresh_context(&context.global).await;
                }
                done
            };
            runtime.block_on(work.instrument(wiring::span_of_command(name)))
        }
        Err(error) => Err(jaco_core::error::Error::internal(error).into()),
    };
    if let Some(spans) = spans {
        spans.finish();
    }
    match outcome {
        Ok(()) => 0,
        Err(failure) => {
            printer.failure(&failure);
            failure.exit_code()
        }
    }
}

fn start_logging(global: &Global, spans: Option<&wiring::Spans>) {
    let level = if global.verbose {
        "debug"
    } else {
        global.log_level.as_str()
    };
    let filter = EnvFilter::try_new(format!("{level},opentelemetry=off,{}=off", wiring::SPANS))
        .unwrap_or_else(|_| EnvFilter::new("error"));
    let text = fmt::layer().with_target(false).with_writer(std::io::stderr);
    let _ = tracing_subscriber::registry()
        .with(spans.map(wiring::Spans::layer))
        .with(text.with_filter(filter))
        .try_init();
}

async fn dispatch(context: &Context, command: Command) -> Result<(), Failure> {
    match command {
        Command::Up(args) => commands::up::run(context, args).await,
        Command::Down(args) => commands::up::down::run(context, args).await,
        Command::Cluster(command) => commands::cluster::run(context, command).await,
        Command::Node(command) => commands::node::run(context, command).await,
        Command::State(StateCommand::RotateKey) => {
            commands::rotate::run(context, RotatedKey::StateKey).await
        }
        Command::Deploy(args) => commands::deploy::run(context, args).await,
        Command::Init(args) => commands::init::run(context, &args).await,
        Command::Apply(args) => commands::apply::run(context, &args).await,
        Command::Validate(args) => commands::validate::run(context, &args),
        Command::Status(args) => commands::status::run(context, &args).await,
        Command::Get(command) => commands::get::run(context, command).await,
        Command::Net(command) => commands::net::run(context, command).await,
        Command::Network(command) => commands::network::run(context, command).await,
        Command::Top => commands::top::run(context).await,
        Command::Console { port } => commands::console::run(context, port).await,
        Command::Doctor => commands::doctor::run(context).await,
        Command::Registry(command) => commands::registry::run(context, command).await,
        Command::Notify(command) => commands::notify::run(context, command).await,
        Command::Image(command) => commands::image::run(context, command).await,
        Command::Secret(command) => commands::file::run(context, FileKind::Secret, command).await,
        Command::Config(command) => commands::file::run(context, FileKind::Config, command).await,
        Command::Volume(command) => commands::volume::run(context, command).await,
        Command::Backup(args) => commands::backup::run(context, args).await,
        #[cfg(target_os = "linux")]
        Command::Restore(args) => commands::offline::restore(context, &args).await,
        Command::Exec(args) => commands::exec::exec(context, args).await,
        Command::Run(args) => commands::exec::run(context, args).await,
        Command::Forward(args) => commands::forward::run(context, args).await,
        Command::Logs(args) => commands::logs::run(context, &args).await,
        Command::Delete { deployment } => commands::revisions::delete(context, deployment).await,
        Command::Rollback { deployment, to } => {
            commands::revisions::rollback(context, deployment, to).await
        }
        Command::History { deployment } => commands::revisions::history(context, deployment).await,
        Command::Scale { target } => commands::revisions::scale(context, target).await,
        Command::Plan(args) => commands::plan::run(context, &args).await,
        Command::Why { replica } => commands::plan::why(context, replica).await,
        Command::Restart { target } => commands::revisions::restart(context, &target).await,
        Command::Cert(command) => commands::cert::run(context, command).await,
        Command::Token(command) => commands::token::run(context, command).await,
        Command::Context(command) => commands::context::run(context, command).await,
        Command::Audit(args) => commands::audit::run(context, &args).await,
        #[cfg(target_os = "linux")]
        Command::SelfUpgrade(args) => commands::self_upgrade::run(context, &args).await,
        #[cfg(target_os = "linux")]
        Command::Migrate(command) => commands::migrate::run(context, command),
        Command::Explain { code } => commands::about::explain(context, &code),
        #[cfg(target_os = "linux")]
        Command::ManPages { directory } => commands::about::man_pages(&directory),
        Command::Completion { shell } => commands::about::completion(context, shell),
        Command::Version => commands::about::version(context),
        #[cfg(target_os = "linux")]
        Command::DialStdio => commands::dial_stdio::run(context),
        #[cfg(not(target_os = "linux"))]
        Command::Restore(_)
        | Command::SelfUpgrade(_)
        | Command::Migrate(_)
        | Command::ManPages { .. }
        | Command::DialStdio => Err(exit::needs_node()),
    }
}
