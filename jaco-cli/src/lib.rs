//! The `jaco` CLI: parses arguments, calls the API and prints the result. See
//! `docs/reference/cli/index.md`.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `args` | flags and help |
//! | `commands` | one module for each group of commands |
//! | `commands::console` | the web console, which `jacod` also serves |
//! | `commands::mcp` | the tools for assistants |
//! | `connection` | the choice of a daemon |
//! | `input` | files, standard input and prompts |
//! | `printer`, `exit` | tables, JSON and YAML, and exit codes |
#![cfg_attr(not(target_os = "linux"), allow(dead_code, unused_imports))]

mod archive;
mod args;
mod build_context;
mod clock;
mod commands;
mod completion;
mod connection;
mod context;
mod diagnostics;
mod docker;
mod exit;
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub mod failed_upgrade;
mod git;
mod go_output;
mod habits;
mod image_export;
mod input;
#[cfg(target_os = "linux")]
mod installation;
pub mod ports;
mod printer;
mod program;
mod releases;
mod signals;
mod spellings;
mod ssh;
mod systemd;

use std::ffi::OsString;

pub use args::Cli;
use args::{CliCommand, Format, GetCommand, environment};
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches};
pub use commands::console::SharedConsole;
pub use completion::complete;
use context::Context;
pub use exit::Failure;
use futures::future::LocalBoxFuture;
use jaco_core::manifest::spec::FileKind;
use ports::CliPorts;
use printer::Printer;

/// One command with its flags.
pub struct Invocation {
    name: String,
    command: CliCommand,
    context: Context,
}

impl Invocation {
    /// Parses a command line, which starts with the program's name.
    ///
    /// # Errors
    ///
    /// Returns the text to print for wrong arguments, `--help` and `--version`.
    pub fn parse(
        arguments: Vec<OsString>,
        ports: &'static dyn CliPorts,
    ) -> Result<Self, clap::Error> {
        let mut parser = Cli::command();
        if arguments.len() == 1 {
            // This parser has no flag that a variable such as `JACO_TOKEN` could set.
            parser = clap::Command::new("jaco")
                .arg_required_else_help(true)
                .override_help(args::overview(&parser));
        }

        let arguments = spellings::translated(arguments);
        let matches = parser
            .try_get_matches_from(&arguments)
            .map_err(|error| habits::explained(error, &arguments))?;
        let cli = Cli::from_arg_matches(&matches)?;
        let name = matches.subcommand_name().unwrap_or_default();
        let below = matches
            .subcommand()
            .and_then(|(_, below)| below.subcommand_name())
            .unwrap_or_default();
        let environment = environment::selected(&matches);

        let unsupported = |flag: &str| {
            let command = format!("jaco {name} {below}");
            let message = format!("`{}` does not support {flag}", command.trim_end());
            Cli::command().error(ErrorKind::ArgumentConflict, message)
        };
        if environment.is_some() && !environment::is_supported_by(name, below) {
            return Err(unsupported("--env"));
        }
        if cli.global.format == Format::Markdown && name != "plan" {
            return Err(unsupported("-o markdown"));
        }

        Ok(Self {
            name: name.to_owned(),
            command: cli.command,
            context: Context {
                printer: Printer::new(&cli.global),
                global: cli.global,
                environment,
                ports,
            },
        })
    }

    /// Returns the name of the command, such as `deploy`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the log level that the flags select.
    pub fn log_level(&self) -> &str {
        let global = &self.context.global;
        if global.verbose {
            "debug"
        } else {
            &global.log_level
        }
    }

    /// Prints a line on standard error, unless the command is quiet.
    pub fn note(&self, text: &str) {
        self.context.printer.note(text);
    }

    /// Prints a failure in the selected format, and returns its exit code.
    pub fn fail(&self, failure: &Failure) -> u8 {
        report(self.context.printer, failure)
    }

    /// Runs the command, and prints the reason if it fails. Returns the exit code.
    pub fn run(self) -> LocalBoxFuture<'static, u8> {
        // Without the box, the caller's crate would compile every command.
        Box::pin(self.execute())
    }

    async fn execute(mut self) -> u8 {
        connection::complete_server_flags(&mut self.context.global).await;

        if let Err(failure) = dispatch(&self.context, self.command).await {
            return report(self.context.printer, &failure);
        }

        connection::refresh_context(&self.context.global).await;
        0
    }
}

fn report(printer: Printer, failure: &Failure) -> u8 {
    printer.failure(failure);
    failure.exit_code()
}

async fn dispatch(context: &Context, command: CliCommand) -> Result<(), Failure> {
    match command {
        CliCommand::Cluster(command) => commands::cluster::run(context, command).await,
        CliCommand::Node(command) => commands::node::run(context, command).await,
        CliCommand::Deploy(args) => commands::deploy::run(context, args).await,
        CliCommand::MoveOut(args) => commands::moving::outbound::run(context, &args).await,
        CliCommand::Init(args) => commands::init::run(context, &args).await,
        CliCommand::Apply(args) => commands::apply::run(context, &args).await,
        CliCommand::Validate(args) => commands::validate::run(context, &args).await,
        CliCommand::Status(args) => commands::status::run(context, &args).await,
        CliCommand::Ps(args) => commands::status::ps(context, &args).await,
        CliCommand::Ls => commands::get::run(context, GetCommand::Deployments).await,
        CliCommand::Get(command) => commands::get::run(context, command).await,
        CliCommand::Network(command) => commands::network::run(context, command).await,
        CliCommand::Top { slow: false } => commands::top::run(context).await,
        CliCommand::Top { slow: true } => commands::top::slow(context).await,
        CliCommand::Console(args) if args.link => commands::api::link(context, args).await,
        CliCommand::Console(args) => commands::console::run(context, args.port).await,
        CliCommand::Login(args) => commands::login::run(context, args).await,
        CliCommand::Dns(command) => commands::dns::run(context, command).await,
        CliCommand::Api(command) => commands::api::run(context, command).await,
        CliCommand::Preview(command) => commands::preview::run(context, command).await,
        CliCommand::Source(command) => commands::source::run(context, command).await,
        CliCommand::Mcp {
            directory,
            allow_apply,
        } => commands::mcp::run(context, &directory, allow_apply).await,
        CliCommand::Doctor => commands::doctor::run(context).await,
        CliCommand::Registry(command) => commands::registry::run(context, command).await,
        CliCommand::Notify(command) => commands::notify::run(context, command).await,
        CliCommand::Image(command) => commands::image::run(context, command).await,
        CliCommand::Env(command) => commands::env::run(context, command).await,
        CliCommand::Secret(command) => {
            commands::file::run(context, FileKind::Secret, command).await
        }
        CliCommand::Config(command) => {
            commands::file::run(context, FileKind::Config, command).await
        }
        CliCommand::Volume(command) => commands::volume::run(context, command).await,
        CliCommand::Backup(args) => commands::backup::run(context, args).await,
        CliCommand::Restore(args) => commands::backup::import_state(context, &args).await,
        CliCommand::Exec(args) => commands::exec::exec(context, args).await,
        CliCommand::Run(args) => commands::exec::run(context, args).await,
        CliCommand::Cp(args) => commands::copy::run(context, &args).await,
        CliCommand::Forward(args) => commands::forward::run(context, args).await,
        CliCommand::Logs(args) => commands::logs::run(context, &args).await,
        CliCommand::Delete(args) => commands::revisions::delete(context, args).await,
        CliCommand::Rm(args) => commands::revisions::rm(context, args).await,
        CliCommand::Undelete {
            deployment,
            accept_loss,
            waiting,
        } => commands::revisions::undelete(context, deployment, accept_loss, waiting).await,
        CliCommand::Rollback(args) => commands::rollback::run(context, args).await,
        CliCommand::Rollout(command) => commands::rollout::run(context, command).await,
        CliCommand::History(args) => commands::history::run(context, args).await,
        CliCommand::Scale {
            target,
            yes,
            waiting,
        } => commands::revisions::scale(context, target, yes, waiting).await,
        CliCommand::Plan(args) => commands::plan::run(context, &args).await,
        CliCommand::Why { replica } => commands::plan::why(context, replica).await,
        CliCommand::Lock {
            deployment,
            message,
        } => commands::lock::lock(context, deployment, message).await,
        CliCommand::Unlock { deployment, force } => {
            commands::lock::unlock(context, deployment, force).await
        }
        CliCommand::Maintenance(command) => commands::maintenance::run(context, command).await,
        CliCommand::Restart {
            targets,
            recreate,
            waiting,
        } => commands::revisions::restart(context, &targets, recreate, waiting).await,
        CliCommand::Stop {
            target,
            yes,
            waiting,
        } => commands::stop::stop(context, target.as_deref(), yes, waiting).await,
        CliCommand::Start { target, waiting } => {
            commands::stop::start(context, target.as_deref(), waiting).await
        }
        CliCommand::Cert(command) => commands::cert::run(context, command).await,
        CliCommand::Token(command) => commands::token::run(context, command).await,
        CliCommand::Context(command) => commands::context::run(context, command).await,
        CliCommand::Audit(args) => commands::audit::run(context, &args).await,
        #[cfg(target_os = "linux")]
        CliCommand::SelfUpgrade(args) => commands::self_upgrade::run(context, &args).await,
        CliCommand::Explain { code } => commands::explain::explain(context, &code),
        #[cfg(target_os = "linux")]
        CliCommand::ManPages { directory } => commands::explain::man_pages(context, &directory),
        CliCommand::Completion { shell } => commands::explain::completion(context, shell),
        CliCommand::Schema => commands::explain::schema(context),
        CliCommand::Version => commands::explain::version(context),
        #[cfg(target_os = "linux")]
        CliCommand::DialStdio => commands::dial_stdio::run(context),
        #[cfg(not(target_os = "linux"))]
        CliCommand::SelfUpgrade(_) | CliCommand::ManPages { .. } | CliCommand::DialStdio => {
            Err(exit::needs_node())
        }
    }
}
