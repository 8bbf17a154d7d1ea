//! The `jaco` CLI: parses arguments, calls the API and prints the result. See
//! `docs/reference/cli/index.md`.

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
#[cfg(target_os = "linux")]
mod installation;
mod printer;
mod releases;
mod spellings;
mod ssh;
mod systemd;
mod wiring;

pub use args::Cli;
pub use completion::complete;
pub use exit::Failure;

use std::ffi::OsString;

use args::{CliCommand, Global, StateCommand};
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
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    #[cfg(target_os = "linux")]
    if let Some(code) = wiring::helper::run(&arguments) {
        return code;
    }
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

async fn dispatch(context: &Context, command: CliCommand) -> Result<(), Failure> {
    match command {
        CliCommand::Up(args) => commands::up::run(context, args).await,
        CliCommand::Down(args) => commands::up::down::run(context, args).await,
        CliCommand::Cluster(command) => commands::cluster::run(context, command).await,
        CliCommand::Node(command) => commands::node::run(context, command).await,
        CliCommand::State(StateCommand::RotateKey) => {
            commands::rotate::run(context, RotatedKey::StateKey).await
        }
        CliCommand::Deploy(args) => commands::deploy::run(context, args).await,
        CliCommand::Init(args) => commands::init::run(context, &args).await,
        CliCommand::Apply(args) => commands::apply::run(context, &args).await,
        CliCommand::Validate(args) => commands::validate::run(context, &args),
        CliCommand::Status(args) => commands::status::run(context, &args).await,
        CliCommand::Ps { target } => commands::status::ps(context, target.as_deref()).await,
        CliCommand::Get(command) => commands::get::run(context, command).await,
        CliCommand::Net(command) => commands::net::run(context, command).await,
        CliCommand::Network(command) => commands::network::run(context, command).await,
        CliCommand::Top { slow: false } => commands::top::run(context).await,
        CliCommand::Top { slow: true } => commands::top::slow(context).await,
        CliCommand::Console { port } => commands::console::run(context, port).await,
        CliCommand::Doctor => commands::doctor::run(context).await,
        CliCommand::Registry(command) => commands::registry::run(context, command).await,
        CliCommand::Notify(command) => commands::notify::run(context, command).await,
        CliCommand::Image(command) => commands::image::run(context, command).await,
        CliCommand::Secret(command) => {
            commands::file::run(context, FileKind::Secret, command).await
        }
        CliCommand::Config(command) => {
            commands::file::run(context, FileKind::Config, command).await
        }
        CliCommand::Volume(command) => commands::volume::run(context, command).await,
        CliCommand::Backup(args) => commands::backup::run(context, args).await,
        #[cfg(target_os = "linux")]
        CliCommand::Restore(args) => commands::offline::restore(context, &args).await,
        CliCommand::Exec(args) => commands::exec::exec(context, args).await,
        CliCommand::Run(args) => commands::exec::run(context, args).await,
        CliCommand::Cp(args) => commands::copy::run(context, &args).await,
        CliCommand::Forward(args) => commands::forward::run(context, args).await,
        CliCommand::Logs(args) => commands::logs::run(context, &args).await,
        CliCommand::Delete { deployment, yes } => {
            commands::revisions::delete(context, deployment, yes).await
        }
        CliCommand::Rollback { deployment, to } => {
            commands::revisions::rollback(context, deployment, to).await
        }
        CliCommand::History(args) => commands::history::run(context, args).await,
        CliCommand::Scale { target, yes } => commands::revisions::scale(context, target, yes).await,
        CliCommand::Plan(args) => commands::plan::run(context, &args).await,
        CliCommand::Why { replica } => commands::plan::why(context, replica).await,
        CliCommand::Maintenance(command) => commands::maintenance::run(context, command).await,
        CliCommand::Restart { target } => {
            commands::revisions::restart(context, target.as_deref()).await
        }
        CliCommand::Stop { target, yes } => {
            commands::stop::stop(context, target.as_deref(), yes).await
        }
        CliCommand::Start { target } => commands::stop::start(context, target.as_deref()).await,
        CliCommand::Cert(command) => commands::cert::run(context, command).await,
        CliCommand::Token(command) => commands::token::run(context, command).await,
        CliCommand::Context(command) => commands::context::run(context, command).await,
        CliCommand::Audit(args) => commands::audit::run(context, &args).await,
        #[cfg(target_os = "linux")]
        CliCommand::SelfUpgrade(args) => commands::self_upgrade::run(context, &args).await,
        #[cfg(target_os = "linux")]
        CliCommand::Migrate(command) => commands::migrate::run(context, command),
        CliCommand::Explain { code } => commands::explain::explain(context, &code),
        #[cfg(target_os = "linux")]
        CliCommand::ManPages { directory } => commands::explain::man_pages(&directory),
        CliCommand::Completion { shell } => commands::explain::completion(context, shell),
        CliCommand::Version => commands::explain::version(context),
        #[cfg(target_os = "linux")]
        CliCommand::DialStdio => commands::dial_stdio::run(context),
        #[cfg(not(target_os = "linux"))]
        CliCommand::Restore(_)
        | CliCommand::SelfUpgrade(_)
        | CliCommand::Migrate(_)
        | CliCommand::ManPages { .. }
        | CliCommand::DialStdio => Err(exit::needs_node()),
    }
}
